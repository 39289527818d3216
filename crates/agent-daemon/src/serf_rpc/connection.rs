//! Reads and writes the objects of one connection.

use std::io::ErrorKind;
use std::iter::once;
use std::time::Duration;

use rmp_serde::decode::Error as DecodeError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufWriter};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use crate::{output, secrets};

/// The most bytes in an object, which leaves room for the longest payload.
const MAX_OBJECT: usize = 128 << 10;
/// The deepest nesting in an object. Those of Serf have two levels.
const MAX_DEPTH: usize = 8;
/// The time for a client to finish an object, or to read a response.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    pub(super) command: String,
    pub(super) seq: u64,
}

/// The objects that a client sends. An error is the reason to close the connection.
pub(super) struct Objects {
    socket: OwnedReadHalf,
    buffer: Vec<u8>,
}

impl Objects {
    pub(super) const fn new(socket: OwnedReadHalf) -> Self {
        Self { socket, buffer: Vec::new() }
    }

    /// Waits for the beginning of the next object. Returns `false` if the client has closed the connection.
    pub(super) async fn has_more(&mut self) -> bool {
        !self.buffer.is_empty() || self.fill().await
    }

    async fn fill(&mut self) -> bool {
        self.buffer.reserve(4096);
        self.socket.read_buf(&mut self.buffer).await.is_ok_and(|count| count > 0)
    }

    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let mut rest = &self.buffer[..];
            let mut decoder = rmp_serde::Deserializer::new(&mut rest);
            decoder.set_max_depth(MAX_DEPTH);
            match T::deserialize(&mut decoder) {
                Ok(object) => {
                    self.buffer.drain(..self.buffer.len() - rest.len());
                    return Ok(object);
                }
                Err(
                    DecodeError::InvalidMarkerRead(error) | DecodeError::InvalidDataRead(error),
                ) if error.kind() == ErrorKind::UnexpectedEof => {}
                // The decoder's own words can quote a key.
                Err(_) => return Err("the message is not valid Serf RPC".to_owned()),
            }
            if self.buffer.len() > MAX_OBJECT {
                return Err(format!("the message has more than {MAX_OBJECT} bytes; shorten it"));
            }
            if timeout_at(deadline, self.fill()).await != Ok(true) {
                return Err("the message is incomplete".to_owned());
            }
        }
    }
}

/// The bytes of one response, which are made while the client reads.
pub(super) type Pieces = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// Sends the responses and the records that belong to one request.
#[derive(Clone)]
pub(super) struct Replies {
    pub(super) seq: u64,
    pub(super) queue: mpsc::Sender<Pieces>,
}

impl Replies {
    /// Sends a header. Its error is empty for a success.
    pub(super) async fn header(&self, error: &str) {
        self.send(error, std::iter::empty()).await;
    }

    /// Sends a header and a body. Clients wait for the body even after an error.
    pub(super) async fn with_body(&self, error: &str, body: &(impl Serialize + Sync)) {
        self.send(error, once(encode(body))).await;
    }

    /// Sends a header, and a body whose only field is a list.
    pub(super) async fn with_list(
        &self,
        error: &str,
        field: &str,
        items: impl ExactSizeIterator<Item: Serialize> + Send + 'static,
    ) {
        // Each unit takes one byte, so the rest is the beginning of a list of this length.
        let mut start = encode(&std::collections::BTreeMap::from([(field, vec![(); items.len()])]));
        start.truncate(start.len() - items.len());
        self.send(error, once(start).chain(items.map(|item| encode(&item)))).await;
    }

    async fn send(&self, error: &str, body: impl Iterator<Item = Vec<u8>> + Send + 'static) {
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Header<'a> {
            error: &'a str,
            seq: u64,
        }
        let header =
            encode(&Header { error: &output::printable(&secrets::hide(error)), seq: self.seq });
        // It fails only if the connection is being closed.
        let _ = self.queue.send(Box::new(once(header).chain(body))).await;
    }
}

fn encode(object: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(object).expect("these types have an encoding")
}

/// Writes the queued bytes until all senders are gone, or the client is.
pub(super) async fn write(
    socket: OwnedWriteHalf,
    mut queued: mpsc::Receiver<Pieces>,
) -> Result<(), String> {
    let mut socket = BufWriter::new(socket);
    while let Some(pieces) = queued.recv().await {
        let writing = async {
            for piece in pieces {
                socket.write_all(&piece).await?;
            }
            socket.flush().await
        };
        let written = timeout(PATIENCE, writing).await;
        if written.map_err(|_| "the client does not read")?.is_err() {
            break;
        }
    }
    Ok(())
}
