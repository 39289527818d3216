//! Jobs that run once in each period, and revoked leases.

use mingle_council::{Calendar, Demand, Error, Name, Outcome, PERIOD, Unit};

use super::*;

/// Runs the job if it is due, and returns `true` if it was.
async fn call(council: &Council, period: Duration, succeeds: bool) -> bool {
    let (slot, _) = council.slot("job", period).await.unwrap();
    let lock = council.lock("job").await.unwrap();
    let due = council.begin_run(lock.ticket(), slot).await.unwrap();
    if let Some(slot) = due {
        council.finish_run(lock.ticket(), slot, succeeds).await.unwrap();
    }
    lock.release().await.unwrap();
    due.is_some()
}

#[test]
fn a_job_is_repeated_until_it_succeeds_and_snapshots_remember_that() {
    check(async |site| {
        let (mut members, year) = (Members::founded(site).await, *PERIOD.end());
        let (slot, lock) = (
            members["a"].slot("job", year).await.unwrap().0,
            members["a"].lock("job").await.unwrap(),
        );
        assert_eq!(members["a"].begin_run(lock.ticket(), slot).await, Ok(Some(slot)));
        assert_eq!(members["b"].slot("job", year).await, Ok((slot, Demand::Running)));
        lock.release().await.unwrap();
        assert_eq!(members["b"].status().await.unwrap().runs[0].outcome, Outcome::Lost);
        assert!(call(&members["b"], year, false).await && call(&members["d"], year, true).await);
        assert_eq!(members["a"].finish_run(lock.ticket(), slot, false).await, Err(Error::Lost));
        let [tokyo, lima] =
            ["Asia/Tokyo", "America/Lima"].map(|zone| Calendar::new(Unit::Month, zone).unwrap());
        let (month, _) = members["d"].slot_in("monthly", &tokyo).await.unwrap();
        let lock = members["d"].lock("monthly").await.unwrap();
        members["d"].begin_run_in(lock.ticket(), month, &tokyo).await.unwrap();
        // These entries make the voters replace their logs with snapshots.
        for _ in 0..700 {
            members["a"].holder(&Name::lock("job")).await.unwrap();
        }
        for name in VOTERS {
            members.stop(name).await;
        }
        for name in VOTERS {
            members.start(name).await;
        }
        members.settle().await;
        assert!(!call(&members["c"], year, true).await);
        assert!(matches!(
            members["c"].slot_in("monthly", &lima).await,
            Err(Error::OtherZone { .. })
        ));
        let run = members["d"].status().await.unwrap().runs.remove(0);
        assert_eq!((&*run.member, run.slot, run.outcome), ("d", slot, Outcome::Succeeded));
        eventually(async || call(&members["c"], *PERIOD.start(), true).await).await;
    });
}

#[test]
fn a_revoked_holder_loses_its_lock_before_the_next_one_gets_it() {
    check(async |site| {
        let (members, name) = (Members::founded(site).await, Name::lock("stuck"));
        assert_eq!(members["a"].revoke(&name).await, Ok(None));
        let stuck = members["d"].lock("stuck").ttl(Duration::from_secs(2)).await.unwrap();
        assert_eq!(members["a"].revoke(&name).await.unwrap().unwrap().member, "d");
        let next = soon(members["b"].lock("stuck")).await.unwrap();
        assert!(!stuck.is_held() && next.fence() > stuck.fence());
    });
}
