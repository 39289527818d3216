//! Answers HTTP requests of other members with an upgrade to WebSocket.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::sync::mpsc;

use super::Tokens;
use crate::transport::AnyStream;
use crate::transport::refusal::Explained;

/// The route for gossip in an HTTP server: [`WebSocket::route`](super::WebSocket::route).
#[derive(Clone, Debug)]
pub struct Route {
    pub(super) tokens: Tokens,
    pub(super) arrivals: mpsc::Sender<Arrival>,
}

/// A connection after its upgrade, or the reason for refusing it.
#[derive(Debug)]
pub struct Arrival {
    pub(super) upgrade: io::Result<OnUpgrade>,
    pub(super) from: SocketAddr,
}

/// The source of a request to the application's server.
const UNKNOWN: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0);

/// The most connections that wait to be accepted.
pub(super) const MAX_ARRIVALS: usize = 256;

impl Route {
    /// Answers a request, and hands its connection to the node. Others, such as those of browsers,
    /// get a text that says what this route is for.
    pub fn answer<B>(&self, request: Request<B>) -> Response<String> {
        self.answer_from(request, UNKNOWN)
    }

    fn answer_from<B>(&self, mut request: Request<B>, from: SocketAddr) -> Response<String> {
        let authorization = request.headers().get(header::AUTHORIZATION);
        if !self.tokens.accept(authorization.map(HeaderValue::as_bytes)) {
            let why = "the peer has no valid token; give all members the same token";
            let is_member = key(request.headers()).is_some();
            let error = if is_member {
                io::Error::other(Explained::new(why))
            } else {
                io::Error::other(why)
            };
            self.refuse(from, error);
            let mut response = text(StatusCode::UNAUTHORIZED, NO_TOKEN);
            let scheme = HeaderValue::from_static("Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
            return response;
        }
        let Some(key) = key(request.headers()) else {
            let mut response = text(StatusCode::UPGRADE_REQUIRED, NO_UPGRADE);
            upgrade(response.headers_mut());
            return response;
        };
        let accept = accept_of(key);
        match self
            .arrivals
            .try_send(Arrival { upgrade: Ok(hyper::upgrade::on(&mut request)), from })
        {
            Ok(()) => {
                let mut response = Response::new(String::new());
                *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
                upgrade(response.headers_mut());
                response.headers_mut().insert(header::SEC_WEBSOCKET_ACCEPT, accept);
                response
            }
            Err(mpsc::error::TrySendError::Full(_)) => text(
                StatusCode::SERVICE_UNAVAILABLE,
                "Too many members connect at once. Try again.\n",
            ),
            Err(mpsc::error::TrySendError::Closed(_)) => {
                text(StatusCode::SERVICE_UNAVAILABLE, "This node has stopped.\n")
            }
        }
    }

    /// Lets the transport count and log a refused connection.
    pub(super) fn refuse(&self, from: SocketAddr, error: io::Error) {
        // Connections with a token always find room.
        if self.arrivals.capacity() > MAX_ARRIVALS / 2 {
            let _ = self.arrivals.try_send(Arrival { upgrade: Err(error), from });
        }
    }

    /// Answers the request on a connection.
    pub(super) async fn serve(self, connection: AnyStream, from: SocketAddr) -> io::Result<()> {
        let answer = service_fn(move |request: Request<Incoming>| {
            ready(Ok::<_, Infallible>(self.answer_from(request, from)))
        });
        let server = http1::Builder::new()
            .keep_alive(false)
            .serve_connection(TokioIo::new(connection), answer)
            .with_upgrades();
        server.await.map_err(io::Error::other)
    }
}

const NO_TOKEN: &str = "\
This is where the members of a mingle cluster meet. It needs their token, as in
\"Authorization: Bearer TOKEN\".
";

const NO_UPGRADE: &str = "\
This is where the members of a mingle cluster meet. To join it, give this URL to
another member. If a member gets this answer, a proxy in between does not pass
the headers Upgrade and Connection.
";

fn text(status: StatusCode, text: &str) -> Response<String> {
    let mut response = Response::new(text.to_owned());
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, plain);
    response
}

/// Adds the headers that ask for WebSocket, or grant it.
pub(super) fn upgrade(headers: &mut HeaderMap) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
}

/// Returns the key of a request for WebSocket.
fn key(headers: &HeaderMap) -> Option<&HeaderValue> {
    let has = |name: HeaderName, word: &str| {
        let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|it| it.trim().eq_ignore_ascii_case(word))
    };
    let is_upgrade = has(header::CONNECTION, "upgrade") && has(header::UPGRADE, "websocket");
    headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_upgrade)
}

/// Returns the answer to a key (RFC 6455, section 4.2.2).
pub(super) fn accept_of(key: &HeaderValue) -> HeaderValue {
    let both = [key.as_bytes(), b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"].concat();
    let hash = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &both));
    HeaderValue::from_str(&hash).expect("base64 is valid in headers")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_the_standard_has_this_answer() {
        let key = HeaderValue::from_static("dGhlIHNhbXBsZSBub25jZQ==");
        assert_eq!(accept_of(&key), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }
}
