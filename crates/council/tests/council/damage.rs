//! Flipped bits in the files of a voter, and files that are truncated or deleted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use mingle_council::{Council, Error, Name, Problem};

use crate::{HOUR, Members, Site, check, check_within, eventually, soon};

const PAGE: usize = 4096;
/// The bytes of redb's header that have no checksum, and of its whole header.
const UNCHECKED: usize = 32;
const HEADER: usize = 320;
const LOCKS: usize = 8;

#[derive(Clone, Copy, Debug)]
enum Damage {
    Flip { byte: usize, bit: usize },
    Truncate(usize),
    Delete,
}

impl Damage {
    /// Returns the damages for a file, which hit its header and each page that is in use.
    fn all(bytes: &[u8]) -> Vec<Self> {
        let bits = (0..UNCHECKED * 8).map(|bit| (bit / 8, bit % 8));
        let header = (UNCHECKED..HEADER).map(|byte| (byte, byte % 8));
        let pages = bytes.chunks(PAGE).enumerate().filter(|(_, page)| **page != [0; PAGE]);
        let in_pages = pages.flat_map(|(page, _)| {
            [page % 12, 20 + page % 200].map(|it| (page * PAGE + it, page % 8))
        });
        let flips = bits.chain(header).chain(in_pages).filter(|&(byte, _)| byte < bytes.len());
        let size = bytes.len();
        let sizes = [
            0,
            1,
            9,
            HEADER - 1,
            HEADER,
            PAGE,
            2 * PAGE,
            size / 2,
            size.saturating_sub(PAGE),
            size - 1,
        ];
        let cuts = sizes.into_iter().filter(|&it| it < size).map(Self::Truncate);
        flips
            .map(|(byte, bit)| Self::Flip { byte, bit })
            .chain(cuts)
            .chain([Self::Delete])
            .collect()
    }

    fn apply(self, site: &Site, file: &Path) {
        let mut bytes = site.disk.read(file).unwrap();
        match self {
            Self::Flip { byte, bit } => bytes[byte] ^= 1 << bit,
            Self::Truncate(size) => bytes.truncate(size),
            Self::Delete => return site.disk.remove(file),
        }
        site.disk.write(file, bytes);
    }
}

fn image(site: &Site) -> BTreeMap<PathBuf, Vec<u8>> {
    site.disk
        .files()
        .into_iter()
        .map(|file| (file.clone(), site.disk.read(file).unwrap()))
        .collect()
}

fn restore(site: &Site, image: &BTreeMap<PathBuf, Vec<u8>>) {
    for (file, bytes) in image {
        site.disk.write(file, bytes.clone());
    }
}

async fn lone_voter(site: &Rc<Site>) -> Members {
    let mut members = Members { running: BTreeMap::new(), site: Rc::clone(site), cluster: 1 };
    members.start("a").await;
    members["a"].create(["a"]).await.unwrap();
    members
}

/// Takes locks before and after a snapshot, and returns the last fence.
async fn hold(council: &Council) -> u64 {
    let mut fence = 0;
    for number in 0..LOCKS {
        for _ in 0..if number == LOCKS / 2 { 520 } else { 0 } {
            council.holder(&Name::lock("0")).await.unwrap();
        }
        let lock = council.lock(number.to_string()).ttl(HOUR).await.unwrap();
        fence = lock.fence();
        _ = lock.detach();
    }
    fence
}

async fn assert_whole(council: &Council, fence: u64, case: &str) {
    for number in 0..LOCKS {
        let result = soon(council.lock(number.to_string()).no_wait()).await;
        assert!(matches!(result, Err(Error::Busy(_))), "{case}: {result:?}");
    }
    let lock = soon(council.lock("new")).await.unwrap();
    assert!(lock.fence() > fence, "{case}");
    lock.release().await.unwrap();
}

/// Returns `true` if a voter refuses its file, which it must do with a reason.
fn refuses(council: &Council, case: &str) -> bool {
    let Some(problem) = council.local().problem else { return false };
    let text = problem.to_string();
    let is_corrupt = text.contains("it is corrupt") && !text.contains("panic");
    assert!(is_corrupt || problem == Problem::LostDisk, "{case}: {text}");
    true
}

#[test]
fn a_lone_voter_with_a_damaged_file_has_all_locks_or_says_why_not() {
    // Each of over a thousand cases needs an election.
    check_within(HOUR, async |site| {
        let mut members = lone_voter(site).await;
        let (fence, log) = (hold(&members["a"]).await, members.file("a"));
        let crashed = image(site);
        members.stop("a").await;
        for (end, image) in [("crash", crashed), ("stop", image(site))] {
            for file in [log.clone(), log.with_extension("mark")] {
                let mut refused = 0;
                for damage in Damage::all(&image[&file]) {
                    let case = format!("{damage:?} of {file:?} after a {end}");
                    restore(site, &image);
                    damage.apply(site, &file);
                    members.start("a").await;
                    if refuses(&members["a"], &case) {
                        let error = soon(members["a"].lock("0")).await.unwrap_err();
                        assert!(matches!(error, Error::NoMajority { .. }), "{case}: {error}");
                        refused += 1;
                    } else {
                        assert_whole(&members["a"], fence, &case).await;
                    }
                    members.stop("a").await;
                }
                assert!(if file == log { refused > 100 } else { refused == 0 }, "{refused}");
            }
        }
    });
}

#[test]
fn a_voter_with_a_damaged_file_costs_its_council_no_lock_and_can_be_replaced() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        // Only "a" and "c" have the locks, and "a" stays away while "b" and "c" could form a quorum.
        members.stop("b").await;
        let (fence, log) = (hold(&members["d"]).await, members.file("c"));
        let crashed = image(site);
        for name in ["a", "c", "d"] {
            members.stop(name).await;
        }
        for file in [log.clone(), log.with_extension("mark")] {
            // The tenth byte selects one of the last two commits.
            let flags = (0..4).map(|bit| Damage::Flip { byte: 9, bit });
            for damage in Damage::all(&crashed[&file]).into_iter().rev().step_by(23).chain(flags) {
                let case = format!("{damage:?} of {file:?}");
                restore(site, &crashed);
                damage.apply(site, &file);
                members.start("b").await;
                members.start("c").await;
                if refuses(&members["c"], &case) {
                    assert!(soon(members["b"].lock("0").no_wait()).await.is_err(), "{case}");
                    members.start("a").await;
                    site.disk.remove(&log);
                    eventually(async || members["b"].add_voter("c").await.is_ok()).await;
                    members.stop("a").await;
                }
                eventually(async || members["b"].holder(&Name::lock("0")).await.is_ok()).await;
                assert_whole(&members["b"], fence, &case).await;
                members.stop("b").await;
                members.stop("c").await;
            }
        }
    });
}

#[test]
fn fences_keep_rising_if_a_lone_voter_loses_its_file_soon_after_a_recovery() {
    check(async |site| {
        let mut members = Members::founded(site).await;
        members.stop("b").await;
        members.stop("c").await;
        members["a"].recover().await.unwrap();
        for _ in 0..2 {
            let fence = members["a"].lock("x").await.unwrap().fence();
            members.stop("a").await;
            Damage::Truncate(PAGE).apply(site, &members.file("a"));
            members.start("a").await;
            let error = members["a"].recover().await.unwrap_err().to_string();
            assert!(
                error.contains("it is corrupt") && error.contains("council recover"),
                "{error}"
            );
            site.disk.remove(members.file("a"));
            members["a"].recover().await.unwrap();
            assert!(members["a"].lock("y").await.unwrap().fence() > fence);
        }
    });
}
