//! Messages between members: typed messages, requests and byte streams of mingle nodes.

pub(crate) mod codec;
mod error;
pub(crate) mod publishing;
pub(crate) mod requests;
mod sessions;
pub(crate) mod streams;
mod targets;

pub use codec::{Codec, Content, Exchange, Raw, Request, TypedMessage};
pub use error::{CallError, NotSent, Unclear};
pub use publishing::sending::{Publishing, Receipt};
pub use publishing::topics::{Received, Subscriber};
pub use requests::receiving::{Call, Requests, RespondError};
pub use requests::sending::{Answer, Answers, Asking};
pub use streams::bytes::{ByteStream, ByteStreams};
pub use targets::group::{Group, GroupChange};
pub use targets::selection::{Selection, SelectionError};
pub use targets::target::Target;

pub(crate) use publishing::sending::supports_messages;
pub(crate) use publishing::topics::deliver_short;
pub(crate) use streams::accepting::{Messaging, serve};
pub(crate) use streams::dialing::{Dialer, open as dial};
