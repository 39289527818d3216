//! Messages between members: typed messages, requests and byte streams of mingle nodes, and the user
//! messages of memberlist's protocol.

mod api;
mod arrival;
mod byte_stream;
mod codec;
mod dialing;
mod error;
mod frame_stream;
mod group;
mod incoming;
mod kept;
mod line;
mod publish;
mod records;
mod request;
mod selection;
mod serving;
mod session;
mod sessions;
mod target;
mod topics;
mod transfer;
mod user;

pub use api::RawMessages;
pub use byte_stream::{ByteStream, ByteStreams};
pub use codec::{Codec, Content, Exchange, Raw, Request, TypedMessage};
pub use error::{CallError, NotSent, Unclear};
pub use group::{Group, GroupChange};
pub use incoming::{Call, Requests, RespondError};
pub use publish::{Publishing, Receipt};
pub use request::{Answer, Answers, Asking};
pub use selection::{Selection, SelectionError};
pub use target::Target;
pub use topics::{Received, Subscriber};
pub use user::{Broadcast, BroadcastReceipt, Message, PeerState, Pong, Recipient};

pub(crate) use arrival::{Messaging, serve};
pub(crate) use dialing::{Dialer, open as dial};
pub(crate) use line::{Line, Lines, Reader};
pub(crate) use publish::supports_messages;
pub(crate) use topics::deliver_short;
