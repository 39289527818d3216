//! The connections and requests of checks. They end with their future, and take no thread that the disk needs.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt as _;
use futures_util::future::select_ok;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, Uri, header};
use hyper_util::rt::TokioIo;
use mingle::transport::unstable::provider;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use super::{lookup, redirect};
use crate::settings::services::check::Http;

/// Connects to `HOST:PORT`, at the first of its addresses that accepts.
pub(super) async fn connect(to: &str) -> io::Result<TcpStream> {
    /// The lead of each address before the next one (RFC 8305).
    const LEAD: Duration = Duration::from_millis(50);
    if let Ok(address) = to.parse::<SocketAddr>() {
        return TcpStream::connect(address).await;
    }
    let attempt = |(address, place): (SocketAddr, u32)| {
        Box::pin(async move {
            sleep(LEAD * place).await;
            TcpStream::connect(address).await
        })
    };
    let (host, port) = to.rsplit_once(':').unwrap_or_default();
    match lookup::addresses(host, port.parse().map_err(io::Error::other)?).await? {
        none if none.is_empty() => Err(io::Error::other("the name has no address")),
        addresses => Ok(select_ok(addresses.into_iter().zip(0..).map(attempt)).await?.0),
    }
}

/// A response whose body has not been read.
pub(super) struct Answer {
    response: Response<Incoming>,
    _connection: JoinSet<hyper::Result<()>>,
}

impl Answer {
    /// Reads the start of the body. The status decides, even if that breaks off or never ends.
    pub(super) async fn read(self, most: usize, end: Instant) -> Response<String> {
        let (head, body) = self.response.into_parts();
        let (mut pieces, mut start) = (Body::new(body).into_data_stream(), Vec::new());
        while start.len() < most
            && let Ok(Some(Ok(piece))) = timeout_at(end, pieces.next()).await
        {
            start.extend(piece.iter().take(most - start.len()));
        }
        Response::from_parts(head, String::from_utf8_lossy(&start).into_owned())
    }
}

/// Sends the request of a check, and those to which it is redirected.
pub(super) async fn send(check: &Http, url: &str) -> io::Result<Answer> {
    /// The limit of Consul.
    const MAX_REQUESTS: usize = 10;
    let mut check = Http { target: url.parse().map_err(io::Error::other)?, ..check.clone() };
    for _ in 0..MAX_REQUESTS {
        let answer = send_one(&check).await?;
        match redirect::next(&check, &answer.response).filter(|_| check.follows_redirects) {
            Some(next) => check = next,
            None => return Ok(answer),
        }
    }
    Err(io::Error::other(format!("stopped after {MAX_REQUESTS} redirects; check another URL")))
}

/// Sends a request on a connection of its own, as a new client would.
async fn send_one(check: &Http) -> io::Result<Answer> {
    let url = &check.target;
    let request = request(check, url).map_err(io::Error::other)?;
    let (host, is_secure) = (url.host().unwrap_or_default(), url.scheme_str() == Some("https"));
    let port = url.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
    let tls = is_secure.then(|| tls(check.skips_verification));
    exchange(open(&format!("{host}:{port}"), tls).await?, request).await
}

/// Opens a stream to `HOST:PORT`.
pub(super) async fn open(to: &str, tls: Option<ClientConfig>) -> io::Result<Box<dyn Stream>> {
    let stream = connect(to).await?;
    stream.set_nodelay(true)?;
    let Some(config) = tls else { return Ok(Box::new(stream)) };
    let host = to.rsplit_once(':').map_or(to, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
}

fn request(check: &Http, url: &Uri) -> hyper::http::Result<Request<String>> {
    let authority = url.authority().map_or("", |authority| authority.as_str());
    let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let target = url
        .query()
        .map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
    let mut request = Request::builder()
        .method(&check.method)
        .uri(target)
        .header(header::HOST, host)
        .header(header::USER_AGENT, "mingle health check")
        .header(header::ACCEPT, "*/*")
        .header(header::CONNECTION, "close");
    if ![Method::GET, Method::HEAD].contains(&check.method) {
        request = request.header(header::CONTENT_LENGTH, 0);
    }
    if !login.is_empty() {
        let colon = (!login.contains(':')).then_some(b':');
        let decoded: Vec<u8> = percent_decode_str(login).chain(colon).collect();
        request =
            request.header(header::AUTHORIZATION, format!("Basic {}", STANDARD.encode(decoded)));
    }
    let mut request = request.body(String::new())?;
    request.headers_mut().extend(check.headers.clone());
    Ok(request)
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

async fn exchange(stream: Box<dyn Stream>, request: Request<String>) -> io::Result<Answer> {
    /// Pages with many cookies or preload links exceed hyper's default of 100.
    const MAX_HEADERS: usize = 2000;
    let with_cause = |error: hyper::Error| match std::error::Error::source(&error) {
        Some(cause) => io::Error::other(format!("{error}: {cause}")),
        None => io::Error::other(error),
    };
    let stream = TokioIo::new(WriteFirst { stream, has_written: false });
    let mut client = hyper::client::conn::http1::Builder::new();
    // Consul's client accepts these forms too (RFC 9112, sections 5.1 and 5.2).
    client.allow_spaces_after_header_name_in_responses(true);
    client.allow_obsolete_multiline_headers_in_responses(true);
    let (mut sender, connection) =
        client.max_headers(MAX_HEADERS).handshake(stream).await.map_err(with_cause)?;
    let (response, _connection) = (sender.send_request(request), JoinSet::from_iter([connection]));
    Ok(Answer { response: response.await.map_err(with_cause)?, _connection })
}

/// A stream that reads nothing before the first write. A script behind xinetd may answer at once, which hyper
/// would refuse.
struct WriteFirst {
    stream: Box<dyn Stream>,
    has_written: bool,
}

impl AsyncRead for WriteFirst {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.has_written {
            Pin::new(&mut self.stream).poll_read(context, buffer)
        } else {
            Poll::Pending
        }
    }
}

impl AsyncWrite for WriteFirst {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !std::mem::replace(&mut self.has_written, true) {
            // The same task reads.
            context.waker().wake_by_ref();
        }
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

pub(super) fn tls(skips_verification: bool) -> ClientConfig {
    /// The authorities that the system trusts.
    static ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        roots.into()
    });
    let builder = ClientConfig::builder_with_provider(provider().into())
        .with_safe_default_protocol_versions();
    let builder = builder.expect("the provider has the default versions");
    let builder = if skips_verification {
        builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyServer))
    } else {
        builder.with_root_certificates(Arc::clone(&ROOTS))
    };
    let mut config = builder.with_no_client_auth();
    config.resumption = Resumption::disabled();
    config
}

/// The verifier of `tls_skip_verify`.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = provider().signature_verification_algorithms.supported_schemes();
        schemes.extend([SignatureScheme::ECDSA_NISTP521_SHA512, SignatureScheme::ED448]);
        schemes
    }
}
