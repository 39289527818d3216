//! The parts of a definition that mingle 0.3 does not know.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// These follow the other fields only if one is set, so that the hashes of other definitions stay as they are.
// New fields go into another struct behind this one, where older nodes ignore them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extras {
    /// The name with its capitals, if it has any.
    pub(crate) spelling: Option<Box<str>>,
    pub(crate) host: Option<Box<str>>,
    pub(crate) consul: ConsulFields,
}

pub(crate) static NONE: Extras = Extras {
    spelling: None,
    host: None,
    consul: ConsulFields {
        warning_weight: None,
        tagged_addresses: BTreeMap::new(),
        enable_tag_override: false,
    },
};

/// The fields of a service that only the agent's DNS and its routes for Consul's clients read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConsulFields {
    /// The weight while the service has a warning; `None` for its usual weight.
    pub warning_weight: Option<u16>,
    /// Further addresses with their ports, by a tag such as `wan`. An address can be any text, so escape
    /// it before you show it.
    pub tagged_addresses: BTreeMap<String, (String, u16)>,
    /// A flag that clients read back. It has no effect, because only a member writes its services.
    pub enable_tag_override: bool,
}
