//! Follow the members of a cluster, and find out why their states changed.
//!
//! [`Cluster::events`] begins with a snapshot of all members, and then reports each [`Event`] in order.
//! This program tracks the live members:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::collections::BTreeSet;
//!
//! use mingle::{Cluster, EventKind};
//!
//! let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! let mut events = web.events();
//! let db = Cluster::builder("db-1").bind("127.0.0.1:0").seeds([web.local_addr()]).start().await?;
//!
//! let mut live = BTreeSet::new();
//! while let Some(event) = events.next().await {
//!     match event.kind {
//!         // This is the first event, and it comes again after a gap.
//!         EventKind::Snapshot(members) => {
//!             let members = members.iter().filter(|member| member.state.is_live());
//!             live = members.map(|member| member.name().to_owned()).collect();
//!         }
//!         EventKind::Member(change) if change.member.state.is_live() => {
//!             live.insert(change.member.name().to_owned());
//!         }
//!         EventKind::Member(change) => _ = live.remove(change.member.name()),
//!         _ => {}
//!     }
//!     if live.contains(db.name()) {
//!         break;
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A slow subscriber never delays the node. When more than 1024 events are waiting, it gets an
//! [`EventKind::Gap`] and a new snapshot. [`Cluster::group`] does the work of this example for the
//! members with certain tags, and [`Cluster::members`] reads the present members once.
//!
//! # The life of a member
//!
//! | [`Change`] | state afterwards | meaning |
//! |---|---|---|
//! | `Joined` | alive | The member is new, or has come back. |
//! | `Updated` | unchanged | Its tags, address or versions changed, or it [is leaving](crate::Member::is_leaving). |
//! | `Renewed` | unchanged | Only its [`Incarnation`] rose, or a [hidden tag](crate::tags::HiddenTag) changed. |
//! | `Suspected` | suspect | It missed a probe. It still counts as live, and can refute the accusation. |
//! | `Recovered` | alive | It refuted the accusation. |
//! | `Failed` | dead | It did not refute the accusation in time. |
//! | `Left` | left | It called [`Cluster::leave`], or another node called [`Cluster::force_leave`]. |
//! | `Reaped` | unchanged | The node forgot it, some time after it failed or left, or because a node called [`Cluster::forget`]. |
//!
//! Each node has its own view. Views converge, but two nodes can disagree for a while, so do not derive
//! exclusive ownership from them. The crate `mingle-council` has locks for that.
//!
//! # The reason for a change
//!
//! Each [`MemberChange`] has its [`Evidence`]: the [`Cause`], the way the news arrived, and the time since
//! the member last answered. [`Cluster::why`] collects the events about one member, and
//! [`Cluster::history`] returns the last events about all of them.
//!
//! [`Cluster::events`]: crate::Cluster::events
//! [`Cluster::force_leave`]: crate::Cluster::force_leave
//! [`Cluster::forget`]: crate::Cluster::forget
//! [`Cluster::group`]: crate::Cluster::group
//! [`Cluster::history`]: crate::Cluster::history
//! [`Cluster::leave`]: crate::Cluster::leave
//! [`Cluster::members`]: crate::Cluster::members
//! [`Cluster::why`]: crate::Cluster::why

pub(crate) mod released;
pub(crate) mod subscription;
pub(crate) mod why;

pub use mingle_proto::{
    Cause, Change, Evidence, LinkKind, Missing, ProbeReport, Sought, StreamPing, Via, Wait,
    WaitReason,
};
pub use mingle_wire::Incarnation;
pub use subscription::Events;
pub use why::Why;

pub use crate::history::event::{Attempt, Conflict, Event, EventKind, LinkChange, MemberChange};
pub use crate::history::member::DegradedLink;
pub use crate::history::recent::{Dropped, History};
