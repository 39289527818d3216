//! The state of files after crashes, and faults of disks.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use mingle::durable;
use mingle::host::blocking;
use mingle::host::files::{File, Open};
use mingle_test::{Host, World, for_seeds_exactly};

use crate::SECOND;

const FILE: &str = "/data/file";
const OLD: [u8; 1024] = [1; 1024];
const NEW: [u8; 1024] = [2; 1024];

fn host(world: &World) -> Host<()> {
    let host = world.hosts(1, async |_| io::Result::Ok(())).remove(0);
    host.disk().write(FILE, OLD);
    host
}

/// Begins some work, crashes within 20 ms, and returns the first byte of both sectors for many seeds.
fn outcomes(work: fn() -> io::Result<()>, has_power: bool) -> BTreeSet<[u8; 2]> {
    let outcomes = Rc::new(RefCell::new(BTreeSet::new()));
    for seed in 0..300 {
        let outcomes = Rc::clone(&outcomes);
        let test = |world: World| async move {
            let host = host(&world);
            let _work = host.run(async move |()| blocking(work).await);
            world.sleep(Duration::from_millis(world.random(0..20))).await;
            if has_power {
                host.kill().await;
            } else {
                host.power_cut().await;
            }
            let bytes = host.disk().read(FILE).unwrap();
            outcomes.borrow_mut().insert([0, 512].map(|at| bytes.get(at).copied().unwrap_or(0)));
        };
        mingle_test::run(seed, test).unwrap();
    }
    outcomes.take()
}

fn overwrite() -> io::Result<()> {
    (&File::open(Path::new(FILE), Open::Update)?).write_all(&NEW)
}

#[test]
fn a_power_cut_tears_a_write_without_a_sync_and_a_kill_does_not() {
    assert_eq!(outcomes(overwrite, false), [[1, 1], [1, 2], [2, 1], [2, 2]].into());
    assert_eq!(outcomes(overwrite, true), [[1, 1], [2, 2]].into());
}

#[test]
fn a_rename_can_outlast_the_content_unless_that_was_synced() {
    let careless = || {
        let draft = Path::new("/data/draft");
        (&File::open(draft, Open::Update)?).write_all(&NEW)?;
        durable::rename_all([(draft.to_owned(), FILE.into())])
    };
    assert!(outcomes(careless, false).contains(&[0, 0]));
    let careful = || durable::replace(Path::new(FILE), &NEW);
    assert_eq!(outcomes(careful, false), [[1, 1], [2, 2]].into());
}

#[test]
fn a_new_file_needs_a_sync_of_its_folder_or_half_a_minute() {
    let survives = |seed, wait| {
        let test = |world: World| async move {
            let host = host(&world);
            let create = || File::open(Path::new("/data/new"), Open::Update)?.sync_all();
            host.run(async move |()| blocking(create).await.unwrap().unwrap()).await;
            world.sleep(wait).await;
            host.power_cut().await;
            assert!(host.disk().read("/data/new").is_ok());
        };
        mingle_test::run(seed, test).is_ok()
    };
    assert!(!(0..30).all(|seed| survives(seed, SECOND)));
    assert!((0..30).all(|seed| survives(seed, 30 * SECOND)));
}

#[test]
fn disks_are_full_failing_or_slow_until_they_are_mended() {
    for_seeds_exactly(0..1, |world| async move {
        let host = host(&world);
        let replace = async || {
            let (began, work) = (world.elapsed(), || durable::replace(Path::new(FILE), &NEW));
            let result = host.run(async move |()| blocking(work).await.unwrap()).await;
            (result.err().map(|error| error.kind()), (world.elapsed() - began).as_secs())
        };
        host.disk().fill().await;
        assert_eq!(replace().await, (Some(ErrorKind::StorageFull), 0));
        host.disk().fail().await;
        assert_eq!(replace().await, (Some(ErrorKind::Other), 0));
        assert_eq!(host.disk().read(FILE).unwrap(), OLD);
        host.disk().slow_down(3 * SECOND).await;
        assert_eq!(replace().await, (None, 6));
        host.disk().mend().await;
        assert_eq!(replace().await, (None, 0));
        assert_eq!(host.disk().files(), [Path::new(FILE)]);
    });
}

#[test]
fn the_test_notices_a_write_within_a_millisecond() {
    for_seeds_exactly(0..5, |world| async move {
        let (host, delay) = (host(&world), Duration::from_millis(world.random(100..200)));
        let clock = world.clone();
        let write = host.run(async move |()| {
            tokio::time::sleep(delay).await;
            let began = clock.elapsed();
            blocking(overwrite).await.unwrap().unwrap();
            began
        });
        let notice = async {
            host.disk().next_write().await;
            world.elapsed()
        };
        let (began, noticed) = tokio::join!(write, notice);
        assert_eq!(noticed, began);
    });
}
