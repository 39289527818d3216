//! Encryption keys for test clusters.

use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::{fmt, fs};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The encryption key of a test cluster.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Key(Vec<u8>);

impl Key {
    /// Creates a keyring file that only its owner can read, as mingle demands.
    pub(crate) fn write_keyring(file: &Path, keys: &[Self]) -> anyhow::Result<()> {
        let file = fs::File::options().write(true).create_new(true).mode(0o600).open(file)?;
        Ok(serde_json::to_writer(file, &Vec::from_iter(keys.iter().map(Self::to_base64)))?)
    }

    /// Creates a 32-byte key. Different seeds give different keys.
    pub(crate) fn of_32_bytes(seed: u8) -> Self {
        Self::of_bytes((0..32).map(|at: u8| seed.wrapping_add(at)).collect())
    }

    /// Creates a key from these bytes. Peers accept 16, 24 or 32 of them.
    pub(crate) fn of_bytes(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// Returns the key's bytes.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Encodes the key for command lines and configuration files.
    pub(crate) fn to_base64(&self) -> String {
        STANDARD.encode(&self.0)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({} bytes)", self.0.len())
    }
}
