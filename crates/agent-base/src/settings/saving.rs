//! Writes a change that a client has requested back to the settings file that it belongs in.

use std::io::ErrorKind;
use std::path::Path;

use mingle::durable;

use crate::exit::Failure;
use crate::output;

/// The state of a file that contains the change. The agent must apply the change in both cases, or
/// it would disagree with its file.
#[must_use]
#[derive(Debug)]
pub enum Saved {
    Durable,
    /// A power failure may still restore the old content.
    Unsynced(Failure),
}

impl Saved {
    /// Returns the result for the client, which may rely on a success after a power failure.
    pub fn confirm(self) -> Result<(), Failure> {
        match self {
            Self::Durable => Ok(()),
            Self::Unsynced(failure) => Err(failure),
        }
    }
}

/// Replaces the keyring file or the tags file. After an error, the file is unchanged.
pub(super) fn replace(what: &str, path: &Path, content: &str) -> Result<Saved, Failure> {
    let path = durable::behind_links(path);
    let Err(error) = durable::replace(&path, content.as_bytes()) else {
        return Ok(Saved::Durable);
    };
    let (name, reason) = (output::escape(&path.display().to_string()), output::reason(&error));
    if durable::is_unsynced(&error) {
        return Ok(Saved::Unsynced(Failure::Failed(format!(
            "the agent and its {what} file {name} have the change, but {reason}, and repeat the command"
        ))));
    }
    let fix = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "; free some disk space",
        // The error already says what to do about a mount point.
        ErrorKind::ResourceBusy => "",
        _ => "; the agent needs write access to its directory",
    };
    Err(Failure::Failed(format!("the {what} file {name} can't be written: {reason}{fix}")))
}
