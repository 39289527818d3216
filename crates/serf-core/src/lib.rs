//! The parts of Serf's protocol (versions 2 to 5) that let a mingle node share a cluster with Serf
//! agents.
//!
//! Applications should use the `mingle` crate, which includes this support.
//!
//! Serf is built on memberlist, and Serf agents communicate through memberlist user messages. A
//! node that ignored those messages would cause three problems:
//!
//! * Events and queries gossiped to the node would be lost.
//! * Serf agents would report the node as *failed* after a graceful leave.
//! * A Serf agent that joined through the node would replay old events.
//!
//! [`Serf`] is a state machine that runs alongside [`mingle_proto::Node`] and uses no clock, random
//! source or sockets. The *driver*, the code that performs the I/O, must:
//!
//! 1. Pass incoming messages to the state machine.
//! 2. Call [`Serf::advance`] after each input to the node, and at the deadline from
//!    [`Serf::poll_timeout`].
//! 3. Send everything that [`Serf::poll_output`] returns.
//! 4. Add [`Serf::state`] to each push/pull (full state sync).
//!
//! [`Serf::poll_update`], [`Serf::poll_forced`] and [`Serf::poll_pruned`] return the membership
//! changes that Serf agents have announced. The application receives events and queries from
//! [`Serf::poll_heard`], and sends them with [`Serf::stamp_event`] and [`Serf::ask`].
//!
//! Without the feature `regex`, a query with a tag filter never selects this node, and counts in
//! [`Counters::filters_unread`].

mod awaited;
mod budget;
#[cfg(test)]
mod captures;
mod clock;
mod coalescer;
mod conflict;
mod coordinate;
mod filter;
mod heard;
mod keys;
mod leavers;
mod machine;
mod message;
#[cfg(feature = "regex")]
mod pattern;
mod peers;
mod positions;
mod rotation;
mod snapshot;
mod state;
mod statuses;
mod window;

pub use coordinate::Coordinate;
pub use heard::{Heard, Packets, Query, TooLong, UserEvent};
pub use keys::{KeyAnswer, KeyRefusal, KeyRequest, may_have_keys};
pub use machine::{Counters, INTERNAL, Question, Reaction, Reply, Serf};
#[cfg(feature = "regex")]
pub use pattern::Pattern;
pub use peers::is_agent;
pub use rotation::{Rotation, Step};
pub use snapshot::{Clocks, Snapshot};
// The agent uses these too. They may change with any version.
#[doc(hidden)]
pub use {budget::Budget, conflict::MemberStatus};
