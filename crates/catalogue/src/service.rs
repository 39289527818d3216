//! The definition of a service, and the rules for its text.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::endpoint::{Endpoint, is_host_name};
use crate::extras::{self, ConsulFields, Extras};

/// Something that a member offers to others, such as a web server.
///
/// ```
/// # use mingle_catalogue::Service;
/// let web = Service::new("web", 8080).tag("canary").meta("version", "2.1").weight(5);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Service {
    /// The name under which clients look for it. It is a label of DNS in lower case.
    pub name: String,
    /// The name of this instance, which is unique on its member. By default it is `name`.
    pub id: String,
    /// The port, or 0 if it has none.
    pub port: u16,
    /// The IP address; `None` for that of the member, and `0.0.0.0` with a [host name](Service::host).
    pub address: Option<IpAddr>,
    /// Words by which clients select instances.
    pub tags: Vec<String>,
    /// Further facts for clients, as keys and values, ordered by key.
    // A map would take 500 bytes more for each instance.
    pub meta: Vec<(String, String)>,
    /// Its share of the traffic, relative to other instances. By default it is 1.
    pub weight: u16,
    #[serde(skip)]
    pub(crate) extras: Option<Box<Extras>>,
}

/// The most tags of a service, and the most entries of its metadata.
const MAX_ENTRIES: usize = 64;
/// The most bytes in a label of DNS.
const MAX_NAME: usize = 63;
const MAX_ID: usize = 128;

impl Service {
    /// Defines a service. Capitals in its name become small letters, because DNS ignores case.
    #[must_use]
    pub fn new(name: &str, port: u16) -> Self {
        let (id, name) = (name.to_ascii_lowercase(), name.to_ascii_lowercase());
        Self {
            name,
            id,
            port,
            address: None,
            tags: Vec::new(),
            meta: Vec::new(),
            weight: 1,
            extras: None,
        }
    }

    /// Keeps the capitals of its name for clients that compare it exactly. A text that is another name has no effect.
    #[must_use]
    pub fn spelled(self, name: &str) -> Self {
        let has_capitals = name != self.name && name.eq_ignore_ascii_case(&self.name);
        self.with_extras(|extras| extras.spelling = has_capitals.then(|| name.into()))
    }

    /// Returns the name with the capitals of [`Service::spelled`].
    #[must_use]
    pub fn spelling(&self) -> &str {
        self.extras()
            .spelling
            .as_deref()
            .filter(|it| it.eq_ignore_ascii_case(&self.name))
            .unwrap_or(&self.name)
    }

    /// Names this instance. A member needs that to offer several with the same name.
    #[must_use]
    pub fn id(self, id: impl Into<String>) -> Self {
        Self { id: id.into(), ..self }
    }

    /// Sets an address other than that of the member.
    #[must_use]
    pub fn address(self, address: IpAddr) -> Self {
        Self { address: Some(address), ..self }.with_extras(|extras| extras.host = None)
    }

    /// Sets a host name instead of an IP address. Only readers that ask for such instances get them.
    #[must_use]
    pub fn host(self, name: &str) -> Self {
        // mingle 0.3 skips a service with this address. Without one, it would use that of the member.
        Self { address: Some(Ipv4Addr::UNSPECIFIED.into()), ..self }
            .with_extras(|extras| extras.host = Some(name.into()))
    }

    /// Returns the name of [`Service::host`].
    #[must_use]
    pub fn host_name(&self) -> Option<&str> {
        self.extras().host.as_deref().filter(|_| self.address.is_some_and(|ip| ip.is_unspecified()))
    }

    /// Returns the place to which clients connect, if its member has this address.
    #[must_use]
    pub fn endpoint(&self, member: IpAddr) -> Endpoint {
        match self.host_name() {
            Some(name) => Endpoint::Host(name.to_owned(), self.port),
            None => Endpoint::Ip(SocketAddr::new(self.address.unwrap_or(member), self.port)),
        }
    }

    /// Sets the fields for Consul's clients.
    #[must_use]
    pub fn consul(self, fields: ConsulFields) -> Self {
        self.with_extras(|extras| extras.consul = fields)
    }

    /// Returns the fields of [`Service::consul`].
    #[must_use]
    pub fn consul_fields(&self) -> &ConsulFields {
        &self.extras().consul
    }

    fn extras(&self) -> &Extras {
        self.extras.as_deref().unwrap_or(&extras::NONE)
    }

    pub(crate) fn with_extras(mut self, change: impl FnOnce(&mut Extras)) -> Self {
        let mut extras = self.extras.take().map(|it| *it).unwrap_or_default();
        change(&mut extras);
        Self { extras: (extras != extras::NONE).then(|| extras.into()), ..self }
    }

    /// Adds a tag.
    #[must_use]
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.push(tag.into());
        self
    }

    /// Adds an entry to the metadata, instead of one with the same key.
    #[must_use]
    pub fn meta(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        let key = key.into();
        match self.meta.binary_search_by(|(known, _)| known.cmp(&key)) {
            Ok(place) => self.meta[place].1 = value.into(),
            Err(place) => self.meta.insert(place, (key, value.into())),
        }
        self
    }

    /// Sets the weight, from 1.
    #[must_use]
    pub fn weight(self, weight: u16) -> Self {
        Self { weight, ..self }
    }

    /// Returns `true` if it has this tag, in any case.
    #[must_use]
    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|own| own.eq_ignore_ascii_case(tag))
    }

    /// Returns what keeps a text from being the name of a service, with the remedy.
    #[must_use]
    pub fn flaw_of_name(name: &str) -> Option<String> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        // A first underscore would look like the SRV name of RFC 2782.
        let is_label = name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.len() <= MAX_NAME
            && name.chars().all(is_allowed);
        (!is_label).then(|| {
            format!(
                "DNS cannot carry the name {name:?}; use up to {MAX_NAME} letters, digits, dashes \
                 and underscores, and begin with a letter or a digit"
            )
        })
    }

    /// Returns what makes the definition invalid, with the remedy. Those of peers are checked too, so
    /// no text of a listed service has a line break or another control character.
    pub(crate) fn flaw(&self) -> Option<String> {
        let Self { name, id, address, tags, meta, weight, .. } = self;
        let is_word = |text: &str| {
            (1..=MAX_ID).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let mut texts = tags.iter().chain(meta.iter().map(|(_, value)| value));
        let keys = || meta.iter().map(|(key, _)| key);
        Self::flaw_of_name(name).or_else(|| {
            Some(if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
                "its name has capitals; write it in lower case".to_owned()
            } else if let Some(word) = [id].into_iter().chain(keys()).find(|it| !is_word(it)) {
                format!(
                    "{word:?} cannot be an id or a key of metadata; use 1 to {MAX_ID} printable ASCII \
                     characters without spaces"
                )
            } else if let Some(text) = texts.find(|text| text.contains(char::is_control)) {
                format!("{text:?} has a control character; remove it")
            } else if tags.iter().any(String::is_empty) {
                "one of its tags is empty; remove it".to_owned()
            } else if tags.len().max(meta.len()) > MAX_ENTRIES {
                format!("it has more than {MAX_ENTRIES} tags or entries of metadata; remove some")
            } else if !keys().is_sorted_by(|one, next| one < next) {
                "the keys of its metadata are out of order; add them with Service::meta".to_owned()
            } else if *weight == 0 {
                "its weight is 0; use 1 or more, or drain it to send it no traffic".to_owned()
            } else if let Some(host) = self.host_name().filter(|it| !is_host_name(it)) {
                format!(
                    "{host:?} is no IP address and no host name; write one such as db.example.org, \
                     without a port"
                )
            } else if address.is_some_and(|ip| ip.is_unspecified()) && self.host_name().is_none() {
                "no client can connect to its address; leave it out to use that of the member"
                    .to_owned()
            } else {
                return None;
            })
        })
    }
}
