//! A UDP socket whose sends never wait.

#[cfg(not(unix))]
pub(super) use portable::Udp;
#[cfg(unix)]
pub(super) use unix::Udp;

/// tokio's own socket also watches for room to send, so the kernel wakes the runtime after each
/// packet that has left. This one only watches for packets.
#[cfg(unix)]
mod unix {
    use std::io;
    use std::net::{SocketAddr, UdpSocket};

    use tokio::io::Interest;
    use tokio::io::unix::AsyncFd;

    #[derive(Debug)]
    pub(crate) struct Udp(AsyncFd<UdpSocket>);

    impl Udp {
        #[expect(clippy::unused_async, reason = "the socket needs a tokio runtime")]
        #[expect(clippy::allow_attributes, reason = "only tokio 1.55 and later deprecate it")]
        #[allow(deprecated, reason = "it is sound for a type that owns its descriptor")]
        pub(crate) async fn new(socket: UdpSocket) -> io::Result<Self> {
            AsyncFd::with_interest(socket, Interest::READABLE).map(Self)
        }

        pub(crate) fn socket(&self) -> &UdpSocket {
            self.0.get_ref()
        }

        pub(crate) fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<usize> {
            let sent = self.socket().send_to(packet, to);
            #[cfg(target_os = "linux")]
            let sent = crate::transport::overflow::send_if_refused(sent, self.socket(), packet, to);
            sent
        }

        pub(crate) fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
            self.0.try_io(Interest::READABLE, |socket| socket.recv_from(buffer))
        }

        pub(crate) async fn readable(&self) -> io::Result<()> {
            self.0.readable().await.map(|mut guard| guard.retain_ready())
        }
    }
}

#[cfg(not(unix))]
mod portable {
    use std::io;
    use std::net::SocketAddr;
    use std::ops::Deref;

    use tokio::net::UdpSocket;

    use crate::host::sockets::is_icmp_report;

    #[derive(Debug)]
    pub(crate) struct Udp(UdpSocket);

    impl Udp {
        pub(crate) async fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
            let socket = UdpSocket::from_std(socket)?;
            // tokio reports a new socket as full until it has polled it once.
            socket.writable().await?;
            Ok(Self(socket))
        }

        pub(crate) fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
            loop {
                match self.0.try_recv_from(buffer) {
                    // Each report is delivered once, and packets may be waiting behind it.
                    Err(error) if is_icmp_report(&error) => {}
                    result => return result,
                }
            }
        }

        #[cfg(test)]
        pub(crate) fn socket(&self) -> &UdpSocket {
            &self.0
        }
    }

    impl Deref for Udp {
        type Target = UdpSocket;

        fn deref(&self) -> &UdpSocket {
            &self.0
        }
    }
}
