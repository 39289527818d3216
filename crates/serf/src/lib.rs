//! The part of Serf's protocol that a mingle node needs to work with the Serf agents in its
//! cluster.
//!
//! Serf is an application of memberlist, and its agents exchange memberlist user messages. A node
//! that ignores them harms the agents: events and queries that they gossip to it are lost, they
//! report it as *failed* when it leaves, and one that joins through it runs old events again.
//!
//! [`Serf`] is a state machine that runs next to [`mingle_proto::Node`]. Like the node, it has no
//! clock, randomness or sockets. The driver passes it the messages that arrive. It calls
//! [`Serf::advance`] after each input of the node and at [`Serf::poll_timeout`], and then sends
//! what [`Serf::poll_output`] returns. It adds [`Serf::state`] to each push/pull.
//! [`Serf::poll_update`], [`Serf::poll_forced`] and [`Serf::poll_pruned`] return what the agents have
//! announced about members, and [`Serf::poll_heard`] the events and queries for the application.
//! [`Serf::stamp_event`] and [`Serf::ask`] send its own to the agents.
//!
//! The messages are those of Serf's protocol versions 2 to 5.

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
mod peers;
mod positions;
mod rotation;
mod snapshot;
mod state;
mod statuses;
mod window;

pub use coordinate::Coordinate;
pub use filter::Pattern;
pub use heard::{Heard, Packets, Query, TooLong, UserEvent};
pub use keys::{KeyAnswer, KeyRefusal, KeyRequest, may_have_keys};
pub use machine::{Counters, INTERNAL, Question, Reaction, Reply, Serf};
pub use peers::is_agent;
pub use rotation::{Rotation, Step};
pub use snapshot::{Clocks, Snapshot};
// The agent uses these too. They may change with any version.
#[doc(hidden)]
pub use {budget::Budget, conflict::MemberStatus};
