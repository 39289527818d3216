use super::Keying;
use super::stream_key::{Direction, StreamKey};
use crate::cipher::{Nonce, widen};
use crate::{Envelope, Key, Keyring, OpenError, SECOND_DIALECT, Side, StreamError};

/// The most bytes in a record, without encryption.
pub const MAX_RECORD: usize = 64 << 10;
/// The bytes before a record: a mark for encryption in the highest bit, and the length.
const HEAD: usize = 4;
const ENCRYPTED: u32 = 1 << 31;
/// The most bytes in an encrypted record.
const MAX_SEALED: usize = MAX_RECORD + 64;

/// The state of one direction of a stream.
#[derive(Debug)]
struct Position {
    direction: Direction,
    keying: Keying,
    /// The derived key of the last record.
    key: Option<StreamKey>,
    /// The additional authenticated data. It contains the position of each record, so that records
    /// cannot be repeated, reordered, left out, or sent back.
    aad: Vec<u8>,
    next: u64,
}

impl Position {
    const NUMBER: std::ops::Range<usize> = 2..10;

    /// `salts` are the random bytes of the dialer and of the listener.
    fn new(sender: Side, salts: [&[u8]; 2], label: &[u8]) -> Self {
        let direction = Direction { sender, salt: salts.concat() };
        let aad = [&[SECOND_DIALECT, direction.side()], &[0; 8][..], &direction.salt, label];
        Self { aad: aad.concat(), direction, keying: Keying::Shared, key: None, next: 0 }
    }

    /// Moves to the next encrypted record, and returns its position.
    fn advance(&mut self) -> u64 {
        let position = self.next;
        self.next += 1;
        if let Some(number) = self.aad.get_mut(Self::NUMBER) {
            number.copy_from_slice(&position.to_be_bytes());
        }
        if let Some(key) = &mut self.key {
            self.direction.renew(key, position);
        }
        position
    }

    /// Appends the encrypted form of what `write` appends.
    fn seal(
        &mut self,
        envelope: &Envelope,
        nonce: impl FnOnce() -> Nonce,
        out: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let encrypting = envelope.keyring.primary().zip(envelope.encrypting());
        let (primary, cipher) = encrypting.expect("the caller has checked that there is a key");
        let position = self.advance();
        if self.keying == Keying::Shared {
            return envelope.encrypt(cipher, &self.aad, &nonce(), out, write);
        }
        self.key.take_if(|key| key.origin != *primary);
        let derive = || self.direction.key(primary, envelope.ciphers().first(), position);
        let (key, start) = (self.key.get_or_insert_with(derive), out.len());
        write(out);
        key.encrypt(position, &self.aad, out, start);
    }

    /// Appends the content of an encrypted record. `kept` is [`RecordReader::kept`].
    fn open(
        &mut self,
        envelope: &Envelope,
        kept: &[Key],
        record: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), OpenError> {
        let position = self.advance();
        if self.keying == Keying::Shared {
            return open_shared(envelope, record, &self.aad, out);
        }
        let mut opens = |key: &StreamKey| key.decrypt(position, &self.aad, record, out);
        let is_valid =
            |key: &&StreamKey| envelope.keyring.contains(&key.origin) || kept.contains(&key.origin);
        if self.key.as_ref().filter(is_valid).is_some_and(&mut opens) {
            return Ok(());
        }
        // The peer has changed its primary key. Records do not name their key, so try them all. That
        // happens once for each change, because a record that no key opens ends the stream.
        let direction = &self.direction;
        let mut keys = envelope.keyring.iter().chain(kept).flat_map(|origin| {
            envelope.ciphers().iter().map(move |cipher| direction.key(origin, cipher, position))
        });
        self.key = Some(keys.find(opens).ok_or(OpenError::Decrypt)?);
        Ok(())
    }
}

/// Writes the records of one side of a stream.
#[derive(Debug)]
pub struct RecordWriter(Position);

impl RecordWriter {
    /// `side` is the side that writes. `salts` are the random bytes of the dialer and of the
    /// listener.
    #[must_use]
    pub fn new(side: Side, salts: [&[u8]; 2], envelope: &Envelope) -> Self {
        Self(Position::new(side, salts, envelope.label.as_bytes()))
    }

    /// Sets the keying that the listener has confirmed. Default: [`Keying::Shared`].
    #[must_use]
    pub const fn keying(mut self, keying: Keying) -> Self {
        self.0.keying = keying;
        self
    }

    /// Appends a record. `write` appends its content, at most [`MAX_RECORD`] bytes. The nonce must be
    /// unique, as for [`Envelope::seal_packet`].
    ///
    /// # Panics
    ///
    /// Panics if the content is too long.
    pub fn write(
        &mut self,
        envelope: &Envelope,
        nonce: [u8; 12],
        out: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        self.write_with(envelope, || widen(nonce), out, write);
    }

    /// Works like [`RecordWriter::write`], but calls `nonce` only if the record needs a random one.
    ///
    /// # Panics
    ///
    /// Panics if the content is too long.
    pub fn write_with(
        &mut self,
        envelope: &Envelope,
        nonce: impl FnOnce() -> Nonce,
        out: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = out.len();
        out.extend_from_slice(&[0; HEAD]);
        let mark = if envelope.encrypts() {
            self.0.seal(envelope, nonce, out, write);
            ENCRYPTED
        } else {
            write(out);
            0
        };
        let length = out.len() - start - HEAD;
        assert!(length <= MAX_SEALED, "a record of {length} bytes is too long");
        let head = u32::try_from(length).unwrap_or_default() | mark;
        if let Some(place) = out.get_mut(start..start + HEAD) {
            place.copy_from_slice(&head.to_be_bytes());
        }
    }
}

/// Splits the bytes of a stream into the records of the other side. The buffer grows only with the
/// bytes that arrive.
#[derive(Debug)]
pub struct RecordReader {
    position: Position,
    /// The keys of [`RecordReader::keep_key`], the latest first.
    kept: Vec<Key>,
    buffer: Vec<u8>,
    /// The number of bytes at the start of `buffer` that belong to records already returned.
    taken: usize,
}

impl RecordReader {
    /// `side` is the side that wrote the records. `salts` are the random bytes of the dialer and of
    /// the listener.
    #[must_use]
    pub fn new(side: Side, salts: [&[u8]; 2], envelope: &Envelope) -> Self {
        let position = Position::new(side, salts, envelope.label.as_bytes());
        Self { position, kept: Vec::new(), buffer: Vec::new(), taken: 0 }
    }

    /// Sets the keying that the listener has confirmed. Default: [`Keying::Shared`].
    #[must_use]
    pub const fn keying(mut self, keying: Keying) -> Self {
        self.position.keying = keying;
        self
    }

    /// Goes on accepting a key that the envelope no longer has, and forgets the oldest such key beyond
    /// [`Keyring::MAX_KEYS`]. This is for streams with [`Keying::Derived`] whose records may wait for
    /// a slow reader.
    pub fn keep_key(&mut self, key: Key) {
        self.kept.insert(0, key);
        self.kept.truncate(Keyring::MAX_KEYS);
    }

    /// Appends bytes that have arrived.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..std::mem::take(&mut self.taken));
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns `true` if the last record has arrived completely.
    #[must_use]
    pub fn is_between_records(&self) -> bool {
        self.buffer.len() == self.taken
    }

    /// Appends the content of the next record to `out`. Returns `false` if it has not arrived
    /// completely.
    ///
    /// # Errors
    ///
    /// Fails if the record is too long, or if its encryption is invalid or not as expected.
    pub fn poll(&mut self, envelope: &Envelope, out: &mut Vec<u8>) -> Result<bool, StreamError> {
        let rest = self.buffer.get(self.taken..).unwrap_or_default();
        let Some((head, rest)) = rest.split_first_chunk::<HEAD>() else {
            self.free();
            return Ok(false);
        };
        let head = u32::from_be_bytes(*head);
        let length = (head & !ENCRYPTED) as usize;
        if length > MAX_SEALED {
            return Err(StreamError::FrameTooLong);
        }
        let Some(content) = rest.get(..length) else { return Ok(false) };
        if head & ENCRYPTED == 0 {
            if envelope.refuses_plaintext() {
                return Err(StreamError::RemotePlaintext);
            }
            out.extend_from_slice(content);
        } else if envelope.keyring.is_empty() {
            return Err(StreamError::RemoteEncrypted);
        } else {
            self.position.open(envelope, &self.kept, content, out)?;
        }
        self.taken += HEAD + length;
        Ok(true)
    }

    /// Frees the buffer if it is empty, because most streams are idle most of the time.
    fn free(&mut self) {
        if self.buffer.len() == self.taken {
            self.taken = 0;
            self.buffer.clear();
            self.buffer.shrink_to(IDLE_CAPACITY);
        }
    }
}

/// The capacity that the buffer of an idle stream keeps.
const IDLE_CAPACITY: usize = 1024;

fn open_shared(
    envelope: &Envelope,
    content: &[u8],
    aad: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), OpenError> {
    if out.is_empty() {
        return envelope.decrypt(content, aad, out);
    }
    let mut opened = Vec::new();
    envelope.decrypt(content, aad, &mut opened)?;
    out.append(&mut opened);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messaging::stream_key::EPOCH;

    #[test]
    fn both_sides_derive_a_new_key_for_each_epoch() {
        let keyring = Keyring::new(vec![Key::from_bytes(&[5; 32]).unwrap()]);
        let envelope = Envelope { keyring, ..Envelope::default() };
        let position = || Position {
            keying: Keying::Derived,
            next: EPOCH - 1,
            ..Position::new(Side::Dialer, [b"d", b"l"], b"")
        };
        let (mut writer, mut reader, mut content) = (position(), position(), Vec::new());
        let records = [b"last", b"next"].map(|text| {
            let mut record = Vec::new();
            writer.seal(&envelope, || unreachable!(), &mut record, |out| out.extend(text));
            record
        });
        reader.open(&envelope, &[], &records[0], &mut content).unwrap();
        let old = reader.key.as_ref().unwrap();
        assert!(!old.decrypt(EPOCH, &writer.aad, &records[1], &mut content));
        reader.open(&envelope, &[], &records[1], &mut content).unwrap();
        assert_eq!(content, b"lastnext");
    }
}
