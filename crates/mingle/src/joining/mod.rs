//! Joining a cluster: the advertised address, the lookup of others, who may join, and the result.

pub(crate) mod admission;
pub(crate) mod advertise;
pub(crate) mod hold;
pub(crate) mod lookup;
pub(crate) mod peers;
pub(crate) mod registry;
pub(crate) mod report;
mod text;
