//! Binds sockets, and falls back to the other IP version if the host lacks one.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tracing::debug;

use crate::addresses::bind::BindAddress;
use crate::error::StartError;
use crate::host::sockets::allow_large_datagrams;

/// The most connections that wait to be accepted.
const BACKLOG: i32 = 1024;

/// The receive buffer to request, in bytes. It is halved until the system accepts it.
pub(super) const RECEIVE_BUFFER: usize = 2 << 20;

/// An address that the system refused.
pub(super) struct BindFailure {
    pub(super) address: SocketAddr,
    pub(super) error: io::Error,
}

impl BindFailure {
    pub(super) fn into_start_error(self) -> StartError {
        let (address, kind) = (self.address, self.error.kind());
        match kind {
            io::ErrorKind::AddrInUse => StartError::AddressInUse { address },
            kind => StartError::Bind { address, kind },
        }
    }
}

/// Binds with `bind_one`. If the host lacks the IP version of a wildcard address, the wildcard
/// address of the other version is used.
pub(super) fn bind<S>(
    bind: BindAddress,
    bind_one: impl Fn(SocketAddr) -> Result<S, BindFailure>,
) -> Result<S, StartError> {
    let mut last = None;
    for ip in candidates(bind.ip) {
        match bind_one(SocketAddr::new(ip, bind.port)) {
            Ok(bound) => return Ok(bound),
            Err(refused) => {
                let family_missing = family_missing(&refused.error);
                last = Some(last.unwrap_or(refused));
                if !family_missing {
                    break;
                }
            }
        }
    }
    let refused = last.expect("there is at least one candidate");
    Err(refused.into_start_error())
}

/// Returns the addresses to try, in order.
fn candidates(ip: IpAddr) -> Vec<IpAddr> {
    let (v4, v6): (IpAddr, IpAddr) = (Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into());
    match ip {
        ip if ip == v6 => vec![v6, v4],
        ip if ip == v4 => vec![v4, v6],
        ip => vec![ip],
    }
}

fn family_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AddrNotAvailable | io::ErrorKind::Unsupported)
        || error.raw_os_error().is_some_and(|code| FAMILY_MISSING.contains(&code))
}

/// `EAFNOSUPPORT`, which has no `ErrorKind`, on Linux, on macOS and BSD, and on Windows.
const FAMILY_MISSING: [i32; 3] = [97, 47, 10047];

/// Creates a TCP socket that listens.
pub(super) fn stream_socket(address: SocketAddr) -> io::Result<Socket> {
    let socket = socket(address, Type::STREAM, Protocol::TCP)?;
    // On Windows, this option would let other processes take over the port.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket)
}

/// Creates a UDP socket.
pub(super) fn packet_socket(address: SocketAddr) -> io::Result<Socket> {
    let socket = socket(address, Type::DGRAM, Protocol::UDP)?;
    let mut bytes = RECEIVE_BUFFER;
    while socket.set_recv_buffer_size(bytes).is_err() && bytes > 4096 {
        bytes /= 2;
    }
    allow_large_datagrams(&socket);
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Creates a socket that is not bound yet.
fn socket(address: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    if address.is_ipv6() {
        // Only the wildcard serves both families; systems that can't do that refuse the option.
        let both = address.ip().is_unspecified();
        if let Err(error) = socket.set_only_v6(!both) {
            debug!(target: "mingle::transport::binding", %error, "IPv6 and IPv4 can't share a socket here");
        }
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}
