//! Locks and elections.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use futures_core::Stream;
use mingle_council::{Council, Error, Leaders, Name};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::{HOUR, Members, VOTERS, check, eventually, soon};

const SHORT: Duration = Duration::from_secs(3);

#[test]
fn waiters_get_the_lock_in_order_and_may_give_up() {
    check(async |site| {
        let members = Members::founded(site).await;
        let mut lock = members["d"].lock("x").ttl(HOUR).value("first").await.unwrap();
        let holder = members["a"].holder(&Name::lock("x")).await.unwrap().unwrap();
        assert_eq!((&*holder.member, &*holder.value, holder.fence), ("d", "first", lock.fence()));
        assert_eq!(members["d"].lock("x").no_wait().await.unwrap_err(), Error::Busy(holder));
        let mut waiters = Vec::new();
        for name in ["c", "a", "b"] {
            waiters.push(tokio::spawn(members[name].lock("x").ttl(HOUR).into_future()));
            members.await_waiters(waiters.len()).await;
        }
        waiters.remove(1).abort();
        members.await_waiters(2).await;
        for waiter in waiters {
            lock.release().await.unwrap();
            let next = soon(waiter).await.unwrap().unwrap();
            lock.release().await.unwrap();
            assert!(!lock.is_held() && next.is_held() && next.fence() == lock.fence() + 1);
            lock = next;
        }
        members["b"].close().await;
        assert_eq!(lock.lost().await, Error::Closed);
        assert_eq!(members["d"].holder(&Name::lock("x")).await, Ok(None));
    });
}

#[test]
fn a_lock_renews_itself_while_an_abandoned_one_expires() {
    check(async |site| {
        let members = Members::founded(site).await;
        let (kept, began) = (members["d"].lock("kept").ttl(SHORT).await.unwrap(), Instant::now());
        let ticket = members["d"].lock("abandoned").ttl(SHORT).await.unwrap().detach();
        drop(soon(members["a"].lock("abandoned").ttl(SHORT)).await.unwrap());
        assert!(began.elapsed() > SHORT && kept.is_held());
        assert_eq!(members["d"].resume(ticket).await.unwrap_err(), Error::Lost);
    });
}

#[test]
fn a_long_status_comes_in_pages_and_a_page_without_its_leader_is_an_error() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let (council, names) =
            (members["d"].clone(), Vec::from_iter((100..200).map(|n| n.to_string())));
        for name in &names {
            _ = council.lock(name).ttl(HOUR).value("v".repeat(1000)).await.unwrap().detach();
        }
        let whole = council.status().await.unwrap();
        assert!(whole.held.iter().map(|held| &held.name.text).eq(&names));
        let (first, next) = council.status_in_pages().await.unwrap();
        assert!(first.held.len() < names.len() && whole.held.starts_with(&first.held));
        members.stop(&first.leader.unwrap()).await;
        assert!(matches!(next.unwrap().fetch().await, Err(Error::Member { .. })));
    });
}

#[test]
fn holders_waiters_and_candidates_all_end_when_their_leases_are_lost() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let (council, election) = (members["d"].clone(), members["d"].election("x"));
        let held = [council.lock("x").ttl(SHORT).await, election.campaign().ttl(SHORT).await];
        let waits = [council.lock("x"), election.campaign()];
        let waits = waits.map(|wait| tokio::spawn(wait.ttl(SHORT).into_future()));
        members.await_waiters(2).await;
        let mut leaders = election.watch();
        assert!(matches!(leaders.next().await, Some(Ok(Some(_)))));
        members.stop("b").await;
        members.stop("c").await;
        let refused = Error::NoMajority { missing: vec!["b".to_owned(), "c".to_owned()] };
        assert_eq!(council.lock("other").await.unwrap_err(), refused);
        assert_eq!(soon(leaders.next()).await, Some(Err(refused)));
        for (lock, wait) in held.into_iter().zip(waits) {
            assert_eq!(soon(lock.unwrap().lost()).await, Error::Lost);
            assert_eq!(soon(wait).await.unwrap().unwrap_err(), Error::Lost);
        }
    });
}

#[test]
fn a_lock_that_is_given_up_without_a_majority_is_free_when_that_returns() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let lock = members["d"].lock("job").ttl(HOUR).await.unwrap();
        for voter in VOTERS {
            members.stop(voter).await;
        }
        drop(lock);
        // Two calls fail later than the release, which began before them.
        for _ in 0..2 {
            assert!(matches!(members["d"].lock("other").await, Err(Error::NoMajority { .. })));
        }
        for voter in VOTERS {
            members.start(voter).await;
        }
        eventually(async || members["a"].lock("job").no_wait().await.is_ok()).await;
    });
}

#[test]
fn each_group_has_its_own_leader_until_it_leaves_the_group_or_the_cluster() {
    check(async |site| {
        let members = Members::founded(site).await;
        let (c, d) = (&members.running["c"].0, &members.running["d"].0);
        c.set_tags([("dc", "eu")]).await.unwrap();
        d.set_tags([("dc", "us")]).await.unwrap();
        let election = |member: &str, dc: &str| members[member].election("x").among("dc", dc);
        let eu = election("c", "eu").campaign().ttl(SHORT).await.unwrap();
        let us = election("d", "us").campaign().ttl(HOUR).await.unwrap();
        let outside = Error::NotInGroup { tag: "dc".to_owned(), value: "eu".to_owned() };
        assert_eq!(election("d", "eu").campaign().await.unwrap_err(), outside);
        c.set_tags([("dc", "us")]).await.unwrap();
        assert_eq!(soon(eu.lost()).await, outside);
        d.leave().await.unwrap();
        assert_eq!(soon(us.lost()).await, Error::Closed);
        assert!(soon(election("c", "us").campaign()).await.unwrap().fence() > us.fence());
    });
}

#[test]
fn leases_and_fences_survive_a_restart_of_everything() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let lock = members["d"].lock("x").ttl(HOUR).await.unwrap();
        let (fence, ticket) = (lock.fence(), lock.detach());
        for name in ["a", "b", "c", "d"] {
            members.stop(name).await;
        }
        for name in ["a", "b", "c", "d"] {
            members.start(name).await;
        }
        assert_eq!(members["d"].resume(ticket).await.unwrap().fence(), fence);
        assert_eq!(soon(members["a"].lock("x")).await.unwrap().fence(), fence + 1);
    });
}

#[test]
fn a_watch_reports_each_state_once_as_a_stream_and_through_next() {
    check(async |site| {
        let members = Members::new(site).await;
        let council = &members["a"];
        council.create(["a"]).await.unwrap();
        let mut leaders = council.watch(Name::lock("x"));
        let streamed = async |leaders: &mut Leaders| {
            soon(poll_fn(|context| Pin::new(&mut *leaders).poll_next(context))).await
        };
        assert_eq!(streamed(&mut leaders).await, Some(Ok(None)));
        assert!(
            Pin::new(&mut leaders).poll_next(&mut Context::from_waker(Waker::noop())).is_pending()
        );
        let lock = council.lock("x").ttl(HOUR).await.unwrap();
        assert_eq!(soon(leaders.next()).await.unwrap().unwrap().unwrap().fence, lock.fence());
        lock.release().await.unwrap();
        assert_eq!(streamed(&mut leaders).await, Some(Ok(None)));
        council.close().await;
        assert_eq!(streamed(&mut leaders).await, None);
    });
}

#[test]
fn fifty_clients_see_no_error_while_all_voters_restart_in_turn() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let mut clients = JoinSet::new();
        for name in 0..10 {
            let last = Arc::new(AtomicU64::new(0));
            for _ in 0..5 {
                let shared =
                    (members["d"].clone(), Arc::clone(&stop), Arc::clone(&done), Arc::clone(&last));
                clients.spawn(async move {
                    work(&shared.0, name, &shared.1, &shared.2, &shared.3).await
                });
            }
        }
        for name in VOTERS {
            members.stop(name).await;
            let goal = done.load(Ordering::Relaxed) + 100;
            eventually(async || done.load(Ordering::Relaxed) > goal).await;
            members.start(name).await;
            members.settle().await;
        }
        stop.store(true, Ordering::Relaxed);
        let longest = clients.join_all().await.into_iter().max().unwrap();
        println!("{done:?} locks, longest wait {longest:?}");
    });
}

/// Takes a lock again and again, and returns the longest wait.
async fn work(
    council: &Council,
    name: u8,
    stop: &AtomicBool,
    done: &AtomicU64,
    last: &AtomicU64,
) -> Duration {
    let mut longest = Duration::ZERO;
    while !stop.load(Ordering::Relaxed) {
        let began = Instant::now();
        let lock = council.lock(name.to_string()).await.unwrap();
        assert!(last.swap(lock.fence(), Ordering::Relaxed) < lock.fence());
        lock.release().await.unwrap();
        longest = longest.max(began.elapsed());
        done.fetch_add(1, Ordering::Relaxed);
    }
    longest
}

#[test]
fn invalid_requests_are_refused_without_asking_the_voters() {
    check(async |site| {
        let council = &Members::new(site).await["a"];
        for ttl in [Duration::ZERO, 365 * 24 * HOUR] {
            assert_eq!(council.lock("x").ttl(ttl).await.unwrap_err(), Error::Ttl(ttl));
        }
        let long = "x".repeat(1025);
        for request in [council.lock(""), council.lock(&long[..256]), council.lock("x").value(long)]
        {
            assert_eq!(request.await.unwrap_err(), Error::Length);
        }
        assert_eq!(council.lock("x").await.unwrap_err(), Error::NoCouncil);
    });
}

#[test]
fn a_release_by_ticket_waits_for_the_majority_even_if_its_caller_is_gone() {
    check(async |site| {
        let (mut members, hour) = (Members::founded(site).await, Duration::from_secs(3600));
        let failed = members["d"].lock("failed").ttl(hour).await.unwrap().detach();
        let cancelled = members["d"].lock("cancelled").ttl(hour).await.unwrap().detach();
        for name in VOTERS {
            members.stop(name).await;
        }
        members["d"].release(failed).await.unwrap_err();
        tokio::time::timeout(Duration::ZERO, members["d"].release(cancelled)).await.unwrap_err();
        for name in VOTERS {
            members.start(name).await;
        }
        members.settle().await;
        for name in ["failed", "cancelled"] {
            drop(soon(members["a"].lock(name)).await.unwrap());
        }
    });
}
