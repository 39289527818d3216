//! A job succeeds once in each slot, and no single clock moves the slot by minutes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use mingle_council::{Error, Slot};
use mingle_test::Machine;
use tokio::time::{sleep, timeout};

use super::Member;
use crate::SECOND;

/// Clocks that differ by a minute still confirm each other, and a call takes some time.
const NEAR: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct Ledger {
    /// The slots with a success that the council has confirmed.
    done: RefCell<Vec<Slot>>,
    clocks: RefCell<BTreeMap<usize, Machine>>,
}

impl Ledger {
    pub(super) fn add_clock(&self, host: &Machine) {
        self.clocks.borrow_mut().insert(host.index(), host.clone());
    }

    fn read_clocks(&self) -> Vec<Duration> {
        let read = |host: &Machine| host.wall_clock().duration_since(SystemTime::UNIX_EPOCH);
        self.clocks.borrow().values().map(|host| read(host).unwrap()).collect()
    }
}

pub(super) async fn run(member: &Rc<Member>) {
    // Faults cause errors, after which the next caller repeats the job.
    let _ = timeout(30 * SECOND, attempt(member)).await;
}

async fn attempt(member: &Member) -> Result<(), Error> {
    let (council, ledger) = (&member.council, &member.ledger.jobs);
    let (done, before) = (&ledger.done, ledger.read_clocks());
    let (slot, _) = council.slot("job", 10 * SECOND).await?;
    let is_near = |time: Duration| time.abs_diff(slot.start) < NEAR;
    let clocks = before.into_iter().zip(ledger.read_clocks());
    let agreeing = clocks.filter(|&(before, after)| is_near(before) || is_near(after)).count();
    assert!(agreeing > 1, "only {agreeing} clocks agree with {slot:?}");
    let lock = council.lock("job").ttl(4 * SECOND).await?;
    let Some(slot) = council.begin_run(lock.ticket(), slot).await? else { return Ok(()) };
    if !lock.is_held() {
        return Ok(());
    }
    assert!(!done.borrow().contains(&slot), "the job runs again in {slot:?}");
    sleep(member.time(0..=2000)).await;
    let has_succeeded = member.host.random(0..4) > 0;
    council.finish_run(lock.ticket(), slot, has_succeeded).await?;
    if has_succeeded {
        member.count("job");
        done.borrow_mut().push(slot);
    }
    Ok(())
}
