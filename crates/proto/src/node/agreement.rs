//! Detects whether other members have the same view, and exchanges views if they do not.

use mingle_wire::memberlist::ViewNote;
use mingle_wire::{Capabilities, Versions};

use super::{Leaving, Node};
use crate::members::{MemberKey, ReportedView};
use crate::{Agreement, Counter, Gossip};

/// After this many matching acks in a row, or one from each member of a smaller cluster, an
/// exchange of views would change nothing.
const ENOUGH_ACKS: u32 = 16;
/// The maximum number of periodic exchanges that are skipped in a row.
const MAX_SKIPPED: u32 = 3;
/// The first pause between exchanges because of a disagreement, in probe intervals.
const FIRST_PAUSE: u32 = 2;

impl Node {
    /// Returns how many live members had our view when they last answered, and how many reported a
    /// view at all. Only mingle nodes do. If the node keeps neighbours, only those count.
    #[must_use]
    pub fn agreement(&self) -> (usize, usize) {
        let near = self.members.entries().skip(1).filter(|&(key, _)| self.is_near(key));
        let live = near.map(|(_, slot)| slot).filter(|slot| slot.state.is_live());
        live.fold((0, 0), |(same, all), slot| match slot.reported_view {
            ReportedView::Nothing => (same, all),
            ReportedView::Same => (same + 1, all + 1),
            ReportedView::Other => (same, all + 1),
        })
    }

    /// Returns whether gossip has probably finished: our queue is empty, and nothing has changed
    /// for half of the ticks in which a claim is sent. By then a claim has reached the members that
    /// it will reach. Nodes that compare their views earlier exchange them needlessly.
    fn is_settled(&self) -> bool {
        let ticks = self.retransmit_limit().div_ceil(2);
        let spread = self.config.gossip_interval.saturating_mul(ticks);
        self.broadcasts.is_empty() && self.now.since(self.changed) >= spread
    }

    /// Returns the summary of our view that goes into acks.
    pub(super) fn view_note(&self) -> ViewNote {
        ViewNote { fingerprint: self.members.fingerprint(), settled: self.is_settled() }
    }

    /// Returns whether this node and one with these versions report their views to each other.
    pub(super) fn shares_views_with(&self, theirs: Versions) -> bool {
        let ours = self.members.local().profile.versions();
        self.config.rules.agreement == Agreement::Told
            && Capabilities::of(ours).mingle
            && Capabilities::of(theirs).mingle
    }

    /// Returns whether all live members report their views to us.
    fn all_share_views(&self) -> bool {
        self.members.stated().alive().all(|versions| self.shares_views_with(versions))
    }

    /// Returns whether each member that has missed a queued claim reports another view. A suspicion
    /// does not change the fingerprint, but must still reach every member.
    pub(super) fn fingerprints_show_misses(&self) -> bool {
        self.suspicions.is_empty() && self.all_share_views()
    }

    /// Compares our view with the one that a member reported. If both nodes consider gossip
    /// finished and still disagree, one of them has missed a claim. Exchanging views fixes that.
    ///
    /// A node that `is_back` from an outage does not wait for gossip. It may have missed its own
    /// death, which flap damping would never count if it first refuted a mere accusation.
    pub(super) fn on_view_note(&mut self, key: MemberKey, note: ViewNote, is_back: bool) {
        let same = note.fingerprint == self.expected_fingerprint();
        self.members
            .note_reported_view(key, if same { ReportedView::Same } else { ReportedView::Other });
        let is_known = same && self.fingerprints_show_misses();
        self.broadcasts.note_known(is_known && self.config.rules.gossip == Gossip::Adaptive);
        self.matching_acks = if same { self.matching_acks.saturating_add(1) } else { 0 };
        if !same && (is_back || note.settled && self.is_settled()) {
            self.counters.count(Counter::Disagreements);
            self.reconcile(key);
        }
    }

    /// Exchanges views with a member that does not report its view, because it does not know this
    /// node. After a quick restart without state, a cluster's only seed has nobody else to ask.
    pub(super) fn on_missing_view_note(&mut self, key: MemberKey) {
        // During joins, a member that has never reported may just not know this node yet.
        let has_reported = self.members.get(key).reported_view != ReportedView::Nothing;
        if has_reported || self.is_settled() {
            self.reconcile(key);
        }
    }

    /// Decides whether to skip the periodic exchange that is due. It would change nothing if the
    /// view is settled, every live member reports its view, and the latest reports all matched
    /// ours. Application state travels only with views, so it prevents skipping.
    pub(super) fn skip_exchange(&mut self) -> bool {
        let others = u32::try_from(self.members.live_others()).unwrap_or(u32::MAX);
        let skip = self.skipped_exchanges < MAX_SKIPPED
            && self.matching_acks >= ENOUGH_ACKS.min(others)
            && !self.user_states
            && self.is_settled()
            && self.all_share_views();
        self.skipped_exchanges = if skip { self.skipped_exchanges + 1 } else { 0 };
        skip
    }

    /// Returns whether others report another view, although the last exchange changed nothing here.
    pub(super) fn has_lasting_disagreement(&self) -> bool {
        self.matching_acks == 0
            && self.reconciled.is_some_and(|(_, version, _)| version == self.view_version)
    }

    /// Exchanges views with a suspect that keeps responding without a refutation. After a restart
    /// without state it ignores the old accusation, and may share no member with this node.
    pub(super) fn reconcile_with_suspect(&mut self, key: MemberKey) {
        let Some(suspicion) = self.suspicions.get(&key) else { return };
        let last_ack = self.members.get(key).last_ack_age(self.now);
        let has_responded = last_ack.is_some_and(|age| age < self.now.since(suspicion.started));
        if has_responded && !self.is_resting() {
            self.reconcile(key);
        }
    }

    /// Exchanges views with a member that disagrees. The pauses double while this changes nothing.
    fn reconcile(&mut self, with: MemberKey) {
        let longest = self.push_pull_interval();
        if longest.is_zero() || self.leaving != Leaving::No {
            return;
        }
        let shortest = self.config.probe_interval.saturating_mul(FIRST_PAUSE).min(longest);
        let pause = match self.reconciled {
            Some((at, _, pause)) if self.now.since(at) < pause => return,
            Some((_, version, pause)) if version == self.view_version => {
                pause.saturating_mul(2).min(longest)
            }
            Some(_) | None => shortest,
        };
        self.reconciled = Some((self.now, self.view_version, pause));
        self.exchange_views(with);
    }
}
