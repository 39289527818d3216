//! Send requests, messages and byte streams to members.
//!
//! The table on the first page of `mingle` compares all ways to send. A message is a type with
//! a name: a [`Request`] has an answer, and a [`TypedMessage`] has none. A [`Target`] selects the
//! receivers by name or by tag.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::{Cluster, Item, Request, Target, TypedMessage};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Stock(String);
//!
//! impl Request for Stock {
//!     const NAME: &'static str = "stock";
//!     type Response = u32;
//! }
//!
//! #[derive(Serialize, Deserialize)]
//! struct SoldOut(String);
//!
//! impl TypedMessage for SoldOut {
//!     const NAME: &'static str = "sold-out";
//! }
//!
//! let depot = Cluster::builder("depot").bind("127.0.0.1:0").tag("role", "depot").start().await?;
//! let shop = Cluster::builder("shop").bind("127.0.0.1:0").start().await?;
//! assert!(shop.join([depot.local_addr()]).await.succeeded());
//!
//! // Subscribe first, because a node drops what arrives without a subscriber.
//! let (mut requests, mut news) = (depot.requests::<Stock>(), depot.subscribe::<SoldOut>());
//! tokio::spawn(async move {
//!     while let Some(request) = requests.next().await {
//!         request.respond(&0).ok(); // fails if the caller has given up
//!     }
//! });
//!
//! let stock = shop.request(Target::tag("role", "depot"), &Stock("pears".into())).await?;
//! assert_eq!(stock, 0);
//!
//! let receipt = shop.publish(Target::others(), &SoldOut("pears".into())).await?;
//! assert!(receipt.is_complete(), "{receipt}");
//! let Some(Item::Item(sold_out)) = news.next().await else { panic!("no message") };
//! assert_eq!(sold_out.message.0, "pears");
//! # Ok(())
//! # }
//! ```
//!
//! # Failed requests
//!
//! | error | the request was | you can |
//! |---|---|---|
//! | [`CallError::NotSent`] | not carried out | send it again |
//! | [`CallError::Unclear`] | carried out once, or not at all | send it again only if it is safe to do twice |
//!
//! A request for several members goes to the one with the fewest open requests from this node. If that
//! one certainly did not carry it out, the next one gets it. That includes a member that falls silent
//! before the request is sent completely. A request fails after 10 seconds without
//! progress, unless you limit its total time with [`Requesting::within`].
//!
//! # Members that come late
//!
//! A published message is for the members of the moment. With [`Publishing::keep`], all members store it
//! for some time, and those that were cut off or join later pull it from any other member.
//!
//! # Encoding
//!
//! The default [`Codec`] has no field names, so both sides need the same type. For types that change,
//! choose JSON or MessagePack with the features `json` and `messagepack`. A [`CustomCodec`] adds a format
//! such as Protocol Buffers, and [`Cluster::raw`] sends bytes without a type.
//!
//! Long messages are compressed with LZ4. [`Compression`] chooses another compressor, or none.
//!
//! # Older members
//!
//! Everything above needs mingle 0.2 or newer on both sides, and a custom codec needs 0.3.
//! [`Cluster::broadcast`] reaches all versions of mingle, and [`Cluster::send`] and
//! [`Cluster::send_reliable`] also reach [memberlist and Serf](crate::serf). These three send plain bytes,
//! without a name.
//!
//! [`Cluster::broadcast`]: crate::Cluster::broadcast
//! [`Cluster::raw`]: crate::Cluster::raw
//! [`Cluster::send`]: crate::Cluster::send
//! [`Cluster::send_reliable`]: crate::Cluster::send_reliable

pub(crate) mod codec;
mod compression;
pub(crate) mod dispatch;
mod error;
mod failover;
pub(crate) mod links;
pub(crate) mod notes;
pub(crate) mod payload;
mod publishing;
mod raw;
pub(crate) mod record_streams;
mod requests;
mod sessions;
mod state;
mod targets;
mod typed;

pub use codec::{Codec, CustomCodec, OnlyPostcard};
#[cfg(feature = "snappy")]
pub use compression::Snappy;
pub use compression::{Compression, Compressor, Lz4};
pub use error::{CallError, DecodeError, NotSent, Unclear};
pub use publishing::receipt::Receipt;
pub use publishing::sending::Publishing;
pub use publishing::subscriber::{Received, Subscriber};
pub use raw::RawMessages;
pub use record_streams::bytes::{ByteStream, ByteStreams};
pub use requests::receiving::{Call, Requests, RespondError};
pub use requests::sending::{Answer, Answers, Requesting};
pub use targets::group::{Group, GroupChange};
pub use targets::selection::{Selection, SelectionError};
pub use targets::target::Target;
pub use typed::{CodecMessage, CodecRequest, Content, Exchange, Raw, Request, TypedMessage};

pub use crate::user_messages::{
    Broadcast, BroadcastReceipt, Broadcasts, Message, Messages, Recipient,
};

pub(crate) use dispatch::supports_messages;
pub(crate) use record_streams::accepting::serve;
pub(crate) use record_streams::dialing::open as dial;
pub(crate) use sessions::{PING, SETTLED};
pub(crate) use state::Messaging;
