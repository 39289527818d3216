//! Reads and replaces the files that settings name.

use std::fs::{self, File, FileType};
use std::io::{self, Write as _};
use std::path::Path;

use tempfile::NamedTempFile;

/// Opens a file for reading. Refuses named pipes and terminals, because the agent could wait for
/// them forever. Pipes from a shell are allowed: `/dev/stdin`, and `/dev/fd/63` from `<(command)`.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    let found = fs::metadata(path)?.file_type();
    let is_handed_over =
        ["/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|folder| path.starts_with(folder));
    if found.is_file() || path == "/dev/null" || (is_handed_over && is_pipe(found)) {
        return File::open(path);
    }
    Err(io::Error::other("it is not a regular file"))
}

/// Returns `true` if a file can be read again, unlike a pipe.
pub(crate) fn can_be_read_again(path: &Path) -> bool {
    !fs::metadata(path).is_ok_and(|found| is_pipe(found.file_type()))
}

/// Writes a file atomically: to a temporary file first, which then replaces the old one.
pub(crate) fn replace(path: &Path, text: &str) -> io::Result<()> {
    put_in_place(beside(path, text)?, path)
}

/// Replaces a file by a temporary one in the same folder.
pub(crate) fn put_in_place(file: NamedTempFile, path: &Path) -> io::Result<()> {
    file.as_file().sync_all()?;
    if let Ok(old) = fs::metadata(path) {
        file.as_file().set_permissions(old.permissions())?;
    }
    file.persist(path)?;
    // The new file is in place already, and some file systems cannot sync a folder, so only log
    // errors.
    #[cfg(unix)]
    if let Err(error) = File::open(folder(path)).and_then(|folder| folder.sync_all()) {
        tracing::debug!(%error, ?path, "cannot sync the folder of a file");
    }
    Ok(())
}

/// Writes a temporary file that only its owner can read, in the same folder as `path`.
pub(crate) fn beside(path: &Path, text: &str) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(folder(path))?;
    file.write_all(text.as_bytes())?;
    Ok(file)
}

fn folder(path: &Path) -> &Path {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    folder.unwrap_or(Path::new("."))
}

#[cfg(unix)]
fn is_pipe(found: FileType) -> bool {
    std::os::unix::fs::FileTypeExt::is_fifo(&found)
}

#[cfg(not(unix))]
const fn is_pipe(_found: FileType) -> bool {
    false
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Read;
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn a_pipe_from_the_shell_can_be_read() {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(b"secret").unwrap();
        drop(writer);
        let path = format!("/dev/fd/{}", reader.as_raw_fd());
        let mut text = String::new();
        open(Path::new(&path)).unwrap().read_to_string(&mut text).unwrap();
        assert_eq!(text, "secret");
    }
}
