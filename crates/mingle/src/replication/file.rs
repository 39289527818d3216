//! Reads and writes the file of a replica. `mingle-rumor` defines its content.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use mingle_rumor::{Machine, RestoreError, Save};
use tracing::warn;

use crate::StartError;
use crate::disk::files::{check_file, folder_of, refused, replace, set_aside};

/// Restores a machine from its file. Returns the new path of the file if it was damaged.
pub(super) fn load(file: &Path, machine: &mut Machine) -> Result<Option<PathBuf>, StartError> {
    check_file(file)?;
    let content = match fs::read(file) {
        Ok(content) => Some(content),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(refused(folder_of(file), &error)),
    };
    match machine.open_file(content.as_deref()) {
        Ok(()) if content.is_none() => Ok(None),
        // A killed process may have written records without syncing them. They count as saved now.
        Ok(()) => append(file, &[]).map(|()| None).map_err(|it| refused(folder_of(file), &it)),
        Err(RestoreError::Newer { version, known }) => {
            Err(StartError::StateVersion { file: file.to_owned(), version, known })
        }
        Err(_) => {
            let kept_as = set_aside(file)?;
            // The start may still fail, and must not take the readable part along.
            if let Some(rest) = machine.poll_save() {
                machine.handle_saved(&save(file, &rest));
            }
            warn!(
                ?file,
                ?kept_as,
                "the file is damaged; the node pulls what it lost from its peers, and may deliver \
                 kept messages a second time"
            );
            Ok(Some(kept_as))
        }
    }
}

/// Writes the bytes, and waits until they are on the disk.
pub(super) fn save(file: &Path, save: &Save) -> io::Result<()> {
    if save.replaces {
        replace(file, &file.with_extension("tmp"), &save.bytes)
    } else {
        append(file, &save.bytes)
    }
}

/// Opens the file each time, so that it fails if the file was deleted.
fn append(file: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().append(true).open(file)?;
    file.write_all(bytes)?;
    file.sync_data()
}
