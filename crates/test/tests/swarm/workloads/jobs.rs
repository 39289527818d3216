//! A job is skipped only after a success in its slot or a later one, and repeated only if the
//! council has recorded none. No single clock moves the slot by minutes.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use mingle_council::{Demand, Error, Slot};
use tokio::time::{sleep, timeout};

use super::Workload;
use super::locks::tolerate_loss;
use crate::SECOND;
use crate::churn::Churn;
use crate::conditions::COUNCIL;
use crate::fleet::Fleet;
use crate::member::Member;
use crate::promises::Promise;

const PERIOD: Duration = Duration::from_secs(5);
/// The most by which one wrong clock can shift the council's time.
const SHIFT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Jobs {
    /// The slots for which a run has reported a success, even if that report has failed.
    reported: RefCell<Vec<Slot>>,
    /// The slots with a success that the council has confirmed.
    recorded: RefCell<Vec<Slot>>,
}

impl Workload for Jobs {
    fn successes(&self) -> &'static [&'static str] {
        &["job", "skipped job"]
    }

    fn is_blocked(&self, fleet: &Fleet) -> bool {
        fleet.victims.has(COUNCIL, fleet.now())
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        member.repeat(&self, 1200, async |this: &Self, member: &Member| {
            // After an error, the next caller repeats the job.
            let (began, ttl) = (member.fleet.now(), ttl(member));
            if let Err(error) = this.attempt(member).await {
                tolerate_loss(member, "a job", began, ttl, &error);
            }
        });
    }
}

impl Jobs {
    async fn attempt(&self, member: &Member) -> Result<(), Error> {
        let (fleet, council) = (&member.fleet, member.council());
        let (before, recorded) = (fleet.world.wall_clock(), self.recorded.borrow().clone());
        let began = fleet.now();
        let (asked, demand) = council.slot("job", PERIOD).await?;
        check_time(member, asked, before, began);
        assert!(
            demand == Demand::Done || !recorded.contains(&asked),
            "{asked:?} is {demand:?} again"
        );
        // Some callers go on regardless, so that `begin_run` has to stop them.
        if demand == Demand::Done && fleet.chance(70) {
            self.skip(member, asked);
            return Ok(());
        }
        // Without a limit, the queue would grow faster than distant members can run the job.
        let Ok(lock) = timeout(15 * SECOND, council.lock("job").ttl(ttl(member))).await else {
            return Ok(());
        };
        let lock = lock?;
        let Some(slot) = council.begin_run(lock.ticket(), asked).await? else {
            self.skip(member, asked);
            return Ok(());
        };
        assert!(slot.start >= asked.start, "a run for {asked:?} counts for the earlier {slot:?}");
        if !lock.is_held() {
            return Ok(());
        }
        assert!(!self.recorded.borrow().contains(&slot), "the job runs again in {slot:?}");
        sleep(fleet.spread_time(50, 6400)).await;
        let has_succeeded = match fleet.number(0..=9) {
            0 => return Ok(()),
            1..4 => false,
            _ => true,
        };
        if has_succeeded {
            self.reported.borrow_mut().push(slot);
        }
        council.finish_run(lock.ticket(), slot, has_succeeded).await?;
        if has_succeeded {
            self.recorded.borrow_mut().push(slot);
            member.count("job");
        }
        Ok(())
    }

    fn skip(&self, member: &Member, asked: Slot) {
        let is_done = self.reported.borrow().iter().any(|done| done.start >= asked.start);
        assert!(is_done, "the job is skipped in {asked:?} without a success");
        member.count("skipped job");
    }
}

fn ttl(member: &Member) -> Duration {
    member.fleet.plan.topology.usable_ttl(4 * SECOND)
}

/// Checks that a slot lies between the beginning and the end of the request for it.
fn check_time(member: &Member, slot: Slot, before: SystemTime, began: Duration) {
    let fleet = &member.fleet;
    let has_three_voters = fleet.plan.voters >= 3 && fleet.plan.churn != Churn::VoterChanges;
    let shift = match fleet.wrong_clocks.since(began).len() {
        0 => Duration::ZERO,
        1 if has_three_voters => {
            fleet.checked(Promise::SlotOutlastsWrongClock);
            SHIFT
        }
        _ => return,
    };
    let tolerance = PERIOD + 2 * SECOND + shift;
    let since_1970 = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let right = since_1970(before) - tolerance..=since_1970(fleet.world.wall_clock()) + tolerance;
    assert!(right.contains(&slot.start), "{slot:?} is not within {right:?}");
}
