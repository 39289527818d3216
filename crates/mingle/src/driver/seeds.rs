//! Resolves the seeds. Names are resolved repeatedly, because their addresses change while a
//! cluster runs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::Reconnects;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::{debug, warn};

use super::{Command, join};
use crate::addresses::join::{JoinAddress, ResolveError};
use crate::joining::lookup::Lookup;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::seeds";

/// The addresses at which a node looks for others.
pub(crate) struct Seeds<'a> {
    /// The configured seeds, which can change while the node runs.
    pub(crate) given: watch::Receiver<Vec<String>>,
    /// The addresses of members from before the restart.
    pub(crate) remembered: &'a [SocketAddr],
    pub(crate) lookup: Arc<Lookup>,
    pub(crate) interval: Duration,
    pub(crate) local_addresses: LocalAddresses,
}

/// The address that this node listens on, and the one that other members use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalAddresses {
    bound: SocketAddr,
    advertised: SocketAddr,
}

impl LocalAddresses {
    pub(crate) fn new(bound: SocketAddr, local: &mingle_proto::Member) -> Self {
        Self { bound, advertised: local.address().socket_addr() }
    }

    /// Replaces a loopback address with this node's port by the advertised address. Debian's hosts
    /// file maps a machine's own name to 127.0.1.1, where a node on another address may not listen.
    fn instead_of_loopback(self, address: SocketAddr) -> SocketAddr {
        let is_ours = address.ip().is_loopback() && address.port() == self.bound.port();
        if is_ours && !self.advertised.ip().is_loopback() { self.advertised } else { address }
    }
}

impl Seeds<'_> {
    /// Starts the task that resolves the seeds.
    pub(crate) fn start(
        self,
        reconnects: Reconnects,
        commands: mpsc::WeakSender<Box<Command>>,
    ) -> JoinSet<()> {
        let Self { given, remembered, lookup, interval, local_addresses } = self;
        let mut tasks = JoinSet::new();
        match reconnects {
            Reconnects::BuiltIn => {
                tasks.spawn(resolve_repeatedly(commands, given, lookup, interval, local_addresses))
            }
            Reconnects::LeftToUsers => {
                let remembered = remembered.iter().map(ToString::to_string).collect();
                tasks.spawn(join_once(commands, given, remembered, lookup, interval))
            }
        };
        tasks
    }
}

/// The pause after a failed lookup. It doubles with each further failure, up to the interval. A
/// name that appears together with the cluster is found soon, and one that never does costs little.
const FIRST_RETRY: Duration = Duration::from_secs(1);

/// Resolves the seeds repeatedly, and reports their addresses to the node when they change.
async fn resolve_repeatedly(
    commands: mpsc::WeakSender<Box<Command>>,
    mut given: watch::Receiver<Vec<String>>,
    lookup: Arc<Lookup>,
    interval: Duration,
    local_addresses: LocalAddresses,
) {
    let mut found: BTreeMap<String, BTreeSet<SocketAddr>> = BTreeMap::new();
    let mut reported: Vec<BTreeSet<SocketAddr>> = Vec::new();
    // The number of rounds in a row with a failed lookup.
    let mut failures = 0_u32;
    loop {
        let texts = given.borrow_and_update().clone();
        found.retain(|text, _| texts.contains(text));
        let retry = interval.min(FIRST_RETRY * (1 << failures.min(16)));
        let mut failed = false;
        let mut lookups = JoinSet::new();
        for text in texts.iter().cloned() {
            let lookup = Arc::clone(&lookup);
            lookups.spawn(async move {
                let looked_up = look_up(&text, &lookup, local_addresses).await;
                (text, looked_up)
            });
        }
        // A name that the name server does not answer must not delay the others.
        let mut next = lookups.join_next().await;
        while let Some(Ok((text, looked_up))) = next {
            match looked_up {
                Ok(addresses) => {
                    found.insert(text, addresses);
                }
                // The last known addresses remain. Warn of the first, second, fourth, ... failure.
                Err(error) => {
                    failed = true;
                    if (failures + 1).is_power_of_two() {
                        warn!(
                            target: TARGET,
                            seed = ?text, %error, again_in = ?retry, "a seed can't be looked up"
                        );
                    } else {
                        debug!(target: TARGET, seed = ?text, %error, "a seed can't be looked up");
                    }
                }
            }
            next = lookups.try_join_next();
            if next.is_none() && !lookups.is_empty() {
                if !report(&commands, &texts, &found, &mut reported).await {
                    return;
                }
                next = lookups.join_next().await;
            }
        }
        if !report(&commands, &texts, &found, &mut reported).await {
            return;
        }
        let pause = if failed { retry } else { interval };
        failures = if failed { failures.saturating_add(1) } else { 0 };
        tokio::select! {
            () = tokio::time::sleep(pause), if !texts.is_empty() => {}
            changed = given.changed() => match changed {
                Ok(()) => failures = 0,
                Err(_) => return,
            },
        }
    }
}

/// Reports the addresses of the seeds to the node if they have changed. Returns `false` if the node
/// has stopped.
async fn report(
    commands: &mpsc::WeakSender<Box<Command>>,
    texts: &[String],
    found: &BTreeMap<String, BTreeSet<SocketAddr>>,
    reported: &mut Vec<BTreeSet<SocketAddr>>,
) -> bool {
    let now: Vec<_> =
        texts.iter().map(|text| found.get(text).cloned().unwrap_or_default()).collect();
    if now == *reported {
        return true;
    }
    debug!(target: TARGET, seeds = ?now, "the addresses of the seeds have changed");
    reported.clone_from(&now);
    let Some(sender) = commands.upgrade() else { return false };
    sender.send(Box::new(Command::Seeds(now))).await.is_ok()
}

/// Joins until one of the seeds answers, and again when the seeds are replaced.
async fn join_once(
    commands: mpsc::WeakSender<Box<Command>>,
    mut given: watch::Receiver<Vec<String>>,
    remembered: Vec<String>,
    lookup: Arc<Lookup>,
    interval: Duration,
) {
    loop {
        let seeds = given.borrow_and_update().iter().chain(&remembered).cloned().collect();
        let joining = async {
            join::join_seeds(&commands, seeds, &lookup, interval).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = joining => {}
            changed = given.changed() => if changed.is_err() { return },
        }
    }
}

async fn look_up(
    text: &str,
    lookup: &Lookup,
    local_addresses: LocalAddresses,
) -> Result<BTreeSet<SocketAddr>, ResolveError> {
    let found = lookup.find(text).await?.into_iter();
    // An IP is used as it is, because another node on this machine may listen on the loopback.
    let is_host_name = || text.parse().is_ok_and(|address: JoinAddress| address.is_host_name());
    Ok(if lookup.directory.is_none() && is_host_name() {
        found.map(|address| local_addresses.instead_of_loopback(address)).collect()
    } else {
        found.collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_for_the_loopback_stands_for_the_advertised_address() {
        let at = |bound: &str, advertised: &str, address: &str| {
            let [bound, advertised, address] =
                [bound, advertised, address].map(|text| text.parse().unwrap());
            LocalAddresses { bound, advertised }.instead_of_loopback(address).to_string()
        };
        let (lan, loopback) = ("10.0.0.2:7946", "127.0.1.1:7946");
        assert_eq!(at(lan, lan, loopback), lan);
        assert_eq!(at("0.0.0.0:7946", "10.0.0.2:8000", loopback), "10.0.0.2:8000");
        assert_eq!(at(lan, lan, "127.0.1.1:7947"), "127.0.1.1:7947");
        assert_eq!(at(lan, lan, "10.0.0.3:7946"), "10.0.0.3:7946");
        assert_eq!(at("127.0.0.1:7946", "127.0.0.1:7946", loopback), loopback);
    }
}
