//! Derives keys from passphrases.

use std::fmt;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use mingle_wire::Key;

/// A text from which the key of a cluster is derived. [`Builder::passphrase`](crate::Builder::passphrase)
/// does that at the start; use this type to install the key of a new passphrase in a running node.
///
/// Anyone who records one packet can try passphrases at leisure, so use at least six random words.
///
/// ```
/// use mingle::encryption::Passphrase;
///
/// let passphrase = Passphrase::new("tundra pebble orbit lantern quartz meadow")?;
/// assert_ne!(passphrase.key("prod"), passphrase.key("test"));
/// # Ok::<(), mingle::encryption::EmptyPassphrase>(())
/// ```
#[derive(Clone)]
pub struct Passphrase(String);

/// The error for a passphrase that is empty, or has only white space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the passphrase is empty; check the file or the variable that it comes from")]
#[non_exhaustive]
pub struct EmptyPassphrase;

impl Passphrase {
    /// Creates a passphrase. Only its words count, because files, terminals and web pages change the
    /// white space around them. Capitals count, and so does the encoding of accents.
    ///
    /// # Errors
    ///
    /// Fails if it has no word.
    pub fn new(text: &str) -> Result<Self, EmptyPassphrase> {
        let words: Vec<_> = text.trim_start_matches('\u{feff}').split_whitespace().collect();
        if words.is_empty() { Err(EmptyPassphrase) } else { Ok(Self(words.join(" "))) }
    }

    /// Returns the key of 32 bytes for the cluster with this label, which may be empty. Argon2id takes
    /// 19 MiB and some tens of milliseconds for that.
    #[must_use]
    pub fn key(&self, label: &str) -> Key {
        derive(&self.0, &format!("mingle cluster {label}"))
    }
}

impl fmt::Debug for Passphrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Passphrase").finish_non_exhaustive()
    }
}

/// Returns the key that Argon2id derives. The salt must have at least eight bytes.
pub(crate) fn derive(passphrase: &str, salt: &str) -> Key {
    // All versions must derive the same key, so these are not the library's defaults.
    let params = Params::new(19 << 10, 2, 1, None).expect("the costs are in range");
    // After freeing a block of up to 32 MiB, glibc keeps up to twice as much instead of returning it
    // to the system (`M_MMAP_THRESHOLD` in mallopt(3)). The unused capacity costs nothing.
    let mut memory = Vec::with_capacity((33 << 20) / Block::SIZE);
    memory.resize(params.block_count(), Block::default());
    let mut key = [0; 32];
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into_with_memory(passphrase.as_bytes(), salt.as_bytes(), &mut key, memory)
        .expect("the lengths are in range");
    Key::from_bytes(&key).expect("a key can have 32 bytes")
}
