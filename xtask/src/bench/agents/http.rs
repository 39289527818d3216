//! Requests on Unix sockets, whose bytes do not count as traffic of the network.

use std::io::{BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

/// The longest wait for a part of a response.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A request that has been sent.
pub(super) struct Sent(pub(super) BufReader<UnixStream>);

/// Sends a request such as `GET /v1/self`, without waiting for the response.
pub(super) fn send(socket: &Path, request: &str, body: &str) -> Result<Sent> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    // With HTTP/1.0 the server closes the connection after the body.
    let head = format!("{request} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json");
    stream
        .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
    Ok(Sent(BufReader::new(stream)))
}

impl Sent {
    /// Returns the body of the response, unless that is an error.
    pub(super) fn body(mut self) -> Result<String> {
        let mut response = String::new();
        self.0.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").context("the response is not HTTP")?;
        let status = head.split(' ').nth(1).unwrap_or_default();
        ensure!(status.starts_with('2'), "status {status}: {body}");
        Ok(body.to_owned())
    }
}
