use std::io;
use std::net::{SocketAddr, UdpSocket};

use socket2::Socket;
use tokio::net::TcpStream;
use tracing::debug;

use super::binding::{self, BindFailure, RECEIVE_BUFFER, packet_socket, stream_socket};
use super::udp::Udp;
use super::{Dialer as _, ReceiveBuffer, Tcp, Transport};
use crate::addresses::bind::BindAddress;
use crate::addresses::canonical;
use crate::error::StartError;

/// UDP for packets and TCP for streams, on one port.
#[derive(Debug)]
pub struct NetTransport {
    packets: Udp,
    streams: Tcp,
    receive_buffer: Option<ReceiveBuffer>,
}

/// The number of free TCP ports to try until one is free for UDP too.
const PORT_TRIES: u32 = 10;

impl NetTransport {
    /// Binds both sockets. If the host lacks the IP version of a wildcard address, the wildcard
    /// address of the other version is used.
    ///
    /// # Errors
    ///
    /// Fails if the port is in use, or if the system refuses the address.
    pub async fn bind(bind: BindAddress) -> Result<Self, StartError> {
        let Sockets { packets, streams, receive_buffer } = Sockets::bind(bind)?;
        let refused = |error| BindFailure { address: streams.local_addr(), error };
        let packets = Udp::new(packets).await.map_err(|error| refused(error).into_start_error())?;
        Ok(Self { packets, streams, receive_buffer })
    }
}

/// A UDP socket and a TCP listener on one port.
pub(super) struct Sockets {
    pub(super) packets: UdpSocket,
    pub(super) streams: Tcp,
    pub(super) receive_buffer: Option<ReceiveBuffer>,
}

impl Sockets {
    pub(super) fn bind(bind: BindAddress) -> Result<Self, StartError> {
        let (packets, streams) = binding::bind(bind, bind_pair)?;
        let receive_buffer = receive_buffer(&packets);
        Ok(Self { packets: packets.into(), streams: Tcp::new(streams)?, receive_buffer })
    }
}

/// Binds both sockets to one port. For port 0, the system chooses a free TCP port.
fn bind_pair(address: SocketAddr) -> Result<(Socket, Socket), BindFailure> {
    let tries = if address.port() == 0 { PORT_TRIES } else { 1 };
    let mut last = None;
    for _ in 0..tries {
        let refused = |error| BindFailure { address, error };
        let streams = stream_socket(address).map_err(refused)?;
        let chosen = streams.local_addr().map_err(refused)?.as_socket();
        let at = SocketAddr::new(address.ip(), chosen.map_or(0, |chosen| chosen.port()));
        match packet_socket(at) {
            Ok(packets) => return Ok((packets, streams)),
            Err(error) => last = Some(BindFailure { address: at, error }),
        }
    }
    Err(last.expect("there is at least one try"))
}

/// Returns the buffer size that was granted, which the system may have reduced without an error.
fn receive_buffer(socket: &Socket) -> Option<ReceiveBuffer> {
    let granted = socket.recv_buffer_size().ok()?;
    // Linux reports twice the usable size, because it counts its own bookkeeping.
    let granted = if cfg!(target_os = "linux") { granted / 2 } else { granted };
    let buffer = ReceiveBuffer { asked: RECEIVE_BUFFER, granted };
    debug!(target: "mingle::transport::net", ?buffer, "receive buffer");
    Some(buffer)
}

/// Returns an address in the form that a socket at `local` can send to.
pub(super) fn destination(local: SocketAddr, to: SocketAddr) -> SocketAddr {
    match (local, to) {
        (SocketAddr::V6(_), SocketAddr::V4(v4)) => {
            SocketAddr::new(v4.ip().to_ipv6_mapped().into(), v4.port())
        }
        (SocketAddr::V6(_), SocketAddr::V6(_)) | (SocketAddr::V4(_), _) => to,
    }
}

impl Transport for NetTransport {
    type Stream = TcpStream;

    fn local_addr(&self) -> SocketAddr {
        self.streams.local_addr()
    }

    fn refuses_only_if_closed(&self) -> bool {
        true
    }

    fn connects_to_paused(&self) -> bool {
        self.streams.connects_to_paused()
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        self.packets.try_send_to(packet, destination(self.local_addr(), to)).map(drop)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (length, from) = self.packets.try_recv_from(buffer)?;
        Ok((length, canonical(from)))
    }

    async fn readable(&self) -> io::Result<()> {
        self.packets.readable().await
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        self.streams.accept().await
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<TcpStream> {
        self.streams.dial(to).await
    }

    fn receive_buffer(&self) -> Option<ReceiveBuffer> {
        self.receive_buffer
    }

    #[cfg(target_os = "linux")]
    fn packets_dropped(&self) -> Option<u64> {
        super::drops::count(self.packets.socket())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    async fn bind(text: &str) -> Result<NetTransport, StartError> {
        NetTransport::bind(text.parse().unwrap()).await
    }

    #[tokio::test]
    async fn both_sockets_have_one_port() {
        let transport = bind("127.0.0.1:0").await.unwrap();
        let port = transport.packets.socket().local_addr().unwrap().port();
        assert_eq!(transport.local_addr().port(), port);
        assert_ne!(port, 0);
    }

    #[tokio::test]
    async fn a_port_in_use_is_reported_with_its_address() {
        let transport = bind("127.0.0.1:0").await.unwrap();
        let address = transport.local_addr();
        let error = bind(&address.to_string()).await.unwrap_err();
        assert_eq!(error, StartError::AddressInUse { address });
    }

    #[tokio::test]
    async fn a_wildcard_socket_receives_ipv4_and_answers_over_it() {
        let any = bind(":0").await.unwrap();
        let v4 = bind("127.0.0.1:0").await.unwrap();
        let to = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), any.local_addr().port());
        v4.try_send_to(b"ping", to).unwrap();
        let mut buffer = [0; 16];
        any.readable().await.unwrap();
        let (length, from) = any.try_recv_from(&mut buffer).unwrap();
        assert_eq!((&buffer[..length], from), (b"ping".as_slice(), v4.local_addr()));
        any.try_send_to(b"ack", from).unwrap();
        v4.readable().await.unwrap();
        assert_eq!(v4.try_recv_from(&mut buffer).unwrap(), (3, to));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_kernel_reports_its_receive_buffer_and_dropped_packets() {
        let [slow, fast] = [bind("127.0.0.1:0").await.unwrap(), bind("127.0.0.1:0").await.unwrap()];
        let limit = std::fs::read_to_string("/proc/sys/net/core/rmem_max").unwrap();
        let granted = RECEIVE_BUFFER.min(limit.trim().parse().unwrap());
        let expected = ReceiveBuffer { asked: RECEIVE_BUFFER, granted };
        assert_eq!(slow.receive_buffer(), Some(expected));
        assert_eq!(slow.packets_dropped(), Some(0));
        let datagram = [0; 32 << 10];
        for _ in 0..=2 * granted / datagram.len() {
            fast.try_send_to(&datagram, slow.local_addr()).unwrap();
        }
        assert!(slow.packets_dropped() > Some(0));
    }

    #[tokio::test]
    async fn without_a_listener_dials_fail_and_packets_are_lost() {
        let transport = bind("127.0.0.1:0").await.unwrap();
        let gone = bind("127.0.0.1:0").await.unwrap().local_addr();
        transport.try_send_to(b"ping", gone).unwrap();
        let refused = transport.dial(gone).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }
}
