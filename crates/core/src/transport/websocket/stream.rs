//! A stream of bytes in the messages of a WebSocket.
//!
//! An empty message ends one direction, as the end of a TCP stream does. WebSocket's own closing
//! message would end both.
//!
//! Proxies cut a connection that is silent for 30 or 60 s. The owner of a stream may neither read nor
//! write for longer, so each stream has a task that sends pings and answers them.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::{Sink, Stream as _};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::host::runtime::{spawn, timeout, timeout_at};
use crate::sync::lock;
use crate::transport::any::Duplex;

/// A stream of bytes over a WebSocket.
pub struct Socket {
    state: Arc<Mutex<State>>,
    /// The task ends when this is dropped. It comes second, so that the task then owns the state.
    _alive: oneshot::Sender<()>,
}

struct State {
    socket: WebSocketStream<Box<dyn Duplex>>,
    unread: Bytes,
    /// An error that the owner has not read yet.
    failed: Option<io::Error>,
    /// Set when the peer has ended its direction.
    has_ended: bool,
    /// Set when this side has ended its direction.
    is_finished: bool,
    /// The time at which this side last sent a message, a ping or its answer.
    sent: Instant,
    /// The owner's wakers. The socket keeps only one for each direction, so the task uses these.
    reader: Waker,
    writer: Waker,
}

/// The largest message to send. Larger writes become several.
const MAX_SENT: usize = 64 << 10;
/// The largest message to accept. Its size is known, and refused, before its content arrives.
const MAX_RECEIVED: usize = 1 << 20;
/// The buffer for reading, in bytes. Most connections are idle.
const READ_BUFFER: usize = 4 << 10;

/// The silence after which a dialer sends a ping.
const PING_AFTER: Duration = Duration::from_secs(20);
/// The additional time that a listener waits, so that usually only one side sends pings.
const LISTENER_WAITS: Duration = Duration::from_secs(4);
/// The longest time for the peer to read the last bytes of a stream.
const LINGER: Duration = Duration::from_secs(60);
/// The most bytes to discard during that time, which is plenty for pings.
const MAX_DISCARDED: u64 = 4 << 10;

impl Socket {
    /// Uses a connection after its HTTP upgrade.
    pub(super) async fn new(connection: Box<dyn Duplex>, role: Role) -> Self {
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER)
            .write_buffer_size(0)
            .max_message_size(Some(MAX_RECEIVED))
            .max_frame_size(Some(MAX_RECEIVED));
        let socket = WebSocketStream::from_raw_socket(connection, role, Some(config)).await;
        let state = Arc::new(Mutex::new(State {
            socket,
            unread: Bytes::new(),
            failed: None,
            has_ended: false,
            is_finished: false,
            sent: Instant::now(),
            reader: Waker::noop().clone(),
            writer: Waker::noop().clone(),
        }));
        let (alive, dropped) = oneshot::channel();
        let silence = if role == Role::Client { PING_AFTER } else { PING_AFTER + LISTENER_WAITS };
        spawn(keep_open(Arc::clone(&state), silence, dropped));
        Self { state, _alive: alive }
    }

    fn poll_writing<T>(
        &self,
        cx: &mut Context<'_>,
        write: impl FnOnce(&mut State, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut state = lock(&self.state);
        state.writer.clone_from(cx.waker());
        write(&mut state, cx)
    }
}

/// Sends a ping after each silence, until the stream is dropped.
async fn keep_open(
    state: Arc<Mutex<State>>,
    silence: Duration,
    mut dropped: oneshot::Receiver<()>,
) {
    let opened = Instant::now();
    let mut due = opened + silence;
    while timeout_at(due, &mut dropped).await.is_err() {
        let mut state = lock(&state);
        state.catch_up();
        if state.sent.elapsed() >= silence {
            state.ping();
        }
        due = state.sent + silence;
    }
    let Some(Ok(state)) = Arc::into_inner(state).map(Mutex::into_inner) else { return };
    // A ping that meets a closed connection resets it, and the peer would lose the last bytes.
    if state.is_finished && opened.elapsed() >= PING_AFTER / 2 {
        let mut connection = state.socket.into_inner();
        let linger = async {
            connection.shutdown().await?;
            tokio::io::copy(&mut connection.take(MAX_DISCARDED), &mut tokio::io::sink()).await
        };
        let _ = timeout(LINGER, linger).await;
    }
}

impl State {
    /// Receives the next message, and returns `false` at the end. The socket answers a
    /// ping by itself.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        match ready!(Pin::new(&mut self.socket).poll_next(cx)) {
            Some(Ok(Message::Ping(_))) => self.sent = Instant::now(),
            Some(Ok(Message::Pong(_) | Message::Frame(_))) => {}
            // After the end, only pings and their answers matter.
            _ if self.has_ended => return Poll::Ready(false),
            Some(Ok(Message::Binary(bytes))) => {
                self.has_ended = bytes.is_empty();
                self.unread = bytes;
            }
            Some(Ok(Message::Close(_))) | None => self.has_ended = true,
            Some(Ok(Message::Text(_))) => self.failed = Some(io::ErrorKind::InvalidData.into()),
            Some(Err(error)) => self.failed = Some(failure(error)),
        }
        Poll::Ready(true)
    }

    /// Receives the pings and answers that have arrived, up to the next bytes for the owner.
    fn catch_up(&mut self) {
        let reader = self.reader.clone();
        let mut cx = Context::from_waker(&reader);
        while self.unread.is_empty()
            && self.failed.is_none()
            && self.poll_receive(&mut cx) == Poll::Ready(true)
        {}
        reader.wake_by_ref();
    }

    /// Sends a ping, unless earlier bytes still wait. The owner's next call meets any error again.
    fn ping(&mut self) {
        let writer = self.writer.clone();
        let mut cx = Context::from_waker(&writer);
        if matches!(self.poll_send(&mut cx, Message::Ping(Bytes::new())), Poll::Ready(Ok(()))) {
            let _ = self.poll_flush(&mut cx);
        }
        self.sent = Instant::now();
    }

    /// Sends a message as soon as there is room.
    fn poll_send(&mut self, cx: &mut Context<'_>, message: Message) -> Poll<io::Result<()>> {
        let mut socket = Pin::new(&mut self.socket);
        ready!(socket.as_mut().poll_ready(cx)).map_err(failure)?;
        let sent = socket.start_send(message).map_err(failure);
        self.sent = Instant::now();
        Poll::Ready(sent)
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx).map_err(failure)
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Socket").finish_non_exhaustive()
    }
}

fn failure(error: Error) -> io::Error {
    match error {
        Error::Io(error) => error,
        Error::ConnectionClosed | Error::AlreadyClosed => io::ErrorKind::BrokenPipe.into(),
        error => io::Error::new(io::ErrorKind::InvalidData, error),
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = lock(&self.state);
        state.reader.clone_from(cx.waker());
        while state.unread.is_empty() && !state.has_ended {
            if let Some(error) = state.failed.take() {
                return Poll::Ready(Err(error));
            }
            ready!(state.poll_receive(cx));
        }
        let length = state.unread.len().min(buffer.remaining());
        buffer.put_slice(&state.unread[..length]);
        state.unread.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let bytes = &bytes[..bytes.len().min(MAX_SENT)];
        let message = Message::Binary(Bytes::copy_from_slice(bytes));
        self.poll_writing(cx, |state, cx| state.poll_send(cx, message)).map_ok(|()| bytes.len())
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_writing(cx, State::poll_flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_writing(cx, |state, cx| {
            if !state.is_finished {
                ready!(state.poll_send(cx, Message::Binary(Bytes::new())))?;
                state.is_finished = true;
            }
            state.poll_flush(cx)
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex, split};
    use tokio::time::sleep;

    use super::*;

    /// Returns both ends of a connection through a proxy that cuts it after 30 s without bytes in
    /// one direction.
    fn through_proxy() -> [DuplexStream; 2] {
        async fn pass(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
            let (mut bytes, idle) = ([0; 256], Duration::from_secs(30));
            while let Ok(Ok(length @ 1..)) = timeout(idle, from.read(&mut bytes)).await {
                to.write_all(&bytes[..length]).await.unwrap();
            }
        }
        let ((dialer, front), (back, listener)) = (duplex(256), duplex(256));
        let (front, back) = (split(front), split(back));
        tokio::spawn(async {
            tokio::select! { () = pass(front.0, back.1) => {}, () = pass(back.0, front.1) => {} }
        });
        [dialer, listener]
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_nobody_uses_for_an_hour_stays_open_in_a_proxy() {
        let [dialer, listener] = through_proxy();
        let mut dialer = Socket::new(Box::new(dialer), Role::Client).await;
        let mut listener = Socket::new(Box::new(listener), Role::Server).await;
        dialer.write_all(b"question").await.unwrap();
        dialer.shutdown().await.unwrap();
        listener.read_to_end(&mut Vec::new()).await.unwrap();
        sleep(Duration::from_secs(3600)).await;
        listener.write_all(b"answer").await.unwrap();
        listener.shutdown().await.unwrap();
        // The task of the stream finds the answer first.
        sleep(Duration::from_secs(60)).await;
        let mut answer = String::new();
        dialer.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer, "answer");
    }

    #[tokio::test(start_paused = true)]
    async fn pings_neither_stall_a_waiting_writer_nor_cut_off_its_last_bytes() {
        let (dialer, listener) = duplex(256);
        let mut dialer = Socket::new(Box::new(dialer), Role::Client).await;
        let mut listener = Socket::new(Box::new(listener), Role::Server).await;
        tokio::spawn(async move {
            dialer.write_all(&vec![7; 3 * MAX_SENT]).await.unwrap();
            dialer.shutdown().await.unwrap();
        });
        sleep(Duration::from_secs(100)).await;
        let mut received = Vec::new();
        timeout(Duration::from_secs(1), listener.read_to_end(&mut received))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(received, vec![7; 3 * MAX_SENT]);
    }
}
