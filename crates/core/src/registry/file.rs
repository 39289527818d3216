use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::decode_text;
use tokio::sync::Mutex;

use super::Registry;
use crate::host::runtime::sleep;
use crate::host::{self, files};

/// A text file with one address on each line. The [module](crate::registry) has an example.
///
/// ```text
/// # rack 1
/// 10.0.0.1
/// web-2.example.org:7946   # a comment
/// "10.0.0.3", "srv+_mingle._tcp.example.org"
/// ```
///
/// The file is UTF-8 of at most 1 MiB. A byte-order mark, Windows line ends, blank lines, quotes and
/// commas are allowed.
///
/// The node reads it every second, so it notices a file that is rewritten, replaced, or swapped by a
/// symbolic link, as in a Kubernetes ConfigMap. A missing file counts as a failure until it appears.
/// An empty file is an empty list.
#[derive(Clone, Debug)]
pub struct PeerFile {
    path: PathBuf,
    /// The content at the last read.
    last: Option<Vec<u8>>,
    /// It is locked while a thread reads, so that a disk that hangs blocks only one.
    reading: Arc<Mutex<()>>,
}

/// The pause between reads. Times and sizes of files would miss changes that reading finds.
const PAUSE: Duration = Duration::from_secs(1);
/// The time for which new content must stay the same, so that a half-written file is not used.
const SETTLING: Duration = Duration::from_millis(100);
const MAX_BYTES: u64 = 1 << 20;

impl PeerFile {
    /// Creates the registry without reading the file.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), last: None, reading: Arc::default() }
    }

    async fn read(&self) -> io::Result<Vec<u8>> {
        let (path, reading) = (self.path.clone(), Arc::clone(&self.reading).lock_owned().await);
        let read = host::blocking(move || {
            let _reading = reading;
            read_limited(&path)
        });
        read.await?.map_err(|error| {
            io::Error::new(error.kind(), format!("the file can't be read: {error}"))
        })
    }
}

impl Registry for PeerFile {
    async fn peers(&mut self) -> io::Result<Vec<String>> {
        loop {
            let bytes = self.read().await?;
            if self.last.as_ref() == Some(&bytes) {
                return parse(&bytes);
            }
            self.last = Some(bytes);
            sleep(SETTLING).await;
        }
    }

    async fn changed(&mut self) {
        sleep(PAUSE).await;
    }

    fn name(&self) -> String {
        self.path.display().to_string()
    }
}

fn read_limited(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a named pipe would block the thread until a writer appears.
    if !files::metadata(path)?.is_file {
        return Err(io::Error::other("it is a directory, a pipe or a device; give a regular file"));
    }
    let bytes = files::read(path, MAX_BYTES + 1)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other("it has more than 1 MiB; list fewer peers"));
    }
    Ok(bytes)
}

/// Returns the entries of a file. Spaces do not separate them, because each word of a sentence would
/// then be a valid host name.
fn parse(bytes: &[u8]) -> io::Result<Vec<String>> {
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, format!("the file {error}"));
    let lines = decode_text(bytes).map_err(invalid)?.split(['\n', '\r']);
    let lines = lines.map(|line| line.split_once('#').map_or(line, |(before, _comment)| before));
    let entries = lines.flat_map(|line| line.split(',')).map(unquoted);
    Ok(entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect())
}

fn unquoted(text: &str) -> &str {
    // Files that were concatenated have byte-order marks in the middle.
    text.trim_matches(|it: char| it.is_whitespace() || matches!(it, '"' | '\'' | '\u{feff}'))
}
