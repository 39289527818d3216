//! Founding a council, changing its voters, and the faults of their disks.

use std::time::Duration;

use mingle::{Cluster, Config};
use mingle_council::{Council, Error, Name, Problem};
use tokio::time::sleep;

use crate::{HOUR, Members, VOTERS, check, eventually};

fn problem(result: Result<(), Error>) -> Problem {
    match result {
        Err(Error::Member { problem, .. }) => problem,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_council_is_founded_once_and_only_with_suitable_voters() {
    check(async |site| {
        let members = Members::new(site).await;
        for voters in [&[][..], &["a", "b"], &["a", "b", "a"]] {
            assert!(matches!(
                members["a"].create(voters.to_vec()).await,
                Err(Error::Voters { .. })
            ));
        }
        assert!(matches!(
            problem(members["a"].create(["a", "b", "z"]).await),
            Problem::Unreachable(_)
        ));
        let e = Cluster::builder("e").start_on(members.transport("e")).unwrap();
        assert_eq!(
            problem(Council::join(&e).await.unwrap().create(["e"]).await),
            Problem::NoStateFolder
        );
        assert_eq!(members["d"].recover().await, Err(Error::NoCouncil));
        members["d"].create(VOTERS).await.unwrap();
        assert!(matches!(members["d"].create(["d"]).await, Err(Error::Exists { .. })));
        assert!(matches!(members["d"].recover().await, Err(Error::Exists { .. })));
        assert_eq!(problem(members["d"].add_voter("b").await), Problem::AlreadyAVoter);
        assert_eq!(problem(members["d"].remove_voter("d").await), Problem::NotAVoter);
    });
}

#[test]
fn a_member_that_could_not_be_added_does_not_claim_to_vote() {
    check(async |site| {
        let members = Members::founded(site).await;
        let leader = VOTERS.into_iter().find(|name| members[*name].local().leads).unwrap();
        let (council, file) = (&members[leader], members.file("d"));
        let lose_quorum = async {
            while site.disk.read(&file).is_err() {
                sleep(Duration::from_millis(1)).await;
            }
            for name in VOTERS.into_iter().filter(|name| *name != leader) {
                members.running[name].0.stop().await;
            }
        };
        assert!(tokio::join!(council.add_voter("d"), lose_quorum).0.is_err());
        let status = members["d"].local();
        assert!(!status.votes && !status.lacks_leader, "{status:?}");
    });
}

#[test]
fn a_lock_outlasts_the_replacement_of_all_voters_by_one_that_needs_a_snapshot() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let lock = members["d"].lock("x").ttl(HOUR).await.unwrap();
        for _ in 0..520 {
            members["a"].holder(&Name::lock("x")).await.unwrap();
        }
        members.start("e").await;
        members["d"].add_voter("e").await.unwrap();
        for name in VOTERS {
            members["d"].remove_voter(name).await.unwrap();
            eventually(async || !members[name].local().votes).await;
        }
        members.stop("e").await;
        members.start("e").await;
        assert_eq!(members["d"].renew(lock.ticket()).await.unwrap().fence, lock.fence());
        members["d"].add_voter("a").await.unwrap();
        assert_eq!(members["d"].local().voters, ["a", "e"]);
    });
}

#[test]
fn a_voter_with_a_foreign_damaged_or_missing_file_does_not_vote_until_it_is_replaced() {
    check(async |site| {
        let (mut members, mut strangers) =
            (Members::founded(site).await, Members::founded(site).await);
        strangers.stop("c").await;
        members.stop("c").await;
        site.disk.write(members.file("c"), site.disk.read(strangers.file("c")).unwrap());
        members.start("c").await;
        members.await_problem("c", |it| matches!(it, Problem::ForeignFile(_))).await;
        assert!(matches!(
            members["d"].remove_voter("b").await,
            Err(Error::WouldLoseMajority { .. })
        ));
        members.stop("c").await;
        site.disk.write(members.file("c"), [7; 10_000]);
        members.start("c").await;
        assert!(matches!(problem(members["d"].add_voter("c").await), Problem::Disk(_)));
        site.disk.remove(members.file("c"));
        members.await_problem("c", |it| *it == Problem::LostDisk).await;
        assert!(members["c"].local().warnings[0].contains("has lost its council file"));
        members["d"].add_voter("c").await.unwrap();
        members.stop("a").await;
        assert!(members["d"].lock("x").await.unwrap().is_held());
    });
}

#[test]
fn voters_that_all_lost_their_disks_found_no_second_council() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let fence = members["d"].lock("x").await.unwrap().fence();
        for name in VOTERS {
            members.stop(name).await;
            site.disk.remove(members.folder(name));
            members.start(name).await;
            members.await_problem(name, |it| *it == Problem::LostDisk).await;
        }
        let voters = VOTERS.map(str::to_owned).to_vec();
        assert_eq!(
            members["a"].lock("x").await.unwrap_err(),
            Error::NoMajority { missing: voters.clone() }
        );
        assert_eq!(members["a"].create(VOTERS).await, Err(Error::Exists { voters }));
        members["b"].recover().await.unwrap();
        assert!(members["d"].lock("x").await.unwrap().fence() > fence);
    });
}

#[test]
fn a_recovery_keeps_the_known_leases_and_stops_old_voters_that_return() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let lock = members["d"].lock("x").ttl(HOUR).await.unwrap();
        eventually(async || members["c"].local().holders == 1).await;
        members.stop("a").await;
        members.stop("b").await;
        members["c"].recover().await.unwrap();
        assert_eq!(members["d"].renew(lock.ticket()).await.unwrap().fence, lock.fence());
        assert!(members["d"].lock("y").await.unwrap().fence() > lock.fence() + (1 << 32));
        members.start("a").await;
        eventually(async || members["a"].local().warnings.concat().contains("another council"))
            .await;
        assert!(matches!(members["a"].lock("x").no_wait().await, Err(Error::Busy(_))));
    });
}

#[test]
fn merged_clusters_refuse_until_an_operator_chooses_a_council() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        let others = std::mem::take(&mut members.running);
        members.start("e").await;
        members["e"].create(["e"]).await.unwrap();
        members.running.extend(others);
        assert!(members.running["e"].0.join([members.address("a")]).await.succeeded());
        eventually(async || members["a"].local().voters.len() == 4).await;
        assert!(matches!(members["a"].lock("x").await, Err(Error::SeveralCouncils { .. })));
        members["a"].recover().await.unwrap();
        eventually(async || members["e"].local().voters == ["a"] && !members["e"].local().votes)
            .await;
    });
}

#[test]
fn a_second_node_with_the_name_and_the_file_of_a_voter_does_not_vote() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        members.stop("c").await;
        site.disk.write(members.file("t"), site.disk.read(members.file("c")).unwrap());
        members.start("c").await;
        let twin = Cluster::builder("c")
            .config(Config::local())
            .state(members.folder("t"))
            .seeds([members.address("a")]);
        let twin = twin.start_on(members.transport("t")).unwrap();
        let council = Council::join(&twin).await.unwrap();
        eventually(async || council.local().warnings.concat().contains("shares its name")).await;
        assert!(!council.local().votes);
        assert!(members["d"].lock("x").await.unwrap().is_held());
    });
}

#[test]
fn of_two_founders_at_once_one_succeeds_and_the_other_learns_the_voters() {
    check(async |site| {
        for (first, second) in
            [(&VOTERS[..], &VOTERS[..]), (&VOTERS, &["b", "c", "d"]), (&["b"], &["d"])]
        {
            let members = Members::new(site).await;
            let (one, other) =
                (members["b"].create(first.to_vec()), members["d"].create(second.to_vec()));
            let (winners, refusal) = match tokio::join!(one, other) {
                (Ok(()), Err(refusal)) => (first, refusal),
                (Err(refusal), Ok(())) => (second, refusal),
                both => panic!("{both:?}"),
            };
            assert!(matches!(&refusal, Error::Exists { voters } if voters == winners), "{refusal}");
            members.settle().await;
            assert!(members.running.values().all(|(_, it)| it.local().warnings.is_empty()));
        }
    });
}

#[test]
fn a_founding_that_was_cut_short_can_be_repeated() {
    check(async |site| {
        let mut members = Members::new(site).await;
        // The founder runs until the first voter has its log, and no client ever uses that council.
        let founder = members["a"].clone();
        let has_begun = async {
            while !founder.local().leads {
                sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            biased;
            () = has_begun => {}
            result = founder.create(VOTERS) => panic!("{result:?}"),
        }
        for name in ["a", "b", "c", "d"] {
            members.stop(name).await;
        }
        // Only the first voter keeps its file, and no member has received the roster.
        let file = site.disk.read(members.file("a")).unwrap();
        for name in ["a", "b", "c", "d"] {
            site.disk.remove(members.folder(name));
        }
        site.disk.write(members.file("a"), file);
        for name in VOTERS {
            members.start(name).await;
        }
        members["b"].create(VOTERS).await.unwrap();
        assert!(members["b"].lock("x").await.unwrap().is_held());
    });
}
