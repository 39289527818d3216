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
//! Each module explains one topic with an example. Begin with [`join`], [`events`] and [`messaging`],
//! and read [`encryption`] before you run a node on a network that you share with others.
//!
//! # Ways to send
//!
//! Take `request` if you need an answer, and `publish` if you do not.
//!
//! | I want to | call | and it guarantees |
//! |---|---|---|
//! | ask one member, or any one of a group | [`request`](Cluster::request) | It is carried out at most once. An error says whether it may have been. |
//! | ask all members of a group | [`request_all`](Cluster::request_all) | There is one answer or error for each member. |
//! | notify one, some or all members | [`publish`](Cluster::publish) | Each member gets it at most once. The receipt names those that it has reached, with or without a subscriber, and those that it may not have. |
//! | also notify members that come later | [`publish`](Cluster::publish) with [`keep`](messaging::Publishing::keep) | Members can pull it until it expires. Each gets it once in a run, in the publisher's order. |
//! | do any of these with bytes instead of types | [`raw`](Cluster::raw) | The same holds as for typed messages. |
//! | transfer a file, or run my own protocol | [`open`](Cluster::open) | Bytes arrive in order, in both directions. A stream that is cut off ends with an error. |
//! | tell all members a fact about this node | [`set_tag`](Cluster::set_tag) | All members eventually see the last value, even those that join later. The limit is 512 bytes for all tags. |
//! | send bytes reliably, to any kind of member | [`send_reliable`](Cluster::send_reliable) | A mingle member acknowledges it. For others, it was written to a stream. The limit is 13 MiB. |
//! | send one packet, to any kind of member | [`send`](Cluster::send) | Nothing: the packet can get lost. The limit is about 1,400 bytes. |
//! | notify all mingle members, even of version 0.1 | [`broadcast`](Cluster::broadcast) | Each member gets it at most once, in any order. The receipt counts those that have it. The limit is about 990 bytes. |
//! | send state to memberlist programs | [`set_user_state`](Cluster::set_user_state) | Only the peers of this node's push/pulls get it, and they do not pass it on. The limit is 13 MiB. |
//! | spread messages without a cluster | [`Rumors::publish`](rumors::Rumors::publish) | The same holds as for `keep`, among peers that you list. |
//!
//! Requests, answers and published messages can have 64 MiB. A node drops a message without a subscriber,
//! unless it is kept, so subscribe first. [`messaging`] shows both sides. For data that all members
//! share, use the crate `mingle-store`; for locks and elections, use `mingle-council`.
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
//! All futures must run in a tokio runtime with time and I/O enabled. A node follows tokio's paused
//! clock if that was paused before its start. The crate `mingle-test` runs whole programs in
//! simulated time, with partitions and power cuts.
//!
//! # Features
//!
//! No feature is on by default.
//!
//! | feature | adds |
//! |---|---|
//! | `json`, `messagepack` | [codecs](messaging::Codec) for message types that change between versions |
//! | `snappy` | a second [compressor](messaging::Compression) for messages |
//! | `tls`, `quic`, `websocket`, `io-uring` | the [transports](transport) with these names |
//! | `passphrase` | [keys](encryption) from a passphrase |
//! | `xchacha` | the [cipher](encryption#ciphers) XChaCha20-Poly1305 |

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod config;
#[doc(hidden)]
pub mod durable;
pub mod encryption;
pub mod error;
pub mod events;
#[doc(hidden)]
pub mod host;
pub mod join;
pub mod messaging;
pub mod monitoring;
pub mod placement;
pub mod registry;
pub mod replication;
#[doc(hidden)]
pub mod ring;
pub mod rumors;
pub mod serf;
#[doc(hidden)]
pub mod sync;
pub mod tags;
pub mod transport;

mod addresses;
mod cluster;
mod disk;
mod driver;
mod histogram;
mod history;
mod meta;
mod packets;
mod queues;
mod random;
mod refusals;
mod serf_layer;
mod shared;
mod stats;
mod streams;
mod user_messages;

pub use cluster::builder::Builder;
pub use cluster::{Cluster, LeaveReceipt};
#[doc(no_inline)]
pub use config::Config;
#[doc(no_inline)]
pub use encryption::{Key, Keyring};
pub use error::StartError;
#[doc(no_inline)]
pub use events::Change;
pub use events::{Event, EventKind, Events};
pub use history::member::Member;
pub use join::JoinReport;
pub use messaging::{CallError, Request, Target, TypedMessage};
pub use mingle_wire::State;
pub use queues::fanout::{Item, Subscription};

// Versions 0.1 and 0.2 had all names at the root, and programs that use them keep compiling.
#[doc(hidden)]
pub use {
    addresses::bind::{BindAddress, BindParseError, DEFAULT_PORT},
    addresses::host_port::{AddressError, AddressFault, Host, HostPort},
    addresses::join_address::{JoinAddress, ResolveError},
    addresses::resolver::{IpVersion, Resolve, Resolver},
    disk::state::StateFile,
    error::{LeaveError, MetaError, SendError},
    events::released::{
        Decided, Decision, DecisionKind, Decisions, Diff, Notice, Notices, Update, Watch,
    },
    events::why::Why,
    histogram::{Bucket, Histogram},
    history::conflicts::NatMember as Translated,
    history::event::{Attempt, Conflict, LinkChange, MemberChange},
    history::member::DegradedLink,
    history::recent::{Dropped, History},
    history::timeline::Snapshot,
    join::admission::{AppVersion, Joiner, Joiners},
    join::advertise::{Advertise, AdvertiseParseError},
    join::report::{JoinAttempt, JoinError, JoinTarget},
    messaging::{
        Answer, Answers, ByteStream, ByteStreams, Call, Codec, Content, Exchange, Group,
        GroupChange, NotSent, Publishing, Raw, RawMessages, Receipt, Received,
        Requesting as Asking, Requests, RespondError, Selection, SelectionError, Subscriber,
        Unclear,
    },
    mingle_proto::{
        Cause, Cidr, CidrError, ConfigError, Done, Evidence, ExchangeEnd, LinkKind, Missing,
        ProbeReport, RequestError, Rules, Sought, StreamPing, TextError, Via, decode_text,
    },
    mingle_wire::{
        Capabilities, Delegate, Incarnation, KeyError, Label, MAX_META, Mark, StreamError, Versions,
    },
    refusals::Refused,
    rumors::{PublishError, RumorSubscriber, Rumors, RumorsBuilder},
    stats::{Kind, Stat, Stats},
    tags::{TagError, TagValue},
    user_messages::{
        Broadcast, BroadcastReceipt, Broadcasts, Message, Messages, PeerState, PeerStates, Pong,
        Pongs, Recipient,
    },
};
