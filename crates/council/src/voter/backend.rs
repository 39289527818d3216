//! Opens redb on the disk of the host, which can be a simulated one.

use std::io;
use std::path::Path;

use mingle::durable::Draft;
use mingle::host::SimulatedFile;
use mingle::host::files::{File, Open};
use redb::{BackendError, Builder, Database, DatabaseError, StorageBackend};

/// Creates a database in an empty draft.
pub(super) fn create(draft: &Draft) -> Result<Database, DatabaseError> {
    match File::open(draft.path(), Open::Update)? {
        File::Real(_) => Database::create(draft.path()),
        File::Simulated(file) => Database::builder().create_with_backend(Simulated(file)),
    }
}

/// Opens a database that exists.
pub(super) fn open(builder: &Builder, path: &Path) -> Result<Database, DatabaseError> {
    let File::Simulated(file) = File::open(path, Open::Read)? else { return builder.open(path) };
    // redb refuses an empty file only if it opens that itself.
    if file.size()? == 0 {
        return Err(io::Error::from(io::ErrorKind::InvalidData).into());
    }
    builder.create_with_backend(Simulated(file))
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
