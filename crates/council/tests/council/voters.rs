//! Founding a council, changing its voters, and the faults of their disks.

use std::fs;

use mingle::{Cluster, Config};
use mingle_council::{Council, Error, Name, Problem};

use crate::{HOUR, Members, VOTERS, address, eventually};

fn problem(result: Result<(), Error>) -> Problem {
    match result {
        Err(Error::Member { problem, .. }) => problem,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_council_is_founded_once_and_only_with_suitable_voters() {
    let members = Members::new().await;
    for voters in [&[][..], &["a", "b"], &["a", "b", "a"]] {
        assert!(matches!(members["a"].create(voters.to_vec()).await, Err(Error::Voters { .. })));
    }
    assert!(matches!(problem(members["a"].create(["a", "b", "z"]).await), Problem::Unreachable(_)));
    let e =
        Cluster::builder("e").start_on(members.network.transport(address("e")).unwrap()).unwrap();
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
}

#[tokio::test]
async fn a_lock_outlasts_the_replacement_of_all_voters_by_one_that_needs_a_snapshot() {
    let mut members = Members::founded().await;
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
}

#[tokio::test]
async fn a_voter_with_a_foreign_damaged_or_missing_file_does_not_vote_until_it_is_replaced() {
    let (mut members, mut strangers) = (Members::founded().await, Members::founded().await);
    strangers.stop("c").await;
    members.stop("c").await;
    fs::copy(strangers.file("c"), members.file("c")).unwrap();
    members.start("c").await;
    members.await_problem("c", |it| matches!(it, Problem::ForeignFile(_))).await;
    assert!(matches!(members["d"].remove_voter("b").await, Err(Error::WouldLoseMajority { .. })));
    members.stop("c").await;
    fs::write(members.file("c"), [7; 10_000]).unwrap();
    members.start("c").await;
    assert!(matches!(problem(members["d"].add_voter("c").await), Problem::Disk(_)));
    fs::remove_file(members.file("c")).unwrap();
    members.await_problem("c", |it| *it == Problem::LostDisk).await;
    assert!(members["c"].local().warnings[0].contains("has lost its council file"));
    members["d"].add_voter("c").await.unwrap();
    members.stop("a").await;
    assert!(members["d"].lock("x").await.unwrap().is_held());
}

#[tokio::test]
async fn voters_that_all_lost_their_disks_found_no_second_council() {
    let mut members = Members::founded().await;
    let fence = members["d"].lock("x").await.unwrap().fence();
    for name in VOTERS {
        members.stop(name).await;
        fs::remove_dir_all(members.file(name).parent().unwrap()).unwrap();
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
}

#[tokio::test]
async fn a_recovery_keeps_the_known_leases_and_stops_old_voters_that_return() {
    let mut members = Members::founded().await;
    let lock = members["d"].lock("x").ttl(HOUR).await.unwrap();
    eventually(async || members["c"].local().holders == 1).await;
    members.stop("a").await;
    members.stop("b").await;
    members["c"].recover().await.unwrap();
    assert_eq!(members["d"].renew(lock.ticket()).await.unwrap().fence, lock.fence());
    assert!(members["d"].lock("y").await.unwrap().fence() > lock.fence() + (1 << 32));
    members.start("a").await;
    eventually(async || members["a"].local().warnings.concat().contains("another council")).await;
    assert!(matches!(members["a"].lock("x").no_wait().await, Err(Error::Busy(_))));
}

#[tokio::test]
async fn merged_clusters_refuse_until_an_operator_chooses_a_council() {
    let mut members = Members::founded().await;
    let others = std::mem::take(&mut members.running);
    members.start("e").await;
    members["e"].create(["e"]).await.unwrap();
    members.running.extend(others);
    assert!(members.running["e"].0.join([address("a")]).await.succeeded());
    eventually(async || members["a"].local().voters.len() == 4).await;
    assert!(matches!(members["a"].lock("x").await, Err(Error::SeveralCouncils { .. })));
    members["a"].recover().await.unwrap();
    eventually(async || members["e"].local().voters == ["a"] && !members["e"].local().votes).await;
}

#[tokio::test]
async fn a_second_node_with_the_name_and_the_file_of_a_voter_does_not_vote() {
    let (mut members, folder) = (Members::founded().await, tempfile::tempdir().unwrap());
    members.stop("c").await;
    fs::copy(members.file("c"), folder.path().join("council.redb")).unwrap();
    members.start("c").await;
    let twin =
        Cluster::builder("c").config(Config::local()).state(folder.path()).seeds([address("a")]);
    let twin = twin.start_on(members.network.transport(address("t")).unwrap()).unwrap();
    let council = Council::join(&twin).await.unwrap();
    eventually(async || council.local().warnings.concat().contains("shares its name")).await;
    assert!(!council.local().votes);
    assert!(members["d"].lock("x").await.unwrap().is_held());
}

#[tokio::test]
async fn of_two_founders_at_once_one_succeeds_and_the_other_learns_the_voters() {
    for (first, second) in
        [(&VOTERS[..], &VOTERS[..]), (&VOTERS, &["b", "c", "d"]), (&["b"], &["d"])]
    {
        let members = Members::new().await;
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
}

#[tokio::test]
async fn a_founding_that_was_cut_short_can_be_repeated() {
    let mut members = Members::new().await;
    // The founder runs until the first voter has its log, and no client ever uses that council.
    let founder = members["a"].clone();
    let has_begun = async {
        while !founder.local().leads {
            tokio::task::yield_now().await;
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
    let file = fs::read(members.file("a")).unwrap();
    for name in ["a", "b", "c", "d"] {
        fs::remove_dir_all(members.file(name).parent().unwrap()).unwrap();
    }
    fs::create_dir(members.file("a").parent().unwrap()).unwrap();
    fs::write(members.file("a"), file).unwrap();
    for name in VOTERS {
        members.start(name).await;
    }
    members["b"].create(VOTERS).await.unwrap();
    assert!(members["b"].lock("x").await.unwrap().is_held());
}
