//! HTTP servers, and a client that balances its requests across them. Start and stop servers while
//! the client runs: no request fails, although the client never retries.
//!
//! ```text
//! cargo build -p mingle-services --features tower --example balance
//! target/debug/examples/balance client --name client --bind 127.0.0.1:7950
//! target/debug/examples/balance server --name web-1 --join 127.0.0.1:7950
//! target/debug/examples/balance server --name web-2 --join 127.0.0.1:7950
//! ```

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::routing::get;
use clap::{Parser, ValueEnum};
use hyper::Request;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use mingle::Cluster;
use mingle::join::JoinAddress;
use mingle_services::{Service, Services, Status};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::balance::p2c::Balance;
use tower::load::{CompleteOnResponse, PendingRequestsDiscover};
use tower::util::BoxService;
use tower::{BoxError, Service as _, ServiceExt as _, service_fn};

const CONCURRENCY: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Parser)]
struct Args {
    role: Role,
    /// Name of this member, unique in the cluster
    #[arg(long)]
    name: String,
    /// Address to listen on for gossip; port 0 chooses a free one
    #[arg(long, default_value = "127.0.0.1:0")]
    bind: String,
    /// Address of another member (repeatable)
    #[arg(long)]
    join: Vec<JoinAddress>,
}

#[derive(Clone, ValueEnum)]
enum Role {
    Server,
    Client,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let (args, terminated) = (Args::parse(), termination()?);
    let cluster = Cluster::builder(args.name).bind(args.bind).seeds(args.join).start().await?;
    println!("listening on {}; Ctrl-C leaves", cluster.local_addr());
    match args.role {
        Role::Server => serve(&cluster, terminated).await,
        Role::Client => send_requests(&cluster, terminated).await,
    }
}

async fn serve(cluster: &Cluster, terminated: impl Future) -> Result<(), BoxError> {
    let identity = format!("{} (PID {})", cluster.name(), std::process::id());
    let app = Router::new().route("/", get(identity));
    let listener = TcpListener::bind((cluster.local_addr().ip(), 0)).await?;
    let port = listener.local_addr()?.port();

    let (stop, stopped) = oneshot::channel::<()>();
    let server = axum::serve(listener, app).with_graceful_shutdown(async { _ = stopped.await });
    let server = tokio::spawn(server.into_future());
    let services = Services::open(cluster);
    services.offer(Service::new("web", port), Status::Passing)?;

    terminated.await;
    let stop_server = async {
        // Clients no longer choose this server, but their last requests may still be on the way.
        sleep(Duration::from_secs(1)).await;
        drop(stop);
        _ = server.await;
    };
    let report = cluster.shutdown(TIMEOUT).finish(stop_server).await;
    if report.is_complete() { Ok(()) } else { Err(report.to_string().into()) }
}

async fn send_requests(cluster: &Cluster, terminated: impl Future) -> Result<(), BoxError> {
    let services = Services::open(cluster);
    let servers = services.discover("web", |instance| http_client(instance.address()));
    let servers = PendingRequestsDiscover::new(servers, CompleteOnResponse::default());
    let mut web = Balance::new(servers);

    let (mut terminated, mut requests) = (pin!(terminated), JoinSet::new());
    let mut tally = Tally::default();
    loop {
        tokio::select! {
            _ = &mut terminated => break,
            ready = web.ready(), if requests.len() < CONCURRENCY => {
                requests.spawn(ready?.call("/".to_owned()));
            }
            Some(response) = requests.join_next() => tally.add(response?),
        }
    }
    requests.join_all().await.into_iter().for_each(|response| tally.add(response));
    println!("{}", cluster.shutdown(TIMEOUT).await);
    println!("total: {} requests, {} failed", tally.requests, tally.failed);
    Ok(())
}

/// The idle connections to one server.
type Pool = Arc<Mutex<Vec<SendRequest<Body>>>>;

/// Returns a client that fetches paths from one server. A real program would use reqwest or
/// hyper-util's `Client`, but those retry some requests, which would hide failures here.
fn http_client(address: SocketAddr) -> BoxService<String, String, BoxError> {
    let pool = Pool::default();
    BoxService::new(service_fn(move |path| {
        let response = timeout(TIMEOUT, fetch(address, Arc::clone(&pool), path));
        async { response.await? }
    }))
}

async fn fetch(address: SocketAddr, pool: Pool, path: String) -> Result<String, BoxError> {
    let idle = pool.lock().await.pop();
    let mut sender = match idle {
        Some(sender) => sender,
        None => {
            let stream = TokioIo::new(TcpStream::connect(address).await?);
            let (sender, connection) = handshake(stream).await?;
            tokio::spawn(connection);
            sender
        }
    };
    let request = Request::get(path).header("host", address.to_string()).body(Body::empty())?;
    sender.ready().await?;
    let response = sender.send_request(request).await?;
    if !response.status().is_success() {
        return Err(response.status().to_string().into());
    }
    let body = to_bytes(Body::new(response.into_body()), 1024).await?;
    pool.lock().await.push(sender);
    Ok(String::from_utf8(body.into())?)
}

#[derive(Default)]
struct Tally {
    requests: u64,
    failed: u64,
    servers: BTreeSet<String>,
}

impl Tally {
    fn add(&mut self, response: Result<String, BoxError>) {
        self.requests += 1;
        match response {
            Ok(server) if self.servers.contains(&server) => {}
            Ok(server) => {
                println!("first response from {server:?}");
                self.servers.insert(server);
            }
            Err(error) => {
                self.failed += 1;
                println!("request failed: {error:?}");
            }
        }
        if self.requests.is_multiple_of(10_000) {
            println!("{} requests, {} failed", self.requests, self.failed);
        }
    }
}

/// Returns a future that completes on Ctrl-C, or on the SIGTERM that systemd and Kubernetes send.
fn termination() -> io::Result<impl Future> {
    #[cfg(unix)]
    let mut signal = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut signal = tokio::signal::windows::ctrl_close()?;
    Ok(async move {
        tokio::select! {
            _ = signal.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    })
}
