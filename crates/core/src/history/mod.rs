//! The members, and the events that changed them.

pub(crate) mod conflicts;
pub(crate) mod event;
pub(crate) mod log_limit;
pub(crate) mod member;
mod reason;
pub(crate) mod recent;
pub(crate) mod repetitions;
pub(crate) mod rest;
pub(crate) mod roll;
mod round_trips;
pub(crate) mod stop;
pub(crate) mod timeline;
