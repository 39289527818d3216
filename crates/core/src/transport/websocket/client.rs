//! Dials the URLs of other members.

use std::io;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::route::{accept_of, upgrade};
use super::stream::Socket;
use super::trust::Trust;
use super::{Tokens, Url};
use crate::addresses::host_port::Host;
use crate::addresses::resolver::Resolver;
use crate::host::runtime::spawn;
use crate::random::entropy;
use crate::transport::any::Duplex;
use crate::transport::redial::redial;
use crate::transport::refusal::Explained;
use crate::transport::tcp;
use crate::transport::tls::Secured;

/// Everything that is needed to dial a URL.
#[derive(Clone, Debug, Default)]
pub(super) struct Client {
    pub(super) tokens: Tokens,
    pub(super) resolver: Resolver,
    pub(super) trust: Trust,
    /// The HTTP proxy between this node and the others.
    pub(super) proxy: Option<Url>,
}

impl Client {
    /// Opens a WebSocket.
    pub(super) async fn dial(&self, url: &Url) -> io::Result<Socket> {
        let stream: Box<dyn Duplex> = match &self.proxy {
            None => Box::new(self.connect(url).await?),
            Some(proxy) => Box::new(self.tunnel(proxy, url).await?),
        };
        let stream = if url.is_secure { encrypt(&self.trust, url, stream).await? } else { stream };
        let key = STANDARD.encode(entropy::<16>().map_err(io::Error::other)?);
        let key = HeaderValue::from_str(&key).map_err(io::Error::other)?;
        let mut request = Request::get(url.path.as_str())
            .header(header::HOST, url.authority())
            .header(header::SEC_WEBSOCKET_VERSION, "13")
            .header(header::SEC_WEBSOCKET_KEY, &key);
        if let Some(token) = self.tokens.header() {
            request = request.header(header::AUTHORIZATION, token);
        }
        if let Some(headers) = request.headers_mut() {
            upgrade(headers);
        }
        let request = request.body(String::new()).map_err(io::Error::other)?;
        let response = send(stream, request).await?;
        let accepted = response.headers().get(header::SEC_WEBSOCKET_ACCEPT);
        if response.status() != StatusCode::SWITCHING_PROTOCOLS
            || accepted != Some(&accept_of(&key))
        {
            return Err(refused(url, &response));
        }
        let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
        Ok(Socket::new(Box::new(TokioIo::new(upgraded)), Role::Client).await)
    }

    /// Connects to the host of a URL, at the first of its addresses that answers.
    async fn connect(&self, url: &Url) -> io::Result<TcpStream> {
        let ips = match &url.host {
            Host::Ip(ip) => vec![*ip],
            Host::Name(name) => self.resolver.host(name).await.map_err(io::Error::other)?,
            Host::Every => return Err(io::ErrorKind::InvalidInput.into()),
        };
        let addresses: Vec<_> = ips.into_iter().map(|ip| SocketAddr::new(ip, url.port)).collect();
        tcp::prepare(redial(|| TcpStream::connect(&addresses[..])).await?)
    }

    /// Asks a proxy for a connection to the host of a URL.
    async fn tunnel(&self, proxy: &Url, url: &Url) -> io::Result<impl Duplex + use<>> {
        let to =
            format!("{}:{}", url.authority().trim_end_matches(&format!(":{}", url.port)), url.port);
        let request = Request::builder().method(Method::CONNECT).uri(&to).header(header::HOST, &to);
        let request = request.body(String::new()).map_err(io::Error::other)?;
        let response = send(self.connect(proxy).await?, request).await?;
        if !response.status().is_success() {
            let status = response.status();
            return Err(io::Error::other(format!(
                "the proxy {proxy} does not connect to {to}, and responds with {status}"
            )));
        }
        Ok(TokioIo::new(hyper::upgrade::on(response).await.map_err(io::Error::other)?))
    }
}

async fn encrypt(trust: &Trust, url: &Url, stream: Box<dyn Duplex>) -> io::Result<Box<dyn Duplex>> {
    let name = match &url.host {
        Host::Name(name) => ServerName::try_from(name.clone()).map_err(io::Error::other)?,
        Host::Ip(ip) => ServerName::IpAddress((*ip).into()),
        Host::Every => return Err(io::ErrorKind::InvalidInput.into()),
    };
    let (handshake, config) = trust.client()?;
    Ok(Box::new(Secured::connect(handshake, config, name, stream).await?))
}

/// Sends a request on a new connection, and returns the answer without its body.
async fn send(
    stream: impl Duplex + 'static,
    request: Request<String>,
) -> io::Result<Response<Incoming>> {
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // It ends with the answer, or when the caller no longer waits for it.
    spawn(connection.with_upgrades());
    sender.send_request(request).await.map_err(|error| {
        if let Some(why) = Explained::of(&error) {
            return why.clone().into_error(io::ErrorKind::PermissionDenied);
        }
        let why = format!(
            "the other side does not speak HTTP, or it closed the connection: {error}; compare \
             http:// or https:// and the port with its URL, and the transports of both nodes"
        );
        io::Error::new(io::ErrorKind::ConnectionReset, why)
    })
}

/// Explains an answer that is no upgrade to WebSocket.
fn refused(url: &Url, response: &Response<Incoming>) -> io::Error {
    let status = response.status();
    let header = |name: HeaderName| {
        let value = response.headers().get(name)?.to_str().ok()?;
        Some(value.chars().take(200).collect::<String>())
    };
    let remedy = match status.as_u16() {
        401 | 403 => "give all members the same token".to_owned(),
        404 => "compare the path with the URL of a member".to_owned(),
        300..=399 => {
            let to = header(header::LOCATION).unwrap_or_default();
            format!("it sends requests to {to:?}, so give that URL")
        }
        426 => "make the proxy pass the headers Upgrade and Connection".to_owned(),
        502..=504 => "check that the node behind this proxy runs, and its port there".to_owned(),
        _ => "check that this URL leads to a member, and not to another program".to_owned(),
    };
    let size = response.body().size_hint().exact().unwrap_or_default();
    let content = header(header::CONTENT_TYPE).filter(|_| size > 0);
    let content = content.map(|kind| format!(" with {kind:?}")).unwrap_or_default();
    let why = format!("{url} responds with {status}{content} instead of WebSocket; {remedy}");
    if status.is_server_error() {
        // Proxies answer like this for each member that is down, which is not worth a warning.
        return io::Error::new(io::ErrorKind::ConnectionAborted, why);
    }
    let remedy = "a URL answers without WebSocket";
    Explained::with_text(remedy, why).into_error(io::ErrorKind::ConnectionAborted)
}
