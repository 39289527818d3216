//! Sessions: one stream to each member, which carries all requests and direct messages for it.

pub(crate) mod calling;
mod frames;
pub(crate) mod in_flight;
pub(crate) mod pool;
pub(crate) mod reply;
mod served;
pub(crate) mod serving;
mod watchdog;

/// The name of a request without a subscriber, which a node of any version refuses at once.
pub(crate) const PING: &str = "mingle/ping";
/// The name of a request that succeeds if its receiver awaits no response from its sender. A node before
/// dialect 5 refuses it.
pub(crate) const SETTLED: &str = "mingle/settled";
