//! The files that commands write.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

use mingle::durable::{Draft, PRIVATE};
use mingle::sync::lock;

/// Creates a temporary file next to `file`, which is also removed if a signal ends the process.
pub(super) fn draft_of(file: &Path) -> io::Result<Draft> {
    static DRAFT: Mutex<Option<PathBuf>> = Mutex::new(None);
    // With the lock, a signal waits until the file has a name.
    let mut path = lock(&DRAFT);
    #[cfg(unix)]
    crate::process::before_stop(|| drop(DRAFT.lock().map(|it| it.as_ref().map(fs::remove_file))))?;
    Draft::beside(file, PRIVATE).inspect(|draft| *path = Some(draft.path().to_owned()))
}

/// Returns `true` for what must not be replaced: a pipe, a device, or a file that the shell has opened.
pub(super) fn is_stream(file: &Path) -> bool {
    let descriptors = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc/self/fd"];
    descriptors.iter().any(|it| file.starts_with(it))
        || fs::metadata(file).is_ok_and(|it| !it.is_file())
}
