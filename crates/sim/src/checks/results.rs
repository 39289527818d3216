//! The list of all checkers, and the [`Results`] of their checks.

use mingle_proto::Instant;
use serde::Serialize;

use super::Finding;

macro_rules! checkers {
    ($($(#[doc = $doc:literal])+ $checker:ident = $name:literal, $depth:ident;)+) => {
        /// An invariant that is checked while a world runs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Checker {
            $($(#[doc = $doc])+ $checker,)+
        }

        impl Checker {
            /// All checkers, in the order of reports.
            pub(super) const ALL: &[Self] = &[$(Self::$checker,)+];

            /// Returns the name that reports use.
            pub(super) const fn name(self) -> &'static str {
                match self { $(Self::$checker => $name,)+ }
            }

            /// Returns the kind of world in which the checker can run.
            pub(super) const fn depth(self) -> Depth {
                match self { $(Self::$checker => Depth::$depth,)+ }
            }
        }
    };
}

checkers! {
    /// A node's own incarnation never decreases while its process runs, and its profile changes
    /// only together with its incarnation.
    Incarnation = "own incarnation", Any;
    /// A member is declared dead only after a suspicion that was gossiped and ran its time, and
    /// left only after it announced its leave.
    Verdicts = "verdicts", Real;
    /// A node answers a false claim about itself with a higher incarnation: an accusation in the same
    /// step, and a verdict after `probe_timeout` at the latest, unless it rests.
    Refutations = "refutations", Small;
    /// A node believes a goodbye in a packet at once. It believes a verdict too, or asks the member.
    Departures = "departures", Small;
    /// A dead or left member becomes live again only at a higher incarnation.
    Resurrection = "resurrection", Small;
    /// Each event about a member is a valid successor of the events before it.
    Order = "order of events", Small;
    /// A node's view equals the one that its events describe.
    Views = "views", Small;
    /// Packets fit into their size limit and can be decoded.
    Packets = "packets", Any;
    /// A claim is sent as often as the retransmit limit says, and at most once in a packet.
    Transmits = "transmits", Small;
    /// Tables, queues and scores stay within their bounds.
    Bounds = "bounds", Any;
    /// The node's counters and lookups agree with a walk over its members.
    Indexes = "indexes", Small;
    /// Two views have the same fingerprint exactly when they are equal.
    Fingerprint = "fingerprint", Small;
    /// Each membership event has evidence that explains it.
    Evidence = "evidence", Any;
    /// Evidence matches the acks and nacks that the node received, and a failed probe accuses the
    /// incarnation that was known when it began.
    Answers = "answers", Small;
    /// The health score follows from answers, nacks, refutations and the node's own delays.
    Health = "health", Small;
    /// Evidence reports how late the observer's own timers were.
    Lags = "lags", Small;
    /// A node acks each ping at once, and sends no ack without a ping.
    Pings = "pings", Small;
    /// A helper pings the target of an indirect ping, and reports the result once and in time.
    Relays = "relays", Small;
    /// A node asks only members other than the target to help with a probe, and each of them once.
    Helpers = "helpers", Small;
    /// A node pings a member and waits for the answer before it believes that the member is gone.
    Inquiries = "inquiries", Small;
    /// The packets of one gossip tick go to different members.
    Gossip = "gossip", Small;
    /// A node corrects outdated announcements rarely, and never with more bytes than they had.
    Corrections = "corrections", Small;
    /// A link degrades and recovers in turn, and only links to live members do.
    Links = "links", Small;
    /// A view on a stream is complete, and a reply shows the view before the merge.
    Shown = "shown views", Small;
    /// An exchange of differences ends in the same views as an exchange of whole views.
    Differences = "differences", Real;
    /// Every request completes once, and in time.
    Requests = "requests", Any;
    /// Each process receives a broadcast once, and a receipt counts only members that received it.
    Broadcasts = "broadcasts", Real;
    /// Exchange numbers are unique, nothing is sent on a closed exchange, exchanges that peers
    /// dialled do not stay open, and the node counts its own correctly.
    Exchanges = "exchanges", Any;
    /// Each live member is pinged within two rounds.
    Probing = "probing", Small;
    /// A node that keeps neighbours has the right ones, and pings each of them in time.
    Neighbours = "neighbours", Small;
    /// Dead and left members are reaped on time, and no suspicion runs longer than its accusers
    /// allow.
    Deadlines = "deadlines", Small;
    /// A node rests only because it flapped, only while members that are well say so, and not for
    /// long after its network works again.
    Rests = "rests", Small;
    /// A node does not wake forever at the same instant, and one with queued claims wakes within a
    /// gossip interval.
    Progress = "progress", Any;
    /// Data that was corrupted in transit is rejected.
    Corruption = "corruption", Any;
}

/// The kind of world in which a checker can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    /// Every world, because a step costs the same in all of them.
    Any,
    /// Worlds that are small enough to reconstruct every view.
    Small,
    /// Small worlds in which all members are real nodes, so that every claim is visible.
    Real,
}

/// The work that a checker did in a world.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Tally {
    /// The name of the checker.
    pub checker: &'static str,
    /// The number of checks; 0 means that nothing happened that the checker could have caught.
    pub checked: u64,
    /// `true` if this kind of world is unsuitable for the checker.
    pub skipped: bool,
}

/// Counts checks, and collects what they find.
#[derive(Debug)]
pub(super) struct Results {
    now: Instant,
    host: u32,
    checked: [u64; Checker::ALL.len()],
    findings: Vec<Finding>,
}

/// The maximum number of findings per checker. The world stops after the first step with findings,
/// and more than this adds nothing.
const MAX_FINDINGS: usize = 5;

impl Default for Results {
    fn default() -> Self {
        let checked = [0; Checker::ALL.len()];
        Self { now: Instant::ORIGIN, host: 0, checked, findings: Vec::new() }
    }
}

impl Results {
    /// Sets the time and the node of the following checks.
    pub(super) fn at(&mut self, now: Instant, host: u32) {
        (self.now, self.host) = (now, host);
    }

    /// Returns the world's time.
    pub(super) fn now(&self) -> Instant {
        self.now
    }

    /// Counts a check, and records a finding unless the invariant `holds`.
    pub(super) fn check(&mut self, checker: Checker, holds: bool, what: impl FnOnce() -> String) {
        self.checked[checker as usize] += 1;
        if !holds {
            self.report(checker, what());
        }
    }

    fn report(&mut self, checker: Checker, what: String) {
        let same = self.findings.iter().filter(|finding| finding.checker == checker.name());
        if same.count() < MAX_FINDINGS {
            let (at, host) = (self.now.as_nanos(), self.host);
            self.findings.push(Finding { checker: checker.name(), at, host, what });
        }
    }

    pub(super) fn findings(&self) -> &[Finding] {
        &self.findings
    }

    pub(super) fn checked(&self, checker: Checker) -> u64 {
        self.checked[checker as usize]
    }
}
