use std::fmt;
use std::sync::Arc;

use aes_gcm::KeyInit;
use aes_gcm::aes::cipher::consts::U16;
use aes_gcm::aes::cipher::{BlockCipherEncrypt, BlockSizeUser};
use aes_gcm::aes::{Aes128, Aes192, Aes256, Block};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::cipher::{Algorithm, AnyCipher};
use crate::{CipherError, Ciphers};

/// Why a key, or a change to the keyring, was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KeyError {
    /// The key is not 16, 24 or 32 bytes long, or a cipher of the node needs another of these lengths.
    #[error("{}", wrong_length(*.0))]
    Length(usize),
    /// The key cannot become the primary one, because it is not in the keyring.
    #[error("requested key is not in the keyring; install it first")]
    NotInRing,
    /// The primary key cannot be removed, because it encrypts.
    #[error("removing the primary key is not allowed; use another key first")]
    PrimaryRemoved,
    /// The keyring is full. Its size is limited because each key can cost one decryption attempt
    /// per message.
    #[error("the keyring has {limit} keys already; remove one first", limit = Keyring::MAX_KEYS)]
    TooMany,
}

impl From<CipherError> for KeyError {
    fn from(error: CipherError) -> Self {
        let (CipherError::KeyLength { length, .. } | CipherError::SelfTest { length, .. }) = error;
        Self::Length(length)
    }
}

fn wrong_length(length: usize) -> String {
    match length {
        16 | 24 | 32 => format!(
            "a cipher of this node does not work with keys of {length} bytes; make a key that is as \
             long as the others"
        ),
        _ => format!("key size must be 16, 24 or 32 bytes, not {length}"),
    }
}

/// A key of the cluster: 16, 24 or 32 bytes, which with the default cipher means AES-128, AES-192 or
/// AES-256. Dropping the last clone wipes it.
#[derive(Clone)]
pub struct Key(Arc<KeyState>);

struct KeyState {
    bytes: Zeroizing<Vec<u8>>,
    fingerprint: u32,
}

impl Key {
    /// Creates a key from 16, 24 or 32 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, KeyError> {
        let fingerprint = match bytes.len() {
            16 => fingerprint::<Aes128>(bytes),
            24 => fingerprint::<Aes192>(bytes),
            _ => fingerprint::<Aes256>(bytes),
        };
        let fingerprint = fingerprint.ok_or(KeyError::Length(bytes.len()))?;
        Ok(Self(Arc::new(KeyState { bytes: Zeroizing::new(bytes.to_vec()), fingerprint })))
    }

    /// Returns the secret key itself. Never log it.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.bytes
    }

    /// Returns a short identifier that is safe to log: the first four bytes of a constant block,
    /// encrypted with the key.
    #[must_use]
    pub fn fingerprint(&self) -> u32 {
        self.0.fingerprint
    }
}

fn fingerprint<Aes>(bytes: &[u8]) -> Option<u32>
where
    Aes: KeyInit + BlockCipherEncrypt + BlockSizeUser<BlockSize = U16>,
{
    let mut block = Block::from(*b"mingle key print");
    Aes::new_from_slice(bytes).ok()?.encrypt_block(&mut block);
    let [a, b, c, d, ..] = <[u8; 16]>::from(block);
    Some(u32::from_be_bytes([a, b, c, d]))
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Key {}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({:08x})", self.fingerprint())
    }
}

/// The keys of a cluster. The first one is the primary key, which encrypts. Decryption tries them
/// all, in order.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keyring {
    keys: Vec<Prepared>,
    ciphers: Ciphers,
}

/// A key, and each cipher of the keyring with that key.
#[derive(Clone)]
struct Prepared {
    key: Key,
    ciphers: Vec<Arc<dyn AnyCipher>>,
}

impl Keyring {
    /// Maximum number of keys that [`Keyring::add`] allows. Peers can add keys too, hence the
    /// limit.
    pub const MAX_KEYS: usize = 64;

    /// Creates a keyring with the first key as the primary one. Duplicates are dropped.
    #[must_use]
    pub fn new(keys: Vec<Key>) -> Self {
        Self::with(keys, Ciphers::default()).expect("the default cipher works with every key")
    }

    pub(crate) fn with(
        keys: impl IntoIterator<Item = Key>,
        ciphers: Ciphers,
    ) -> Result<Self, CipherError> {
        let mut ring = Self { keys: Vec::new(), ciphers };
        keys.into_iter().try_for_each(|key| ring.push(key))?;
        Ok(ring)
    }

    /// Appends a key, which becomes the primary one if the keyring was empty. Does nothing if the
    /// key is already present.
    pub fn add(&mut self, key: Key) -> Result<(), KeyError> {
        if self.keys.len() >= Self::MAX_KEYS && !self.contains(&key) {
            return Err(KeyError::TooMany);
        }
        Ok(self.push(key)?)
    }

    fn push(&mut self, key: Key) -> Result<(), CipherError> {
        if !self.contains(&key) {
            self.keys.push(Prepared { ciphers: self.ciphers.prepare(&key)?, key });
        }
        Ok(())
    }

    /// Makes a key of the keyring the primary one. The others keep their order.
    pub fn use_key(&mut self, key: &Key) -> Result<(), KeyError> {
        let place = self.iter().position(|other| other == key).ok_or(KeyError::NotInRing)?;
        if let Some(head) = self.keys.get_mut(..=place) {
            head.rotate_right(1);
        }
        Ok(())
    }

    /// Removes a key unless it is the primary one. Does nothing if the key is not present.
    pub fn remove(&mut self, key: &Key) -> Result<(), KeyError> {
        if self.primary() == Some(key) {
            return Err(KeyError::PrimaryRemoved);
        }
        self.keys.retain(|other| other.key != *key);
        Ok(())
    }

    /// Returns the primary key, which encrypts.
    #[must_use]
    pub fn primary(&self) -> Option<&Key> {
        self.iter().next()
    }

    /// Iterates over the keys, primary key first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Key> {
        self.keys.iter().map(|prepared| &prepared.key)
    }

    /// Returns `true` if there are no keys, which means that nothing is encrypted.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.iter().any(|other| other == key)
    }

    pub(crate) const fn ciphers(&self) -> &Ciphers {
        &self.ciphers
    }

    /// Returns the first cipher with the primary key.
    pub(crate) fn encrypting(&self) -> Option<&dyn AnyCipher> {
        Some(&**self.keys.first()?.ciphers.first()?)
    }

    /// Returns each cipher with each key.
    pub(crate) fn decrypting(&self) -> impl Iterator<Item = (Algorithm, &dyn AnyCipher)> {
        self.keys.iter().flat_map(|key| self.ciphers.iter().zip(key.ciphers.iter().map(|it| &**it)))
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("keys", &Vec::from_iter(self.iter())).finish()
    }
}

impl PartialEq for Prepared {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for Prepared {}
