//! Free ports on loopback addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard};

use anyhow::{Result, bail};

/// Returns an unused port of `127.0.0.1`, free for both UDP and TCP.
///
/// # Errors
///
/// See [`free_address`].
pub(crate) fn loopback_v4() -> Result<SocketAddr> {
    free_address(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// Returns an unused port of `::1`, free for both UDP and TCP.
///
/// # Errors
///
/// See [`free_address`].
pub(crate) fn loopback_v6() -> Result<SocketAddr> {
    free_address(IpAddr::V6(Ipv6Addr::LOCALHOST))
}

/// Returns an unused port of `ip`, free for both UDP and TCP. A process gets no port twice before
/// it has tried all of them.
///
/// The ports are below the range that operating systems use for outgoing connections. Otherwise a
/// peer's connection could take a port between this check and the start of the program that needs
/// it.
///
/// # Errors
///
/// Fails if no port is free, for example because this machine does not have the address.
pub(crate) fn free_address(ip: IpAddr) -> Result<SocketAddr> {
    let _lock = lock();
    for _ in 0..PORTS {
        let address = SocketAddr::new(ip, next_port());
        if TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok() {
            return Ok(address);
        }
    }
    bail!("no port of {ip} from {FIRST_PORT} to {} is free", FIRST_PORT + PORTS - 1)
}

/// Serializes checks for free ports and starts of processes. Until a child executes its program, it
/// has copies of all sockets of this process, and would keep a port busy that is just being
/// checked.
pub(super) fn lock() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    mingle::sync::lock(&LOCK)
}

const FIRST_PORT: u16 = 20_000;
const PORTS: u16 = 12_000;

/// Returns the next port to try. Concurrent processes begin at different ports.
fn next_port() -> u16 {
    static GIVEN_OUT: AtomicU32 = AtomicU32::new(0);
    let start = std::process::id().wrapping_mul(97);
    let offset = start.wrapping_add(GIVEN_OUT.fetch_add(1, Ordering::Relaxed)) % u32::from(PORTS);
    FIRST_PORT + u16::try_from(offset).expect("a remainder by a u16 fits a u16")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_addresses_differ_and_can_be_bound() {
        let (first, second) = (loopback_v4().unwrap(), loopback_v4().unwrap());
        assert_ne!(first, second);
        assert!(TcpListener::bind(first).is_ok());
    }
}
