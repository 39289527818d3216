//! A transport whose connections take as long to open as those of TLS.

use std::io;
use std::net::SocketAddr;

use mingle::transport::Transport;
use tokio::time::{Instant, sleep};

/// Adds a second round trip to each dial.
pub(crate) struct Handshakes<T>(pub(crate) T);

impl<T: Transport> Transport for Handshakes<T> {
    type Stream = T::Stream;

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        self.0.try_send_to(packet, to)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_recv_from(buffer)
    }

    async fn readable(&self) -> io::Result<()> {
        self.0.readable().await
    }

    async fn accept(&self) -> io::Result<(Self::Stream, SocketAddr)> {
        self.0.accept().await
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Self::Stream> {
        let began = Instant::now();
        let stream = self.0.dial(to).await?;
        sleep(began.elapsed()).await;
        Ok(stream)
    }

    fn refuses_only_if_closed(&self) -> bool {
        self.0.refuses_only_if_closed()
    }

    fn connects_to_paused(&self) -> bool {
        self.0.connects_to_paused()
    }
}
