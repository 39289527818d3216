//! Gossip-based cluster membership, failure detection and messaging, compatible with memberlist and
//! Serf.
//!
//! Embed a mingle node in each instance of your program. The nodes discover each other, detect
//! failures with the SWIM protocol and exchange messages, without a central server.
//!
//! Configure a node with [`Builder`], and control the running node through its [`Cluster`] handle.
//! This example starts two nodes, joins them into a cluster and prints the membership events:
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
//! Each module covers one topic and includes an example. Start with [`join`], [`events`] and
//! [`messaging`]. Read [`encryption`] before you run a node on a shared network.
//!
//! # Ways to send
//!
//! New programs need four methods:
//!
//! | Task | Method | Guarantee |
//! |---|---|---|
//! | Call one member, or any member of a group | [`request`](Cluster::request) | The request runs at most once. An error tells you whether it may have run. |
//! | Call every member of a group | [`request_all`](Cluster::request_all) | You receive one response or error per member. |
//! | Notify one, some or all members | [`publish`](Cluster::publish) | Each member receives the message at most once. A receipt lists the members that were reached and those that may have been missed. |
//! | Transfer a file, or run your own protocol | [`open`](Cluster::open) | Bytes arrive in order, in both directions. An interrupted stream ends with an error. |
//!
//! Requests, responses and published messages can be up to 64 MiB. Subscribe before you expect a
//! message: a node drops messages that have no subscriber, although the receipt lists that node as
//! reached. The [`messaging`] module shows both the sender and the receiver.
//!
//! There are two variations:
//!
//! * Add [`keep`](messaging::Publishing::keep) to `publish` to retain the message until it expires,
//!   so that members that join or subscribe later also receive it. Each member receives a retained
//!   message once per run, in the publisher's order.
//! * Use [`raw`](Cluster::raw) to send bytes instead of Rust types, with the same guarantees.
//!
//! ## Compatibility methods
//!
//! Despite their names, `send` and `broadcast` are rarely the right choice. Use these methods to
//! reach memberlist programs and mingle 0.1 nodes, which cannot receive typed messages.
//!
//! | Method | Recipients | Guarantee | Size limit |
//! |---|---|---|---|
//! | [`send`](Cluster::send) | One member of any kind | None. The single packet can be lost. | About 1,400 bytes |
//! | [`send_reliable`](Cluster::send_reliable) | One member of any kind | A mingle member acknowledges the message. For other members, success only means that the message was written to a stream. | 13 MiB |
//! | [`broadcast`](Cluster::broadcast) | All mingle members, including version 0.1 | At most once, in any order. A receipt counts the members that were reached. | About 990 bytes |
//! | [`set_user_state`](Cluster::set_user_state) | The peers of this node's push/pulls (memberlist's full state syncs) | Recipients do not forward the state. | 13 MiB |
//!
//! ## Related tools
//!
//! | Task | Use |
//! |---|---|
//! | Advertise a fact about this node, such as its role | [`set_tag`](Cluster::set_tag). All current and future members eventually see the latest value. A node's tags can total 512 bytes. |
//! | Publish up to 1 MiB of keys and values about this node | The [`member_state`] module |
//! | Exchange events and queries with mingle agents or Serf agents | The [`serf`] module |
//! | Spread retained messages among peers that you list, without a cluster | [`Rumors::publish`](rumors::Rumors::publish) |
//! | Share data in a replicated key-value store | The `mingle-store` crate |
//! | Register and discover services | The `mingle-services` crate |
//! | Acquire a distributed lock, or elect a leader | The `mingle-council` crate |
//!
//! # Guarantees
//!
//! * Only `async` functions wait for the network. The node runs in its own task. A [`Cluster`]
//!   handle sends commands to that task and reads the state that the task publishes.
//! * A slow subscriber never delays the node. Each subscription has a bounded queue and reports a
//!   gap if items were dropped. After a gap, [`Events`] continues with a new snapshot.
//! * Calling [`Cluster::stop`] or dropping the last handle ends all tasks and closes all sockets.
//! * All data that peers can make a node store is bounded. [`Cluster::stats`] counts rejected
//!   input.
//!
//! # Runtime
//!
//! All futures must run in a tokio runtime with time and I/O enabled. If you pause tokio's clock
//! before starting a node, the node follows the paused clock. To test a whole program in simulated
//! time, with network partitions and power cuts, use the `mingle-test` crate.
//!
//! # Features
//!
//! No Cargo feature is enabled by default. For a smaller build, the `mingle-core` crate has the same
//! API, and also makes DNS queries and regular expressions optional.
//!
//! | Feature | Adds |
//! |---|---|
//! | `json`, `messagepack` | [Codecs](messaging::Codec) for message types that change between versions |
//! | `snappy` | Snappy [compression](messaging::Compression) for messages |
//! | `tls`, `quic`, `websocket`, `io-uring` | The [transport] of the same name |
//! | `passphrase` | [Encryption keys](encryption) derived from a passphrase |
//! | `xchacha` | The XChaCha20-Poly1305 [cipher](encryption#ciphers) |

#[doc(inline)]
pub use mingle_core::*;
