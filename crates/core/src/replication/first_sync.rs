//! Keeps an interrupted first sync unfinished while its sources are unreachable, also across a restart.
//!
//! The file `NAME.unsynced` contains a digest that the replica lacks. An outdated file is harmless,
//! because the replica then has those writes.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use mingle_reconcile::Digest;
use mingle_reconcile::codec::Reader;
use mingle_rumor::Machine;

use super::core::State;
use super::{Core, FirstSync, Link};
use crate::disk::files::check_file;
use crate::durable::{Draft, PRIVATE};
use crate::host::runtime::timeout;
use crate::host::{self, files};

/// The pause between two looks at the members. A shorter sync leaves no file.
const PAUSE: Duration = Duration::from_secs(1);
/// Offers list only a few writers.
const MAX_FILE: u64 = 64 << 10;

/// Continues the first sync of an earlier run, if that was unfinished.
pub(super) fn restore(file: &Path, machine: &mut Machine) -> Option<()> {
    check_file(&marker_of(file)).ok()?;
    let content = files::read(&marker_of(file), MAX_FILE).ok()?;
    machine.expect(Digest::decode(&mut Reader::new(&content)).ok()?);
    Some(())
}

/// Runs until the first sync cannot begin again, or the replica is closed.
pub(super) async fn track(core: &Core, link: &impl Link) -> Option<()> {
    let mut is_marked = core.lock().machine.expected().is_some();
    loop {
        let next = |State { machine, .. }: &mut State| match machine.first_sync() {
            FirstSync::Receiving => Some(true),
            FirstSync::Complete if is_marked || machine.replica().seen().count() > 0 => Some(false),
            _ => None,
        };
        if core.until(next).await? {
            timeout(PAUSE, core.closed()).await.err()?;
            let has_missing = link.has_missing_peers();
            core.input().machine.set_dead_peers(has_missing);
            let expected = core.lock().machine.expected().cloned().filter(|_| !is_marked);
            if let Some((digest, file)) = expected.zip(core.file.clone()) {
                is_marked =
                    matches!(host::blocking(move || mark(&file, &digest)).await, Ok(Ok(())));
            }
            continue;
        }
        let last = core.lock().machine.replica().seen().since(0).last();
        if let Some(file) = core.file.as_deref().map(marker_of) {
            core.until(|state| {
                last.is_none_or(|(_, id)| state.machine.is_stored(id)).then_some(())
            })
            .await?;
            drop(
                host::blocking(move || {
                    files::exists(&file).map(|exists| exists.then(|| files::remove(&file)))
                })
                .await,
            );
        }
        if last.is_some() {
            return Some(());
        }
        is_marked = false;
    }
}

fn mark(file: &Path, digest: &Digest) -> io::Result<()> {
    let mut bytes = Vec::new();
    digest.encode(&mut bytes);
    let draft = Draft::at(&file.with_extension("unsynced.tmp"), &marker_of(file), PRIVATE)?;
    draft.file().write_all(&bytes)?;
    draft.commit()
}

fn marker_of(file: &Path) -> PathBuf {
    file.with_extension("unsynced")
}
