//! The part of Serf's protocol that a mingle node needs to work with the Serf agents in its
//! cluster.
//!
//! Serf is an application of memberlist, and its agents exchange memberlist user messages. A node
//! that ignores them causes two problems. If it leaves without sending Serf's leave intent, the
//! agents report it as *failed*. And if another node claims an agent's name, the agent asks all
//! members who owns the name. It shuts down unless it receives answers, and most of them name its
//! own address.
//!
//! [`Serf`] is a state machine that runs next to [`mingle_proto::Node`]. Like the node, it has no
//! clock, randomness or sockets. The driver passes it the messages that arrive. It calls
//! [`Serf::advance`] after each input of the node and at [`Serf::poll_timeout`], and then sends
//! what [`Serf::poll_output`] returns. [`Serf::poll_update`] and [`Serf::poll_pruned`] return what
//! the agents have announced about members.
//!
//! The messages are those of Serf's protocol versions 2 to 5.

mod clock;
mod leavers;
mod machine;
mod message;
mod recent;

pub use machine::{Packets, Serf};
