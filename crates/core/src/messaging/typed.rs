//! The traits that make a type a message or a request.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::codec::{self, Choice, Codec, CustomCodec, Serde};
use super::payload::Payload;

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

/// A message type with any codec, even without serde. [`CustomCodec`] has an example.
///
/// Each [`TypedMessage`] implements this trait already.
#[diagnostic::on_unimplemented(
    note = "implement `mingle::TypedMessage` for serde, or `CodecMessage` for another codec"
)]
pub trait CodecMessage: Sized + Send + 'static {
    /// The name of the message, at most 255 bytes.
    const NAME: &'static str;
    /// The encoding of the message.
    type Codec: CustomCodec<Self>;
}

impl<M: TypedMessage> CodecMessage for M {
    const NAME: &'static str = <M as TypedMessage>::NAME;
    type Codec = Serde<OfMessage<M>>;
}

/// A request type with any codec, even without serde. [`CustomCodec`] has an example.
///
/// Each [`Request`] implements this trait already.
#[diagnostic::on_unimplemented(
    note = "implement `mingle::Request` for serde, or `CodecRequest` for another codec"
)]
pub trait CodecRequest: Sized + Send + 'static {
    /// The name of the request, at most 255 bytes.
    const NAME: &'static str;
    /// The answer.
    type Response: Send + 'static;
    /// The encoding of the request and of its answer.
    type Codec: CustomCodec<Self> + CustomCodec<Self::Response>;
}

impl<R: Request> CodecRequest for R {
    const NAME: &'static str = <R as Request>::NAME;
    type Response = <R as Request>::Response;
    type Codec = Serde<OfRequest<R>>;
}

/// Chooses [`TypedMessage::CODEC`].
pub struct OfMessage<M>(M);

impl<M: TypedMessage> Choice for OfMessage<M> {
    const CODEC: Codec = M::CODEC;
}

/// Chooses [`Request::CODEC`].
pub struct OfRequest<R>(R);

impl<R: Request> Choice for OfRequest<R> {
    const CODEC: Codec = R::CODEC;
}

/// Raw bytes, for programs that encode their messages themselves: [`crate::Cluster::raw`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Raw(pub Bytes);

/// A request and its answer: any [`Request`] or [`CodecRequest`], or [`Raw`] bytes. Programs do not
/// implement this trait.
pub trait Exchange: Send + 'static {
    /// The request.
    type Question: Send + 'static;
    /// The answer.
    type Answer: Send + 'static;

    #[doc(hidden)]
    fn decode_question(payload: Payload) -> Result<Self::Question, String>;
    #[doc(hidden)]
    fn encode_answer(answer: &Self::Answer) -> Result<Payload, String>;
    #[doc(hidden)]
    fn decode_answer(payload: Payload) -> Result<Self::Answer, String>;
}

impl<R: CodecRequest> Exchange for R {
    type Question = R;
    type Answer = R::Response;

    fn decode_question(payload: Payload) -> Result<Self, String> {
        codec::decode::<R::Codec, R>(payload)
    }

    fn encode_answer(answer: &R::Response) -> Result<Payload, String> {
        codec::encode::<R::Codec, R::Response>(answer)
    }

    fn decode_answer(payload: Payload) -> Result<R::Response, String> {
        codec::decode::<R::Codec, R::Response>(payload)
    }
}

impl Exchange for Raw {
    type Question = Self;
    type Answer = Self;

    fn decode_question(payload: Payload) -> Result<Self, String> {
        Self::decode_content(payload)
    }

    fn encode_answer(answer: &Self) -> Result<Payload, String> {
        Ok(Payload::raw(answer.0.clone()))
    }

    fn decode_answer(payload: Payload) -> Result<Self, String> {
        Self::decode_content(payload)
    }
}

/// A published message: any [`TypedMessage`] or [`CodecMessage`], or [`Raw`] bytes. Programs do not
/// implement this trait.
pub trait Content: Sized + Send + 'static {
    #[doc(hidden)]
    fn decode_content(payload: Payload) -> Result<Self, String>;
}

impl<M: CodecMessage> Content for M {
    fn decode_content(payload: Payload) -> Result<Self, String> {
        codec::decode::<M::Codec, M>(payload)
    }
}

impl Content for Raw {
    fn decode_content(payload: Payload) -> Result<Self, String> {
        payload.into_value().map(Self)
    }
}
