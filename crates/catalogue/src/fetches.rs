//! Decides which member to ask for the definitions that are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::Hash;

/// A request for definitions. Pass its result to
/// [`Catalogue::handle_definitions`](crate::Catalogue::handle_definitions), even if it fails.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fetch {
    /// The member to ask.
    pub from: Arc<str>,
    /// The definitions. The member is chosen for the first, and may have the others.
    pub hashes: Vec<Hash>,
}

#[derive(Debug, Default)]
pub(crate) struct Fetches {
    missing: BTreeMap<Hash, Missing>,
    /// The first hash of each running request, and the time of its start.
    asked: BTreeMap<Hash, Duration>,
    /// The time until which earlier requests have used up the rate.
    paid_until: Duration,
    /// The time at which a member last announced a missing list.
    last_wanted: Duration,
    /// `true` if a request has brought a list, and no other has started since.
    has_progressed: bool,
    /// The last start or end of a request, unless that brought [`PLENTY`].
    last_active: Option<Duration>,
    /// The pause after that, while the node is overloaded.
    pause: Duration,
}

#[derive(Debug, Default)]
struct Missing {
    /// The live members that announce it.
    members: BTreeSet<Arc<str>>,
    /// The member that has passed the announcement on.
    source: Option<Arc<str>>,
    due: Duration,
    failures: u32,
}

impl Missing {
    /// Returns `true` if this node has heard of it from its owner, so that others will ask for it here.
    fn is_first_hand(&self) -> bool {
        self.failures == 0 && self.source.as_ref().is_none_or(|it| self.members.contains(it))
    }
}

/// The most hashes in a request.
pub(crate) const MAX_HASHES: usize = 256;
const MAX_RUNNING: usize = 4;
/// The mean time between requests. Each costs a connection, and brings all lists that its member has.
/// When many members start, their lists therefore share requests.
const INTERVAL: Duration = Duration::from_millis(500);
/// The requests that need not wait after a quiet time.
const BURST: u32 = 4;
/// Waiting only saves requests while announcements keep coming. After this time without one, each request that
/// brings a list lets the next one start.
const QUIET: Duration = Duration::from_millis(200);
/// A slow request uses up twice its own time too, up to this. The retries of all members would otherwise
/// keep an overloaded machine from running the owners.
const MAX_SURCHARGE: Duration = Duration::from_secs(3);
/// A request that brings this many lists does not count, so that a new member of a large cluster need not wait.
const PLENTY: usize = MAX_HASHES / 2;
/// The time after which the other hashes of a request are asked for elsewhere. Its member may be silent,
/// and must not hide the services of others.
const PATIENCE: Duration = Duration::from_millis(300);
/// The pause between requests for each member, and each point of the health score above 1.
const PAUSE_PER_POINT: Duration = Duration::from_millis(4);
/// The number of members that turn to an owner when others lack its list. It doubles with each retry.
const OWNER_ASKERS: usize = 64;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

impl Fetches {
    pub(crate) fn len(&self) -> usize {
        self.missing.len()
    }

    /// The first request may have gone to a member that only passed the tag on.
    pub(crate) fn overdue(&self) -> usize {
        self.missing.values().filter(|missing| missing.failures >= 2).count()
    }

    pub(crate) fn want(&mut self, now: Duration, hash: Hash, member: &Arc<str>) {
        self.last_wanted = now;
        self.missing.entry(hash).or_default().members.insert(Arc::clone(member));
    }

    pub(crate) fn set_health(&mut self, score: u32, peers: usize) {
        let points = score.saturating_sub(1).saturating_mul(peers.try_into().unwrap_or(u32::MAX));
        self.pause = LONGEST_PAUSE.min(PAUSE_PER_POINT * points);
    }

    pub(crate) fn is_asking(&self) -> bool {
        !self.asked.is_empty()
    }

    pub(crate) fn wants(&self, hash: Hash) -> bool {
        self.missing.contains_key(&hash)
    }

    /// Notes the first source of a missing list. A later one may have heard of it from this node.
    pub(crate) fn note_source(&mut self, hash: Hash, source: &Arc<str>) {
        if let Some(missing) = self.missing.get_mut(&hash) {
            missing.source.get_or_insert_with(|| Arc::clone(source));
        }
    }

    pub(crate) fn forget(&mut self, hash: Hash, member: &str) {
        let Some(missing) = self.missing.get_mut(&hash) else { return };
        missing.members.remove(member);
        if missing.members.is_empty() {
            self.missing.remove(&hash);
        }
    }

    /// Notes that a list is there, and returns the members that waited for it.
    pub(crate) fn arrive(&mut self, hash: Hash) -> BTreeSet<Arc<str>> {
        self.missing.remove(&hash).map(|missing| missing.members).unwrap_or_default()
    }

    fn waiting(&self) -> impl Iterator<Item = (&Hash, &Missing)> {
        let most = if self.asked.len() < MAX_RUNNING { usize::MAX } else { 0 };
        self.missing.iter().take(most).filter(|(hash, _)| !self.asked.contains_key(hash))
    }

    pub(crate) fn due(&self) -> Option<Duration> {
        let due = self.waiting().map(|(_, missing)| missing.due).min()?;
        let due = self.last_active.map_or(due, |at| due.max(at + self.pause));
        let turn = self.paid_until.saturating_sub(INTERVAL * (BURST - 1));
        Some(due.max(if self.has_progressed { turn.min(self.last_wanted + QUIET) } else { turn }))
    }

    /// Returns the next request. The first attempt goes to the source, so that not all members dial the
    /// owner at once. `random` spreads the requests of all nodes. `other` returns a member with a
    /// catalogue besides the owners. It gets every second attempt, because this node may not reach them.
    /// With many `peers` it gets more, because a slow owner would never catch up with all of them.
    pub(crate) fn poll(
        &mut self,
        now: Duration,
        random: usize,
        peers: usize,
        other: impl FnOnce(&BTreeSet<Arc<str>>) -> Option<Arc<str>>,
    ) -> Option<Fetch> {
        let mut due = Vec::from_iter(self.waiting().filter(|(_, missing)| missing.due <= now));
        let first = random.checked_rem(due.len())?;
        due.rotate_left(first);
        let first = due.iter().position(|(_, missing)| missing.is_first_hand());
        due.swap(0, first.unwrap_or(0));
        let Missing { members, source, failures, .. } = due[0].1;
        let owner = || members.iter().nth(random % members.len()).cloned();
        let askers = OWNER_ASKERS << (failures / 2).saturating_sub(1).min(16);
        let spares_owner = failures % 2 == 1 || random % peers.max(1) >= askers;
        let from = match failures {
            0 => source.clone(),
            _ => spares_owner.then(|| other(members)).flatten(),
        };
        let from = from.or_else(owner)?;
        let hashes = Vec::from_iter(due.iter().take(MAX_HASHES).map(|&(&hash, _)| hash));
        self.asked.insert(hashes[0], now);
        self.paid_until = (self.paid_until.max(now) + INTERVAL).min(now + INTERVAL * BURST);
        (self.has_progressed, self.last_active) = (false, Some(now));
        self.postpone(&hashes[1..], now + PATIENCE);
        Some(Fetch { from, hashes })
    }

    /// Ends a request. Returns `true` if it has not brought the list for which its member was chosen.
    pub(crate) fn end(&mut self, now: Duration, fetch: &Fetch) -> bool {
        let took = now.saturating_sub(self.asked.remove(&fetch.hashes[0]).unwrap_or(now));
        let arrived = fetch.hashes.iter().filter(|hash| !self.wants(**hash)).count();
        self.has_progressed |= arrived > 0;
        self.last_active = (arrived < PLENTY).then_some(now);
        if arrived >= PLENTY {
            self.paid_until = self.paid_until.saturating_sub(INTERVAL);
        } else {
            let surcharge = (2 * took).min(MAX_SURCHARGE);
            // The pause depends on the latest request alone, so it does not outlast an overload.
            let limit = now + INTERVAL * (BURST - 1) + surcharge.max(INTERVAL);
            self.paid_until = (self.paid_until.max(now) + surcharge).min(limit);
        }
        let Some(missing) = self.missing.get_mut(&fetch.hashes[0]) else {
            self.postpone(&fetch.hashes[1..], now);
            return false;
        };
        let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(missing.failures));
        missing.due = now + pause.min(LONGEST_PAUSE);
        missing.failures = missing.failures.wrapping_add(1);
        true
    }

    fn postpone(&mut self, hashes: &[Hash], due: Duration) {
        for hash in hashes {
            self.missing.get_mut(hash).into_iter().for_each(|missing| missing.due = due);
        }
    }
}
