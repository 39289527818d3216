//! Opens redb on the disk of the host, which can be a simulated one.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Mutex;

use mingle::durable::Draft;
use mingle::host::SimulatedFile;
use mingle::host::files::{self, File, Open};
use mingle::sync::lock;
use redb::backends::FileBackend;
use redb::{BackendError, Builder, Database, DatabaseError, StorageBackend};

/// Creates a database in an empty draft.
pub(super) fn create(draft: &Draft) -> Result<Database, DatabaseError> {
    match File::open(draft.path(), Open::Update)? {
        File::Real(_) => Database::create(draft.path()),
        File::Simulated(file) => Database::builder().create_with_backend(Simulated(file)),
    }
}

/// Opens a database that exists.
pub(super) fn open(builder: &Builder, path: &Path) -> Result<Database, redb::Error> {
    // redb refuses an empty file only if it opens that itself.
    if files::metadata(path)?.bytes == 0 {
        return Err(redb::Error::Corrupted("it is empty".to_owned()));
    }
    let file: Box<dyn StorageBackend> = match File::open(path, Open::Update)? {
        File::Real(file) => Box::new(FileBackend::new(file)),
        File::Simulated(file) => Box::new(Simulated(file)),
    };
    Ok(builder.create_with_backend(Checked { file, sums: Mutex::default() })?)
}

const PAGE: usize = 4096;

/// A file that fails to read a page that has changed since it was last read or written.
///
/// redb verifies pages only when it opens a file. Afterwards it panics at a damaged page, or copies the damage
/// into a new page with a valid checksum.
#[derive(Debug)]
struct Checked {
    file: Box<dyn StorageBackend>,
    /// The checksums of pages by their offset.
    sums: Mutex<BTreeMap<u64, u32>>,
}

/// Returns the offset and the checksum of each whole page. Only redb's header is shorter than a page.
fn sums_of(offset: u64, bytes: &[u8]) -> impl Iterator<Item = (u64, u32)> {
    let pages = (offset..).step_by(PAGE).zip(bytes.as_chunks::<PAGE>().0);
    pages.filter(|&(offset, _)| offset > 0).map(|(offset, page)| (offset, crc32fast::hash(page)))
}

impl StorageBackend for Checked {
    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, buffer)?;
        let mut sums = lock(&self.sums);
        for (page, sum) in sums_of(offset, buffer) {
            if *sums.entry(page).or_insert(sum) != sum {
                let why = format!("the page at byte {page} has changed on the disk");
                return Err(io::Error::new(io::ErrorKind::InvalidData, why).into());
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        self.file.write(offset, bytes)?;
        lock(&self.sums).extend(sums_of(offset, bytes));
        Ok(())
    }

    fn set_len(&self, bytes: u64) -> Result<(), BackendError> {
        lock(&self.sums).split_off(&bytes);
        self.file.set_len(bytes)
    }

    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data()
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}

#[derive(Debug)]
struct Simulated(Box<dyn SimulatedFile>);

impl StorageBackend for Simulated {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.size()?)
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<(), BackendError> {
        self.0.seek(offset);
        if self.0.read(buffer)? < buffer.len() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(())
    }

    fn set_len(&self, bytes: u64) -> Result<(), BackendError> {
        Ok(self.0.set_size(bytes)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync()?)
    }

    fn write(&self, offset: u64, mut bytes: &[u8]) -> Result<(), BackendError> {
        self.0.seek(offset);
        while !bytes.is_empty() {
            bytes = &bytes[self.0.write(bytes)?..];
        }
        Ok(())
    }
}
