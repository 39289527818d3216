//! Stores in a state folder.

use std::fs;
use std::time::Duration;

use mingle::StartError;
use mingle_store::{FirstSync, HoldError, OpenError, Store, WriteError};

use crate::{entries, eventually, node, open};

const FILE: &str = "store.test.replica";

#[tokio::test]
async fn an_old_backup_brings_back_no_removed_key_and_hides_no_new_one() {
    let folder = tempfile::tempdir().unwrap();
    let (file, hour) = (folder.path().join(FILE), Duration::from_secs(3600));
    let (a, theirs) = open(node("a")).await;
    let (b, ours) = open(node("b").state(folder.path()).seeds([a.local_addr()])).await;
    ours.put("removed", "1").ttl(hour).held_by(1).await.unwrap();
    let backup = fs::read(&file).unwrap();
    ours.remove("removed").held_by(2).await.unwrap();
    ours.close().await;
    fs::write(&file, backup).unwrap();
    let ours = Store::open(&b, "test").await.unwrap();
    assert!((hour / 2..hour * 2).contains(&ours.get("removed").unwrap().ttl.unwrap()));
    ours.put("new", "2").held_by(2).await.unwrap();
    assert_eq!(entries(&theirs), ["new=2"]);
    eventually(|| entries(&ours) == ["new=2"]).await;
}

#[tokio::test]
async fn a_damaged_file_is_set_aside_and_one_from_a_newer_program_is_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join(FILE);
    let (a, theirs) = open(node("a")).await;
    theirs.put("a", "1").await.unwrap();
    fs::write(&file, "garbage").unwrap();
    let (b, ours) = open(node("b").state(folder.path()).seeds([a.local_addr()])).await;
    assert_eq!(fs::read(ours.status().damaged.unwrap()).unwrap(), b"garbage");
    assert!(ours.status().warnings()[0].contains("store.test.replica.damaged-1"));
    eventually(|| entries(&ours) == ["a=1"]).await;
    ours.close().await;
    fs::write(&file, "mingle replica\n\x03").unwrap();
    let newer = StartError::StateVersion { file, version: 3, known: 2 };
    assert_eq!(Store::open(&b, "test").await.unwrap_err(), OpenError::Start(newer));
}

#[tokio::test]
async fn a_file_that_is_deleted_or_truncated_under_a_running_node_is_written_again() {
    for (is_deleted, writes) in [(true, true), (true, false), (false, true), (false, false)] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(FILE);
        let (a, store) = open(node("a").state(folder.path())).await;
        store.put("a", "1").held_by(1).await.unwrap();
        if is_deleted { fs::remove_file(&file) } else { fs::write(&file, "") }.unwrap();
        if writes {
            store.remove("other").held_by(1).await.unwrap();
            assert!(fs::read(&file).unwrap().starts_with(b"mingle replica"));
        }
        a.stop().await;
        let (_a, store) = open(node("a").state(folder.path())).await;
        assert_eq!((entries(&store), store.status().damaged), (vec!["a=1".to_owned()], None));
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_full_disk_is_reported_and_the_write_is_saved_later() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join(FILE);
    let (a, store) = open(node("a").state(folder.path())).await;
    store.put("a", "1").held_by(1).await.unwrap();
    fs::remove_file(&file).unwrap();
    std::os::unix::fs::symlink("/dev/full", &file).unwrap();
    let full = HoldError::Disk { file, kind: std::io::ErrorKind::StorageFull };
    assert_eq!(store.put("b", "2").held_by(1).await, Err(WriteError::Unconfirmed(full)));
    assert!(store.status().warnings()[0].contains("free disk space"));
    eventually(|| store.status().warnings().is_empty()).await;
    assert!(store.status().disk_errors > 0);
    store.put("c", "3").await.unwrap();
    a.stop().await;
    assert_eq!(entries(&open(node("a").state(folder.path())).await.1), ["a=1", "b=2", "c=3"]);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn runs_that_end_cleanly_share_one_writer() {
    let folder = tempfile::tempdir().unwrap();
    for run in 0..5 {
        let (a, store) = open(node("a").state(folder.path())).await;
        if run != 2 {
            store.put(run.to_string(), "").await.unwrap();
        }
        assert_eq!(store.status().writers, 1);
        a.stop().await;
    }
}

#[tokio::test]
async fn a_backup_of_a_clean_end_does_not_continue_its_writer() {
    let folder = tempfile::tempdir().unwrap();
    let (a, theirs) = open(node("a")).await;
    let (b, ours) = open(node("b").state(folder.path()).seeds([a.local_addr()])).await;
    ours.put("1", "").held_by(2).await.unwrap();
    ours.close().await;
    let paths = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| path.to_str().unwrap().contains("store.test"));
    let backup = Vec::from_iter(paths.map(|path| (fs::read(&path).unwrap(), path)));
    let ours = Store::open(&b, "test").await.unwrap();
    ours.put("2", "").held_by(2).await.unwrap();
    ours.close().await;
    backup.iter().for_each(|(content, path)| fs::write(path, content).unwrap());
    let ours = Store::open(&b, "test").await.unwrap();
    ours.put("3", "").held_by(2).await.unwrap();
    assert_eq!(entries(&theirs), ["1=", "2=", "3="]);
}

/// Writes 200 entries, closes the store, and flips a bit in the middle of its file.
async fn corrupt(store: &Store, file: &std::path::Path) {
    for n in 0..200_u8 {
        store.put(format!("{n:03}"), vec![b'v'; 500]).await.unwrap();
    }
    store.close().await;
    flip(file);
}

fn flip(file: &std::path::Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[50_000] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[tokio::test]
async fn a_lone_node_keeps_the_intact_entries_and_stays_incomplete_across_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let (a, store) = open(node("a").state(folder.path())).await;
    corrupt(&store, &folder.path().join(FILE)).await;
    let store = Store::open(&a, "test").await.unwrap();
    eventually(|| !store.status().is_recovering).await;
    let kept = store.list("").len();
    assert!((190..200).contains(&kept), "{kept}");
    store.remove("199").held_by(1).await.unwrap();
    a.stop().await;
    let (_a, store) = open(node("a").state(folder.path())).await;
    assert_eq!(store.list("").len(), kept - 1);
    assert!(store.status().warnings()[0].contains("some writes are lost"));
    fs::remove_file(store.status().incomplete.unwrap()).unwrap();
    eventually(|| store.status().warnings().is_empty()).await;
}

#[tokio::test]
async fn a_member_that_had_left_makes_an_incomplete_store_whole() {
    for restarts in [false, true] {
        let (ours, theirs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (b, _copy) = open(node("b").state(theirs.path())).await;
        let (mut a, store) = open(node("a").state(ours.path()).seeds([b.local_addr()])).await;
        store.barrier().held_by(2).await.unwrap();
        for n in 0..200_u8 {
            store.put(format!("{n:03}"), vec![b'v'; 500]).await.unwrap();
        }
        store.barrier().held_by(2).await.unwrap();
        let _report = b.shutdown(Duration::from_secs(10)).await;
        store.close().await;
        flip(&ours.path().join(FILE));
        let mut store = Store::open(&a, "test").await.unwrap();
        eventually(|| !store.status().is_recovering).await;
        if restarts {
            a.stop().await;
            (a, store) = open(node("a").state(ours.path())).await;
        }
        assert!(store.status().incomplete.is_some() && store.list("").len() < 200);
        let _b = open(node("b").state(theirs.path()).seeds([a.local_addr()])).await;
        eventually(|| store.status().incomplete.is_none()).await;
        assert_eq!(store.list("").len(), 200);
    }
}

#[tokio::test]
async fn the_intact_entries_wait_for_a_missing_member_that_has_removed_one() {
    let (ours, theirs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (b, copy) = open(node("b").state(theirs.path())).await;
    let (a, store) = open(node("a").state(ours.path()).seeds([b.local_addr()])).await;
    store.barrier().held_by(2).await.unwrap();
    corrupt(&store, &ours.path().join(FILE)).await;
    a.stop().await;
    copy.remove("199").held_by(1).await.unwrap();
    b.stop().await;
    for _ in 0..2 {
        let (a, store) = open(node("a").state(ours.path())).await;
        store.barrier().held_by(1).await.unwrap();
        let status = store.status();
        assert!(status.is_recovering && status.first_sync == FirstSync::Receiving, "{status:?}");
        a.stop().await;
    }
    let (a, store) = open(node("a").state(ours.path())).await;
    let (_b, copy) = open(node("b").state(theirs.path()).seeds([a.local_addr()])).await;
    eventually(|| store.status().incomplete.is_none()).await;
    assert_eq!((store.list("").len(), entries(&store)), (199, entries(&copy)));
}
