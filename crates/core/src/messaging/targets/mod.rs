//! The members that a message is for: by name, by tag, by pattern, or as a group that follows them.

#[cfg_attr(not(feature = "regex"), path = "no_expression.rs")]
mod expression;
pub(crate) mod group;
pub(crate) mod selection;
pub(crate) mod target;
