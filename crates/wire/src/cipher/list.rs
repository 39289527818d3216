//! The ciphers that a node is configured with.

use std::any::TypeId;
use std::fmt;
use std::sync::Arc;

use thiserror::Error;

use super::{AesGcm, AnyCipher, Cipher, MAX_NONCE, Nonce, derive};
use crate::Key;

/// The cipher with which a node encrypts, and others that it accepts too. Default: only [`AesGcm`].
///
/// Nodes never negotiate a cipher, so a peer cannot make this node use one that is not listed.
#[derive(Clone, PartialEq, Eq)]
pub struct Ciphers {
    first: Algorithm,
    others: Vec<Algorithm>,
}

/// The reason why a cipher cannot be used with a key.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CipherError {
    /// The cipher does not work with keys of this length.
    #[error(
        "the key {fingerprint:08x} has {length} bytes, but the cipher {cipher} {}",
        remedy(.usable)
    )]
    #[non_exhaustive]
    KeyLength {
        /// The name of the cipher.
        cipher: &'static str,
        /// The fingerprint of the key.
        fingerprint: u32,
        /// The length of the key, in bytes.
        length: usize,
        /// The lengths that work, in bytes.
        usable: Vec<usize>,
    },
    /// The cipher does not open what it has sealed, or opens a message that was changed.
    #[error(
        "the cipher {cipher} fails its self-test; its `open` must undo `seal`, and must refuse any \
         change of the key, the nonce, the associated data or the message"
    )]
    #[non_exhaustive]
    SelfTest {
        /// The name of the cipher.
        cipher: &'static str,
        /// The length of the key in the test, in bytes.
        length: usize,
    },
}

fn remedy(usable: &[usize]) -> String {
    if usable.is_empty() {
        return "accepts no key of 16, 24 or 32 bytes; correct its `new`".to_owned();
    }
    let lengths: Vec<_> = usable.iter().map(ToString::to_string).collect();
    format!("needs {}; replace the key first", lengths.join(" or "))
}

impl Ciphers {
    /// Returns a list that encrypts with `C`, and accepts nothing else.
    #[must_use]
    pub fn new<C: Cipher>() -> Self {
        Self { first: Algorithm::of::<C>(), others: Vec::new() }
    }

    /// Accepts messages that are encrypted with `C` too.
    #[must_use]
    pub fn accept<C: Cipher>(mut self) -> Self {
        let algorithm = Algorithm::of::<C>();
        if self.iter().all(|listed| listed != algorithm) {
            self.others.push(algorithm);
        }
        self
    }

    /// Returns the names of the ciphers. The first one encrypts.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.iter().map(|algorithm| algorithm.name)
    }

    /// Returns the length of the nonces of the cipher that encrypts, in bytes.
    #[must_use]
    pub const fn nonce_length(&self) -> usize {
        self.first.nonce
    }

    /// Checks that all these ciphers work with a key.
    ///
    /// # Errors
    ///
    /// Fails if one of them needs a key of another length, or does not pass a short self-test.
    pub fn check(&self, key: &Key) -> Result<(), CipherError> {
        self.prepare(key).map(drop)
    }

    /// Returns each cipher with this key, in order.
    pub(crate) fn prepare(&self, key: &Key) -> Result<Vec<Arc<dyn AnyCipher>>, CipherError> {
        self.iter().map(|algorithm| algorithm.prepare(key)).collect()
    }

    pub(crate) const fn first(&self) -> Algorithm {
        self.first
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Algorithm> {
        [self.first].into_iter().chain(self.others.iter().copied())
    }
}

impl Default for Ciphers {
    fn default() -> Self {
        Self::new::<AesGcm>()
    }
}

impl fmt::Debug for Ciphers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.names()).finish()
    }
}

/// The type of a cipher, as a value.
#[derive(Clone, Copy)]
pub(crate) struct Algorithm {
    id: TypeId,
    pub(crate) name: &'static str,
    pub(crate) nonce: usize,
    pub(crate) new: fn(&[u8]) -> Option<Arc<dyn AnyCipher>>,
}

impl Algorithm {
    fn of<C: Cipher>() -> Self {
        const { assert!(C::NONCE >= 12 && C::NONCE <= MAX_NONCE, "a nonce has 12 to 32 bytes") }
        let new = |key: &[u8]| C::new(key).map(|cipher| Arc::new(cipher) as Arc<dyn AnyCipher>);
        Self { id: TypeId::of::<C>(), name: C::NAME, nonce: C::NONCE, new }
    }

    /// Returns `true` for the cipher that memberlist's format has.
    pub(crate) fn is_memberlists(self) -> bool {
        self.id == TypeId::of::<AesGcm>()
    }

    /// Returns the bytes of a nonce that this cipher uses.
    pub(crate) fn nonce_in(self, nonce: &Nonce) -> &[u8] {
        nonce.get(..self.nonce).unwrap_or(nonce)
    }

    fn prepare(self, key: &Key) -> Result<Arc<dyn AnyCipher>, CipherError> {
        let secret = key.as_bytes();
        // No key serves two algorithms, even while a cluster changes from one to the other.
        let cipher = if self.is_memberlists() {
            (self.new)(secret)
        } else {
            self.test(key)?;
            (self.new)(&derive(secret, &[], &[b"mingle cipher ", self.name.as_bytes()]))
        };
        cipher.ok_or_else(|| self.wrong_length(key))
    }

    /// Finds the mistakes that would go unnoticed, or lock a node out. It uses a key of zeros,
    /// because its nonce is not unique.
    fn test(self, key: &Key) -> Result<(), CipherError> {
        let length = key.as_bytes().len();
        let cipher = (self.new)(&vec![0; length]).ok_or_else(|| self.wrong_length(key))?;
        let (nonce, plain) = (vec![0; self.nonce], [0; 32]);
        let mut sealed = plain.to_vec();
        cipher.encrypt(&nonce, &[0], &mut sealed, 0);
        let open = |nonce: &[u8], associated: &[u8], sealed: &[u8]| {
            let mut opened = Vec::new();
            cipher.decrypt(nonce, associated, sealed, &mut opened).then_some(opened)
        };
        let changed = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            bytes.iter_mut().take(1).for_each(|byte| *byte ^= 1);
            bytes
        };
        let other = (self.new)(&changed(&vec![0; length]));
        let is_sound = other.is_some_and(|it| !it.decrypt(&nonce, &[0], &sealed, &mut Vec::new()))
            && !sealed.starts_with(&plain)
            && open(&nonce, &[0], &sealed).is_some_and(|opened| opened == plain)
            && open(&changed(&nonce), &[0], &sealed).is_none()
            && open(&nonce, &[1], &sealed).is_none()
            && open(&nonce, &[0], &changed(&sealed)).is_none();
        if is_sound { Ok(()) } else { Err(CipherError::SelfTest { cipher: self.name, length }) }
    }

    fn wrong_length(self, key: &Key) -> CipherError {
        let works = |length: &usize| (self.new)(&vec![0; *length]).is_some();
        CipherError::KeyLength {
            cipher: self.name,
            fingerprint: key.fingerprint(),
            length: key.as_bytes().len(),
            usable: [16, 24, 32].into_iter().filter(works).collect(),
        }
    }
}

impl PartialEq for Algorithm {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for Algorithm {}
