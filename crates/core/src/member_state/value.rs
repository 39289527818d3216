//! The value of a key, as bytes or as a serde type.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Error;
use crate::messaging::Codec;
use crate::messaging::codec::deserialize;

/// The bytes of a key. It is cheap to clone, and converts from strings and byte slices.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Value(Arc<[u8]>);

impl Value {
    /// Serialises a value with postcard, which needs the same fields on both sides.
    ///
    /// # Errors
    ///
    /// Fails if postcard cannot express the value.
    pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Self, Error> {
        Self::encode_with(Codec::Postcard, value)
    }

    /// Serialises a value with this codec. The first byte of the result names the codec.
    ///
    /// # Errors
    ///
    /// Fails if the codec cannot express the value.
    pub fn encode_with<T: Serialize + ?Sized>(codec: Codec, value: &T) -> Result<Self, Error> {
        let bytes = codec.serialize(&value).map_err(Error::Encode)?;
        Ok(Self([codec.number()].into_iter().chain(bytes).collect()))
    }

    /// Deserialises the result of [`Value::encode`] or [`Value::encode_with`].
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not a value of this type.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, Error> {
        match self.split_first() {
            Some((&codec, bytes)) if codec < b' ' => {
                deserialize(codec, bytes).map_err(Error::Decode)
            }
            Some(_) | None => Err(Error::Decode("it contains plain bytes".to_owned())),
        }
    }

    /// Returns the bytes as text, if they are UTF-8.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        str::from_utf8(self).ok()
    }
}

impl Deref for Value {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl<T: AsRef<[u8]>> From<T> for Value {
    fn from(bytes: T) -> Self {
        Self(bytes.as_ref().into())
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}
