//! Reads and writes the file of a replica. `mingle-rumor` defines its content.

use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use mingle_reconcile::Encoded;
use mingle_rumor::{Machine, Pieces, RestoreError, SharedSave};
use tracing::{info, warn};

use super::count;
use super::salvage::{self, Damage};
use super::task::BUFFER;
use crate::disk::files::{check_file, create_file, refused};
use crate::durable::{Draft, PRIVATE, folder_of};
use crate::error::StartError;
use crate::host::files::{self, File, Open};

const TARGET: &str = "mingle::replication::file";

/// The bytes that a growing file also leaves free, because files take whole blocks.
const SPARE: u64 = 16 << 10;

/// Restores a machine from its file. Returns the new path of the file if it was damaged.
pub(super) fn load(
    file: &Path,
    machine: &mut Machine,
) -> Result<(Option<PathBuf>, Damage), StartError> {
    let aside = restore(file, machine)?;
    Ok((aside, salvage::load(file, machine)?))
}

fn restore(file: &Path, machine: &mut Machine) -> Result<Option<PathBuf>, StartError> {
    check_file(file)?;
    let content = match read(file) {
        Ok(content) => Some(content),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(refused(folder_of(file), &error)),
    };
    let is_new = content.is_none();
    let opened = machine.open_file_pieces(content).and_then(|()| {
        if machine.replica().seen().count() >= count::read(file) {
            return Ok(());
        }
        // The next save must replace the file.
        machine.handle_saved(&Err(()));
        Err(RestoreError::Damaged)
    });
    match opened {
        Ok(()) if is_new => Ok(None),
        Ok(()) => {
            if let bytes @ 1.. = machine.torn_bytes() {
                info!(target: TARGET, ?file, bytes, "the file ends with an incomplete write, which is ignored");
            }
            if let count @ 1.. = machine.replica().hidden().count() {
                info!(
                    target: TARGET,
                    ?file,
                    count,
                    "by the wall clock, entries or messages have expired while this node was \
                     stopped; they return if a peer knows better"
                );
            }
            // A killed process may have written records without syncing them. They count as saved now.
            append(file, &Encoded::default()).map_err(|it| refused(folder_of(file), &it))?;
            Ok(None)
        }
        Err(RestoreError::Newer { version, known }) => {
            Err(StartError::StateVersion { file: file.to_owned(), version, known })
        }
        Err(_) => {
            if is_new {
                // An operator accepts the loss by moving a file away.
                create_file(file).map_err(|it| refused(folder_of(file), &it))?;
            }
            let kept_as = salvage::set_aside(file)?;
            // The start may still fail, and must not take the readable part along.
            if let Some(rest) = machine.poll_save_shared() {
                machine.handle_saved(&save(file, &rest));
            }
            warn!(
                target: TARGET,
                ?file,
                ?kept_as,
                "the file is corrupt, truncated or missing; the node pulls what it lost from its \
                 peers, and may deliver retained messages a second time"
            );
            Ok(Some(kept_as))
        }
    }
}

fn read(file: &Path) -> io::Result<Pieces> {
    let (file, mut pieces) = (File::open(file, Open::Read)?, Pieces::default());
    loop {
        let mut piece = Vec::with_capacity(pieces.next_size());
        if (&file).take(pieces.next_size() as u64).read_to_end(&mut piece)? == 0 {
            return Ok(pieces);
        }
        pieces.push(piece);
    }
}

/// Returns `true` if another program has deleted the file, or has given it another length.
pub(super) fn is_tampered(file: &Path, length: usize) -> bool {
    match files::metadata(file) {
        Ok(found) => found.bytes != length as u64 && check_file(file).is_ok(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Writes the bytes, and waits until they are on the disk.
pub(super) fn save(file: &Path, save: &SharedSave) -> io::Result<()> {
    check_room(file, save)?;
    if save.replaces {
        let draft = Draft::at(&file.with_extension("tmp"), file, PRIVATE)?;
        write(draft.file(), &save.bytes)?;
        draft.commit()?;
    } else {
        append(file, &save.bytes)?;
    }
    count::note(file, save.writes);
    Ok(())
}

/// Fails unless the disk keeps room for the next snapshot. A file that had filled its disk could never
/// be replaced, even after all entries are removed.
fn check_room(file: &Path, save: &SharedSave) -> io::Result<()> {
    let Some(free) = files::free_space(folder_of(file)) else { return Ok(()) };
    let (size, next) = (save.bytes.size() as u64, save.snapshot_size as u64 + SPARE);
    let needed = if save.replaces {
        let old = files::metadata(file).map_or(0, |old| old.bytes);
        if size <= old { size } else { size + next.saturating_sub(old) }
    } else {
        size + next
    };
    if needed > free { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
}

/// Opens the file each time, so that it fails if the file was deleted.
fn append(file: &Path, bytes: &Encoded) -> io::Result<()> {
    let file = File::open(file, Open::Append)?;
    write(&file, bytes)?;
    file.sync_data()
}

fn write(file: &File, bytes: &Encoded) -> io::Result<()> {
    let mut buffer = BufWriter::with_capacity(bytes.size().min(BUFFER), file);
    bytes.slices().try_for_each(|slice| buffer.write_all(slice))?;
    buffer.flush()
}
