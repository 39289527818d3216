//! Converts a serde value to tags.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, SystemTime};

use serde::ser::{self, Impossible, Serialize, SerializeMap, SerializeStruct, Serializer};

use super::{RESERVED, TagValue};
use crate::error::MetadataError;

type Result<T> = std::result::Result<T, MetadataError>;

/// The fields of a value by name, each with its text; `None` for a field without a tag.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields(BTreeMap<String, Option<String>>);

impl Fields {
    /// Converts a struct or a map.
    pub(crate) fn of(value: &impl Serialize) -> Result<Self> {
        match value.serialize(Converter)? {
            Converted::Fields(fields) => Ok(fields),
            Converted::Text(_) => Err(unsupported("a single value")),
        }
    }

    /// Replaces the tags of the `earlier` value by these fields, and keeps all other tags.
    pub(crate) fn replace(&self, earlier: &Self, tags: &mut BTreeMap<String, String>) {
        tags.retain(|name, _| !earlier.0.contains_key(name) && !self.0.contains_key(name));
        tags.extend(self.0.iter().filter_map(|(name, text)| Some((name.clone(), text.clone()?))));
    }

    fn insert(&mut self, name: &str, value: &(impl Serialize + ?Sized)) -> Result<()> {
        let text = if name.starts_with(RESERVED) {
            Err(MetadataError::new(format!("names that begin with {RESERVED:?} are reserved")))
        } else {
            text_of(value)
        };
        self.0.insert(name.to_owned(), text.map_err(|error| error.in_field(name))?);
        Ok(())
    }

    /// Returns the duration in serde's two fields for seconds and nanoseconds.
    fn duration(&self, seconds: &str, nanos: &str) -> Option<Duration> {
        let number = |name: &str| self.0.get(name)?.as_deref()?.parse::<u64>().ok();
        Duration::from_secs(number(seconds)?).checked_add(Duration::from_nanos(number(nanos)?))
    }
}

fn text_of(value: &(impl Serialize + ?Sized)) -> Result<Option<String>> {
    match value.serialize(Converter)? {
        Converted::Text(text) => Ok(text),
        Converted::Fields(_) => Err(unsupported("a nested struct or map")),
    }
}

/// Returns the error for a shape that tags do not have.
pub(super) fn unsupported(shape: &str) -> MetadataError {
    MetadataError::new(format!(
        "{shape} does not fit; use a struct whose fields are text, numbers, booleans, durations, \
         times or enums without data"
    ))
}

impl ser::Error for MetadataError {
    fn custom<T: Display>(message: T) -> Self {
        Self::new(message.to_string())
    }
}

enum Converted {
    /// The content of one tag.
    Text(Option<String>),
    Fields(Fields),
}

fn text(text: String) -> Result<Converted> {
    Ok(Converted::Text(Some(text)))
}

struct Converter;

type Never = Impossible<Converted, MetadataError>;

macro_rules! tag_values {
    ($($method:ident $type:ty),+) => {$(
        fn $method(self, value: $type) -> Result<Converted> {
            text(value.to_tag())
        }
    )+};
}

impl Serializer for Converter {
    type Ok = Converted;
    type Error = MetadataError;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Collector;
    type SerializeStruct = Collector;
    type SerializeStructVariant = Never;

    tag_values!(serialize_bool bool, serialize_f32 f32, serialize_f64 f64);
    tag_values!(serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64);
    tag_values!(serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64);
    tag_values!(serialize_u128 u128, serialize_i128 i128);

    fn serialize_char(self, value: char) -> Result<Converted> {
        text(value.into())
    }

    fn serialize_str(self, value: &str) -> Result<Converted> {
        text(value.to_owned())
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result<Converted> {
        text(variant.to_owned())
    }

    fn serialize_none(self) -> Result<Converted> {
        Ok(Converted::Text(None))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Converted> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &str,
        value: &T,
    ) -> Result<Converted> {
        value.serialize(self)
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Collector> {
        Ok(Collector { name, ..Collector::default() })
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Collector> {
        Ok(Collector::default())
    }

    fn serialize_bytes(self, _: &[u8]) -> Result<Converted> {
        Err(unsupported("a list"))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Never> {
        Err(unsupported("a list"))
    }

    fn serialize_tuple(self, _: usize) -> Result<Never> {
        Err(unsupported("a tuple or array"))
    }

    fn serialize_tuple_struct(self, _: &str, length: usize) -> Result<Never> {
        self.serialize_tuple(length)
    }

    fn serialize_unit(self) -> Result<Converted> {
        Err(unsupported("a type without a value"))
    }

    fn serialize_unit_struct(self, _: &str) -> Result<Converted> {
        self.serialize_unit()
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        _: &str,
        _: &T,
    ) -> Result<Converted> {
        Err(unsupported("an enum with data"))
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, _: &str, _: usize) -> Result<Never> {
        Err(unsupported("an enum with data"))
    }

    fn serialize_struct_variant(self, _: &str, _: u32, _: &str, _: usize) -> Result<Never> {
        Err(unsupported("an enum with data"))
    }
}

/// Collects the fields of a struct or a map.
#[derive(Default)]
struct Collector {
    /// The name of the struct.
    name: &'static str,
    fields: Fields,
    /// The key of a map whose value comes next.
    key: String,
}

/// The time from 1970 to the year 10000, which the text of a tag cannot express.
const END_OF_TIMES: Duration = Duration::from_secs(253_402_300_800);

impl SerializeStruct for Collector {
    type Ok = Converted;
    type Error = MetadataError;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<()> {
        self.fields.insert(name, value)
    }

    fn skip_field(&mut self, name: &str) -> Result<()> {
        self.fields.insert(name, &None::<()>)
    }

    /// Recognises durations and times, which serde writes as structs.
    fn end(self) -> Result<Converted> {
        let Self { name, fields, .. } = self;
        let duration = fields.duration("secs", "nanos");
        match (name, duration, fields.duration("secs_since_epoch", "nanos_since_epoch")) {
            ("Duration", Some(duration), _) => text(duration.to_tag()),
            ("SystemTime", _, Some(since)) if since < END_OF_TIMES => {
                text((SystemTime::UNIX_EPOCH + since).to_tag())
            }
            ("SystemTime", _, Some(_)) => {
                Err(MetadataError::new("the time is after the year 9999"))
            }
            _ => Ok(Converted::Fields(fields)),
        }
    }
}

impl SerializeMap for Collector {
    type Ok = Converted;
    type Error = MetadataError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.key = text_of(key)?.ok_or_else(|| unsupported("a key that is None"))?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.fields.insert(&self.key, value)
    }

    fn end(self) -> Result<Converted> {
        Ok(Converted::Fields(self.fields))
    }
}
