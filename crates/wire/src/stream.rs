use thiserror::Error;

use crate::envelope::{Aad, decompress};
use crate::memberlist::{Progress, Scan, decode_stream, kind};
use crate::{DecodeError, Envelope, OpenError, Side, StreamMessage};

/// Maximum length of an encrypted frame, in bytes (memberlist's `maxPushStateBytes`).
pub const MAX_FRAME: usize = 20 * 1024 * 1024;
/// Maximum length of a message in bytes, after decompression if it was compressed (memberlist's
/// `maxDecompressedBytes`).
pub const MAX_DECOMPRESSED: usize = 40 * 1024 * 1024;

/// Why a stream was closed. Either the peer is at fault, or its settings differ from ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum StreamError {
    /// The peer encrypts, but this node has no key.
    #[error("the peer encrypts, but we have no key")]
    RemoteEncrypted,
    /// The peer does not encrypt, but this node requires it.
    #[error("the peer does not encrypt, but we require it")]
    RemotePlaintext,
    /// The stream ends inside a message.
    #[error("the stream ends inside a message")]
    Truncated,
    /// An encrypted frame exceeds [`MAX_FRAME`].
    #[error("the encrypted frame is too long")]
    FrameTooLong,
    /// A message exceeds [`MAX_DECOMPRESSED`].
    #[error("the message is too long")]
    MessageTooLong,
    /// The label, the encryption or the compression is invalid.
    #[error(transparent)]
    Envelope(#[from] OpenError),
    /// The message is invalid.
    #[error(transparent)]
    Message(#[from] DecodeError),
}

impl StreamError {
    /// Returns the name of the counter for this error.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::RemoteEncrypted => "remote_encrypted",
            Self::RemotePlaintext => "remote_plaintext",
            Self::Truncated => "stream_truncated",
            Self::FrameTooLong => "frame_too_long",
            Self::MessageTooLong => "message_too_long",
            Self::Envelope(error) => error.as_str(),
            Self::Message(error) => error.as_str(),
        }
    }

    /// Returns the text that a listener sends back as [`crate::StreamMessage::Error`] if the
    /// settings of the two sides differ. It uses the wording of memberlist's `readStream`.
    #[must_use]
    pub const fn reply(self) -> Option<&'static str> {
        match self {
            Self::RemoteEncrypted => {
                Some("remote state is encrypted and encryption is not configured")
            }
            Self::RemotePlaintext => {
                Some("encryption is configured but remote state is not encrypted")
            }
            Self::Envelope(OpenError::VersionUnsupported) => Some(
                "remote state is encrypted with a cipher that is not configured; compare the ciphers of both nodes",
            ),
            Self::Truncated
            | Self::FrameTooLong
            | Self::MessageTooLong
            | Self::Envelope(_)
            | Self::Message(_) => None,
        }
    }
}

/// The result of [`StreamDecoder::poll_within`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Polled {
    /// The message has not arrived completely.
    Incomplete,
    /// The next message.
    Message(Vec<u8>),
    /// The message has arrived completely, but exceeds the limit.
    Larger,
}

/// Splits the bytes of a stream into messages, without doing any I/O.
///
/// [`StreamDecoder::push`] bytes as they arrive, [`StreamDecoder::poll`] until it returns `None`,
/// and call [`StreamDecoder::finish`] at the end of the stream. Drop the stream after an error. The
/// buffer grows only with the bytes that arrive, never by a length that the peer claims.
#[derive(Debug)]
pub struct StreamDecoder {
    buffer: Vec<u8>,
    /// Number of bytes at the start of `buffer` that belong to messages already returned.
    taken: usize,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// At the start of a dialer's stream, before its label.
    Label,
    /// Between messages.
    Start,
    /// Inside an encrypted frame with a payload of `length` bytes.
    Frame { length: usize },
    /// Inside a plaintext message.
    Plain(Scan),
}

impl StreamDecoder {
    /// Creates a decoder for the bytes that `peer` sends. Only a dialer starts with a label.
    #[must_use]
    pub const fn new(peer: Side) -> Self {
        let step = match peer {
            Side::Dialer => Step::Label,
            Side::Listener => Step::Start,
        };
        Self { buffer: Vec::new(), taken: 0, step }
    }

    /// Appends bytes that have arrived.
    pub fn push(&mut self, bytes: &[u8]) {
        self.drop_taken();
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next message once it has arrived completely. The message is decrypted and
    /// decompressed, starts with its type byte, and is valid for
    /// [`crate::memberlist::decode_stream`].
    pub fn poll(&mut self, envelope: &Envelope) -> Result<Option<Vec<u8>>, StreamError> {
        match self.poll_within(envelope, MAX_DECOMPRESSED)? {
            Polled::Incomplete => Ok(None),
            Polled::Message(message) => Ok(Some(message)),
            Polled::Larger => Err(StreamError::MessageTooLong),
        }
    }

    /// Works like [`StreamDecoder::poll`], but opens only messages of up to `most` bytes, so that
    /// one call takes a bounded time. A larger message stays in the buffer until a call with a
    /// higher limit.
    pub fn poll_within(&mut self, envelope: &Envelope, most: usize) -> Result<Polled, StreamError> {
        loop {
            let rest = self.buffer.get(self.taken..).unwrap_or_default();
            match &mut self.step {
                Step::Label => {
                    let Some(length) = label_length(envelope, rest)? else {
                        return Ok(Polled::Incomplete);
                    };
                    self.taken += length;
                    self.step = Step::Start;
                }
                Step::Start => {
                    let Some(step) = start(envelope, rest)? else { return Ok(Polled::Incomplete) };
                    self.step = step;
                }
                Step::Frame { length } => {
                    let end = FRAME_HEAD + *length;
                    let Some(frame) = rest.get(..end) else { return Ok(Polled::Incomplete) };
                    if end > most {
                        return Ok(Polled::Larger);
                    }
                    let message = open_frame(envelope, frame)?;
                    let Some(unpacked) = unpack(&message, most)? else { return Ok(Polled::Larger) };
                    self.skip(end);
                    return Ok(Polled::Message(unpacked.into_owned(message)));
                }
                Step::Plain(scan) => {
                    let end = match scan.advance(rest)? {
                        Progress::AtLeast(length) if length > MAX_DECOMPRESSED => {
                            return Err(StreamError::MessageTooLong);
                        }
                        Progress::AtLeast(_) => return Ok(Polled::Incomplete),
                        Progress::Complete(end) if end > most => return Ok(Polled::Larger),
                        Progress::Complete(end) => end,
                    };
                    let message = rest.get(..end).unwrap_or_default();
                    let Some(unpacked) = unpack(message, most)? else { return Ok(Polled::Larger) };
                    let message = match unpacked {
                        Unpacked::Compressed(plain) => {
                            self.skip(end);
                            plain
                        }
                        Unpacked::Plain => self.take(end),
                    };
                    return Ok(Polled::Message(message));
                }
            }
        }
    }

    /// Number of bytes that have arrived and do not belong to a returned message.
    #[must_use]
    pub const fn buffered(&self) -> usize {
        self.buffer.len() - self.taken
    }

    /// Checks that the stream did not end inside a message. Call it after the last byte has been
    /// pushed and all messages have been polled.
    pub fn finish(&self) -> Result<(), StreamError> {
        if self.buffer.len() == self.taken { Ok(()) } else { Err(StreamError::Truncated) }
    }

    /// Removes a message from the buffer. Splits the buffer if the message fills most of it, which
    /// avoids copying a large one.
    fn take(&mut self, length: usize) -> Vec<u8> {
        if self.taken == 0 && length > self.buffer.len() / 2 {
            self.step = Step::Start;
            let rest = self.buffer.split_off(length);
            return std::mem::replace(&mut self.buffer, rest);
        }
        let message = self.buffer.get(self.taken..).and_then(|rest| rest.get(..length));
        let message = message.unwrap_or_default().to_vec();
        self.skip(length);
        message
    }

    fn skip(&mut self, length: usize) {
        self.step = Step::Start;
        self.taken += length;
        if self.taken == self.buffer.len() {
            self.drop_taken();
        }
    }

    fn drop_taken(&mut self) {
        self.buffer.drain(..std::mem::take(&mut self.taken));
    }
}

/// Bytes before the payload of an encrypted frame: the type and the length.
const FRAME_HEAD: usize = 5;

/// Returns the length of the label header once it has arrived, if the label is the expected one.
fn label_length(envelope: &Envelope, buffer: &[u8]) -> Result<Option<usize>, StreamError> {
    let whole = match buffer {
        [] | [kind::LABEL] => false,
        [kind::LABEL, length, rest @ ..] => rest.len() >= usize::from(*length),
        [..] => true,
    };
    if !whole {
        return Ok(None);
    }
    let rest = envelope.strip_label(buffer)?;
    Ok(Some(buffer.len() - rest.len()))
}

/// Detects the kind of the next message once enough bytes have arrived.
fn start(envelope: &Envelope, buffer: &[u8]) -> Result<Option<Step>, StreamError> {
    match buffer {
        [] => Ok(None),
        [kind::ENCRYPT, ..] if envelope.keyring.is_empty() => Err(StreamError::RemoteEncrypted),
        [kind::ENCRYPT, a, b, c, d, ..] => {
            let length = u32::from_be_bytes([*a, *b, *c, *d]) as usize;
            if length > MAX_FRAME {
                return Err(StreamError::FrameTooLong);
            }
            Ok(Some(Step::Frame { length }))
        }
        [kind::ENCRYPT, ..] => Ok(None),
        [..] if envelope.refuses_plaintext() => Err(StreamError::RemotePlaintext),
        [..] => Ok(Some(Step::Plain(Scan::new()))),
    }
}

fn open_frame(envelope: &Envelope, frame: &[u8]) -> Result<Vec<u8>, StreamError> {
    let (head, payload) = frame.split_at_checked(FRAME_HEAD).ok_or(StreamError::Truncated)?;
    let aad = Aad::new(head, envelope.label.as_bytes());
    let mut message = Vec::new();
    envelope.decrypt(payload, aad.as_slice(), &mut message)?;
    Ok(message)
}

/// A valid message.
enum Unpacked {
    /// The message was not compressed.
    Plain,
    /// The message was compressed; this is its decompressed form.
    Compressed(Vec<u8>),
}

impl Unpacked {
    fn into_owned(self, message: Vec<u8>) -> Vec<u8> {
        match self {
            Self::Plain => message,
            Self::Compressed(plain) => plain,
        }
    }
}

/// Validates a complete message, decompressing it if necessary. Returns `None` if the decompressed
/// message exceeds `most` bytes.
fn unpack(message: &[u8], most: usize) -> Result<Option<Unpacked>, StreamError> {
    let Some(body) = message.strip_prefix(&[kind::COMPRESS]) else {
        check(message, MAX_DECOMPRESSED)?;
        return Ok(Some(Unpacked::Plain));
    };
    let mut plain = Vec::new();
    match decompress(body, most, &mut plain) {
        Err(OpenError::DecompressedTooLong) if most < MAX_DECOMPRESSED => return Ok(None),
        result => result?,
    }
    check(&plain, message.len().saturating_mul(MAX_RATIO).saturating_add(ALLOWANCE))?;
    Ok(Some(Unpacked::Compressed(plain)))
}

/// Maximum compression ratio of a list of members. Real lists stay below 60 even if all members
/// have the same 512 bytes of meta, because the names differ.
const MAX_RATIO: usize = 100;
/// Less than the shortest record that a node sends, in bytes.
const MIN_RECORD: usize = 32;
/// Bytes that are always allowed, because small messages cost little.
const ALLOWANCE: usize = 64 << 10;

/// Validates a message, and rejects a push/pull that costs the receiver much more than its sender.
/// Application payloads may compress to any ratio.
fn check(message: &[u8], most_records: usize) -> Result<(), StreamError> {
    let StreamMessage::PushPull(view) = decode_stream(message)? else { return Ok(()) };
    let length = view.records.len();
    if length > most_records {
        return Err(OpenError::DecompressedTooLong.into());
    }
    if (view.nodes as usize).saturating_mul(MIN_RECORD) > length.saturating_add(ALLOWANCE) {
        return Err(DecodeError::Malformed.into());
    }
    Ok(())
}
