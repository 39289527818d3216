//! Passes the addresses of the seeds to the node, or joins them if the node does not reconnect.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::Reconnects;
use tokio::sync::mpsc;
use tracing::{debug, warn};

use super::{Command, join_attempts};
use crate::addresses::join_address::{JoinAddress, ResolveError};
use crate::host::runtime::JoinSet;
use crate::registry::backoff;
use crate::registry::peers::{Entry, Follower, Peers};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::seeds";

/// The addresses at which a node looks for others.
pub(crate) struct Seeds<'a> {
    /// The configured seeds, which can change while the node runs.
    pub(crate) given: Arc<Peers>,
    /// The addresses of members from before the restart.
    pub(crate) remembered: &'a [SocketAddr],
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
    /// Starts the tasks that ask the registries and resolve the seeds.
    pub(crate) fn start(
        self,
        reconnects: Reconnects,
        commands: mpsc::WeakSender<Box<Command>>,
    ) -> JoinSet<()> {
        let Self { given, remembered, interval, local_addresses } = self;
        let mut tasks = given.ask_registries();
        match reconnects {
            Reconnects::BuiltIn => {
                let local_addresses = given.lookup.directory.is_none().then_some(local_addresses);
                let reporter = Reporter { commands, interval, local_addresses, reported: vec![] };
                tasks.spawn(async move { given.resolve(interval, reporter).await })
            }
            Reconnects::LeftToUsers => {
                let remembered = remembered.iter().map(ToString::to_string).collect();
                tasks.spawn(join_once(commands, given, remembered, interval))
            }
        };
        tasks
    }
}

/// Reports the addresses of the seeds to the node when they change.
struct Reporter {
    commands: mpsc::WeakSender<Box<Command>>,
    interval: Duration,
    /// `None` if the transport has a directory, whose addresses are used as they are.
    local_addresses: Option<LocalAddresses>,
    reported: Vec<BTreeSet<SocketAddr>>,
}

impl Reporter {
    fn addresses(&self, entry: &Entry<'_>) -> BTreeSet<SocketAddr> {
        // An IP is used as it is, because another node on this machine may listen on the loopback.
        let is_host_name = entry.text.parse().is_ok_and(|it: JoinAddress| it.is_host_name());
        let found = entry.addresses.iter().copied();
        match self.local_addresses.filter(|_| is_host_name) {
            Some(local) => found.map(|address| local.instead_of_loopback(address)).collect(),
            None => found.collect(),
        }
    }
}

impl Follower for Reporter {
    async fn update(&mut self, entries: Vec<Entry<'_>>) {
        let now: Vec<_> = entries.iter().map(|entry| self.addresses(entry)).collect();
        if now == self.reported {
            return;
        }
        debug!(target: TARGET, seeds = ?now, "the addresses of the seeds have changed");
        // A new list cancels this wait, so nothing counts as reported before it is sent.
        if let Some(sender) = self.commands.upgrade()
            && sender.send(Box::new(Command::Seeds(now.clone()))).await.is_ok()
        {
            self.reported = now;
        }
    }

    /// Warns of the first, second, fourth, ... failure.
    fn log_failure(&self, text: &str, error: &ResolveError, earlier: u32) {
        if earlier.saturating_add(1).is_power_of_two() {
            let again_in = backoff(earlier, self.interval);
            warn!(target: TARGET, seed = ?text, %error, ?again_in, "a seed can't be looked up");
        } else {
            debug!(target: TARGET, seed = ?text, %error, "a seed can't be looked up");
        }
    }
}

/// Joins until one of the seeds answers, and again when the seeds are replaced.
async fn join_once(
    commands: mpsc::WeakSender<Box<Command>>,
    given: Arc<Peers>,
    remembered: Vec<String>,
    interval: Duration,
) {
    loop {
        let (mut seeds, changed) = given.texts();
        seeds.extend_from_slice(&remembered);
        let joining = async {
            join_attempts::join_seeds(&commands, seeds, &given.lookup, interval).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = joining => {}
            () = changed => {}
        }
    }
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
