//! Converts tags to a serde value.

use std::collections::{BTreeMap, btree_map};
use std::fmt::Display;
use std::time::{Duration, SystemTime};

use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, MapAccess, Visitor};
use serde::forward_to_deserialize_any;

use super::write::unsupported;
use super::{RESERVED, TagValue};
use crate::error::MetadataError;

type Result<T> = std::result::Result<T, MetadataError>;

pub(super) fn from_tags<T: DeserializeOwned>(mut tags: BTreeMap<String, String>) -> Result<T> {
    tags.retain(|name, _| !name.starts_with(RESERVED));
    T::deserialize(Tags { rest: tags.into_iter(), current: Default::default() })
}

impl de::Error for MetadataError {
    /// Escapes the message, because it may contain a tag of a peer. Its own quotes stay readable.
    fn custom<T: Display>(message: T) -> Self {
        Self::new(
            message
                .to_string()
                .escape_debug()
                .to_string()
                .replace("\\\"", "\"")
                .replace("\\'", "'"),
        )
    }

    fn missing_field(field: &'static str) -> Self {
        Self::new("the member has no such tag").in_field(field)
    }

    fn unknown_field(field: &str, _: &'static [&'static str]) -> Self {
        Self::new("the member has this tag, but the type denies unknown fields").in_field(field)
    }

    fn unknown_variant(variant: &str, expected: &'static [&'static str]) -> Self {
        Self::new(format!("{variant:?} is not one of {}", expected.join(", ")))
    }
}

/// All tags of a member, as a map.
struct Tags {
    rest: btree_map::IntoIter<String, String>,
    /// The name and the text of the tag that is being read.
    current: (String, String),
}

impl<'de> Deserializer<'de> for Tags {
    type Error = MetadataError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_map(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

impl<'de> MapAccess<'de> for Tags {
    type Error = MetadataError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        let Some(tag) = self.rest.next() else { return Ok(None) };
        self.current = tag;
        let (name, _) = &self.current;
        seed.deserialize(Text(name)).map(Some).map_err(|error| error.in_field(name))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        let (name, text) = &self.current;
        seed.deserialize(Text(text)).map_err(|error| error.in_field(name))
    }
}

/// The text of one tag.
struct Text<'a>(&'a str);

impl Text<'_> {
    fn parse<T: TagValue>(&self) -> Result<T> {
        let invalid = || MetadataError::new(format!("{:?} is not {}", self.0, T::KIND));
        T::of_tag(self.0).ok_or_else(invalid)
    }
}

macro_rules! tag_values {
    ($($method:ident $visit:ident),+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.parse()?)
        }
    )+};
}

impl<'de> Deserializer<'de> for Text<'_> {
    type Error = MetadataError;

    tag_values!(deserialize_bool visit_bool, deserialize_f32 visit_f32, deserialize_f64 visit_f64);
    tag_values!(deserialize_u8 visit_u8, deserialize_u16 visit_u16, deserialize_u32 visit_u32);
    tag_values!(deserialize_i8 visit_i8, deserialize_i16 visit_i16, deserialize_i32 visit_i32);
    tag_values!(deserialize_u64 visit_u64, deserialize_u128 visit_u128);
    tag_values!(deserialize_i64 visit_i64, deserialize_i128 visit_i128);

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_str(self.0)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    /// Accepts a variant in any case and with spaces around it, because people set tags too.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        let exact = variants.iter().find(|variant| **variant == self.0);
        let similar = || variants.iter().find(|it| it.eq_ignore_ascii_case(self.0.trim()));
        visitor.visit_enum(StrDeserializer::new(exact.or_else(similar).unwrap_or(&self.0)))
    }

    /// Reads durations and times, which serde expects as structs of seconds and nanoseconds.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        let duration: Duration = match (name, fields) {
            ("Duration", ["secs", "nanos"]) => self.parse()?,
            ("SystemTime", ["secs_since_epoch", "nanos_since_epoch"]) => {
                let since = self.parse::<SystemTime>()?.duration_since(SystemTime::UNIX_EPOCH);
                since.map_err(<MetadataError as de::Error>::custom)?
            }
            _ => return self.deserialize_map(visitor),
        };
        let parts = [duration.as_secs(), duration.subsec_nanos().into()];
        visitor.visit_seq(SeqDeserializer::new(parts.into_iter()))
    }

    fn deserialize_map<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        Err(unsupported("a nested struct or map"))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        Err(unsupported("a list"))
    }

    forward_to_deserialize_any! {
        char str string bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}
