//! Every request completes once, and in time. Its caller waits for the result.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle_proto::{Command, Config, Instant, RequestId};

use super::results::{Checker, Results};
use crate::scenario::Fault;

/// The requests that have not completed.
#[derive(Debug, Default)]
pub(super) struct Requests {
    open: BTreeMap<(u32, RequestId), Open>,
    /// `true` if a fault may currently delay the exchanges of a node.
    hindered: bool,
    /// The end of the last such fault.
    free_since: Option<Instant>,
}

#[derive(Debug)]
struct Open {
    since: Instant,
    by: By,
}

/// The nodes on which the completion of a request depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    /// The node and its timeouts alone.
    Itself,
    /// All members. A broadcast completes when each has received it or was given up, one after
    /// another.
    Everybody,
}

/// The time that a node may take beyond its configured timeouts.
const SLACK: Duration = Duration::from_secs(1);
/// The maximum duration of a broadcast, in ping timeouts. Many silent members may follow one
/// another.
const LONGEST_BROADCAST: u32 = 100;

impl Requests {
    pub(super) fn asked(
        &mut self,
        results: &Results,
        host: u32,
        request: RequestId,
        what: &Command<'_>,
    ) {
        match what {
            Command::Join { .. }
            | Command::Leave { .. }
            | Command::SetMeta { .. }
            | Command::Send { .. }
            | Command::SendStream { .. }
            | Command::ForceLeave { .. }
            | Command::AnnounceLeaving { .. }
            | Command::MarkLeaving { .. }
            | Command::Forget { .. }
            | Command::Broadcast { .. } => {
                let is_broadcast =
                    matches!(what, Command::Broadcast { .. } | Command::Forget { .. });
                let by = if is_broadcast { By::Everybody } else { By::Itself };
                self.open.insert((host, request), Open { since: results.now(), by });
            }
            Command::SetAckPayload(_)
            | Command::AddSeed { .. }
            | Command::Remember { .. }
            | Command::RemoveSeed { .. }
            | Command::AllowRest(_)
            | Command::KeepNeighbours
            | Command::Expire { .. }
            | Command::RecallDeparture { .. }
            | Command::DropTombstone { .. }
            | Command::ApplyNotice { .. }
            | Command::SpreadMeta => {}
        }
    }

    pub(super) fn completed(&mut self, results: &mut Results, host: u32, request: RequestId) {
        let open = self.open.remove(&(host, request));
        results.check(Checker::Requests, open.is_some(), || {
            format!("the node completed request {}, which is not open", request.0)
        });
    }

    /// Forgets the requests of a stopped process, because it completes none of them.
    pub(super) fn stopped(&mut self, host: u32) {
        self.open.retain(|&(of, _), _| of != host);
    }

    /// Pauses the check during faults that stop or slow down nodes, because their timeouts do not
    /// hold then.
    pub(super) fn fault(&mut self, fault: &Fault) {
        self.hindered |= matches!(
            fault,
            Fault::Pause { .. } | Fault::Block { .. } | Fault::Slow { .. } | Fault::Drift { .. }
        );
    }

    pub(super) fn calm(&mut self, now: Instant) {
        self.hindered = false;
        self.free_since = Some(now);
    }

    /// Checks the oldest open requests of the node.
    pub(super) fn handled(&self, results: &mut Results, host: u32, config: &Config) {
        if self.hindered || self.open.is_empty() {
            return;
        }
        let alone = config.tcp_timeout.max(config.leave_timeout) + SLACK;
        let together = config.probe_timeout * LONGEST_BROADCAST;
        for (by, most) in [(By::Itself, alone), (By::Everybody, together)] {
            let of_host = (host, RequestId(0))..=(host, RequestId(u64::MAX));
            let oldest = self.open.range(of_host).find(|(_, open)| open.by == by);
            let Some((&(_, request), &Open { since, .. })) = oldest else { continue };
            let waited = results.now().since(self.free_since.map_or(since, |free| since.max(free)));
            results.check(Checker::Requests, waited <= most, || {
                format!("request {} is open for {waited:?}; expected at most {most:?}", request.0)
            });
        }
    }
}
