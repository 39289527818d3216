//! The transport of a node on the simulated network.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use mingle::transport::{Transport, redial};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::task::coop;
use tokio::time::sleep;

use super::congestion::HEADERS;
use super::streams::EndId;
use super::{Network, Port};
use crate::kernel::Kernel;
use crate::shared::{Millis, Shared};

/// A port for packets and streams.
pub(crate) struct Socket {
    kernel: Kernel,
    address: SocketAddr,
    has_packets: Arc<Notify>,
    has_backlog: Arc<Notify>,
}

/// The seconds for which Linux waits after each attempt to connect.
const DIAL_PAUSES: [u64; 7] = [1, 2, 4, 8, 16, 32, 64];

impl Socket {
    pub(crate) fn bind(kernel: &Kernel, port: u16) -> io::Result<Self> {
        kernel.check_alive()?;
        let mut network = kernel.hardware.world.network();
        let address = network.bind(kernel.hardware.ip(), port)?;
        let Port { has_packets, has_backlog, .. } = &network.ports[&address];
        let (has_packets, has_backlog) = (Arc::clone(has_packets), Arc::clone(has_backlog));
        Ok(Self { kernel: kernel.clone(), address, has_packets, has_backlog })
    }

    /// Fails after the end of the process, because the next one may have the same port.
    fn network(&self) -> io::Result<MutexGuard<'_, Network>> {
        self.kernel.check_alive()?;
        Ok(self.kernel.hardware.world.network())
    }

    fn with_port<T>(&self, work: impl FnOnce(&mut Port) -> T) -> io::Result<T> {
        Ok(work(
            self.network()?.ports.get_mut(&self.address).expect("a running process keeps its port"),
        ))
    }

    fn stream(&self, id: EndId) -> Stream {
        Stream { world: Arc::clone(&self.kernel.hardware.world), id }
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        self.network()?.links.check_interface(self.address.ip(), to.ip())?;
        for seconds in DIAL_PAUSES {
            let retry = sleep(Duration::from_secs(seconds));
            let there = self.network()?.cross(self.address.ip(), to.ip(), HEADERS);
            let back = self.network()?.cross(to.ip(), self.address.ip(), HEADERS);
            let Some((there, back)) = there.zip(back) else {
                retry.await;
                continue;
            };
            self.travel(there).await?;
            let answer = self.network()?.connect(self.address.ip(), to);
            // The stream exists before the answer travels back, so that a cancelled dial closes it.
            if let Some(answer) = answer.map(|answer| answer.map(|id| self.stream(id))) {
                self.travel(back).await?;
                return answer;
            }
            retry.await;
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    async fn travel(&self, between_sites: Millis) -> io::Result<()> {
        let delay = self.network()?.draw_delay() + between_sites;
        sleep(Duration::from_millis(delay)).await;
        Ok(())
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Ok(mut network) = self.network() {
            network.unbind(self.address);
        }
    }
}

impl Transport for Socket {
    type Stream = Stream;

    fn local_addr(&self) -> SocketAddr {
        self.address
    }

    fn refuses_only_if_closed(&self) -> bool {
        true
    }

    fn connects_to_paused(&self) -> bool {
        true
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        self.network()?.send(self.address, to, packet)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let packet = self.with_port(|port| port.packets.pop_front())?;
        let (from, bytes) = packet.ok_or(io::ErrorKind::WouldBlock)?;
        let length = bytes.len().min(buffer.len());
        buffer[..length].copy_from_slice(&bytes[..length]);
        Ok((length, from))
    }

    async fn readable(&self) -> io::Result<()> {
        while self.with_port(|port| port.packets.is_empty())? {
            self.has_packets.notified().await;
        }
        Ok(())
    }

    async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        loop {
            if let Some((id, from)) = self.with_port(|port| port.backlog.pop_front())? {
                return Ok((self.stream(id), from));
            }
            self.has_backlog.notified().await;
        }
    }

    /// Dials again and again, as the real transports do.
    async fn dial(&self, to: SocketAddr) -> io::Result<Stream> {
        redial(|| self.connect(to)).await
    }
}

pub(crate) struct Stream {
    world: Arc<Shared>,
    id: EndId,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.world.network().close(self.id);
    }
}

/// Like tokio's sockets, it uses up the budget of the task, so that a busy stream yields to others.
impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let budget = ready!(coop::poll_proceed(context));
        let read =
            self.world.network().read(self.id, buffer.initialize_unfilled(), context.waker());
        buffer.advance(ready!(read)?);
        budget.made_progress();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let budget = ready!(coop::poll_proceed(context));
        let written = ready!(self.world.network().write(self.id, bytes, context.waker()));
        budget.made_progress();
        Poll::Ready(written)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.world.network().shut_down(self.id))
    }
}
