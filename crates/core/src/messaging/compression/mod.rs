//! The compression of typed messages, and the choice whether to compress one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use mingle_wire::memberlist;

use super::codec::is_name;
use super::error::{NotSent, catch_panic};
use super::payload::{Compressed, LZ4, Payload};
use crate::error::StartError;
use crate::history::member::Member;

/// The compression of requests, answers and published messages:
/// [`Builder::message_compression`](crate::Builder::message_compression).
///
/// The default is [`Lz4`], for messages of 4 KiB to 1 MiB.
///
/// ```
/// use mingle::Cluster;
/// use mingle::messaging::{Compression, Lz4};
///
/// let slow_link = Cluster::builder("a").message_compression(Compression::with(Lz4).min_size(256));
/// let fast_link = Cluster::builder("b").message_compression(Compression::off());
/// # slow_link.validate().and(fast_link.validate()).unwrap();
/// ```
///
/// A node compresses a message only if it knows that all receivers can decompress it, and if that
/// makes it shorter. Members may therefore have different settings.
///
/// | the message is compressed with | it can be read by |
/// |---|---|
/// | LZ4, and has at least 4 KiB | every member, even a future one that pulls a kept message |
/// | LZ4, and is shorter | members that run mingle 0.3 or newer |
/// | another compressor | members with the same one, which they announce in the tag `mingle.compressor` |
#[derive(Clone)]
#[must_use]
pub struct Compression {
    compressor: Option<Arc<dyn Compressor>>,
    min_size: usize,
}

/// A compression format for typed messages. [`Compression::with`] selects it.
///
/// ```
/// use std::io;
///
/// use mingle::Cluster;
/// use mingle::messaging::{Compression, Compressor};
///
/// /// Leaves out the zeros at the end of a message.
/// struct Trim;
///
/// impl Compressor for Trim {
///     fn name(&self) -> &str {
///         "trim"
///     }
///
///     fn compress(&self, plain: &[u8]) -> io::Result<Vec<u8>> {
///         let zeros = plain.iter().rev().take_while(|&&byte| byte == 0).count();
///         Ok(plain[..plain.len() - zeros].to_vec())
///     }
///
///     fn decompress(&self, compressed: &[u8], plain: &mut [u8]) -> io::Result<usize> {
///         let (start, zeros) =
///             plain.split_at_mut_checked(compressed.len()).ok_or(io::ErrorKind::InvalidData)?;
///         start.copy_from_slice(compressed);
///         zeros.fill(0);
///         Ok(plain.len())
///     }
/// }
///
/// let builder = Cluster::builder("a").message_compression(Compression::with(Trim));
/// # builder.validate().unwrap();
/// ```
///
/// The compressor runs in the task that sends or receives the message. If it fails or panics, only
/// that message fails.
pub trait Compressor: Send + Sync + 'static {
    /// Returns the name of the format, of 1 to 255 bytes. It must not change, and compressors with the
    /// same name must read each other's output.
    fn name(&self) -> &str;

    /// Compresses a message of at most 1 MiB.
    ///
    /// # Errors
    ///
    /// An error makes the call fail that sends the message.
    fn compress(&self, plain: &[u8]) -> io::Result<Vec<u8>>;

    /// Decompresses a message into `plain`, and returns the number of bytes that it wrote.
    ///
    /// `plain` has the length that the sender stated, at most 1 MiB. The node refuses the message if
    /// the result is another number. The bytes come from a peer, so do not trust the lengths in them.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are damaged, or if the message does not fit into `plain`.
    fn decompress(&self, compressed: &[u8], plain: &mut [u8]) -> io::Result<usize>;
}

/// The block format of LZ4. Every member can decompress it, whatever its own setting is.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lz4;

/// The raw format of Snappy. Needs the feature `snappy`.
#[cfg(feature = "snappy")]
#[derive(Clone, Copy, Debug, Default)]
pub struct Snappy;

/// The tag in which a member announces a compressor besides LZ4.
const TAG: &str = "mingle.compressor";
/// The default of the smallest size, and the least that mingle 0.2 decompresses. Shorter messages fit
/// into a few packets anyway.
const MIN_SIZE: usize = 4 << 10;
/// The longest message that is compressed. Longer ones would delay the other tasks of this thread.
const MAX_SIZE: usize = 1 << 20;

impl Compression {
    /// Compresses messages with this compressor.
    pub fn with(compressor: impl Compressor) -> Self {
        Self { compressor: Some(Arc::new(compressor)), min_size: MIN_SIZE }
    }

    /// Sends all messages uncompressed. The node still reads LZ4 from others.
    pub const fn off() -> Self {
        Self { compressor: None, min_size: MIN_SIZE }
    }

    /// Sets the length of the shortest message that is compressed, in bytes. Default: 4 KiB. It can be
    /// at most 1 MiB, because longer messages are never compressed.
    pub const fn min_size(mut self, bytes: usize) -> Self {
        self.min_size = bytes;
        self
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        if self.min_size > MAX_SIZE {
            return Err(StartError::CompressionSize { size: self.min_size, high: MAX_SIZE });
        }
        match self.name() {
            Some(name) if !is_name(name) => Err(StartError::CompressorName { name: name.into() }),
            _ => Ok(()),
        }
    }

    /// Makes the tags of this node say which compressor it has.
    pub(crate) fn announce(&self, tags: &mut BTreeMap<String, String>) {
        match self.name().filter(|&name| name != LZ4) {
            Some(name) => tags.insert(TAG.to_owned(), name.to_owned()),
            None => tags.remove(TAG),
        };
    }

    fn name(&self) -> Option<&str> {
        self.compressor.as_deref().map(Compressor::name)
    }

    /// Compresses a message if all its receivers can read the result. `None` stands for a receiver
    /// that this node does not know.
    pub(super) fn pack(
        &self,
        payload: Payload,
        receivers: impl IntoIterator<Item = Option<Arc<Member>>>,
    ) -> Result<Payload, NotSent> {
        let length = payload.bytes.len();
        let is_in_range = (self.min_size.max(1)..=MAX_SIZE).contains(&length);
        let Some(compressor) = self.compressor.as_deref().filter(|_| is_in_range) else {
            return Ok(payload);
        };
        let name = compressor.name();
        let is_universal = name == LZ4 && length >= MIN_SIZE;
        let has_it = |member: Option<Arc<Member>>| member.is_some_and(|it| reads(&it, name));
        if !is_universal && !receivers.into_iter().all(has_it) {
            return Ok(payload);
        }
        let bytes = run(name, || compressor.compress(&payload.bytes));
        let bytes = bytes.map_err(|reason| NotSent::Encoding { reason: reason.into() })?;
        let packed = payload.with_compressed(name, bytes);
        Ok(if packed.bytes.len() < length { packed } else { payload })
    }

    /// Decompresses a message that has arrived.
    pub(super) fn unpack(&self, payload: Payload) -> Result<Payload, String> {
        let Some(Compressed { compressor: name, length, bytes }) = payload.compressed()? else {
            return Ok(payload);
        };
        if length > MAX_SIZE {
            return Err(format!(
                "it claims {length} bytes after decompression, and at most {MAX_SIZE} are allowed"
            ));
        }
        let compressor = match self.compressor.as_deref() {
            Some(own) if own.name() == name => own,
            _ if name == LZ4 => &Lz4,
            _ => {
                return Err(format!("the receiver lacks the compressor `{}`", name.escape_debug()));
            }
        };
        let mut plain = vec![0; length];
        let written = run(name, || compressor.decompress(bytes, &mut plain))?;
        if written != length {
            return Err(format!(
                "the compressor `{name}` returned {written} bytes instead of {length}"
            ));
        }
        Ok(payload.with_decompressed(plain))
    }
}

/// Returns `true` if a member decompresses messages of any length in this format.
fn reads(member: &Member, compressor: &str) -> bool {
    let is_announced =
        || memberlist::tags::decode(member.meta()).get(TAG).is_some_and(|name| name == compressor);
    member.versions().dialect() >= Some(2) && (compressor == LZ4 || is_announced())
}

/// Calls a compressor, and describes its error or its panic.
fn run<T>(name: &str, work: impl FnOnce() -> io::Result<T>) -> Result<T, String> {
    let failed = |error| format!("the compressor `{name}` failed: {error}");
    catch_panic("compressor", name, || work().map_err(failed))
}

impl Default for Compression {
    fn default() -> Self {
        Self::with(Lz4)
    }
}

impl fmt::Debug for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compression")
            .field("compressor", &self.name())
            .field("min_size", &self.min_size)
            .finish()
    }
}

impl Compressor for Lz4 {
    fn name(&self) -> &str {
        LZ4
    }

    fn compress(&self, plain: &[u8]) -> io::Result<Vec<u8>> {
        Ok(lz4_flex::block::compress(plain))
    }

    fn decompress(&self, compressed: &[u8], plain: &mut [u8]) -> io::Result<usize> {
        lz4_flex::block::decompress_into(compressed, plain).map_err(io::Error::other)
    }
}

#[cfg(feature = "snappy")]
impl Compressor for Snappy {
    fn name(&self) -> &str {
        "snappy"
    }

    fn compress(&self, plain: &[u8]) -> io::Result<Vec<u8>> {
        Ok(snap::raw::Encoder::new().compress_vec(plain)?)
    }

    fn decompress(&self, compressed: &[u8], plain: &mut [u8]) -> io::Result<usize> {
        Ok(snap::raw::Decoder::new().decompress(compressed, plain)?)
    }
}

#[cfg(test)]
mod tests;
