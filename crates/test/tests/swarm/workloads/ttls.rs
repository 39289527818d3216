//! An entry lasts for its whole TTL, and then disappears everywhere. A wrong wall clock can only hide
//! it after a restart, until a member that kept running corrects that.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mingle_store::{Change, Entry};

use super::{Workload, ensure};
use crate::SECOND;
use crate::fleet::{Fleet, Run};
use crate::member::Member;
use crate::promises::Promise;

#[derive(Default)]
pub(super) struct Ttls(RefCell<BTreeMap<String, Expiring>>);

struct Expiring {
    written: Duration,
    expires: Duration,
    writer: Rc<Run>,
}

impl Expiring {
    /// Only a wall clock can measure downtime, and a member passes its estimate on to those that
    /// lack the entry.
    fn earliest_end(&self, member: &Member) -> Duration {
        let fleet = &member.fleet;
        let mut runs = fleet.all_runs().into_iter();
        let may_be_wrong = |run: Rc<Run>| {
            let has_ended = run.ended.get() >= Some(self.written);
            (has_ended || run.began >= self.written)
                && fleet.wrong_clocks.has(&run.host, self.written)
        };
        if member.run.id != self.writer.id && runs.any(may_be_wrong) {
            self.written
        } else {
            self.expires
        }
    }
}

const LONG: Duration = Duration::from_secs(86_400);
/// Times are rounded to milliseconds on their way.
const ROUNDING: Duration = Duration::from_millis(5);

impl Workload for Ttls {
    fn successes(&self) -> &'static [&'static str] {
        &["expiry"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let mut changes = member.store().watch("ttl/");
        member.spawn(&self, async move |this, member| {
            while let Some(change) = changes.next().await {
                match change {
                    Change::Snapshot(all) => {
                        all.iter().for_each(|it| this.check_time_left(member, it));
                    }
                    Change::Put(entry) => this.check_time_left(member, &entry),
                    Change::Expired(entry) | Change::Removed(entry) => {
                        let (key, expires) =
                            (&entry.key, this.0.borrow()[&*entry.key].earliest_end(member));
                        let now = member.fleet.now();
                        assert!(now + ROUNDING >= expires, "{key} is gone before {expires:?}");
                        member.count("expiry");
                        member.fleet.checked(Promise::EntryExpires);
                    }
                    _ => {}
                }
            }
        });
        member.repeat(&self, 700, Self::write);
    }

    fn observe(&self, fleet: &Fleet) {
        let all = self.0.borrow();
        let last_start = fleet.last_runs().iter().map(|run| run.began).max();
        for member in fleet.members() {
            for entry in member.store().list("ttl/") {
                // Transit and downtime extend a TTL, because no monotonic clock measures them.
                let Expiring { written, expires, .. } = all[&*entry.key];

                let is_exact = if fleet.is_stormy_since(written) {
                    fleet.is_healthy_since(written)
                        && last_start < Some(written)
                        && fleet.victims.since(written).is_empty()
                } else {
                    !member.may_fail(written, Some(&entry.writer))
                };
                assert!(
                    fleet.now() < expires + SECOND + 4 * fleet.plan.topology.round_trip()
                        || !is_exact,
                    "{} still has {}, which expired at {expires:?}",
                    member.name(),
                    entry.key
                );
            }
        }
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        let members = fleet.members();
        for (key, Expiring { written, expires, writer }) in self.0.borrow().iter() {
            if *expires - *written == LONG {
                let least = Some(*expires - fleet.now() - ROUNDING);
                for member in members.iter().filter(|_| writer.is_running()) {
                    let left = member.store().get(key).and_then(|entry| entry.ttl);
                    ensure!(left >= least, "{key} has only {left:?} left on {}", member.name());
                }
            } else {
                let exists = members[0].store().get(key).is_some();
                ensure!(!exists, "{key} still exists, although it expired at {expires:?}");
            }
        }
        Ok(())
    }
}

impl Ttls {
    async fn write(&self, member: &Member) {
        let fleet = &member.fleet;
        let (key, written) = (format!("ttl/{}", fleet.unique()), fleet.now());
        let ttl = if fleet.chance(15) { LONG } else { fleet.spread_time(500, 16_000) };
        let expiring = Expiring { written, expires: written + ttl, writer: Rc::clone(&member.run) };
        self.0.borrow_mut().insert(key.clone(), expiring);
        if let Err(error) = member.store().put(key, "value").ttl(ttl).await {
            assert!(member.run.is_leaving.get(), "a write failed: {error}");
        }
    }

    fn check_time_left(&self, member: &Member, entry: &Entry) {
        let expiring @ &Expiring { written, expires, .. } = &self.0.borrow()[&*entry.key];
        let left = entry.ttl.unwrap_or_else(|| panic!("{} has lost its TTL", entry.key));
        let least = expiring.earliest_end(member).saturating_sub(member.fleet.now() + ROUNDING);
        let right = least..=expires - written + ROUNDING;
        assert!(right.contains(&left), "{} has {left:?} left instead of {right:?}", entry.key);
    }
}
