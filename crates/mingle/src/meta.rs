//! Tells hidden tags from those that programs see.

use std::collections::BTreeMap;

use mingle_wire::memberlist;

/// The prefix of the names of [hidden tags](crate::tags::HiddenTag).
pub(crate) const HIDDEN: &str = "mingle._";

/// Returns the tags in a meta, without hidden ones.
pub(crate) fn visible_tags(meta: &[u8]) -> BTreeMap<String, String> {
    let mut tags = memberlist::tags::decode(meta);
    tags.retain(|name, _| !name.starts_with(HIDDEN));
    tags
}
