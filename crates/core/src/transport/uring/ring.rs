//! The thread that owns a ring, which can't move between the threads of tokio.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::num::NonZero;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use compio::buf::{BufResult, IntoInner as _};
use compio::driver::op::{SendFlags, SendTo};
use compio::driver::{ProactorBuilder, ToSharedFd as _};
use compio::net::UdpSocket as RingSocket;
use compio::runtime::Runtime;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot};
use tracing::debug;

use crate::addresses::canonical;
use crate::transport::inbox::Inbox;
use crate::transport::overflow::send_if_refused;

const TARGET: &str = "mingle::transport::uring::ring";

/// The handle of the thread. Dropping it sends the waiting packets, and then ends the thread.
#[derive(Debug)]
pub(super) struct Ring {
    // The fields are dropped in this order, and the thread ends when the channel is closed.
    outgoing: mpsc::Sender<Packet>,
    results: Arc<Results>,
    _thread: Joined,
}

type Packet = (Vec<u8>, SocketAddr);

/// The results of the ring's operations.
#[derive(Debug, Default)]
struct Results {
    packets: Inbox,
    /// The number of failed operations that were not reported yet.
    failures: AtomicUsize,
}

/// The most packets that wait for the ring, and that it sends with one system call.
const BATCH: u16 = 128;
/// The most packets that the ring receives with one system call.
const BUFFERS: NonZero<u16> = NonZero::new(16).expect("it is not 0");
/// Room for the longest datagram with its header and source, because compio panics if one is cut
/// off. Pages that no packet reaches take no memory.
const BUFFER_LENGTH: usize = (64 << 10) + 256;

impl Ring {
    /// Starts a thread that sends and receives on this socket.
    pub(super) async fn start(socket: &UdpSocket) -> io::Result<Self> {
        // Otherwise some kernels fail a receive instead of waiting for a packet.
        socket.set_nonblocking(false)?;
        let socket = socket.try_clone()?;
        let (outgoing, waiting) = mpsc::channel(BATCH.into());
        let (report, started) = oneshot::channel();
        let results = Arc::<Results>::default();
        let shared = Arc::clone(&results);
        let work = move || match open(socket) {
            Ok((runtime, socket)) => {
                let _ = report.send(Ok(()));
                runtime.block_on(run(socket, waiting, &shared));
            }
            Err(error) => drop(report.send(Err(error))),
        };
        let thread = thread::Builder::new().name("mingle-uring".to_owned()).spawn(work)?;
        let ring = Self { outgoing, results, _thread: Joined(Some(thread)) };
        // compio panics if it may create a ring, but not use it.
        started.await.map_err(|_| io::ErrorKind::PermissionDenied)??;
        Ok(ring)
    }

    /// Queues a packet. Returns `false` if too many are waiting.
    pub(super) fn try_send(&self, packet: &[u8], to: SocketAddr) -> bool {
        self.outgoing.try_reserve().map(|place| place.send((packet.to_vec(), to))).is_ok()
    }

    /// See [`Transport::try_recv_from`](crate::transport::Transport::try_recv_from). A send fails
    /// after its caller has returned, so that error is reported here too.
    pub(super) fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let Results { packets, failures } = &*self.results;
        let take_one = |failures: usize| failures.checked_sub(1);
        match failures.try_update(Ordering::Relaxed, Ordering::Relaxed, take_one) {
            Ok(_) => Err(io::Error::other("io_uring could not send or receive an earlier packet")),
            Err(_) => packets.receive(buffer),
        }
    }

    /// Waits until there is a packet.
    pub(super) async fn readable(&self) {
        self.results.packets.readable().await;
    }

    /// Returns the number of received packets that found no room.
    pub(super) fn dropped(&self) -> u64 {
        self.results.packets.dropped()
    }
}

/// Waits for a thread when it is dropped, so that the port of a stopped node is free.
#[derive(Debug)]
struct Joined(Option<JoinHandle<()>>);

impl Drop for Joined {
    fn drop(&mut self) {
        // A panic has printed its message already.
        let _ = self.0.take().map(JoinHandle::join);
    }
}

/// Creates a ring, and tries everything that a system may forbid.
fn open(socket: UdpSocket) -> io::Result<(Runtime, RingSocket)> {
    let mut settings = ProactorBuilder::new();
    // Kernels refuse `single_issuer` before Linux 6.0, which also brought multishot receives.
    settings.single_issuer(true).coop_taskrun(true).taskrun_flag(true);
    settings.capacity(BATCH.into()).buffer_pool_size(BUFFERS).buffer_pool_buffer_len(BUFFER_LENGTH);
    let runtime = Runtime::builder().with_proactor(settings).build()?;
    runtime.buffer_pool()?;
    runtime.poll_with(Some(Duration::ZERO));
    let socket = runtime.enter(|| RingSocket::from_std(socket))?;
    Ok((runtime, socket))
}

async fn run(socket: RingSocket, waiting: mpsc::Receiver<Packet>, results: &Results) {
    tokio::select! {
        () = receive(&socket, results) => {}
        () = send(&socket, waiting, results) => {}
    }
    // This waits until the kernel has cancelled the receive, which keeps the port in use.
    if let Err(error) = socket.close().await {
        debug!(target: TARGET, %error, "closing the socket of the ring failed");
    }
}

/// Receives packets with one operation that goes on until all buffers are full. It never ends.
async fn receive(socket: &RingSocket, results: &Results) {
    loop {
        let mut packets = pin!(socket.recv_from_multi());
        while let Some(packet) = packets.next().await {
            match packet {
                Ok(packet) => {
                    if let Some(from) = packet.addr().and_then(|from| from.as_socket()) {
                        results.packets.push(canonical(from), packet.data().to_vec());
                    }
                }
                // All buffers were full. The other packets still wait in the socket.
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {}
                Err(error) => {
                    debug!(target: TARGET, %error, "receiving a packet failed");
                    results.failures.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }
}

/// Sends packets until the channel is closed and empty.
async fn send(socket: &RingSocket, mut waiting: mpsc::Receiver<Packet>, results: &Results) {
    let send_one = async |(packet, to): Packet| {
        // Without this flag, a full send buffer would delay all later packets and the node's end.
        let operation = SendTo::new(socket.to_shared_fd(), packet, to.into(), SendFlags::DONTWAIT);
        let BufResult(sent, operation) = compio::runtime::submit(operation).await;
        if let Err(error) = send_if_refused(sent, socket, &operation.into_inner(), to) {
            debug!(target: TARGET, %to, %error, "sending a packet failed");
            results.failures.fetch_add(1, Ordering::Relaxed);
        }
    };
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, BATCH.into()).await > 0 {
        join_all(batch.drain(..).map(&send_one)).await;
    }
}
