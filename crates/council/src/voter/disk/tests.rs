use std::fs;
use std::time::Duration;

use mingle::Cluster;
use mingle::transport::MemoryNetwork;
use mingle_leases::{Command, Name, Request, Selection, Ticket};
use openraft::LeaderId;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::*;
use crate::Council;
use crate::messages::{Order, Response};

const PAGE: usize = 4096;
const ENTRIES: u64 = 12;
const HOUR: Duration = Duration::from_secs(3600);

fn entry(index: u64) -> Entry<Types> {
    let payload = EntryPayload::Normal(vec![Command::Read(Name::lock("x".repeat(1000)))]);
    Entry { log_id: LogId::new(LeaderId::new(1, 7), index), payload }
}

/// Returns an open file with a log.
async fn written() -> (Disk, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let place = Place::new(folder.path().join("council.redb"));
    place.create(Header::new(1, "a", Table::default())).await.unwrap();
    let (disk, _) = place.open().await.unwrap().unwrap();
    for index in 0..ENTRIES {
        disk.write(Write::Append(vec![entry(index)])).await.unwrap();
    }
    (disk, folder)
}

/// Erases each page in turn. A file without its mark must then be whole, or be refused as damaged.
async fn check_pages(bytes: &[u8], entries: u64) {
    let mut refused = 0;
    for (number, _) in bytes.chunks(PAGE).enumerate().filter(|(_, page)| **page != [0; PAGE]) {
        let (folder, mut damaged) = (tempfile::tempdir().unwrap(), bytes.to_vec());
        damaged[number * PAGE..][..PAGE].fill(0);
        let place = Place::new(folder.path().join("council.redb"));
        fs::write(&place.path, damaged).unwrap();
        match place.open().await.map_err(|problem| problem.to_string()) {
            Ok(opened) => {
                let indexes = opened.unwrap().1.log.by_index.into_keys();
                assert!(indexes.eq(0..entries), "page {number} costs entries in silence");
            }
            Err(text) => {
                assert!(text.contains("it is corrupt") && !text.contains("panic"), "{text}");
                assert_eq!(place.open().await.err().unwrap().to_string(), text);
                refused += 1;
            }
        }
    }
    assert!(refused >= 5, "only {refused} pages matter");
}

#[tokio::test]
async fn a_damaged_page_neither_panics_nor_costs_the_last_write() {
    let (disk, _folder) = written().await;
    let after_a_crash = fs::read(&disk.place.path).unwrap();
    disk.close().await;
    check_pages(&after_a_crash, ENTRIES).await;
    check_pages(&fs::read(&disk.place.path).unwrap(), ENTRIES).await;
}

#[tokio::test]
async fn damage_to_an_open_file_neither_panics_nor_gets_a_new_checksum() {
    // The file must be larger than the cache.
    let entries = || Vec::from_iter((0..1000).map(entry));
    for offset in [0, 2, 5, 13, 500] {
        let (disk, _folder) = written().await;
        disk.write(Write::Append(entries())).await.unwrap();
        let mut damaged = fs::read(&disk.place.path).unwrap();
        damaged.chunks_mut(PAGE).skip(1).for_each(|page| page[offset] ^= 0x10);
        fs::write(&disk.place.path, damaged).unwrap();
        // Each of these copies the rest of a page.
        let writes = Vec::from_iter(entries().into_iter().step_by(3));
        assert!(disk.write(Write::Append(writes)).await.is_err(), "offset {offset}");
        let text = disk.failure().unwrap().to_string();
        assert!(text.contains("it is corrupt") && !text.contains("panic"), "{text}");
        disk.close().await;
        assert!(disk.place.open().await.is_err());
    }
}

#[tokio::test]
async fn a_damaged_last_write_of_version_0_2_is_not_dropped_either() {
    let (disk, _folder) = written().await;
    let transaction = lock(&disk.open).as_ref().unwrap().database.begin_write().unwrap();
    transaction.open_table(LOG).unwrap().insert(ENTRIES, &*encode(&entry(ENTRIES))).unwrap();
    transaction.commit().unwrap();
    check_pages(&fs::read(&disk.place.path).unwrap(), ENTRIES + 1).await;
}

#[tokio::test]
async fn a_file_keeps_the_version_of_0_2_until_it_has_an_extended_command() {
    let (disk, _folder) = written().await;
    let version = || {
        let transaction = lock(&disk.open).as_ref().unwrap().database.begin_read().unwrap();
        get::<u8>(&transaction.open_table(META).unwrap(), "version").unwrap()
    };
    assert_eq!(version(), Some(1));
    let payload = EntryPayload::Normal(vec![Command::Revoke(Name::lock("a"), 1)]);
    disk.write(Write::Append(vec![Entry { payload, ..entry(ENTRIES) }])).await.unwrap();
    assert_eq!(version(), Some(2));
    disk.close().await;
    assert!(disk.place.open().await.unwrap().unwrap().1.into_table().extension.is_some());
}

#[tokio::test]
async fn a_file_returns_to_the_version_of_0_5_soon_after_the_last_newer_command() {
    let folder = tempfile::tempdir().unwrap();
    let transport = MemoryNetwork::new().transport(std::net::SocketAddr::from(([10, 0, 0, 1], 1)));
    let node = Cluster::builder("a").state(folder.path()).start_on(transport.unwrap());
    let council = Council::join(&node.unwrap()).await.unwrap();
    council.create(["a"]).await.unwrap();
    let voter = council.seat().voter().unwrap();
    let version = || {
        let transaction = lock(&voter.disk.open).as_ref().unwrap().database.begin_read().unwrap();
        get::<u8>(&transaction.open_table(META).unwrap(), "version").unwrap()
    };
    let ticket = council.lock("x").ttl(HOUR).await.unwrap().detach();
    council.revoke_all(&Selection::member("a")).await.unwrap();
    assert_eq!(version(), Some(5));
    tokio::time::pause();
    until(|| voter.log.last_transient().is_none()).await;
    assert_eq!(version(), Some(3));
    council.close().await;
    let mut table = voter.disk.place.open().await.unwrap().unwrap().1.into_table();
    assert_eq!(table.apply(&Command::Renew(ticket)), mingle_leases::Reply::Ended);
    assert_eq!(table.lease_usage().largest, Some(("a".to_owned(), 1)));
}

#[tokio::test]
async fn a_log_that_a_later_leader_has_shortened_has_not_gone_back() {
    let (disk, _folder) = written().await;
    disk.write(Write::Vote(Vote::new_committed(2, 8))).await.unwrap();
    disk.write(Write::Truncate(3)).await.unwrap();
    disk.close().await;
    assert_eq!(disk.place.open().await.unwrap().unwrap().1.log.by_index.len(), 3);
}

#[tokio::test]
async fn a_file_that_has_forgotten_a_vote_is_refused() {
    let (disk, _folder) = written().await;
    let backup = fs::read(&disk.place.path).unwrap();
    disk.write(Write::Vote(Vote::new(2, 8))).await.unwrap();
    disk.close().await;
    fs::write(&disk.place.path, backup).unwrap();
    assert!(disk.place.open().await.err().unwrap().to_string().contains("was rolled back"));
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "the lock is what makes the disk hang")]
async fn a_leader_whose_disk_hangs_stops_claiming_to_lead_and_then_says_why() {
    let folder = tempfile::tempdir().unwrap();
    let node = Cluster::builder("a").bind("127.0.0.1:0").state(folder.path());
    let council = Council::join(&node.start().await.unwrap()).await.unwrap();
    council.create(["a"]).await.unwrap();
    let voter = council.seat().voter().unwrap();
    let hanging = lock(&voter.disk.open);
    tokio::spawn(council.lock("x").into_future());
    until(|| !voter.leads()).await;
    until(|| council.local().warnings.concat().contains("a write to it has taken more")).await;
    drop(hanging);
    council.lock("y").await.unwrap().release().await.unwrap();
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "the lock is what makes the disk hang")]
async fn followers_get_an_entry_during_the_leaders_sync_and_a_crash_then_does_no_harm() {
    let (network, folder) = (MemoryNetwork::new(), tempfile::tempdir().unwrap());
    let address = |name: &str| std::net::SocketAddr::from(([10, 0, 0, name.as_bytes()[0]], 1));
    let names = ["a", "b", "c"];
    let start = async |name: &str| {
        let node = Cluster::builder(name).state(folder.path().join(name));
        let node = node.start_on(network.transport(address(name)).unwrap()).unwrap();
        _ = node.join(names.into_iter().filter(|&it| it != name).map(address)).await;
        Council::join(&node).await.unwrap()
    };
    let mut councils = vec![start("a").await, start("b").await, start("c").await];
    let voter_of = |council: &Council| council.seat().voter().unwrap();
    councils[0].create(names).await.unwrap();
    _ = councils[0].lock("x").ttl(HOUR).await.unwrap().detach();
    until(|| {
        councils.iter().all(|it| it.local().holders == 1)
            && councils.iter().any(|it| it.local().leads)
    })
    .await;
    let leader = councils.remove(councils.iter().position(|it| it.local().leads).unwrap());
    let (voter, node) = (voter_of(&leader), Arc::clone(leader.node()));

    let hanging = lock(&voter.disk.open);
    let files = [voter.disk.place.path.clone(), voter.disk.place.path.with_extension("mark")];
    let at_the_crash = files.map(|path| (fs::read(&path).unwrap(), path));
    let acquire = Command::Acquire(Ticket(1), Request::new(Name::lock("y"), "a", HOUR));
    // Only this leader has the command, so its successor can only have it from the unfinished write.
    tokio::select! {
        Response::Reply(reply) = voter.lead(&node, Order::Apply(acquire)) => panic!("{reply:?}"),
        () = until(|| councils.iter().all(|it| it.local().holders == 2)) => {}
    }
    assert_eq!(voter.state.counts(), (1, 0));
    node.cluster.stop().await;
    drop(hanging);
    leader.close().await;

    at_the_crash.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
    let (disk, Contents { log, .. }) = voter.disk.place.open().await.unwrap().unwrap();
    assert!(!log.vote.unwrap().committed, "mingle 0.2 would lead again without an election");
    disk.close().await;
    let restarted = start(node.cluster.name()).await;
    until(|| restarted.local().holders == 2).await;
    assert_eq!(restarted.local().problem, None);
}

#[tokio::test]
async fn a_new_leader_answers_no_read_until_it_has_applied_its_log() {
    let folder = tempfile::tempdir().unwrap();
    let start = async || {
        let transport =
            MemoryNetwork::new().transport(std::net::SocketAddr::from(([10, 0, 0, 1], 1)));
        let node = Cluster::builder("a").state(folder.path()).start_on(transport.unwrap());
        Council::join(&node.unwrap()).await.unwrap()
    };
    let council = start().await;
    council.create(["a"]).await.unwrap();
    _ = council.lock("x").ttl(HOUR).await.unwrap().detach();
    council.node().cluster.stop().await;
    council.close().await;

    // The runtime has one thread, so the voter cannot be elected before this test has the lock.
    let council = start().await;
    let voter = council.seat().voter().unwrap();
    let applying = voter.state.applying.try_lock().unwrap();
    until(|| voter.leads()).await;
    assert_eq!(voter.state.counts(), (0, 0));
    let early = voter.lead(council.node(), Order::List).await;
    assert!(matches!(early, Response::NotLeader), "{early:?}");

    drop(applying);
    until(|| voter.state.counts() == (1, 0) && voter.leads()).await;
    let late = voter.lead(council.node(), Order::List).await;
    assert!(matches!(&late, Response::List(held) if held.len() == 1), "{late:?}");
}

async fn until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(60), waiting).await.unwrap();
}
