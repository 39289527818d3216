//! A job succeeds once in each slot.

use std::cell::RefCell;
use std::rc::Rc;

use mingle_council::{Error, Slot};
use tokio::time::{sleep, timeout};

use super::Member;
use crate::SECOND;

/// The slots with a success that the council has confirmed.
#[derive(Default)]
pub(super) struct Ledger(RefCell<Vec<Slot>>);

pub(super) async fn run(member: &Rc<Member>) {
    // Faults cause errors, after which the next caller repeats the job.
    let _ = timeout(30 * SECOND, attempt(member)).await;
}

async fn attempt(member: &Member) -> Result<(), Error> {
    let (council, done) = (&member.council, &member.ledger.jobs.0);
    let (slot, _) = council.slot("job", 10 * SECOND).await?;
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
