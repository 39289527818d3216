//! Named events and queries, keys and round-trip times for a whole cluster, which may have Serf agents.
//!
//! [`Serf`] is the handle for all of them. A cluster can also be shared with Go programs that use memberlist:
//!
//! | the other members run | settings |
//! |---|---|
//! | Serf | The defaults fit. Tags have Serf's encoding, and Serf sees a node that leaves as left. |
//! | a program on memberlist | Set [`Builder::delegate`] to [`Delegate::NONE`], and use [`Builder::meta`] instead of tags. |
//!
//! Keys and the label must be equal on all nodes. mingle uses its own extensions only with members whose
//! [`Versions`] identify them as mingle, so typed messages and replicas do not reach the others.
//! [`Rules`] has a switch for each difference in behaviour.
//!
//! # Delegates
//!
//! memberlist calls the methods of a program's delegates. mingle has setters and subscriptions instead:
//!
//! | in Go | send with | receive with |
//! |---|---|---|
//! | `NodeMeta` | [`Cluster::set_meta`] | [`Member::meta`] |
//! | `SendBestEffort`, `SendReliable`, `NotifyMsg` | [`Cluster::send`], [`Cluster::send_reliable`] | [`Cluster::messages`] |
//! | `LocalState`, `MergeRemoteState` | [`Cluster::set_user_state`] | [`Cluster::user_states`] |
//! | `AckPayload`, `NotifyPingComplete` | [`Cluster::set_ack_payload`] | [`Cluster::pongs`] |
//! | `NotifyJoin`, `NotifyUpdate`, `NotifyLeave`, `NotifyConflict` | | [`Cluster::events`] |
//! | `NotifyMerge` | | [`Cluster::joiners`] |
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::serf::Delegate;
//! use mingle::{Cluster, Item};
//!
//! let node = |name| Cluster::builder(name).bind("127.0.0.1:0").delegate(Delegate::NONE);
//! let a = node("a").meta("shard 7").start().await?;
//! let b = node("b").start().await?;
//! assert!(b.join([a.local_addr()]).await.succeeded());
//! assert_eq!(b.member("a").ok_or("no member")?.meta(), b"shard 7");
//!
//! let mut messages = a.messages();
//! b.send_reliable("a", "hello").await?;
//! let Some(Item::Item(message)) = messages.next().await else { panic!("no message") };
//! assert_eq!(&*message.payload, b"hello");
//! # Ok(())
//! # }
//! ```
//!
//! [`Builder::delegate`]: crate::Builder::delegate
//! [`Builder::meta`]: crate::Builder::meta
//! [`Cluster::events`]: crate::Cluster::events
//! [`Cluster::joiners`]: crate::Cluster::joiners
//! [`Cluster::messages`]: crate::Cluster::messages
//! [`Cluster::pongs`]: crate::Cluster::pongs
//! [`Cluster::send`]: crate::Cluster::send
//! [`Cluster::send_reliable`]: crate::Cluster::send_reliable
//! [`Cluster::set_ack_payload`]: crate::Cluster::set_ack_payload
//! [`Cluster::set_meta`]: crate::Cluster::set_meta
//! [`Cluster::set_user_state`]: crate::Cluster::set_user_state
//! [`Cluster::user_states`]: crate::Cluster::user_states
//! [`Member::meta`]: crate::Member::meta

mod ages;
mod asking;
mod coordinates;
mod error;
mod events;
mod handle;
mod keys;
mod order;
mod outbox;
mod query;
mod receiving;
mod rotation;
#[cfg(test)]
mod tests;
mod wire;

pub use asking::{Response, Responses, SendingQuery};
pub use coordinates::Rtt;
pub use error::{MAX_NAME, MAX_PAYLOAD, MessageError};
pub use events::{EventReceipt, SendingEvent};
pub use handle::{Listener, Serf};
pub use keys::{KeyQuery, KeyReport, KeyReports};
pub use mingle_proto::Rules;
#[cfg(feature = "regex")]
pub use mingle_serf_core::Pattern;
#[doc(hidden)]
pub use mingle_serf_core::{Budget, MemberStatus};
pub use mingle_serf_core::{
    Clocks, Coordinate, INTERNAL, KeyRefusal, KeyRequest, Snapshot, UserEvent, is_agent,
};
pub use mingle_wire::{Capabilities, Delegate, Mark, Versions};
pub use query::Query;
pub use receiving::Incoming;
pub use rotation::{Rotation, RotationError};

pub use crate::user_messages::{PeerState, PeerStates, Pong, Pongs};
