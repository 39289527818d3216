//! A node does not wake forever at the same instant, and one with queued claims wakes within a
//! gossip interval. A node that breaks this spins, or falls silent.

use mingle_proto::{Instant, Node};

use super::results::{Checker, Results};

/// The number of times in a row that each node asked to be woken again at the same instant.
#[derive(Debug, Default)]
pub(super) struct Progress(Vec<u32>);

/// A node handles at most ten thousand timers per wake-up and leaves the rest to the next one, so a
/// few repetitions are normal.
const MAX_IN_A_ROW: u32 = 16;

impl Progress {
    pub(super) fn started(&mut self, host: u32) {
        let host = host as usize;
        if self.0.len() <= host {
            self.0.resize(host + 1, 0);
        }
        self.0[host] = 0;
    }

    /// Checks that a node with queued claims wakes up to gossip.
    pub(super) fn handled(results: &mut Results, shown: Instant, node: &Node) {
        let queued = node.queued();
        if queued == 0 {
            return;
        }
        let due = node.poll_timeout();
        let latest = shown + node.config().gossip_interval;
        results.check(Checker::Progress, due.is_some_and(|due| due <= latest), || {
            format!(
                "the node has {queued} queued claims and sleeps until {due:?}; \
                 expected a wake-up by {latest:?}"
            )
        });
    }

    /// Checks the next deadline of a node that was woken.
    pub(super) fn woken(&mut self, results: &mut Results, host: u32, shown: Instant, node: &Node) {
        let Some(in_a_row) = self.0.get_mut(host as usize) else { return };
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
