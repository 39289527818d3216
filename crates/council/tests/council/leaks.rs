//! A client that never releases its locks, or that makes up job names.

use std::time::Duration;

use mingle_council::{Council, Error, Name, PERIOD, Selection};
use mingle_leases::{MAX_JOBS, MAX_LEASES};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::{HOUR, Members, check, soon};

/// Runs a task for each number, many at a time.
async fn repeat<F: Future<Output = ()> + Send + 'static>(times: usize, task: impl Fn(usize) -> F) {
    for start in (0..times).step_by(256) {
        let tasks: JoinSet<()> = (start..times.min(start + 256)).map(&task).collect();
        tasks.join_all().await;
    }
}

async fn run(council: &Council, job: &str) -> Result<(), Error> {
    let (slot, _) = council.slot(job, *PERIOD.end()).await?;
    let lock = council.lock(job).await?;
    council.begin_run(lock.ticket(), slot).await?;
    lock.release().await
}

#[test]
fn leaked_locks_block_only_their_member_and_return_when_they_expire() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let ttl = Duration::from_secs(30);
        repeat(MAX_LEASES, |number| {
            let lock = members["d"].lock(format!("order-{number}")).ttl(ttl);
            async { _ = lock.await.unwrap().detach() }
        })
        .await;
        assert_eq!(members["d"].lock("more").await.unwrap_err(), Error::Full);
        let backup = members["a"].lock("backup").await.unwrap();
        run(&members["b"], "job").await.unwrap();
        let usage = members["a"].lease_usage().unwrap();
        assert_eq!(usage.largest, Some(("d".to_owned(), usage.limit)));

        let revoked = members["b"].revoke_all(&Selection::member("d")).await.unwrap();
        let end = Instant::now() + revoked.expire_within;
        assert_eq!(revoked.leases, MAX_LEASES);
        assert_eq!(members["d"].lock("more").await.unwrap_err(), Error::Full);
        members.stop("c").await;
        members.start("c").await;
        sleep(end + Duration::from_secs(2) - Instant::now()).await;
        assert_eq!(["a", "b", "c"].map(|name| members[name].local().holders), [1; 3]);
        assert!(backup.is_held() && members["d"].lock("more").await.is_ok());
    });
}

#[test]
fn a_selection_revokes_holders_and_waiters_and_frees_nothing_early() {
    check(async |site| {
        let members = Members::founded(site).await;
        let leaked = members["d"].lock("order-1").ttl(HOUR).await.unwrap().detach();
        let of_other = members["a"].lock("order-2").await.unwrap();
        let other_name = members["d"].lock("backup").await.unwrap();
        let waiter = tokio::spawn(members["d"].lock("order-2").into_future());
        members.await_waiters(1).await;
        assert_eq!(members["b"].revoke_all(&Selection::prefix("")).await, Err(Error::Length));

        let selection = Selection::member("d").with_prefix("order-");
        let revoked = members["b"].revoke_all(&selection).await.unwrap();
        assert!(revoked.leases == 2 && revoked.expire_within > HOUR, "{revoked:?}");
        assert_eq!(members["d"].renew(leaked).await.unwrap_err(), Error::Lost);
        assert_eq!(soon(waiter).await.unwrap().unwrap_err(), Error::Lost);
        assert!(members["b"].holder(&Name::lock("order-1")).await.unwrap().is_some());
        for lock in [of_other, other_name] {
            members["b"].renew(lock.ticket()).await.unwrap();
        }
    });
}

#[test]
fn a_revoked_waiter_never_gets_the_lock() {
    check(async |site| {
        let members = Members::founded(site).await;
        let holder = members["a"].lock("order").await.unwrap();
        let waiter = tokio::spawn(members["d"].lock("order").ttl(HOUR).into_future());
        members.await_waiters(1).await;
        members["b"].revoke_all(&Selection::member("d")).await.unwrap();
        holder.release().await.unwrap();
        assert_eq!(soon(waiter).await.unwrap().unwrap_err(), Error::Lost);
    });
}

#[test]
fn leaked_job_names_block_only_their_member_until_they_are_forgotten() {
    check(async |site| {
        let members = Members::founded(site).await;
        repeat(MAX_JOBS, |number| {
            let council = members["d"].clone();
            async move { run(&council, &format!("report-{number}")).await.unwrap() }
        })
        .await;
        assert_eq!(run(&members["d"], "more").await, Err(Error::TooManyJobs));
        run(&members["a"], "backup").await.unwrap();
        assert_eq!(members["a"].job_usage().unwrap().largest, Some(("d".to_owned(), MAX_JOBS)));
        assert_eq!(members["b"].forget_jobs(&Selection::prefix("report-")).await, Ok(MAX_JOBS));
        run(&members["d"], "more").await.unwrap();
        assert_eq!(members["b"].status().await.unwrap().runs.len(), 2);
    });
}
