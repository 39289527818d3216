//! Detects that this machine has lost the advertised address, for example with a new DHCP lease or
//! because an interface was removed.

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use mingle::Cluster;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::moved";

/// The time between two checks.
const INTERVAL: Duration = Duration::from_secs(30);

/// Returns `true` if this machine lacks the address.
pub fn is_gone(ip: IpAddr) -> bool {
    // Only addresses of this machine can be bound. With `net.ipv4.ip_nonlocal_bind`, any address
    // can, but connecting from it still fails. Neither call sends a packet.
    let tried = UdpSocket::bind((ip, 0)).and_then(|socket| socket.connect(socket.local_addr()?));
    tried.is_err_and(|error| {
        matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::NetworkUnreachable)
    })
}

pub fn warning(ip: IpAddr) -> String {
    format!(
        "this machine no longer has the address {ip}, which other members use for this agent: \
         restore the address, or restart the agent so that it advertises a current one"
    )
}

/// Logs when the address is lost and when it is back, until the node stops.
pub async fn watch(cluster: Cluster, ip: Option<IpAddr>) {
    let Some(ip) = ip else { return };
    let mut due = interval(INTERVAL);
    due.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // A new IPv6 address cannot be bound during its first second, so ignore a single miss.
    let mut misses = 0_u32;
    loop {
        tokio::select! {
            _ = due.tick() => {}
            () = cluster.stopped() => return,
        }
        if is_gone(ip) {
            misses = misses.saturating_add(1);
            if misses == 2 {
                warn!(target: TARGET, "{}", warning(ip));
            }
        } else {
            if misses >= 2 {
                info!(target: TARGET, %ip, "this machine has its address again");
            }
            misses = 0;
        }
    }
}
