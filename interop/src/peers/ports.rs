//! Free ports on loopback addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock};

use anyhow::{Context as _, Result, bail};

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
/// it has tried all of its block, and none of another process.
///
/// The ports are below the range that operating systems use for outgoing connections. Otherwise a
/// peer's connection could take a port between this check and the start of the program that needs
/// it.
///
/// # Errors
///
/// Fails if no port is free, for example because this machine does not have the address.
pub(crate) fn free_address(ip: IpAddr) -> Result<SocketAddr> {
    static BLOCK: OnceLock<Option<Block>> = OnceLock::new();
    let _lock = lock();
    let block = BLOCK.get_or_init(Block::claim).as_ref();
    let block =
        block.with_context(|| format!("{BLOCKS} other runs have all ports; end one of them"))?;
    for _ in 1..PORTS {
        let address = SocketAddr::new(ip, block.next_port());
        if TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok() {
            return Ok(address);
        }
    }
    bail!("no port of {ip} from {} to {} is free", block.first, block.first + PORTS - 1)
}

/// Serializes checks for free ports and starts of processes. Until a child executes its program, it
/// has copies of all sockets of this process, and would keep a port busy that is just being
/// checked.
pub(super) fn lock() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    mingle::sync::lock(&LOCK)
}

const FIRST_PORT: u16 = 20_000;
const BLOCKS: u16 = 8;
const PORTS: u16 = 1_500;

/// Ports that only one process uses. If two shared them, both could find the same port free.
struct Block {
    first: u16,
    given_out: AtomicU32,
    /// It listens on the first port, which tells other processes that the block is taken.
    _claim: TcpListener,
}

impl Block {
    fn claim() -> Option<Self> {
        (0..BLOCKS).map(|block| FIRST_PORT + block * PORTS).find_map(|first| {
            let claim = TcpListener::bind((Ipv4Addr::LOCALHOST, first)).ok()?;
            // Nodes that outlive an earlier run may still send to the ports that it has used.
            let given_out = AtomicU32::new(std::process::id().wrapping_mul(97));
            Some(Self { first, given_out, _claim: claim })
        })
    }

    fn next_port(&self) -> u16 {
        let offset = self.given_out.fetch_add(1, Ordering::Relaxed) % u32::from(PORTS - 1);
        self.first + 1 + u16::try_from(offset).expect("a remainder by a u16 fits a u16")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_addresses_differ_and_can_be_bound() {
        let (first, second) = (loopback_v4().unwrap(), loopback_v4().unwrap());
        assert_ne!(first, second);
        assert!(TcpListener::bind(first).is_ok());
    }

    #[test]
    fn two_blocks_have_no_port_in_common() {
        let blocks = [(); 2].map(|()| Block::claim().unwrap());
        let ports = blocks.iter().flat_map(|block| (0..2 * PORTS).map(|_| block.next_port()));
        assert_eq!(BTreeSet::from_iter(ports).len(), 2 * usize::from(PORTS - 1));
    }
}
