//! The code of the `mingle` crate, for programs that need a small build. Both crates have the same
//! types, and the documentation of `mingle` introduces them.
//!
//! To keep the paths of all examples, depend on this crate under that name:
//!
//! ```toml
//! mingle = { package = "mingle-core", version = "0.6" }
//! ```
//!
//! This crate has the features of `mingle`, and two more that `mingle` always enables:
//!
//! | Feature | Adds | Without it |
//! |---|---|---|
//! | `dns` | `srv+` addresses, and `Resolver::name_server` | The lookup of an `srv+` address fails. The system still resolves hostnames. |
//! | `regex` | Names and tags in a [`messaging::Selection`], and `serf::Pattern` | Such a selection is refused. The node never matches an expression that a peer sends. |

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
pub mod member_state;
pub mod messaging;
#[doc(hidden)]
pub mod metrics;
pub mod monitoring;
pub mod placement;
pub mod registry;
pub mod replication;
#[doc(hidden)]
pub mod ring;
pub mod rumors;
pub mod serf;
pub mod shutdown;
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
