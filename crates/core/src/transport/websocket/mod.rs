//! WebSocket, for networks that only let HTTP through.

mod client;
mod route;
mod stream;
mod tokens;
mod trust;
mod url;
mod urls;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::sync::{Mutex, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_tungstenite::tungstenite::protocol::Role;
use tracing::{debug, warn};

pub use route::Route;
pub use tokens::Tokens;
pub use url::Url;

use super::refusal::Explained;
use super::tls::Authority;
use super::{Dialer, Directory, Identity, IdentityError};
use crate::addresses::resolver::Resolver;
use crate::host::runtime::{JoinSet, sleep, spawn, timeout};
use client::Client;
use route::{Arrival, MAX_ARRIVALS};
use stream::Socket;
use trust::Trust;
use urls::Urls;

const TARGET: &str = "mingle::transport::websocket";

/// WebSocket over HTTP/1.1, which passes proxies and load balancers.
///
/// Other members reach a node at its URL. It may lead through a proxy, but always to this node. They
/// learn the URL from a tag. In the list of members, a private IPv6 address stands for it.
///
/// Addresses to join are URLs too: `https://HOST/PATH`, or `srv+https://NAME/PATH` for a DNS service.
/// Each record of a service supplies a host and a port, and the certificate must be for that host.
/// The URL of a load balancer, which leads to any of the members, is only good for joining.
///
/// ```
/// use mingle::Cluster;
/// use mingle::transport::{Framed, Tcp, Tokens, WebSocket};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// async fn start(name: &str, at: &str) -> Result<Cluster, Box<dyn std::error::Error>> {
///     let url = format!("http://{at}/gossip");
///     let tokens = Tokens::new(["a long secret"]);
///     let transport = WebSocket::new(url.parse()?).tokens(&tokens);
///     let transport = transport.listen(Tcp::bind(at.parse()?).await?);
///     Ok(Cluster::builder(name).start_on(Framed::new(transport))?)
/// }
///
/// let _a = start("a", "127.0.0.1:20801").await?;
/// let b = start("b", "127.0.0.1:20802").await?;
/// assert!(b.join(["http://127.0.0.1:20801/gossip"]).await.succeeded());
/// # Ok(())
/// # }
/// ```
///
/// An application with an HTTP server of its own adds [`WebSocket::route`] to it instead of calling
/// [`WebSocket::listen`].
#[derive(Debug)]
pub struct WebSocket {
    url: Url,
    client: Client,
    urls: Arc<Urls>,
    route: Route,
    arrivals: Mutex<mpsc::Receiver<Arrival>>,
    listener: Option<Listener>,
}

/// A server that only has the route for gossip.
#[derive(Debug)]
struct Listener {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The most connections to the own listener before their upgrade.
const MAX_REQUESTS: usize = 256;
/// The time until a request is complete.
const REQUEST_WITHIN: Duration = Duration::from_secs(5);
/// The pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

impl WebSocket {
    /// Creates the transport of a node that others reach at this URL. If the URL begins with
    /// `http://`, the node also dials others without encryption.
    #[must_use]
    pub fn new(url: Url) -> Self {
        let (sender, arrivals) = mpsc::channel(MAX_ARRIVALS);
        let client = Client::default();
        Self {
            urls: Arc::new(Urls::new(url.clone(), &client)),
            client,
            route: Route { tokens: Tokens::default(), arrivals: sender },
            arrivals: Mutex::new(arrivals),
            listener: None,
            url,
        }
    }

    /// Sets the tokens that members show each other. Default: none.
    #[must_use]
    pub fn tokens(mut self, tokens: &Tokens) -> Self {
        self.client.tokens = tokens.clone();
        self.route.tokens = tokens.clone();
        self
    }

    /// Trusts only certificates of this authority, from a file in PEM format. Default: all that the
    /// system trusts. The file may contain CRLs and is read again when it changes, like that of an
    /// [`Identity`].
    ///
    /// # Errors
    ///
    /// Fails if the file can't be read, has no certificate, or has an invalid CRL.
    pub fn authority(self, path: impl AsRef<Path>) -> Result<Self, IdentityError> {
        Ok(self.trusting(Authority::read(path.as_ref())?))
    }

    /// Trusts only certificates of this authority.
    #[doc(hidden)]
    #[must_use]
    pub fn trusting(mut self, authority: Authority) -> Self {
        self.client.trust = Trust::Authority(authority);
        self
    }

    /// Shows this certificate to other members, and trusts only those of its authority. Then nodes
    /// can also [listen](Self::listen) on [`Tls`](super::Tls).
    #[must_use]
    pub fn identity(mut self, identity: Identity) -> Self {
        self.client.trust = Trust::Identity(identity);
        self
    }

    /// Dials through this HTTP proxy. Default: none. The variables `http_proxy` and `https_proxy` have
    /// no effect.
    #[must_use]
    pub fn proxy(mut self, proxy: Url) -> Self {
        self.client.proxy = Some(proxy);
        self.urls = Arc::new(Urls::new(self.url.clone(), &self.client));
        self
    }

    /// Sets the resolver for the hosts and services in URLs. Default: the system.
    #[must_use]
    pub fn resolver(mut self, resolver: Resolver) -> Self {
        self.client.resolver = resolver;
        self.urls = Arc::new(Urls::new(self.url.clone(), &self.client));
        self
    }

    /// Returns the route for an HTTP server of the application. `examples/own_server.rs` has one.
    #[must_use]
    pub fn route(&self) -> Route {
        self.route.clone()
    }

    /// Serves the route on streams of their own, at any path.
    ///
    /// [`Tls::check_names`](super::Tls::check_names) has no effect on the listener, and causes a warning.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime.
    #[must_use]
    pub fn listen<D: Dialer>(mut self, listener: D) -> Self {
        if listener.directory().is_some_and(|directory| directory.checks_names()) {
            warn!(
                target: TARGET,
                "WebSocket does not check the names of members; remove `check_names`, or use `Tls` alone"
            );
        }
        let address = listener.local_addr();
        let task = spawn(listen(Arc::new(listener), self.route.clone()));
        self.listener = Some(Listener { address, task });
        self
    }
}

/// Accepts connections, and answers one request on each.
async fn listen<D: Dialer>(listener: Arc<D>, route: Route) {
    let requests = Arc::new(Semaphore::new(MAX_REQUESTS));
    // These end with this task, because they share the listener and would keep its port in use.
    let mut tasks = JoinSet::new();
    loop {
        while tasks.try_join_next().is_some() {}
        let Ok(slot) = Arc::clone(&requests).acquire_owned().await else { return };
        let (incoming, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                debug!(target: TARGET, %error, "can't accept a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (listener, route) = (Arc::clone(&listener), route.clone());
        tasks.spawn(async move {
            let work = async {
                route.clone().serve(Box::new(listener.handshake(incoming).await?), from).await
            };
            match timeout(REQUEST_WITHIN, work).await.map_err(io::Error::from).flatten() {
                Ok(()) => {}
                Err(error) if Explained::of(&error).is_some() => route.refuse(from, error),
                Err(error) => debug!(target: TARGET, %error, "a request for gossip failed"),
            }
            drop(slot);
        });
    }
}

impl Dialer for WebSocket {
    type Incoming = Arrival;
    type Stream = Socket;

    /// Returns the address of the listener. Without one, it is the address that stands for the URL.
    fn local_addr(&self) -> SocketAddr {
        self.listener.as_ref().map_or_else(|| self.url.address(), |listener| listener.address)
    }

    async fn accept(&self) -> io::Result<(Arrival, SocketAddr)> {
        let arrival = tokio::select! {
            arrival = async { self.arrivals.lock().await.recv().await } => arrival,
            never = self.client.trust.keep_fresh() => never,
        };
        let arrival = arrival.ok_or(io::ErrorKind::NotConnected)?;
        let from = arrival.from;
        Ok((arrival, from))
    }

    async fn handshake(&self, arrival: Arrival) -> io::Result<Socket> {
        let upgraded = arrival.upgrade?.await.map_err(io::Error::other)?;
        Ok(Socket::new(Box::new(TokioIo::new(upgraded)), Role::Server).await)
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Socket> {
        self.client.dial(&self.urls.get(to)?).await
    }

    fn is_encrypted(&self) -> bool {
        self.url.is_secure && !self.route.tokens.is_empty()
    }

    fn directory(&self) -> Option<Arc<dyn Directory>> {
        Some(Arc::clone(&self.urls) as Arc<dyn Directory>)
    }
}
