//! Cluster membership, failure detection and messaging by gossip, compatible with memberlist and
//! Serf.
//!
//! With this crate, each instance of a program knows which other instances are in its cluster and
//! which of them are alive, and can send them messages. [`Builder`] configures a node, and
//! [`Cluster`] is the handle of a running one. This program starts two nodes, joins one to the
//! other, and prints what happens:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::Cluster;
//!
//! let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! let db = Cluster::builder("db-1").bind("127.0.0.1:0").start().await?;
//!
//! let mut events = web.events();
//! let printer = tokio::spawn(async move {
//!     while let Some(event) = events.next().await {
//!         println!("{event}"); // for example: "db-1" joined: it announced itself
//!     }
//! });
//! let report = db.join([web.local_addr()]).await;
//! assert!(report.succeeded(), "{report}");
//! assert_eq!(db.members().len(), 2);
//!
//! db.leave().await?;
//! db.stop().await;
//! web.stop().await;
//! printer.await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! * One task owns the node. A [`Cluster`] is a handle that sends commands to this task, and reads
//!   what it has published. Only `async` functions wait for the network.
//! * A slow subscriber never delays the node. Subscriptions have bounded queues, and report a gap
//!   when items were dropped. [`Events`] then continues with a new snapshot.
//! * [`Cluster::stop`], or dropping the last handle, ends all tasks and closes all sockets.
//! * Everything that peers can make a node store has a limit. [`Cluster::stats`] counts refusals.
//!
//! All futures must run in a tokio runtime with time and I/O enabled.

mod addresses;
mod clock;
mod cluster;
mod disk;
mod driver;
mod error;
mod events;
mod histogram;
mod history;
mod joining;
mod messaging;
mod packets;
mod queues;
mod random;
mod refusals;
pub mod replication;
mod rumors;
mod shared;
mod stats;
mod streams;
mod sync;
mod tags;
pub mod transport;
mod user_messages;

pub use addresses::bind::{BindAddress, BindParseError, DEFAULT_PORT};
pub use addresses::host_port::{AddressError, AddressFault, Host, HostPort};
pub use addresses::join::{JoinAddress, ResolveError};
pub use addresses::resolver::{IpVersion, Resolve, Resolver};
pub use cluster::builder::Builder;
pub use cluster::{Cluster, LeaveReceipt};
pub use disk::state::StateFile;
pub use error::{LeaveError, MetaError, SendError, StartError};
pub use events::released::{
    Decided, Decision, DecisionKind, Decisions, Diff, Notice, Notices, Update, Watch,
};
pub use events::subscription::Events;
pub use events::why::Why;
pub use histogram::{Bucket, Histogram};
pub use history::conflicts::{NatMember, NatMember as Translated};
pub use history::event::{Attempt, Conflict, Event, EventKind, LinkChange, MemberChange};
pub use history::member::{DegradedLink, Member};
pub use history::ring::{Dropped, History};
pub use history::timeline::Snapshot;
pub use joining::admission::{AppVersion, Joiner, Joiners};
pub use joining::advertise::{Advertise, AdvertiseParseError};
pub use joining::report::{JoinAttempt, JoinError, JoinReport, JoinTarget};
pub use messaging::RawMessages;
pub use messaging::{
    Answer, Answers, ByteStream, ByteStreams, Call, CallError, Codec, Content, Exchange, Group,
    GroupChange, NotSent, Publishing, Raw, Receipt, Received, Request, Requesting,
    Requesting as Asking, Requests, RespondError, Selection, SelectionError, Subscriber, Target,
    TypedMessage, Unclear,
};
pub use mingle_proto::{
    Cause, Change, Cidr, CidrError, Config, ConfigError, Done, Evidence, ExchangeEnd, LinkKind,
    Missing, ProbeReport, RequestError, Rules, Sought, StreamPing, TextError, Via, decode_text,
};
pub use mingle_wire::{
    Capabilities, Delegate, Incarnation, Key, KeyError, Keyring, Label, MAX_META, Mark, State,
    StreamError, Versions,
};
pub use queues::fanout::{Item, Subscription};
pub use refusals::Refused;
pub use rumors::{PublishError, RumorSubscriber, Rumors, RumorsBuilder};
pub use stats::{Kind, Stat, Stats};
pub use tags::{TagError, TagValue};
pub use user_messages::{
    Broadcast, BroadcastReceipt, Broadcasts, Message, Messages, PeerState, PeerStates, Pong, Pongs,
    Recipient,
};
