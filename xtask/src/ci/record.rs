//! Remembers what has passed, so that the next run can skip it.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::Path;

use anyhow::Result;
use tempfile::NamedTempFile;

/// The elapsed seconds and the core seconds of a command.
pub(super) type Cost = [f64; 2];

/// The parts of a step that have passed, and the inputs with which they did.
#[derive(Default)]
pub(super) struct Record {
    pub(super) inputs: String,
    pub(super) parts: BTreeMap<String, Cost>,
}

impl Record {
    /// Returns an empty record if the file is missing or corrupt.
    pub(super) fn read(folder: &Path, step: &str) -> Self {
        let bytes = fs::read(folder.join(step)).unwrap_or_default();
        let (parts, inputs) = serde_json::from_slice(&bytes).unwrap_or_default();
        Self { inputs, parts }
    }

    /// Replaces the file atomically, so that a power failure costs only the last parts.
    pub(super) fn write(&self, folder: &Path, step: &str) -> Result<()> {
        fs::create_dir_all(folder)?;
        let mut draft = NamedTempFile::new_in(folder)?;
        draft.write_all(&serde_json::to_vec(&(&self.parts, &self.inputs))?)?;
        draft.as_file().sync_all()?;
        draft.persist(folder.join(step))?;
        Ok(())
    }
}
