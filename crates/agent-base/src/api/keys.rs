//! The keys of all members.

use serde::{Deserialize, Serialize};

use super::{KeysRequest, MissingMember};

/// The keys of all members that have not left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterKeysView {
    /// The members, ordered by name.
    pub members: Vec<MemberKeys>,
}

/// The keys of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberKeys {
    /// The name of the member.
    pub name: String,
    /// The fingerprints of its keys. The first one encrypts. Empty if it has not responded.
    pub keys: Vec<String>,
    /// The reason why it cannot save changes; `null` if it can save them.
    pub warning: Option<String>,
    /// The reason why it has not carried out the request; `null` if it has.
    pub error: Option<String>,
}

/// The most names in a sentence.
const MAX_NAMED: usize = 5;

impl ClusterKeysView {
    /// Says which members a change of the key with this fingerprint would cut off. `is_strict` counts
    /// those that have not responded too.
    pub fn danger(&self, change: &KeysRequest, key: &str, is_strict: bool) -> Option<String> {
        let (is_cut_off, text): (fn(&[String], &str) -> bool, _) = match change {
            KeysRequest::Install(_) => return None,
            KeysRequest::Use(_) => (
                |keys, key| keys.iter().all(|it| it != key),
                "may lack this key; install it there first",
            ),
            KeysRequest::Remove(_) => (
                |keys, key| keys.first().is_none_or(|it| it == key),
                "may still encrypt with this key; use another one there first",
            ),
        };
        let judged = self.members.iter().filter(|it| is_strict || it.error.is_none());
        let mut names =
            judged.filter(|it| is_cut_off(&it.keys, key)).map(|it| format!("{:?}", it.name));
        let named = Vec::from_iter(names.by_ref().take(MAX_NAMED)).join(", ");
        let more = Some(names.count())
            .filter(|&count| count > 0)
            .map(|count| format!(" and {count} more"));
        (!named.is_empty()).then(|| {
            format!("this can lock members out: {named}{} {text}", more.unwrap_or_default())
        })
    }
}

/// A change of the keys of all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ClusterKeysRequest {
    /// The change.
    pub change: KeysRequest,
    /// `true` to use or remove a key even if that can cut members off.
    #[serde(default)]
    pub force: bool,
}

/// A request to replace the keys of all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RotationRequest {
    /// `true` to lock out the members that are missing, instead of stopping.
    #[serde(default)]
    pub compromised: bool,
    /// The names of members that must not receive the new key. An unknown name stops the rotation before
    /// any change. This locks out only an unattended machine; evicting a hostile one needs TLS.
    // Agents before 0.6 reject the field, so it is sent only if it matters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
}

/// The data of a `rotation` event: a step that all members have carried out, or the result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RotationStep {
    /// `install`, `use` or `remove`, and at last `done` or `stopped`.
    pub step: String,
    /// The fingerprint of the key. In the result it is that of the new one.
    pub key: String,
    /// The number of members that have carried out the step, or the last one.
    pub members: usize,
    /// The members that are in the way, or with `compromised` those that are locked out, now or after their
    /// restart. Only in the result.
    pub missing: Vec<MissingMember>,
    /// The names of the members that have left, and need the new key to come back. Only in the result.
    pub left: Vec<String>,
    /// The names of the ephemeral members that were skipped because their grace period has ended: up to
    /// 1,024 from the last day. Any that still runs is locked out. Only in the result.
    #[serde(default)]
    pub skipped: Vec<String>,
    /// The names of the members to which the new key was sent. Only in the result.
    #[serde(default)]
    pub recipients: Vec<String>,
    /// The reason why it has stopped; `null` otherwise.
    pub error: Option<String>,
}
