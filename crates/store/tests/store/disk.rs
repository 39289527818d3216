//! Stores in a state folder.

use std::fs;
use std::time::Duration;

use mingle::StartError;
use mingle_store::{HoldError, OpenError, Store, WriteError};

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
    fs::write(&file, "mingle replica\n\x02").unwrap();
    let newer = StartError::StateVersion { file, version: 2, known: 1 };
    assert_eq!(Store::open(&b, "test").await.unwrap_err(), OpenError::Start(newer));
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
    store.put("c", "3").await.unwrap();
    a.stop().await;
    assert_eq!(entries(&open(node("a").state(folder.path())).await.1), ["a=1", "b=2", "c=3"]);
}
