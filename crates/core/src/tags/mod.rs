//! Publish facts about a node, such as its role or the port of its service.
//!
//! Tags are pairs of texts that all members see. Together they take at most [`MAX_META`] bytes when
//! encoded. Set them with [`Builder::tag`], change them with [`Cluster::set_tag`], and select members by
//! them with [`Target::tag`](crate::Target::tag). A [`TagValue`] converts a number, a boolean or a time.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::{Cluster, Target};
//!
//! let db = Cluster::builder("db-1").bind("127.0.0.1:0").tag("role", "db").typed_tag("port", &5432);
//! let db = db.start().await?;
//! let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! assert!(web.join([db.local_addr()]).await.succeeded());
//!
//! let databases = web.select(&Target::tag("role", "db"));
//! assert_eq!(databases[0].tag::<u16>("port")?, Some(5432));
//! # Ok(())
//! # }
//! ```
//!
//! Each change spreads to all members, so use tags for facts that rarely change.
//!
//! # Metadata as a type
//!
//! A serde struct can describe a node. Each field is an ordinary tag, so `mingle members` and Serf show
//! it, and a [`Target`](crate::Target) selects by it.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::Cluster;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize)]
//! #[serde(rename_all = "lowercase")]
//! enum Role { Primary, Replica }
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize)]
//! struct Database { role: Role, port: u16, follows: Option<String> }
//!
//! let replica = Database { role: Role::Replica, port: 5432, follows: Some("db-0".into()) };
//! let db = Cluster::builder("db-1").bind("127.0.0.1:0").metadata(&replica).start().await?;
//! let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! assert!(web.join([db.local_addr()]).await.succeeded());
//! assert_eq!(web.member("db-1").unwrap().metadata::<Database>()?, replica);
//!
//! db.set_metadata(&Database { role: Role::Primary, port: 5432, follows: None }).await?;
//! assert_eq!(format!("{:?}", db.local().tags()), r#"{"port": "5432", "role": "primary"}"#);
//!
//! let error = web.local().metadata::<Database>().unwrap_err();
//! assert_eq!(error.field.as_deref(), Some("role"), "{error}");
//! # Ok(())
//! # }
//! ```
//!
//! | field | tag |
//! |---|---|
//! | text, a number, `bool`, `Duration`, `SystemTime` | the text of its [`TagValue`] |
//! | an enum without data | the name of the variant, which is read in any case |
//! | a type that serde writes as text, such as `SocketAddr` | that text |
//! | `Option` | no tag for `None` |
//! | a list, a map, another struct, an enum with data | none: this is an error |
//!
//! Tags without a field are ignored. Give a field that you add later an `Option` or `#[serde(default)]`,
//! so that the tags of older members can still be read. Names that begin with `mingle.` are reserved.
//! With `#[serde(flatten)]`, serde can read only the inner fields that are text or enums.
//!
//! [`Builder::tag`]: crate::Builder::tag
//! [`Cluster::set_tag`]: crate::Cluster::set_tag

mod hidden;
mod read;
mod write;

use std::time::{Duration, SystemTime};

pub use mingle_wire::MAX_META;
use mingle_wire::Versions;
use serde::de::DeserializeOwned;

pub use self::hidden::HiddenTag;
pub(crate) use self::write::Fields;
#[doc(no_inline)]
pub use crate::error::MetadataError;
use crate::history::member::{Member, uses_tags};
use crate::host;

/// The prefix of the tags that mingle sets itself.
const RESERVED: &str = "mingle.";

/// A value that can be written into a tag and read from it: text, numbers, booleans, durations and
/// times.
///
/// ```
/// use std::time::Duration;
/// use mingle::tags::TagValue;
///
/// assert_eq!(true.to_tag(), "true");
/// assert_eq!(Duration::from_millis(1500).to_tag(), "1s 500ms");
/// assert_eq!(u16::of_tag(" 8080 "), Some(8080));
/// assert_eq!(bool::of_tag("Yes"), Some(true));
/// assert_eq!(u16::of_tag("many"), None);
/// ```
pub trait TagValue: Sized {
    /// The name of the type, for errors.
    const KIND: &'static str;

    /// Returns the text of the tag.
    fn to_tag(&self) -> String;

    /// Reads the text of a tag. Returns `None` if it is no such value.
    fn of_tag(text: &str) -> Option<Self>;
}

/// A tag that has another type than the program expects.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the tag {tag:?} of member {member:?} has the value {value:?}, which is not {kind}")]
#[non_exhaustive]
pub struct TagError {
    /// The name of the tag.
    pub tag: String,
    /// The name of the member.
    pub member: String,
    /// The text of the tag.
    pub value: String,
    /// The expected type.
    pub kind: &'static str,
}

impl TagValue for String {
    const KIND: &'static str = "text";

    fn to_tag(&self) -> String {
        self.clone()
    }

    fn of_tag(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }
}

impl TagValue for bool {
    const KIND: &'static str = "a boolean";

    fn to_tag(&self) -> String {
        self.to_string()
    }

    fn of_tag(text: &str) -> Option<Self> {
        match text.trim().to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Some(true),
            "false" | "no" | "off" | "0" => Some(false),
            _ => None,
        }
    }
}

macro_rules! numbers {
    ($($type:ty)+, $kind:literal) => {$(
        impl TagValue for $type {
            const KIND: &'static str = $kind;

            fn to_tag(&self) -> String {
                self.to_string()
            }

            fn of_tag(text: &str) -> Option<Self> {
                text.trim().parse().ok()
            }
        }
    )+};
}

numbers!(u8 u16 u32 u64 u128 usize, "a whole number from 0 in the range of its type");
numbers!(i8 i16 i32 i64 i128 isize, "a whole number in the range of its type");
numbers!(f32 f64, "a number");

/// Written like `1m 30s`.
impl TagValue for Duration {
    const KIND: &'static str = "a duration like 1m 30s";

    fn to_tag(&self) -> String {
        humantime::format_duration(*self).to_string()
    }

    fn of_tag(text: &str) -> Option<Self> {
        humantime::parse_duration(text.trim()).ok()
    }
}

/// Written in UTC like `2026-12-20T14:00:00Z`.
impl TagValue for SystemTime {
    const KIND: &'static str = "a time like 2026-12-20T14:00:00Z";

    fn to_tag(&self) -> String {
        humantime::format_rfc3339(*self).to_string()
    }

    fn of_tag(text: &str) -> Option<Self> {
        humantime::parse_rfc3339_weak(text.trim()).ok()
    }
}

impl Member {
    /// Reads a tag. Returns `None` if the member does not have it.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// node.set_tag("port", &8080).await?;
    /// assert_eq!(node.local().tag::<u16>("port")?, Some(8080));
    /// assert_eq!(node.local().tag::<u16>("rack")?, None);
    /// assert!(node.local().tag::<bool>("port").is_err());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the value has another type.
    pub fn tag<T: TagValue>(&self, name: &str) -> Result<Option<T>, TagError> {
        let Some(value) = self.tags().remove(name) else { return Ok(None) };
        T::of_tag(&value).map(Some).ok_or_else(|| TagError {
            tag: name.to_owned(),
            member: self.name().to_owned(),
            value,
            kind: T::KIND,
        })
    }

    /// Reads the member's tags as [a struct](crate::tags#metadata-as-a-type).
    ///
    /// # Errors
    ///
    /// Fails if a tag is missing or has another type. The error names the field.
    pub fn metadata<T: DeserializeOwned>(&self) -> Result<T, MetadataError> {
        read::from_tags(self.tags()).map_err(|error| error.of_member(self.name()))
    }
}

/// Fails if members would not read the meta of a node with these version bytes as tags.
pub(crate) fn require(versions: Versions) -> Result<(), MetadataError> {
    let reason = "it is stored as tags, and this node has opaque meta instead; use Delegate::SERF";
    if uses_tags(versions) { Ok(()) } else { Err(MetadataError::new(reason)) }
}

/// Returns tags that describe this machine: `os`, `arch`, `cpus`, and on Linux `memory`, in MiB.
#[must_use]
pub fn of_host() -> Vec<(String, String)> {
    let tag = |name: &str, value: String| (name.to_owned(), value);
    let mut tags = vec![
        tag("os", std::env::consts::OS.to_owned()),
        tag("arch", std::env::consts::ARCH.to_owned()),
        tag("cpus", host::cores().to_string()),
    ];
    tags.extend(host::memory_bytes().map(|bytes| tag("memory", (bytes >> 20).to_string())));
    tags
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    fn survives<T: TagValue + PartialEq + Debug>(values: impl IntoIterator<Item = T>) {
        for value in values {
            assert_eq!(T::of_tag(&value.to_tag()), Some(value));
        }
    }

    #[test]
    fn every_value_survives_a_tag() {
        survives([true, false]);
        survives([0, u64::MAX]);
        survives([i64::MIN, -1]);
        survives([0.1, f64::MAX, f64::MIN_POSITIVE]);
        survives([Duration::ZERO, Duration::from_nanos(1), Duration::from_secs(1 << 40)]);
        survives([SystemTime::UNIX_EPOCH + Duration::from_nanos(1_766_239_200_000_000_007)]);
        survives([String::new(), " a \"b\"\n".to_owned()]);
    }

    #[test]
    fn the_host_has_processors_and_memory() {
        let tags = std::collections::BTreeMap::from_iter(of_host());
        assert!(u32::of_tag(&tags["cpus"]) >= Some(1));
        assert!(cfg!(not(target_os = "linux")) || u64::of_tag(&tags["memory"]) > Some(100));
    }
}
