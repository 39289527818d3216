//! Reads the files that settings name.

use std::fs::{self, File, FileType, Metadata};
use std::io;
use std::path::Path;

/// Opens a file for reading. Refuses named pipes and terminals, because the agent could wait for
/// them forever. Pipes from a shell are allowed: `/dev/stdin`, and `/dev/fd/63` from `<(command)`.
pub fn open(path: &Path) -> io::Result<File> {
    let found = fs::metadata(path)?.file_type();
    if found.is_file() || path == Path::new("/dev/null") || (is_handed_over(path) && is_pipe(found))
    {
        return File::open(path);
    }
    Err(io::Error::other("it is not a regular file"))
}

fn is_handed_over(path: &Path) -> bool {
    ["/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|folder| path.starts_with(folder))
}

/// Returns `true` for a file that is mounted on its own, and has been replaced at its source. The mount
/// keeps the old file, which no directory lists any longer.
pub fn is_stale_mount(path: &Path) -> bool {
    !is_handed_over(path) && fs::metadata(path).is_ok_and(|it| it.is_file() && is_unlinked(&it))
}

#[cfg(unix)]
fn is_unlinked(found: &Metadata) -> bool {
    std::os::unix::fs::MetadataExt::nlink(found) == 0
}

#[cfg(not(unix))]
const fn is_unlinked(_found: &Metadata) -> bool {
    false
}

/// Returns `true` if a file can be read again, unlike a pipe.
pub fn can_be_read_again(path: &Path) -> bool {
    !fs::metadata(path).is_ok_and(|found| is_pipe(found.file_type()))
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
    use std::io::{Read, Write};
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
