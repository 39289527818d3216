//! Notes the number of writes in a replica's file next to it, as `NAME.count`.
//!
//! A file that has lost its end looks like one whose last append was interrupted, and a deleted file
//! looks like a new replica. The note tells them apart. It follows the sync of the writes, so it needs
//! none of its own: an old or unreadable note only claims less.

use std::io::Write;
use std::path::{Path, PathBuf};

use crate::disk::files::{check_file, create_file};
use crate::host::files::{self, File, Open};

const SIZE: u64 = 12;

pub(super) fn note(file: &Path, writes: u64) {
    let (path, count) = (path_of(file), writes.to_be_bytes());
    // Overwriting in place leaves the next sync of the file system nothing to do.
    let note = match files::metadata(&path) {
        Ok(old) if old.bytes == SIZE && check_file(&path).is_ok() => {
            File::open(&path, Open::Update)
        }
        _ => create_file(&path),
    };
    let bytes = [&count[..], &crc32fast::hash(&count).to_be_bytes()].concat();
    let _ = note.and_then(|note| (&note).write_all(&bytes));
}

/// Returns the least number of writes that the file must have.
pub(super) fn read(file: &Path) -> u64 {
    let path = path_of(file);
    let bytes = check_file(&path).ok().and_then(|_| files::read(&path, SIZE).ok());
    let parts = bytes.as_deref().and_then(<[u8]>::split_first_chunk::<8>);
    let intact = parts.filter(|(count, sum)| **sum == crc32fast::hash(*count).to_be_bytes());
    intact.map_or(0, |(count, _)| u64::from_be_bytes(*count))
}

fn path_of(file: &Path) -> PathBuf {
    file.with_extension("count")
}
