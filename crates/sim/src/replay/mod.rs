//! Replays recordings of real nodes.
//!
//! A node that records ([`mingle_proto::Journal`]) writes files. [`Recordings`] finds these files,
//! sorts them and replays them. A [`Description`] puts an input, event or output into words.

mod summary;
mod words;

use std::fs::File;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use mingle_proto::{
    Advance, Begin, End, Ending, Instant, Node, Origin, RecordingError, Segment, Step,
};

pub use summary::Summary;
#[doc(hidden)]
pub use words::Description as Line;
pub use words::{Description, Direction};

/// Recorded files, in the order in which they were written.
#[derive(Debug)]
pub struct Recordings {
    files: Vec<RecordedFile>,
    /// Files that were cut off before anything was recorded.
    empty: Vec<PathBuf>,
}

/// A recorded file.
#[derive(Clone, Debug)]
pub struct RecordedFile {
    /// The file's path.
    pub path: PathBuf,
    /// The origin that the file states.
    pub origin: Origin,
}

/// A moment of a replay.
#[derive(Debug)]
pub enum Moment<'a> {
    /// A file begins.
    Begin {
        /// The file.
        file: &'a RecordedFile,
        /// The file's relation to the previous one.
        link: Link,
    },
    /// The node handled an input.
    Step {
        /// Time of the input in nanoseconds since 1970, UTC.
        unix_nanos: u64,
        /// The input, and the outputs that followed from it.
        step: Step<'a>,
    },
    /// A file ends.
    End {
        /// The file.
        file: &'a RecordedFile,
        /// The way that the file ends: complete or cut off.
        ending: Ending,
        /// The node's state at the end of the file.
        node: &'a Node,
    },
}

/// The relation between a file and the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// The file is the first one of its run, or of the given files.
    New,
    /// The file continues where the previous one ends.
    Continued,
    /// Something between the two files was not recorded, or its files are missing.
    Gap,
}

/// The reason why recordings cannot be replayed, or not to their end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// A file or folder cannot be read.
    #[error("{}: {kind}; give files written by `mingle agent --record`, or their folder", path.display())]
    Read {
        /// The path.
        path: PathBuf,
        /// The operating system's error.
        kind: io::ErrorKind,
    },
    /// A folder contains no recordings.
    #[error("{}: this folder contains no recordings; give the folder that `mingle agent --record` writes to", path.display())]
    NoRecordings {
        /// The folder.
        path: PathBuf,
    },
    /// A file is too large for a recording.
    #[error("{}: a recording is never larger than 1 GiB; give a file written by `mingle agent --record`", path.display())]
    TooLong {
        /// The file.
        path: PathBuf,
    },
    /// A file is not a recording, or is damaged.
    #[error("{}: {error}", path.display())]
    Recording {
        /// The file.
        path: PathBuf,
        /// The problem.
        error: RecordingError,
    },
    /// A file is cut off, although the next file continues the recording.
    #[error(
        "{}: the recording is cut off at byte {at}, but {} continues it; copy the file again from the \
         machine that recorded it, or replay without it",
        path.display(),
        next.display()
    )]
    CutShort {
        /// The file that is cut off.
        path: PathBuf,
        /// The file's length in bytes.
        at: usize,
        /// The next file.
        next: PathBuf,
    },
    /// A file claims to continue the previous one, but its state is a different one.
    #[error(
        "{}: this file claims to continue {}, but does not match its end; copy both again from the \
         machine that recorded them",
        path.display(),
        before.display()
    )]
    Apart {
        /// The file that claims to continue.
        path: PathBuf,
        /// The previous file.
        before: PathBuf,
    },
}

/// The file extension of recordings.
const SUFFIX: &str = "mgl";
/// Size limit in bytes. It also protects against special files that never end.
const MAX_BYTES: u64 = 1 << 30;

impl Recordings {
    /// Finds the files, and sorts them by node, run and time. A folder stands for all recordings in
    /// it.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be read or is not a recording, or if no file contains anything to
    /// replay.
    pub fn open(paths: &[PathBuf]) -> Result<Self, ReplayError> {
        let mut found = Vec::new();
        for path in paths {
            if path.is_dir() { found.extend(in_folder(path)?) } else { found.push(path.clone()) }
        }
        found.sort();
        found.dedup();
        let (mut files, mut empty, mut first_error) = (Vec::new(), Vec::new(), None);
        for path in found {
            match Segment::read(&read(&path)?) {
                Ok(segment) => files.push(RecordedFile { origin: segment.origin().clone(), path }),
                Err(error @ RecordingError::Empty { .. }) => {
                    first_error.get_or_insert(ReplayError::Recording { path: path.clone(), error });
                    empty.push(path);
                }
                Err(error) => return Err(ReplayError::Recording { path, error }),
            }
        }
        if let (true, Some(error)) = (files.is_empty(), first_error) {
            return Err(error);
        }
        files.sort_by(|a, b| a.place().cmp(&b.place()));
        Ok(Self { files, empty })
    }

    /// Returns the files in order.
    #[must_use]
    pub fn files(&self) -> &[RecordedFile] {
        &self.files
    }

    /// Returns the files without anything to replay. A process leaves one behind if it dies right
    /// after creating it.
    #[must_use]
    pub fn empty(&self) -> &[PathBuf] {
        &self.empty
    }

    /// Returns the earlier release that wrote this file, and the time from which this program decides
    /// differently, in nanoseconds since 1970. `None` if there is no such time before the end of the
    /// file, or before an error that [`Recordings::replay`] reports.
    #[must_use]
    pub fn first_difference(file: &RecordedFile) -> Option<(&'static str, u64)> {
        let bytes = read(&file.path).ok()?;
        let segment = Segment::read(&bytes).ok()?;
        let (release, mut replay) = (segment.earlier_release()?, segment.replay().ok()?);
        while replay.differs_since().is_none() && matches!(replay.advance(), Ok(Advance::Step(_))) {
        }
        Some((release, file.unix_nanos(replay.differs_since()?)))
    }

    /// Replays all files and passes every moment to `visit`, which can stop the replay.
    ///
    /// # Errors
    ///
    /// Fails if a recording is damaged, is cut off although the next file continues it, or comes
    /// from another build of this release that decides differently.
    pub fn replay(
        &self,
        mut visit: impl FnMut(Moment<'_>) -> ControlFlow<()>,
    ) -> Result<(), ReplayError> {
        let mut before: Option<Before> = None;
        for file in &self.files {
            let bytes = read(&file.path)?;
            let segment = Segment::read(&bytes).map_err(|error| file.wrong(error))?;
            let link =
                before.as_ref().map_or(Ok(Link::New), |before| before.link(file, &segment))?;
            if visit(Moment::Begin { file, link }).is_break() {
                return Ok(());
            }
            let Some(end) = replay_file(file, &segment, &mut visit)? else { return Ok(()) };
            before = Some(end);
        }
        Ok(())
    }
}

/// Replays one file. Returns `None` if `visit` stopped the replay.
fn replay_file(
    file: &RecordedFile,
    segment: &Segment<'_>,
    visit: &mut impl FnMut(Moment<'_>) -> ControlFlow<()>,
) -> Result<Option<Before>, ReplayError> {
    let mut replay = segment.replay().map_err(|error| file.wrong(error))?;
    loop {
        match replay.advance().map_err(|error| file.wrong(error))? {
            Advance::Step(step) => {
                let unix_nanos = file.unix_nanos(step.now);
                if visit(Moment::Step { unix_nanos, step }).is_break() {
                    return Ok(None);
                }
            }
            Advance::Ended(ending) => {
                let node = replay.node();
                let checkpoint = match ending {
                    Ending::Whole(_) if segment.earlier_release().is_none() => node.checkpoint(),
                    Ending::Whole(_) | Ending::Cut { .. } => Vec::new(),
                };
                let went_on = visit(Moment::End { file, ending, node }).is_continue();
                return Ok(went_on.then(|| Before { file: file.clone(), ending, checkpoint }));
            }
        }
    }
}

/// The end of the previous file.
struct Before {
    file: RecordedFile,
    ending: Ending,
    checkpoint: Vec<u8>,
}

impl Before {
    fn link(&self, file: &RecordedFile, segment: &Segment<'_>) -> Result<Link, ReplayError> {
        let (last, next) = (&self.file.origin, &file.origin);
        if (&last.name, last.run) != (&next.name, next.run) {
            return Ok(Link::New);
        }
        if next.begin != Begin::Continued || last.number.checked_add(1) != Some(next.number) {
            return Ok(Link::Gap);
        }
        let (path, next) = (self.file.path.clone(), file.path.clone());
        // The checkpoints of an earlier release have another format, and follow from other rules.
        let fits = segment.earlier_release().is_some() || self.checkpoint == segment.checkpoint();
        match self.ending {
            Ending::Cut { at } => Err(ReplayError::CutShort { path, at, next }),
            Ending::Whole(End::Continued) if fits => Ok(Link::Continued),
            Ending::Whole(End::Continued | End::Stopped) => {
                Err(ReplayError::Apart { path: next, before: path })
            }
        }
    }
}

impl RecordedFile {
    fn place(&self) -> (&str, u64, u32, &Path) {
        (&self.origin.name, self.origin.run, self.origin.number, &self.path)
    }

    /// Converts the node's time to wall-clock time.
    fn unix_nanos(&self, at: Instant) -> u64 {
        let since = at.as_nanos().saturating_sub(self.origin.now.as_nanos());
        self.origin.unix_nanos.saturating_add(since)
    }

    fn wrong(&self, error: RecordingError) -> ReplayError {
        ReplayError::Recording { path: self.path.clone(), error }
    }
}

fn in_folder(path: &Path) -> Result<Vec<PathBuf>, ReplayError> {
    let read_error = |error: io::Error| ReplayError::Read { path: path.into(), kind: error.kind() };
    let mut found = Vec::new();
    for entry in path.read_dir().map_err(read_error)? {
        let file = entry.map_err(read_error)?.path();
        // Skip named pipes, because reading them could block forever.
        if file.extension().is_some_and(|extension| extension == SUFFIX) && file.is_file() {
            found.push(file);
        }
    }
    if found.is_empty() {
        return Err(ReplayError::NoRecordings { path: path.into() });
    }
    Ok(found)
}

fn read(path: &Path) -> Result<Vec<u8>, ReplayError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| ReplayError::Read { path: path.into(), kind: error.kind() })?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(ReplayError::TooLong { path: path.into() });
    }
    Ok(bytes)
}
