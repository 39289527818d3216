//! The content of a file.

use std::time::SystemTime;

use super::journal::{Journal, State};

#[derive(Debug)]
pub(super) struct Inode {
    pub(super) content: Journal<Vec<u8>>,
    pub(super) modified: SystemTime,
    /// The number of the last change among all on the disk, which no copy of the file has.
    pub(super) version: u64,
    pub(super) is_locked: bool,
}

#[derive(Debug)]
pub(super) enum Edit {
    Write { offset: usize, bytes: Vec<u8> },
    Resize(usize),
}

impl State for Vec<u8> {
    type Change = Edit;

    fn apply(&mut self, edit: &Edit) {
        match edit {
            Edit::Write { offset, bytes } => write(self, *offset, bytes),
            Edit::Resize(length) => resize(self, *length),
        }
    }
}

fn write(content: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    resize(content, end.max(content.len()));
    content[offset..end].copy_from_slice(bytes);
}

/// Does the same as `Vec::resize`, which takes milliseconds for a database in a debug build.
fn resize(content: &mut Vec<u8>, length: usize) {
    content.truncate(length);
    content.extend_from_slice(&vec![0; length - content.len()]);
}

/// The bytes that a disk writes whole or not at all.
const SECTOR: usize = 512;

/// Applies the sectors of an edit that `survives` chooses. A file that has grown can have zeros
/// instead of the others, as on XFS.
pub(super) fn tear(content: &mut Vec<u8>, edit: &Edit, mut survives: impl FnMut() -> bool) {
    let Edit::Write { offset, bytes } = edit else {
        if survives() {
            content.apply(edit);
        }
        return;
    };
    if survives() {
        resize(content, content.len().max(offset + bytes.len()));
    }
    let (first, rest) = bytes.split_at(bytes.len().min(SECTOR - offset % SECTOR));
    let mut offset = *offset;
    for sector in [first].into_iter().chain(rest.chunks(SECTOR)) {
        if survives() {
            write(content, offset, sector);
        }
        offset += sector.len();
    }
}
