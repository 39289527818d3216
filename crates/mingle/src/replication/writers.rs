//! Passes the writers of a run that ends cleanly on to the next one, so that it needs no new ids.
//!
//! Two runs must never continue the same writer, and a backup looks like a clean end. The note with
//! the writers therefore counts only once, and only for the very file and boot for which it was made.
//! A note that is missing or does not match costs new ids, and nothing else.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use mingle_reconcile::codec::Reader;
use mingle_reconcile::{Id, Replica};
use tracing::debug;

use super::Core;
use crate::disk::files::{check_file, create_file};

/// Writes the note. The replica must have stopped sharing its writes.
pub(super) async fn leave(core: &Core) {
    let Some(file) = core.file.clone() else { return };
    let mut writers = Vec::new();
    {
        let machine = &core.lock().machine;
        let stored = machine.replica().writers_to_continue().filter(|&id| machine.is_stored(id));
        stored.for_each(|last| last.encode(&mut writers));
    }
    if writers.is_empty() {
        return;
    }
    // The note needs no sync, because it does not count after a reboot.
    let write = move || {
        let Some(identity) = identity(&file) else { return Ok(()) };
        create_file(&note_of(&file))?.write_all(&[identity.as_bytes(), &writers].concat())
    };
    if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
        debug!(replica = core.name, %error, "the next run will need new ids for its writes");
    }
}

/// Removes the note, and lets the restored replica continue its writers if it matches.
pub(super) fn take_over(file: &Path, replica: &mut Replica) -> Option<()> {
    let note = note_of(file);
    check_file(&note).ok()?;
    let content = fs::read(&note).ok()?;
    fs::remove_file(&note).ok()?;
    let reader = &mut Reader::new(content.strip_prefix(identity(file)?.as_bytes())?);
    while let Ok(last) = Id::decode(reader) {
        replica.continue_writer(last);
    }
    Some(())
}

fn note_of(file: &Path) -> PathBuf {
    file.with_extension("writers")
}

/// Returns a line that differs for a copy of the file, and for a snapshot of its machine or disk.
#[cfg(target_os = "linux")]
fn identity(file: &Path) -> Option<String> {
    use std::os::unix::fs::MetadataExt;
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    // Unlike the time of modification, no program can restore the time of the last change.
    let file = file.metadata().ok()?;
    let changed = (file.ctime(), file.ctime_nsec());
    Some(format!("{} {} {} {} {changed:?}\n", boot.trim(), file.dev(), file.ino(), file.size()))
}

#[cfg(not(target_os = "linux"))]
const fn identity(_: &Path) -> Option<String> {
    None
}
