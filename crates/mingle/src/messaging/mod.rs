//! Messages between members: typed messages, requests and byte streams of mingle nodes.

pub(crate) mod codec;
mod error;
mod publishing;
mod raw;
pub(crate) mod requests;
mod sessions;
mod state;
pub(crate) mod streams;
mod targets;

pub use codec::{Codec, Content, Exchange, Raw, Request, TypedMessage};
pub use error::{CallError, NotSent, Unclear};
pub use publishing::sending::{Publishing, Receipt};
pub use publishing::topics::{Received, Subscriber};
pub use raw::RawMessages;
pub use requests::receiving::{Call, Requests, RespondError};
pub use requests::sending::{Answer, Answers, Requesting};
pub use streams::bytes::{ByteStream, ByteStreams};
pub use targets::group::{Group, GroupChange};
pub use targets::selection::{Selection, SelectionError};
pub use targets::target::Target;

pub(crate) use publishing::sending::supports_messages;
pub(crate) use state::Messaging;
pub(crate) use streams::accepting::serve;
pub(crate) use streams::dialing::open as dial;
