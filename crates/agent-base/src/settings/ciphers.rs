//! The setting `--cipher`.

use clap::ValueEnum;
use mingle::encryption::{AesGcm, Ciphers, XChaCha20Poly1305};

/// The ciphers that the agent has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CipherName {
    /// The only cipher supported by Serf, memberlist and mingle before 0.3
    #[value(name = "aes-gcm", alias = "aes")]
    AesGcm,
    /// Requires 32-byte keys, and has no limit on messages per key
    #[value(name = "xchacha20-poly1305", aliases = ["xchacha", "xchacha20poly1305"])]
    XChaCha20Poly1305,
}

/// Returns the ciphers in this order; `None` if they are the default.
pub fn chosen(names: &[CipherName]) -> Option<Ciphers> {
    let first = match names.first()? {
        CipherName::AesGcm => Ciphers::new::<AesGcm>(),
        CipherName::XChaCha20Poly1305 => Ciphers::new::<XChaCha20Poly1305>(),
    };
    let accept = |ciphers: Ciphers, name: &CipherName| match name {
        CipherName::AesGcm => ciphers.accept::<AesGcm>(),
        CipherName::XChaCha20Poly1305 => ciphers.accept::<XChaCha20Poly1305>(),
    };
    Some(names.iter().fold(first, accept)).filter(|ciphers| *ciphers != Ciphers::default())
}
