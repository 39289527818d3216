//! Finds out whether connections reach a member directly, through a relay, or not at all.

use std::future::{pending, poll_fn};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use mingle_wire::State;
use mingle_wire::messaging::Opening;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::hold::Hold;
use crate::history::member::Member;
use crate::host::random;
use crate::host::runtime::{JoinSet, timeout};
use crate::messaging::NotSent;
use crate::messaging::record_streams::dialing;
use crate::messaging::record_streams::records::Records;
use crate::shared::Shared;
use crate::streams::relay;
use crate::streams::routes::{Connections, DIALECT, PATIENCE};
use crate::sync::Flag;

/// The time limit of a trial on a LAN.
const LIMIT: Duration = Duration::from_secs(1);
/// The most time that a relay gets because it was slow before.
const SLOW_LIMIT: Duration = Duration::from_secs(8);
/// The bytes of a trial. They fill a segment, so that a small MTU makes it fail.
const LENGTH: usize = 1500;
/// The number of relays in the first search. It doubles while searches fail.
const FIRST_RELAYS: usize = 3;
const MAX_RELAYS: usize = 12;
/// The direct trials in a row that must pass before a working relay is given up. A link that flaps, or
/// loses most of its traffic, passes some.
const RECOVERY: u32 = 4;

/// The state that lasts from one search to the next.
#[derive(Default)]
pub(super) struct Search {
    /// The numbers of direct trials in a row that have passed, and of searches in a row that have failed.
    passed: u32,
    failed: u32,
    /// The time that the last relay has needed to pass.
    took: Duration,
}

impl Search {
    pub(super) const fn is_recovering(&self) -> bool {
        self.passed > 0
    }

    /// Returns the time limit of a relayed trial. Probes do not show how long handshakes take on
    /// overloaded machines, so it also grows while searches fail, and after a slow pass.
    fn limit(&self, member: &Member) -> Duration {
        // Two searches confirm a fault, and callers wait for that.
        let doublings = self.failed.saturating_sub(1).min(2);
        let usual = LIMIT * (1 << doublings) + member.round_trips.allowance();
        usual.max(SLOW_LIMIT.min(4 * self.took))
    }

    /// Returns the way for new connections. The present one is kept while it works.
    pub(super) async fn run(
        &mut self,
        shared: &Arc<Shared>,
        member: &Arc<Member>,
        present: Connections,
        hold: &Hold,
    ) -> Connections {
        let (passed, trips) = (std::mem::take(&mut self.passed), &member.round_trips);
        let mut is_full = false;
        if let Connections::Relayed(relay) = &present {
            let prompt = 2 * PATIENCE + trips.measured_allowance() / 2;
            let (direct, relayed) = tokio::join!(
                timeout(prompt, trial(shared, member, None)),
                timeout(self.limit(member), trial(shared, member, Some(relay))),
            );
            is_full = relayed == Ok(Err(relay::FULL));
            let relayed = relayed.ok().and_then(Result::ok).inspect(|took| self.took = *took);
            match (direct.is_ok_and(|it| it.is_ok()), relayed.is_some()) {
                (true, true) if passed + 1 < RECOVERY => {
                    self.passed = passed + 1;
                    return present;
                }
                (true, _) => return Connections::Direct,
                (false, true) => return present,
                (false, false) => {}
            }
        }
        let relays = self.relays(shared, member, present.relay());
        let (found, took) = race(shared, member, relays, self, hold).await;
        self.took = took;
        self.failed = if found == Connections::Blocked { self.failed.saturating_add(1) } else { 0 };
        if is_full && found == Connections::Blocked { present } else { found }
    }

    /// Chooses the relays to try. `failed` is one that has just stopped working.
    fn relays(&self, shared: &Shared, to: &Member, failed: Option<&Arc<str>>) -> Vec<Arc<str>> {
        if !shared.traffic.relaying.is_on {
            return Vec::new();
        }
        let mut members = shared.published.live_others();
        members.retain(|it| it.name() != to.name() && it.versions().dialect() >= Some(DIALECT));
        let in_use = shared.traffic.routes.relays();
        members.sort_by_cached_key(|it| {
            let is_doubtful = it.state != State::Alive
                || it.is_leaving()
                || failed.is_some_and(|failed| **failed == *it.name())
                || shared.traffic.routes.connections(it.name()) != Connections::Direct;
            // A near relay adds the least delay, and one that is in use may be the only bridge. Later
            // searches need other ones.
            let is_far = self.failed == 0 && it.round_trips.measured() != Some(Duration::ZERO);
            let is_untried = self.failed > 0 || !in_use.contains(it.name());
            (is_doubtful, is_untried, is_far, random())
        });
        let count = MAX_RELAYS.min(FIRST_RELAYS << self.failed.min(8));
        members.iter().take(count).map(|it| it.name().into()).collect()
    }
}

/// Tries the direct link and the relays. The direct link starts earlier and may finish later, because
/// a member that is only slow responds on all ways at about the same time. Also returns the time
/// that a chosen relay has needed.
async fn race(
    shared: &Arc<Shared>,
    member: &Arc<Member>,
    relays: Vec<Arc<str>>,
    search: &Search,
    hold: &Hold,
) -> (Connections, Duration) {
    let (failed, trips) = (Flag::new(), &member.round_trips);
    let has_responded = AtomicBool::new(false);
    let direct = async {
        let connected = connect(shared, member, None, &|| hold.begin()).await;
        hold.release();
        has_responded.store(connected.is_ok(), Relaxed);
        if async { exchange(connected?).await }.await.is_err() {
            failed.settle(true);
            pending::<()>().await;
        }
    };
    let others = async {
        let _ = timeout(PATIENCE + trips.measured_handshakes(), failed.wait()).await;
        hold.wait(shared, member).await;
        let began = Instant::now();
        let relay = timeout(search.limit(member), first_to_pass(shared, member, relays)).await;
        let relay = relay.ok().flatten();
        let took = began.elapsed();
        let rest = match relay {
            Some(_) => took.max(PATIENCE),
            None => (LIMIT + trips.allowance()).saturating_sub(took),
        };
        let _ = timeout(rest, failed.wait()).await;
        // The long record may wait for retransmissions. A link that is silent gets no time for those,
        // because a lease would not outlast it.
        if relay.is_some() && has_responded.load(Relaxed) {
            let _ = timeout(trips.measured_allowance() / 2, failed.wait()).await;
        }
        relay.map_or((Connections::Blocked, Duration::ZERO), |it| (Connections::Relayed(it), took))
    };
    tokio::select! {
        biased;
        () = direct => (Connections::Direct, Duration::ZERO),
        found = others => found,
    }
}

async fn first_to_pass(
    shared: &Arc<Shared>,
    member: &Arc<Member>,
    relays: Vec<Arc<str>>,
) -> Option<Arc<str>> {
    // All relays may use the same congested link, so only one at a time sends the long record.
    let turn = Arc::new(Semaphore::new(1));
    let mut trials = JoinSet::from_iter(relays.into_iter().map(|relay| {
        let (shared, member, turn) = (Arc::clone(shared), Arc::clone(member), Arc::clone(&turn));
        async move {
            let records = connect(&shared, &member, Some(&relay), &|| ()).await.ok()?;
            let _turn = turn.acquire().await;
            exchange(records).await.ok().map(|()| relay)
        }
    }));
    loop {
        if let Ok(Some(relay)) = trials.join_next().await? {
            return Some(relay);
        }
    }
}

/// Succeeds if a new stream carries a long record to the member and back. Returns the time that this took.
async fn trial(
    shared: &Arc<Shared>,
    member: &Member,
    relay: Option<&Arc<str>>,
) -> Result<Duration, ErrorKind> {
    let began = Instant::now();
    exchange(connect(shared, member, relay, &|| ()).await?).await.map(|()| began.elapsed())
}

/// Returns `None` if the link works, but the member has too many streams.
async fn connect(
    shared: &Arc<Shared>,
    member: &Member,
    relay: Option<&Arc<str>>,
    on_accepted: &(dyn Fn() + Sync),
) -> Result<Option<Records>, ErrorKind> {
    let is_wanted = || {
        on_accepted();
        true
    };
    let opening = dialing::open_via(shared, member, Opening::Test, relay.cloned(), &is_wanted);
    match Box::pin(opening).await.map_err(|error| error.kind())? {
        Ok(records) => Ok(Some(records)),
        Err(NotSent::Busy) => Ok(None),
        Err(_) => Err(ErrorKind::ConnectionAborted),
    }
}

async fn exchange(records: Option<Records>) -> Result<(), ErrorKind> {
    let Some(mut records) = records else { return Ok(()) };
    records.send(&[0; LENGTH]).await.map_err(|error| error.kind())?;
    receive(&mut records).await.map(drop).ok_or(ErrorKind::UnexpectedEof)
}

/// Responds to the trial of a member.
pub(crate) async fn respond(mut records: Records) -> Option<()> {
    let record = receive(&mut records).await?;
    records.send(&record).await.ok()?;
    poll_fn(|context| records.poll_shutdown(context)).await.ok()
}

async fn receive(records: &mut Records) -> Option<Vec<u8>> {
    let mut record = Vec::new();
    poll_fn(|context| records.poll_record(context, &mut record)).await.ok()?.then_some(record)
}
