use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use mingle_wire::{Ciphers, Envelope, Key, KeyError, Keyring, Nonce};
use tokio::sync::broadcast;
use tokio::time::Instant;
use tracing::warn;

use crate::error::StartError;
use crate::stats::Stats;
use crate::sync::lock;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::sealer";

/// The current envelope. Callers take a snapshot of it to seal or open messages.
#[derive(Debug)]
pub(crate) struct Sealer {
    current: RwLock<Arc<Sealing>>,
    /// The keys that leave the keyring. They stay in memory only until each receiver has taken them.
    /// The channel is made for the first receiver.
    removed: OnceLock<broadcast::Sender<Key>>,
    last_removal: Mutex<Option<Instant>>,
}

/// The most removed keys that wait for a stream whose reader is not reading.
const MAX_REMOVED: usize = 16;

/// An envelope, and the number of messages that have worn out its primary key.
#[derive(Debug)]
pub(crate) struct Sealing {
    pub(crate) envelope: Envelope,
    sealed: Arc<AtomicU64>,
    /// The time when this node began to encrypt with that key.
    began: Instant,
}

/// The number of messages at which to warn. Random nonces of 12 bytes are safe for twice as many
/// with one key (NIST SP 800-38D, 8.3).
const WARN_AT: u64 = 1 << 31;

/// The length from which random nonces never repeat, in bytes.
const LONG_NONCE: usize = 24;

impl Sealing {
    /// Returns the nonce of the next message. Calls `fill` only if the message is encrypted.
    pub(crate) fn nonce(&self, fill: impl FnOnce(&mut [u8])) -> Nonce {
        let mut nonce = Nonce::default();
        if !self.envelope.encrypts() {
            return nonce;
        }
        let length = self.envelope.ciphers().nonce_length();
        if length < LONG_NONCE && self.sealed.fetch_add(1, Ordering::Relaxed) + 1 == WARN_AT {
            warn!(
                target: TARGET,
                "the primary key has reached half of its safe message limit; rotate the key"
            );
        }
        fill(&mut nonce[..length]);
        nonce
    }

    fn changed(
        &self,
        change: impl Fn(&mut Keyring) -> Result<(), KeyError>,
    ) -> Result<Self, KeyError> {
        let mut envelope = self.envelope.clone();
        change(&mut envelope.keyring)?;
        // The change may have replaced the whole keyring.
        envelope.set_ciphers(self.envelope.ciphers().clone())?;
        Ok(if envelope.keyring.primary() == self.envelope.keyring.primary() {
            Self { envelope, sealed: Arc::clone(&self.sealed), began: self.began }
        } else {
            Self { envelope, sealed: Arc::default(), began: Instant::now() }
        })
    }
}

impl Sealer {
    /// `ciphers` is `None` if the program has not chosen any.
    pub(crate) fn new(
        mut envelope: Envelope,
        ciphers: Option<Ciphers>,
    ) -> Result<Self, StartError> {
        match ciphers {
            None => {}
            Some(_) if envelope.keyring.is_empty() => return Err(StartError::CipherWithoutKey),
            Some(ciphers) => envelope.set_ciphers(ciphers)?,
        }
        let sealing = Sealing { envelope, sealed: Arc::default(), began: Instant::now() };
        let (current, last_removal) = (RwLock::new(Arc::new(sealing)), Mutex::default());
        Ok(Self { current, removed: OnceLock::new(), last_removal })
    }

    pub(crate) fn current(&self) -> Arc<Sealing> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the most bytes that the envelope can add to a packet, even if a key is installed
    /// later.
    pub(crate) fn largest_overhead(&self) -> usize {
        let envelope = &self.current().envelope;
        envelope.overhead() + if envelope.encrypts() { 0 } else { envelope.encryption_overhead() }
    }

    /// Changes the keyring. Everything that is sealed or opened from now on uses the new one.
    pub(crate) fn change_keys(
        &self,
        change: impl Fn(&mut Keyring) -> Result<(), KeyError>,
    ) -> Result<(), KeyError> {
        // A cipher is code of the program, so prepare it outside of the lock, and try again if
        // another change came first.
        loop {
            let old = self.current();
            let new = Arc::new(old.changed(&change)?);
            let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
            if Arc::ptr_eq(&current, &old) {
                // A reader that sees the new keyring must also find the keys that it lacks.
                let is_removed = |key: &&Key| new.envelope.keyring.iter().all(|it| it != *key);
                for key in old.envelope.keyring.iter().filter(is_removed) {
                    *lock(&self.last_removal) = Some(Instant::now());
                    // It fails if no stream is open.
                    let _ = self.removed.get().map(|removed| removed.send(key.clone()));
                }
                *current = new;
                return Ok(());
            }
        }
    }

    pub(crate) fn last_removal(&self) -> Option<Instant> {
        *lock(&self.last_removal)
    }

    /// Subscribes to the keys that are removed from now on.
    pub(crate) fn removed_keys(&self) -> broadcast::Receiver<Key> {
        self.removed.get_or_init(|| broadcast::Sender::new(MAX_REMOVED)).subscribe()
    }

    pub(crate) fn keys(&self) -> Vec<Key> {
        self.current().envelope.keyring.iter().cloned().collect()
    }

    pub(crate) fn add_to(&self, stats: &mut Stats) {
        let current = self.current();
        let help = "Messages encrypted with the primary key and a short random nonce; replace the key well before 2^32.";
        let sealed = current.sealed.load(Ordering::Relaxed);
        stats.counter("messages_sealed", help, sealed);
        let help = "Deprecated: use messages_sealed, which has the same value as a counter.";
        stats.gauge("messages_sealed_under_key", help, sealed);
        if current.envelope.encrypts() {
            let help = "Time since this node began to encrypt with its primary key.";
            stats.gauge("primary_key_age_seconds", help, current.began.elapsed().as_secs());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::host::fill_random;

    fn key(byte: u8) -> Key {
        Key::from_bytes(&[byte; 16]).unwrap()
    }

    fn stat(sealer: &Sealer, name: &str) -> Option<u64> {
        let mut stats = Stats::default();
        sealer.add_to(&mut stats);
        stats.get(name)
    }

    #[test]
    fn the_key_age_belongs_to_the_primary_key() {
        let old = Instant::now().checked_sub(Duration::from_secs(100)).unwrap();
        let sealer = Sealer::new(Envelope::default(), None).unwrap();
        assert_eq!(stat(&sealer, "primary_key_age_seconds"), None);
        sealer.change_keys(|keys| keys.add(key(1))).unwrap();
        let envelope = sealer.current().envelope.clone();
        let aged = Sealing { envelope, sealed: Arc::default(), began: old };
        *sealer.current.write().unwrap() = Arc::new(aged);
        sealer.change_keys(|keys| keys.add(key(2))).unwrap();
        assert!(stat(&sealer, "primary_key_age_seconds").unwrap() >= 100);
        sealer.change_keys(|keys| keys.use_key(&key(2))).unwrap();
        assert!(stat(&sealer, "primary_key_age_seconds").unwrap() < 100);
    }

    #[test]
    fn the_count_of_sealed_messages_belongs_to_the_primary_key() {
        let keyring = Keyring::new(vec![key(1)]);
        let sealer = Sealer::new(Envelope { keyring, ..Envelope::default() }, None).unwrap();
        let seal = || sealer.current().nonce(fill_random);
        assert_ne!(seal(), seal());
        sealer.change_keys(|keys| keys.add(key(2))).unwrap();
        assert_eq!(stat(&sealer, "messages_sealed"), Some(2));
        assert_eq!(stat(&sealer, "messages_sealed_under_key"), Some(2), "the old name works");
        sealer.change_keys(|keys| keys.use_key(&key(2))).unwrap();
        assert_eq!(stat(&sealer, "messages_sealed"), Some(0));
        assert_eq!(sealer.change_keys(|keys| keys.remove(&key(2))), Err(KeyError::PrimaryRemoved));
        assert_eq!(sealer.keys(), [key(2), key(1)]);
    }
}
