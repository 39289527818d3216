//! The encoding of typed messages.

use std::ops::RangeInclusive;

use bytes::Bytes;
use mingle_messaging::MAX_MESSAGE;
use mingle_wire::MAX_NAME;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::NotSent;

/// A message type with a name. Subscribers choose messages by their name, so it must be the same in
/// all programs of the cluster.
///
/// ```
/// use mingle::TypedMessage;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Reload {
///     path: String,
/// }
///
/// impl TypedMessage for Reload {
///     const NAME: &'static str = "reload";
/// }
/// ```
pub trait TypedMessage: Serialize + DeserializeOwned + Send + 'static {
    /// The name of the message, at most 255 bytes.
    const NAME: &'static str;
    /// The encoding of the message.
    const CODEC: Codec = Codec::Postcard;
}

/// A message type that has an answer.
///
/// ```
/// use mingle::Request;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct PriceOf {
///     item: String,
/// }
///
/// impl Request for PriceOf {
///     const NAME: &'static str = "price";
///     type Response = u64;
/// }
/// ```
pub trait Request: Serialize + DeserializeOwned + Send + 'static {
    /// The name of the request, at most 255 bytes.
    const NAME: &'static str;
    /// The answer.
    type Response: Serialize + DeserializeOwned + Send + 'static;
    /// The encoding of the request and of its answer.
    const CODEC: Codec = Codec::Postcard;
}

/// Raw bytes, for programs that encode their messages themselves: [`crate::Cluster::raw`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Raw(pub Bytes);

/// A request and its answer: any [`Request`], or [`Raw`] bytes. Programs do not implement this trait.
pub trait Exchange: Send + 'static {
    /// The request.
    type Question: Send + 'static;
    /// The answer.
    type Answer: Send + 'static;

    #[doc(hidden)]
    fn decode_question(payload: &Payload) -> Result<Self::Question, String>;
    #[doc(hidden)]
    fn encode_answer(answer: &Self::Answer) -> Result<Payload, String>;
    #[doc(hidden)]
    fn decode_answer(payload: &Payload) -> Result<Self::Answer, String>;
}

impl<R: Request> Exchange for R {
    type Question = R;
    type Answer = R::Response;

    fn decode_question(payload: &Payload) -> Result<Self, String> {
        payload.decode()
    }

    fn encode_answer(answer: &R::Response) -> Result<Payload, String> {
        Payload::of(R::CODEC, answer)
    }

    fn decode_answer(payload: &Payload) -> Result<R::Response, String> {
        payload.decode()
    }
}

impl Exchange for Raw {
    type Question = Self;
    type Answer = Self;

    fn decode_question(payload: &Payload) -> Result<Self, String> {
        Ok(Self(payload.bytes.clone()))
    }

    fn encode_answer(answer: &Self) -> Result<Payload, String> {
        Ok(Payload::raw(answer.0.clone()))
    }

    fn decode_answer(payload: &Payload) -> Result<Self, String> {
        Ok(Self(payload.bytes.clone()))
    }
}

/// A published message: any [`TypedMessage`], or [`Raw`] bytes. Programs do not implement this trait.
pub trait Content: Sized + Send + 'static {
    #[doc(hidden)]
    fn decode_content(payload: &Payload) -> Result<Self, String>;
}

impl<M: TypedMessage> Content for M {
    fn decode_content(payload: &Payload) -> Result<Self, String> {
        payload.decode()
    }
}

impl Content for Raw {
    fn decode_content(payload: &Payload) -> Result<Self, String> {
        Ok(Self(payload.bytes.clone()))
    }
}

/// The encoding of a message. Each message says which one it has, so a receiver can read all those
/// that it was compiled with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Codec {
    /// Small and fast. Both sides need the same fields in the same order.
    #[default]
    Postcard,
    /// Has the names of fields, so that programs can add some. Needs the feature `messagepack`.
    #[cfg(feature = "messagepack")]
    MessagePack,
    /// Text that people can read. Needs the feature `json`.
    #[cfg(feature = "json")]
    Json,
}

/// The number of each codec in messages. 0 means raw bytes.
pub(crate) const RAW: u8 = 0;
const POSTCARD: u8 = 1;
const MESSAGE_PACK: u8 = 2;
const JSON: u8 = 3;

/// The bytes of a message, and their encoding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    pub(crate) codec: u8,
    /// The number of bytes after decompression; 0 if they are not compressed.
    pub(crate) plain: u32,
    pub(crate) bytes: Bytes,
}

/// The lengths of messages that are compressed. Shorter ones fit into a few packets anyway, and
/// longer ones would delay the other tasks of this thread.
const COMPRESSED: RangeInclusive<usize> = 4 << 10..=1 << 20;

impl Payload {
    /// Encodes a value.
    pub(crate) fn of<T: Serialize>(codec: Codec, value: &T) -> Result<Self, String> {
        let (codec, bytes) = match codec {
            Codec::Postcard => (POSTCARD, postcard::to_stdvec(value).map_err(text)?),
            #[cfg(feature = "messagepack")]
            Codec::MessagePack => (MESSAGE_PACK, rmp_serde::to_vec_named(value).map_err(text)?),
            #[cfg(feature = "json")]
            Codec::Json => (JSON, serde_json::to_vec(value).map_err(text)?),
        };
        Ok(Self { codec, plain: 0, bytes: bytes.into() })
    }

    pub(crate) fn raw(bytes: Bytes) -> Self {
        Self { codec: RAW, plain: 0, bytes }
    }

    /// Decodes the value. It must be unpacked.
    pub(crate) fn decode<T: DeserializeOwned>(&self) -> Result<T, String> {
        match self.codec {
            POSTCARD => match postcard::take_from_bytes(&self.bytes).map_err(text)? {
                (value, []) => Ok(value),
                (_, rest) => Err(format!("{} bytes are left over", rest.len())),
            },
            #[cfg(feature = "messagepack")]
            MESSAGE_PACK => rmp_serde::from_slice(&self.bytes).map_err(text),
            #[cfg(feature = "json")]
            JSON => serde_json::from_slice(&self.bytes).map_err(text),
            RAW => Err("it has raw bytes, and not a value".to_owned()),
            #[cfg(not(feature = "messagepack"))]
            MESSAGE_PACK => Err(missing("messagepack")),
            #[cfg(not(feature = "json"))]
            JSON => Err(missing("json")),
            codec => Err(format!("its encoding {codec} is unknown; update mingle")),
        }
    }

    /// Compresses the bytes if that makes them shorter.
    ///
    /// # Errors
    ///
    /// Fails if they are too long for a message.
    pub(crate) fn pack(self) -> Result<Self, NotSent> {
        let (length, limit) = (self.bytes.len(), MAX_MESSAGE);
        if length > limit {
            return Err(NotSent::TooLong { length, limit });
        }
        if !COMPRESSED.contains(&length) {
            return Ok(self);
        }
        let bytes = lz4_flex::block::compress(&self.bytes);
        let plain = u32::try_from(length).unwrap_or_default();
        Ok(if bytes.len() < length { Self { plain, bytes: bytes.into(), ..self } } else { self })
    }

    /// Decompresses the bytes of a message that has arrived.
    ///
    /// # Errors
    ///
    /// Fails if they are damaged, or claim to be more than they can be.
    pub(crate) fn unpack(self) -> Result<Self, String> {
        let plain = self.plain as usize;
        if plain == 0 {
            return Ok(self);
        }
        if !COMPRESSED.contains(&plain) {
            return Err(format!("{plain} bytes are never compressed"));
        }
        let bytes = lz4_flex::block::decompress(&self.bytes, plain).map_err(text)?;
        Ok(Self { plain: 0, bytes: bytes.into(), ..self })
    }
}

/// Checks the name of a message or of a stream.
pub(crate) fn check_name(name: &str) -> Result<(), NotSent> {
    let is_valid = (1..=MAX_NAME).contains(&name.len());
    if is_valid { Ok(()) } else { Err(NotSent::Name { name: name.into() }) }
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes errors by value")]
fn text(error: impl ToString) -> String {
    error.to_string()
}

#[cfg(not(all(feature = "messagepack", feature = "json")))]
fn missing(feature: &str) -> String {
    format!("its encoding needs the feature `{feature}` of mingle here")
}
