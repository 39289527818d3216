//! Subscriptions to events.

pub(crate) mod released;
pub(crate) mod subscription;
pub(crate) mod why;
