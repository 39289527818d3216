//! Sends a packet for which the node's UDP socket has no room.
//!
//! Linux charges a packet to its socket until the packet has left the machine. Packets for a dead
//! neighbour wait seconds for ARP, and a single such neighbour can fill the whole send buffer. The
//! kernel limits each neighbour's queue and the interface's queue, so it is safe to bypass the buffer.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;

use socket2::{Domain, Protocol, SockRef, Socket, Type};

/// No member sends from this port.
const DISCARD_PORT: u16 = 9;

/// Returns the result of a send on `socket`. If the send buffer was full, the packet is sent through a
/// temporary socket with the same address.
pub(super) fn send_if_refused(
    sent: io::Result<usize>,
    socket: &impl AsFd,
    packet: &[u8],
    to: SocketAddr,
) -> io::Result<usize> {
    sent.or_else(|error| match error.kind() {
        io::ErrorKind::WouldBlock => {
            let twin = twin(&SockRef::from(socket), to);
            twin.and_then(|twin| twin.send_to(packet, &to.into())).map_err(|_| error)
        }
        _ => Err(error),
    })
}

/// Opens a socket with the same address, which leaves all incoming packets to the original.
fn twin(socket: &Socket, to: SocketAddr) -> io::Result<Socket> {
    let twin =
        Socket::new(Domain::for_address(to), Type::DGRAM.nonblocking(), Some(Protocol::UDP))?;
    if to.is_ipv6() {
        twin.set_only_v6(socket.only_v6()?)?;
    }
    // A starting node does not set this option, so it still finds the port in use.
    socket.set_reuse_port(true)?;
    twin.set_reuse_port(true)?;
    twin.bind(&socket.local_addr()?)?;
    // A connected socket receives only from its peer. Connecting also fixes the source address, so it
    // must take the packet's route.
    let mut nobody = to;
    nobody.set_port(DISCARD_PORT);
    twin.connect(&nobody.into())?;
    Ok(twin)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};
    use std::time::Duration;

    use super::*;
    use crate::transport::NetTransport;

    #[tokio::test]
    async fn a_twin_sends_from_the_same_port_and_takes_no_packet() {
        let [node, peer] = ["0.0.0.0:0", "127.0.0.1:0"].map(|at| UdpSocket::bind(at).unwrap());
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, node.local_addr().unwrap().port()));
        let to = peer.local_addr().unwrap();
        let receive = |socket: &UdpSocket| {
            socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            socket.recv_from(&mut [0; 8]).unwrap()
        };
        send_if_refused(Err(io::ErrorKind::WouldBlock.into()), &node, b"ping", to).unwrap();
        assert_eq!(receive(&peer), (4, address));
        let _twins = [(); 20].map(|()| twin(&SockRef::from(&node), to).unwrap());
        peer.send_to(b"ack", address).unwrap();
        assert_eq!(receive(&node), (3, to));
        NetTransport::bind(address.into()).await.unwrap_err();
    }
}
