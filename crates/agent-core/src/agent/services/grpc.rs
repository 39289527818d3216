//! One call of gRPC's standard health service, `grpc.health.v1.Health/Check`.

use std::io;

use bytes::Bytes;
use hyper::{HeaderMap, Request, StatusCode, header};
use percent_encoding::percent_decode;
use tokio::task::JoinSet;

use super::attempts::MAX_OUTPUT;
use super::request;
use crate::settings::services::check::Grpc;
use crate::text::truncated;

/// The most bytes in the headers of an answer.
const MAX_HEADERS: u32 = 256 << 10;

/// Succeeds if the server says that the service is serving.
pub(super) async fn ask(check: &Grpc, to: &str) -> io::Result<()> {
    let tls = check.uses_tls.then(|| {
        let mut config = request::tls(check.skips_verification);
        config.alpn_protocols = vec![b"h2".to_vec()];
        config
    });
    let scheme = if check.uses_tls { "https" } else { "http" };
    let head = Request::post(format!("{scheme}://{to}/grpc.health.v1.Health/Check"))
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .body(())
        .map_err(io::Error::other)?;
    let stream = request::open(to, tls).await?;
    let answer = call(stream, head, question(&check.service)).await.map_err(|error| {
        io::Error::other(format!(
            "{error}; check that the port serves gRPC, and whether it uses TLS"
        ))
    })?;
    answer.judge().map_err(io::Error::other)
}

struct Answer {
    status: StatusCode,
    /// The trailers, or else the headers. An error without a message has only those.
    metadata: HeaderMap,
    body: Vec<u8>,
}

async fn call(
    stream: Box<dyn request::Stream>,
    head: Request<()>,
    message: Bytes,
) -> Result<Answer, h2::Error> {
    let mut builder = h2::client::Builder::new();
    let (sender, connection) =
        builder.enable_push(false).max_header_list_size(MAX_HEADERS).handshake(stream).await?;
    let _connection = JoinSet::from_iter([connection]);
    let (response, mut sending) = sender.ready().await?.send_request(head, false)?;
    sending.send_data(message, true)?;
    let ((head, mut receiving), mut body) = (response.await?.into_parts(), Vec::new());
    while let Some(piece) = receiving.data().await {
        body.extend(piece?);
        if body.len() > MAX_OUTPUT {
            return Ok(Answer { status: head.status, metadata: head.headers, body });
        }
    }
    let metadata = receiving.trailers().await?.unwrap_or(head.headers);
    Ok(Answer { status: head.status, metadata, body })
}

/// Encodes a `HealthCheckRequest` in Protobuf, behind a flag for no compression and its length.
fn question(service: &str) -> Bytes {
    let length = u16::try_from(service.len()).expect("the name was checked");
    // The key of field 1, and the length in two groups of seven bits.
    let [low, high] = [length | 0x80, length >> 7].map(|group| group.to_le_bytes()[0]);
    let message = [&[0x0a, low, high], service.as_bytes()].concat();
    [&[0, 0, 0][..], &(length + 3).to_be_bytes(), &message].concat().into()
}

impl Answer {
    fn judge(&self) -> Result<(), String> {
        let field = |name| self.metadata.get(name).map(header::HeaderValue::as_bytes);
        let failure = match (field("grpc-status"), &self.body[..]) {
            // Field 1 of a `HealthCheckResponse` is its status.
            (Some(b"0"), [0, _, _, _, _, 0x08, 1, ..]) => return Ok(()),
            (Some(b"0"), _) => "it is not serving".to_owned(),
            (Some(b"5"), _) => "the server knows no service with this name; correct it".to_owned(),
            (Some(b"12"), _) => "the server lacks grpc.health.v1; add it, or use tcp".to_owned(),
            (Some(code), _) => {
                let message = percent_decode(field("grpc-message").unwrap_or_default());
                let code = String::from_utf8_lossy(code);
                format!("the call has failed with status {code}: {}", message.decode_utf8_lossy())
            }
            (None, _) => format!("the response is {}, not gRPC; check the port", self.status),
        };
        Err(truncated(&failure, MAX_OUTPUT).to_owned())
    }
}
