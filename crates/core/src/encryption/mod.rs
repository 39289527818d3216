//! Keys, passphrases and ciphers.
//!
//! Without a key, any host that reaches the port can join and read everything. A node encrypts with
//! the first key of its [`Keyring`], and accepts all of them.
//!
//! To replace a key, call [`Cluster::install_key`], then [`Cluster::use_key`], then
//! [`Cluster::remove_key`]. Finish each step on all nodes before you begin the next one. Requests and
//! open streams continue meanwhile.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::{Cluster, Key, Keyring};
//!
//! // Real keys are random, and come from a file or a secret store.
//! let (old, new) = (Key::from_bytes(&[1; 32])?, Key::from_bytes(&[2; 32])?);
//! let node = Cluster::builder("web-1")
//!     .bind("127.0.0.1:0")
//!     .keyring(Keyring::new(vec![old.clone()]))
//!     .start()
//!     .await?;
//!
//! node.install_key(new.clone())?;
//! node.use_key(&new)?;
//! node.remove_key(&old)?;
//! assert_eq!(node.list_keys(), [new]);
//! # Ok(())
//! # }
//! ```
//!
//! With the feature `passphrase`, `Builder::passphrase` derives the key from a text.
//! [`Builder::label`] separates clusters that share a network, and is not a secret.
//!
//! # Ciphers
//!
//! | cipher | key, bytes | feature | choose it |
//! |---|---|---|---|
//! | [`AesGcm`] | 16, 24, 32 | | by default, and with Serf, memberlist or mingle before 0.3; replace the key before the cluster has sent 2^32 packets |
//! | `XChaCha20Poly1305` | 32 | `xchacha` | if keys should never wear out, or if the processors have no instructions for AES |
//!
//! Nodes never negotiate a cipher. Each encrypts with the first of its [`Ciphers`], and refuses
//! messages in one that is not listed. To change a running cluster from `Old` to `New`, restart all
//! nodes three times, one after another:
//!
//! 1. with `Ciphers::new::<Old>().accept::<New>()`,
//! 2. with `Ciphers::new::<New>().accept::<Old>()`,
//! 3. with `Ciphers::new::<New>()`.
//!
//! # Your own cipher
//!
//! Implement [`Cipher`]. This one has AES-GCM from *ring*, as it could come from a certified module:
//!
//! ```
//! use mingle::encryption::{Cipher, Ciphers};
//! use mingle::{Cluster, Key, Keyring};
//! use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
//!
//! struct Ring(LessSafeKey);
//!
//! impl Cipher for Ring {
//!     const NAME: &'static str = "ring-aes-256-gcm";
//!     const NONCE: usize = 12;
//!
//!     fn new(key: &[u8]) -> Option<Self> {
//!         Some(Self(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).ok()?)))
//!     }
//!
//!     fn seal(&self, nonce: &[u8], associated: &[u8], message: &mut [u8]) -> [u8; 16] {
//!         let nonce = Nonce::try_assume_unique_for_key(nonce).expect("it has 12 bytes");
//!         let tag = self.0.seal_in_place_separate_tag(nonce, Aad::from(associated), message);
//!         tag.expect("messages are short").as_ref().try_into().expect("it has 16 bytes")
//!     }
//!
//!     fn open(&self, nonce: &[u8], associated: &[u8], message: &mut [u8], tag: &[u8; 16]) -> bool {
//!         let nonce = Nonce::try_assume_unique_for_key(nonce).expect("it has 12 bytes");
//!         let associated = Aad::from(associated);
//!         self.0.open_in_place_separate_tag(nonce, associated, (*tag).into(), message, 0..).is_ok()
//!     }
//! }
//!
//! let builder = Cluster::builder("web-1").ciphers(Ciphers::new::<Ring>());
//! let with = |key: &[u8]| builder.clone().keyring(Keyring::new(vec![Key::from_bytes(key).unwrap()]));
//! assert!(with(&[7; 32]).validate().is_ok());
//! let error = with(&[7; 16]).validate().unwrap_err();
//! assert!(error.to_string().contains("16 bytes, but the cipher ring-aes-256-gcm needs 32"));
//! ```
//!
//! [`Builder::label`]: crate::Builder::label
//! [`Cluster::install_key`]: crate::Cluster::install_key
//! [`Cluster::remove_key`]: crate::Cluster::remove_key
//! [`Cluster::use_key`]: crate::Cluster::use_key

#[cfg(feature = "passphrase")]
pub(crate) mod passphrase;
#[cfg(feature = "xchacha")]
mod xchacha;

pub use mingle_wire::{AesGcm, Cipher, CipherError, Ciphers, Key, KeyError, Keyring};
#[cfg(feature = "passphrase")]
pub use passphrase::{EmptyPassphrase, Passphrase};
#[cfg(feature = "xchacha")]
pub use xchacha::XChaCha20Poly1305;
