//! Passes the writers of a run that ends cleanly on to the next one, so that it needs no new ids.
//!
//! Two runs must never continue the same writer, and a backup looks like a clean end. The note with
//! the writers therefore counts only once, and only for the very file and boot for which it was made.
//! A note that is missing or does not match costs new ids, and nothing else.

use std::io::Write;
use std::path::{Path, PathBuf};

use mingle_reconcile::codec::Reader;
use mingle_reconcile::{Id, Replica};
use tracing::debug;

use super::Core;
use crate::disk::files::{check_file, create_file};
use crate::host::{self, files};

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
        let Some(identity) = files::identity(&file) else { return Ok(()) };
        (&create_file(&note_of(&file))?).write_all(&[identity.as_bytes(), &writers].concat())
    };
    if let Ok(Err(error)) = host::blocking(write).await {
        debug!(target: "mingle::replication::writers", replica = core.name, %error, "the next run will need new ids for its writes");
    }
}

/// Removes the note, and lets the restored replica continue its writers if it matches.
pub(super) fn take_over(file: &Path, replica: &mut Replica) -> Option<()> {
    let note = note_of(file);
    check_file(&note).ok()?;
    let content = files::read(&note, u64::MAX).ok()?;
    files::remove(&note).ok()?;
    let reader = &mut Reader::new(content.strip_prefix(files::identity(file)?.as_bytes())?);
    while let Ok(last) = Id::decode(reader) {
        replica.continue_writer(last);
    }
    Some(())
}

fn note_of(file: &Path) -> PathBuf {
    file.with_extension("writers")
}
