//! Accepts connections over TCP, TLS or a Unix socket, and limits their number.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::time::{Instant, Sleep, sleep};

use super::port;
use super::slots::{Eviction, MAX_SLOTS, Slot, Slots};
use super::stream::{Stream, Tls};
use crate::agent::audit::Peer;
use crate::settings::access::Access;
use crate::settings::endpoint::ListenAddress;

/// Accepts a limited number of connections. Further ones replace idle ones.
pub(crate) struct Connections {
    listener: Bound,
    place: ListenAddress,
    access: Arc<Access>,
    slots: Arc<Slots>,
    /// The longest time without traffic during a request.
    max_idle: Duration,
    /// `true` to use no TLS, even if the agent has a certificate.
    is_plain: bool,
}

enum Bound {
    Tcp(TcpListener),
    #[cfg(unix)]
    Unix(super::socket::Socket),
}

/// The longest time without traffic during a request. Longer than the usual limit of a request.
const MAX_IDLE: Duration = Duration::from_secs(75);

/// Listens for HTTP. Nothing is accepted until [`Connections::accept`].
pub(crate) async fn bind(place: &ListenAddress, access: Arc<Access>) -> io::Result<Connections> {
    let (listener, place) = match place {
        ListenAddress::Address(address) => {
            let listener = port::listen(*address).await?;
            let place = ListenAddress::Address(listener.local_addr()?);
            (Bound::Tcp(listener), place)
        }
        #[cfg(unix)]
        ListenAddress::Socket(path) => {
            (Bound::Unix(super::socket::Socket::bind(path).await?), place.clone())
        }
        #[cfg(not(unix))]
        ListenAddress::Socket(_) => return Err(io::ErrorKind::Unsupported.into()),
    };
    Ok(Connections {
        listener,
        place,
        access,
        slots: Arc::clone(&SLOTS),
        max_idle: MAX_IDLE,
        is_plain: false,
    })
}

/// The slots of all listeners, because they share the open files of the process.
static SLOTS: LazyLock<Arc<Slots>> = LazyLock::new(|| Slots::new(number_of_slots(1)));

/// Returns the size of each of so many tables of slots, if they take half of the open files. Gossip and
/// the disk keep the other half. It first raises the soft limit, which is often only 1,024.
#[cfg(unix)]
fn number_of_slots(tables: u64) -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let (limit, needed) = (getrlimit(Resource::Nofile), 2 * tables * MAX_SLOTS as u64);
    let [soft, hard] = [limit.current, limit.maximum].map(|it| it.unwrap_or(needed).min(needed));
    let raised = Rlimit { current: Some(hard), ..limit };
    let files =
        if soft < hard && setrlimit(Resource::Nofile, raised).is_ok() { hard } else { soft };
    let slots = usize::try_from(files / 2 / tables).unwrap_or(MAX_SLOTS);
    if slots < MAX_SLOTS {
        tracing::warn!(
            target: "mingle::listener::connections",
            "the limit of {files} open files allows only {slots} HTTP connections: raise it to \
             {needed} with LimitNOFILE or ulimit -n"
        );
    }
    slots
}

#[cfg(not(unix))]
fn number_of_slots(_tables: u64) -> usize {
    MAX_SLOTS
}

/// A new connection with its slot.
pub(super) struct Accepted {
    pub(super) connection: Connection,
    pub(super) peer: Peer,
    pub(super) slot: Slot,
    pub(super) eviction: Eviction,
}

impl Connections {
    /// Makes it the listener for Consul's clients, which wait up to this time for an answer. They get slots
    /// of their own, so that they cannot crowd out others, and plain HTTP on the loopback.
    pub(crate) fn for_consul(self, longest_wait: Duration) -> Self {
        let (slots, is_plain) = (Slots::new(number_of_slots(2)), self.place.is_local());
        Self { slots, max_idle: longest_wait + MAX_IDLE, is_plain, ..self }
    }

    /// Makes it the listener for metrics. Its clients need no token, so they get few slots, of their own.
    pub(crate) fn for_metrics(self) -> Self {
        Self { slots: Slots::new(128), is_plain: true, ..self }
    }

    pub(crate) fn place(&self) -> &ListenAddress {
        &self.place
    }

    /// Returns how many connections can be accepted in a row without replacing each other.
    pub(super) fn burst(&self) -> usize {
        self.slots.half_reserve()
    }

    /// Waits for the next connection that gets a slot.
    pub(super) async fn accept(&mut self) -> Accepted {
        loop {
            let (stream, peer) = self.next().await;
            let from = if let Peer::Tcp(address) = peer { Some(address.ip()) } else { None };
            if let Some((slot, eviction)) = self.slots.take(from) {
                let connection = Connection {
                    stream,
                    max_idle: self.max_idle,
                    idle: Box::pin(sleep(self.max_idle)),
                    is_awaiting: Arc::clone(&slot.is_awaiting),
                };
                return Accepted { connection, peer, slot, eviction };
            }
            self.access.count_refusal();
        }
    }

    async fn next(&mut self) -> (Stream, Peer) {
        match &mut self.listener {
            Bound::Tcp(listener) => {
                let (stream, from) = port::accept(listener).await;
                let stream = match self.access.tls().filter(|_| !self.is_plain) {
                    Some(config) => Stream::Tls(Tls::new(config, stream)),
                    None => Stream::Tcp(stream),
                };
                (stream, Peer::Tcp(from))
            }
            #[cfg(unix)]
            Bound::Unix(socket) => {
                let stream = socket.accept().await;
                let user = stream.peer_cred().ok().map(|it| it.uid());
                (Stream::Unix(stream), Peer::Unix(user))
            }
        }
    }
}

/// A connection that fails after `max_idle` without traffic.
pub(crate) struct Connection {
    stream: Stream,
    max_idle: Duration,
    idle: Pin<Box<Sleep>>,
    is_awaiting: Arc<AtomicBool>,
}

impl Connection {
    /// Returns the result of an operation, or a timeout if the connection has been idle for too
    /// long.
    fn unless_idle<T>(
        &mut self,
        context: &mut Context<'_>,
        result: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if result.is_ready() {
            self.idle.as_mut().reset(Instant::now() + self.max_idle);
            return result;
        }
        // Such a request has a time limit of its own.
        if self.is_awaiting.load(Ordering::Relaxed) {
            self.idle.as_mut().reset(Instant::now() + self.max_idle);
        }
        ready!(self.idle.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.unless_idle(context, read)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.unless_idle(context, written)
    }

    /// Otherwise hyper copies each response into a buffer, which never shrinks while the connection is open.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.unless_idle(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shut = Pin::new(&mut self.stream).poll_shutdown(context);
        self.unless_idle(context, shut)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_that_awaits_a_long_request_is_not_idle() {
        use tokio::io::AsyncReadExt as _;

        let place = ListenAddress::Address(([127, 0, 0, 1], 0).into());
        let mut connections = bind(&place, Arc::new(Access::loopback())).await.unwrap();
        let ListenAddress::Address(address) = connections.place() else { panic!("not TCP") };
        let _client = tokio::net::TcpStream::connect(address).await.unwrap();
        let Accepted { mut connection, slot, .. } = connections.accept().await;
        tokio::time::pause();
        for is_awaiting in [true, false] {
            slot.is_awaiting.store(is_awaiting, Ordering::Relaxed);
            let read = tokio::time::timeout(10 * MAX_IDLE, connection.read_u8()).await;
            assert_eq!(read.is_err(), is_awaiting);
        }
    }

    #[tokio::test]
    async fn small_writes_do_not_wait_for_acknowledgements() {
        let place = ListenAddress::Address(([127, 0, 0, 1], 0).into());
        let mut connections = bind(&place, Arc::new(Access::loopback())).await.unwrap();
        let ListenAddress::Address(address) = connections.place() else { panic!("not TCP") };
        let _client = tokio::net::TcpStream::connect(address).await.unwrap();
        let (Stream::Tcp(stream), _) = connections.next().await else { panic!("not TCP") };
        assert!(stream.nodelay().unwrap());
    }
}
