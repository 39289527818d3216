//! The codecs of typed messages: those for serde, and those of programs.

use std::convert::Infallible;
use std::io;
use std::marker::PhantomData;

use bytes::Bytes;
use mingle_wire::MAX_NAME;
use postcard::{DecodeError, DeserializerError, SerializerError, UnexpectedEnd};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::{NotSent, catch_panic};
use super::payload::{Format, JSON, MESSAGE_PACK, POSTCARD, Payload, RAW};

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

/// An encoding that a program supplies for values of type `T`.
///
/// A type names its codec in [`CodecMessage`](super::CodecMessage) or
/// [`CodecRequest`](super::CodecRequest), and then works like any other message. This codec encodes
/// all types of the crate `prost`:
///
/// ```
/// use std::io;
///
/// use bytes::Bytes;
/// use mingle::Cluster;
/// use mingle::messaging::{CodecRequest, CustomCodec};
///
/// struct Protobuf;
///
/// impl<T: prost::Message + Default> CustomCodec<T> for Protobuf {
///     const NAME: &'static str = "protobuf";
///
///     fn encode(value: &T) -> io::Result<Vec<u8>> {
///         Ok(value.encode_to_vec())
///     }
///
///     fn decode(bytes: Bytes) -> io::Result<T> {
///         T::decode(bytes).map_err(io::Error::other)
///     }
/// }
///
/// #[derive(prost::Message)]
/// struct PriceOf {
///     #[prost(string, tag = "1")]
///     item: String,
/// }
///
/// impl CodecRequest for PriceOf {
///     const NAME: &'static str = "price";
///     type Response = u64;
///     type Codec = Protobuf;
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let shop = Cluster::builder("shop").bind("127.0.0.1:0").start().await?;
/// let mut requests = shop.requests::<PriceOf>();
/// tokio::spawn(async move {
///     while let Some(request) = requests.next().await {
///         request.respond(if request.item == "apple" { &30 } else { &100 }).ok();
///     }
/// });
/// assert_eq!(shop.request("shop", &PriceOf { item: "apple".to_owned() }).await?, 30);
/// # Ok(())
/// # }
/// ```
///
/// The codec runs in the task that sends or receives the message. If it fails or panics, only that
/// message fails. Both sides need mingle 0.3 or newer.
pub trait CustomCodec<T> {
    /// The name of the format, of 1 to 255 bytes. Each message carries it, and a receiver whose codec
    /// has another name refuses the message.
    const NAME: &'static str;

    /// Encodes a value.
    ///
    /// # Errors
    ///
    /// Fails if the format cannot express the value.
    fn encode(value: &T) -> io::Result<Vec<u8>>;

    /// Decodes a value. The bytes come from a peer, so do not trust the lengths in them.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not such a value.
    fn decode(bytes: Bytes) -> io::Result<T>;

    #[doc(hidden)]
    fn encode_payload(value: &T) -> Result<Payload, String> {
        const { assert!(is_name(Self::NAME), "the name of a codec must have 1 to 255 bytes") };
        Ok(Payload::custom(Self::NAME, Self::encode(value).map_err(text)?))
    }

    #[doc(hidden)]
    fn decode_payload(payload: Payload) -> Result<T, String> {
        match payload.format()? {
            Format::Custom(name) if name == Self::NAME => {
                Self::decode(payload.into_value()?).map_err(text)
            }
            other => Err(mismatch(other, Self::NAME)),
        }
    }
}

/// Encodes a value, and turns a panic of the codec into an error.
pub(crate) fn encode<C: CustomCodec<T>, T>(value: &T) -> Result<Payload, String> {
    catch_panic("codec", C::NAME, || C::encode_payload(value))
}

/// Decodes a payload that is not compressed, and turns a panic of the codec into an error.
pub(crate) fn decode<C: CustomCodec<T>, T>(payload: Payload) -> Result<T, String> {
    catch_panic("codec", C::NAME, || C::decode_payload(payload))
}

fn mismatch(sent: Format<'_>, expected: &str) -> String {
    format!("the sender used {sent}, but the receiver uses the codec `{expected}`")
}

/// The codec of the types that use serde. It writes the [`Codec`] that `K` chooses, and reads all.
pub struct Serde<K>(PhantomData<K>);

/// A [`Codec`] as a type.
pub trait Choice {
    /// The chosen codec.
    const CODEC: Codec;
}

impl<K: Choice, T: Serialize + DeserializeOwned> CustomCodec<T> for Serde<K> {
    const NAME: &'static str = Format::name_of(K::CODEC.number());

    fn encode(value: &T) -> io::Result<Vec<u8>> {
        K::CODEC.serialize(value).map_err(io::Error::other)
    }

    fn decode(bytes: Bytes) -> io::Result<T> {
        deserialize(K::CODEC.number(), &bytes).map_err(io::Error::other)
    }

    fn encode_payload(value: &T) -> Result<Payload, String> {
        Ok(Payload::built_in(K::CODEC.number(), K::CODEC.serialize(value)?.into()))
    }

    fn decode_payload(payload: Payload) -> Result<T, String> {
        match payload.format()? {
            Format::BuiltIn(number) if number != RAW => deserialize(number, &payload.bytes),
            other => Err(mismatch(other, <Self as CustomCodec<T>>::NAME)),
        }
    }
}

/// The codec of mingle's own messages. Its receivers decode no other one, so the other codecs are not
/// compiled for these types.
#[doc(hidden)]
pub struct OnlyPostcard;

impl<T: Serialize + DeserializeOwned> CustomCodec<T> for OnlyPostcard {
    const NAME: &'static str = Format::name_of(POSTCARD);

    fn encode(value: &T) -> io::Result<Vec<u8>> {
        postcard::to_vec(value).map_err(|error| io::Error::other(unencodable(&error)))
    }

    fn decode(bytes: Bytes) -> io::Result<T> {
        from_postcard(&bytes).map_err(io::Error::other)
    }

    fn encode_payload(value: &T) -> Result<Payload, String> {
        Ok(Payload::built_in(POSTCARD, Self::encode(value).map_err(text)?.into()))
    }

    fn decode_payload(payload: Payload) -> Result<T, String> {
        match payload.format()? {
            Format::BuiltIn(POSTCARD) => from_postcard(&payload.bytes),
            other => Err(mismatch(other, <Self as CustomCodec<T>>::NAME)),
        }
    }
}

impl Codec {
    pub(crate) const fn number(self) -> u8 {
        match self {
            Self::Postcard => POSTCARD,
            #[cfg(feature = "messagepack")]
            Self::MessagePack => MESSAGE_PACK,
            #[cfg(feature = "json")]
            Self::Json => JSON,
        }
    }

    pub(crate) fn serialize<T: Serialize>(self, value: &T) -> Result<Vec<u8>, String> {
        match self {
            Self::Postcard => postcard::to_vec(value).map_err(|error| unencodable(&error).into()),
            #[cfg(feature = "messagepack")]
            Self::MessagePack => rmp_serde::to_vec_named(value).map_err(text),
            #[cfg(feature = "json")]
            Self::Json => serde_json::to_vec(value).map_err(text),
        }
    }
}

pub(crate) fn deserialize<T: DeserializeOwned>(codec: u8, bytes: &[u8]) -> Result<T, String> {
    match codec {
        POSTCARD => from_postcard(bytes),
        #[cfg(feature = "messagepack")]
        MESSAGE_PACK => rmp_serde::from_slice(bytes).map_err(text),
        #[cfg(feature = "json")]
        JSON => serde_json::from_slice(bytes).map_err(text),
        #[cfg(not(feature = "messagepack"))]
        MESSAGE_PACK => Err(missing("messagepack")),
        #[cfg(not(feature = "json"))]
        JSON => Err(missing("json")),
        codec => Err(format!("its encoding {codec} is unknown; update mingle")),
    }
}

fn from_postcard<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match postcard::take_from_bytes(bytes).map_err(|error| undecodable(&error))? {
        (value, []) => Ok(value),
        (_, rest) => Err(format!("{} bytes are left over", rest.len())),
    }
}

// Postcard's errors only display the name of their variant.

fn unencodable(error: &SerializerError<Infallible, Infallible>) -> &'static str {
    match error {
        SerializerError::SeqLengthUnknown => "postcard needs the length of each sequence and map",
        _ => "its implementation of `Serialize` failed",
    }
}

fn undecodable(error: &DeserializerError<UnexpectedEnd, Infallible>) -> &'static str {
    match error {
        DeserializerError::Decode(DecodeError::Pop(_)) => "unexpected end of buffer",
        DeserializerError::UnsupportedDeserAny
        | DeserializerError::UnsupportedDeserIdent
        | DeserializerError::UnsupportedDeserIgnoredAny => {
            "the type needs a codec that describes its fields, such as JSON or MessagePack"
        }
        _ => "a value does not fit the type of its field",
    }
}

/// Checks the name of a message or of a stream.
pub(crate) fn check_name(name: &str) -> Result<(), NotSent> {
    if is_name(name) { Ok(()) } else { Err(NotSent::Name { name: name.into() }) }
}

pub(super) const fn is_name(name: &str) -> bool {
    !name.is_empty() && name.len() <= MAX_NAME
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes errors by value")]
fn text(error: impl ToString) -> String {
    error.to_string()
}

#[cfg(not(all(feature = "messagepack", feature = "json")))]
fn missing(feature: &str) -> String {
    format!("its encoding needs the feature `{feature}` of mingle here")
}
