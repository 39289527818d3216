//! UDP that answers from the address that was asked.
//!
//! On a wildcard address the system would choose the source by its routes, and clients drop such an answer.

use std::net::{IpAddr, SocketAddr};

#[cfg(target_os = "linux")]
pub(super) use self::linux::{bind, receive, send};
#[cfg(not(target_os = "linux"))]
pub(super) use self::other::{bind, receive, send};

/// The length of a datagram, its sender, and the address that it was sent to if the socket has several.
type Received = (usize, SocketAddr, Option<IpAddr>);

#[cfg(target_os = "linux")]
mod linux {
    use std::io::{self, IoSlice, IoSliceMut};
    use std::net::{IpAddr, SocketAddr};
    use std::os::fd::AsRawFd as _;

    use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
    use nix::sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg,
        setsockopt, sockopt,
    };
    use tokio::io::Interest;
    use tokio::net::UdpSocket;

    use super::Received;

    pub(crate) async fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
        let socket = UdpSocket::bind(address).await?;
        match address.ip() {
            ip if !ip.is_unspecified() => {}
            IpAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
            // This covers IPv4 too, with mapped addresses.
            IpAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        Ok(socket)
    }

    pub(crate) async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<Received> {
        let mut control = nix::cmsg_space!(in6_pktinfo);
        let attempt = || {
            let buffers = &mut [IoSliceMut::new(buffer)];
            let message = recvmsg::<SockaddrStorage>(
                socket.as_raw_fd(),
                buffers,
                Some(&mut control),
                MsgFlags::empty(),
            )?;
            let asked = message.cmsgs()?.find_map(|control| match control {
                ControlMessageOwned::Ipv4PacketInfo(it) => {
                    Some(it.ipi_spec_dst.s_addr.to_ne_bytes().into())
                }
                ControlMessageOwned::Ipv6PacketInfo(it) => Some(it.ipi6_addr.s6_addr.into()),
                _ => None,
            });
            let from = message.address.and_then(|from| {
                let v4 = from.as_sockaddr_in().map(|&it| SocketAddr::V4(it.into()));
                v4.or_else(|| from.as_sockaddr_in6().map(|&it| SocketAddr::V6(it.into())))
            });
            Ok((message.bytes, from.ok_or(io::ErrorKind::InvalidData)?, asked))
        };
        socket.async_io(Interest::READABLE, attempt).await
    }

    pub(crate) async fn send(
        socket: &UdpSocket,
        bytes: &[u8],
        to: SocketAddr,
        from: Option<IpAddr>,
    ) -> io::Result<usize> {
        let attempt = || {
            let send = |control: &[ControlMessage<'_>]| {
                sendmsg(
                    socket.as_raw_fd(),
                    &[IoSlice::new(bytes)],
                    control,
                    MsgFlags::empty(),
                    Some(&SockaddrStorage::from(to)),
                )
            };
            Ok(match from {
                Some(IpAddr::V4(ip)) => {
                    let own = in_addr { s_addr: u32::from_ne_bytes(ip.octets()) };
                    send(&[ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                        ipi_ifindex: 0,
                        ipi_spec_dst: own,
                        ipi_addr: own,
                    })])
                }
                Some(IpAddr::V6(ip)) => {
                    let own = in6_addr { s6_addr: ip.octets() };
                    send(&[ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                        ipi6_ifindex: 0,
                        ipi6_addr: own,
                    })])
                }
                None => send(&[]),
            }?)
        };
        socket.async_io(Interest::WRITABLE, attempt).await
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use std::io;
    use std::net::{IpAddr, SocketAddr};

    use tokio::net::UdpSocket;

    pub(crate) async fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
        UdpSocket::bind(address).await
    }

    pub(crate) async fn receive(
        socket: &UdpSocket,
        buffer: &mut [u8],
    ) -> io::Result<super::Received> {
        socket.recv_from(buffer).await.map(|(length, from)| (length, from, None))
    }

    pub(crate) async fn send(
        socket: &UdpSocket,
        bytes: &[u8],
        to: SocketAddr,
        _: Option<IpAddr>,
    ) -> io::Result<usize> {
        socket.send_to(bytes, to).await
    }
}
