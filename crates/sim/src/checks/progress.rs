//! A node does not wake forever at the same instant, and one with queued claims wakes within a
//! gossip interval, or a probe interval if it is starved. A node that breaks this spins, or falls silent.

use mingle_proto::{Instant, Node};

use super::health::Delays;
use super::results::{Checker, Results};

#[derive(Debug, Default)]
pub(super) struct Progress {
    hosts: Vec<Host>,
    delays: Delays,
}

#[derive(Clone, Copy, Debug, Default)]
struct Host {
    /// The number of times in a row that the node asked to be woken again at the same instant.
    in_a_row: u32,
    due: Option<Instant>,
    last_starved: Option<Instant>,
}

/// A node handles at most ten thousand timers per wake-up and leaves the rest to the next one, so a
/// few repetitions are normal.
const MAX_IN_A_ROW: u32 = 16;

impl Progress {
    pub(super) fn started(&mut self, host: u32, node: &Node) {
        self.delays.started(host);
        let host = host as usize;
        if self.hosts.len() <= host {
            self.hosts.resize(host + 1, Host::default());
        }
        self.hosts[host] = Host { due: node.poll_timeout(), ..Host::default() };
    }

    /// Checks that a node with queued claims wakes up to gossip.
    pub(super) fn handled(
        &mut self,
        results: &mut Results,
        (host, is_woken): (u32, bool),
        shown: Instant,
        node: &Node,
    ) {
        let Some(here) = self.hosts.get_mut(host as usize) else { return };
        let (config, due) = (node.config(), node.poll_timeout());
        let was_due = std::mem::replace(&mut here.due, due).filter(|_| is_woken);
        if self.delays.handled(config, host, shown.since(was_due.unwrap_or(shown)), shown).is_some()
        {
            here.last_starved = Some(shown);
        }
        let queued = node.queued();
        if queued == 0 {
            return;
        }
        let usual = shown + config.gossip_interval;
        let latest = here.last_starved.map_or(usual, |at| usual.max(at + config.probe_interval));
        results.check(Checker::Progress, due.is_some_and(|due| due <= latest), || {
            format!(
                "the node has {queued} queued claims and sleeps until {due:?}; \
                 expected a wake-up by {latest:?}"
            )
        });
    }

    /// Checks the next deadline of a node that was woken.
    pub(super) fn woken(&mut self, results: &mut Results, host: u32, shown: Instant, node: &Node) {
        let Some(Host { in_a_row, .. }) = self.hosts.get_mut(host as usize) else { return };
        let due = node.poll_timeout();
        let again = due.is_some_and(|due| due <= shown);
        *in_a_row = if again { *in_a_row + 1 } else { 0 };
        let in_a_row = *in_a_row;
        results.check(Checker::Progress, in_a_row <= MAX_IN_A_ROW, || {
            format!("the node was woken {in_a_row} times at {shown:?}, and still asks for {due:?}")
        });
        results.check(Checker::Progress, due.is_some(), || {
            "the node has no deadline, and would sleep forever".to_owned()
        });
    }
}
