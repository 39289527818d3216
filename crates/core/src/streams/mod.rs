//! Streams to and from other nodes: exchanges of whole messages, and lanes that stay open.

pub(crate) mod connector;
pub(crate) mod exchange;
pub(crate) mod inbound;
pub(crate) mod lanes;
mod parties;
pub(crate) mod relay;
pub(crate) mod routes;
pub(crate) mod routing;
