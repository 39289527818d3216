//! Tells hidden tags from those that programs see.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle_wire::memberlist;

/// The prefix of the names of [hidden tags](crate::tags::HiddenTag).
pub(crate) const HIDDEN: &str = "mingle._";
/// The hidden tag of an ephemeral member. Its value is the grace period in whole seconds.
pub(crate) const EPHEMERAL: &str = "mingle._ephemeral";

/// Returns the grace period that a meta announces; `None` for a permanent member.
pub(crate) fn grace_period(meta: &[u8]) -> Option<Duration> {
    // Decoding allocates, and some callers check every member of a large cluster.
    if !meta.windows(EPHEMERAL.len()).any(|window| window == EPHEMERAL.as_bytes()) {
        return None;
    }
    let seconds: u32 = memberlist::tags::decode(meta).get(EPHEMERAL)?.parse().ok()?;
    (seconds > 0).then(|| Duration::from_secs(seconds.into()))
}

/// Returns the tags in a meta, without hidden ones.
pub(crate) fn visible_tags(meta: &[u8]) -> BTreeMap<String, String> {
    let mut tags = memberlist::tags::decode(meta);
    tags.retain(|name, _| !name.starts_with(HIDDEN));
    tags
}
