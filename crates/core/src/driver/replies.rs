//! Results of requests, each in the type that its caller expects.

use std::sync::Arc;

use mingle_proto::{Done, RequestError};
use mingle_wire::Receivers;
use tokio::sync::oneshot;
use tracing::error;

use crate::streams::exchange::Detail;
use crate::user_messages::BroadcastReceipt;

/// The channel for the result of a request.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, Failed>>;

/// The reason a request failed, with details about its stream that the node does not have.
#[derive(Debug)]
pub(crate) struct Failed {
    pub(crate) error: RequestError,
    pub(crate) detail: Detail,
}

/// A caller that waits for the result of a request.
pub(super) enum Waiting {
    /// Expects the number of live members in the peer's view.
    Join(Reply<u32>),
    /// Expects the members that acknowledged the leave.
    Leave(Reply<Vec<Arc<str>>>),
    Broadcast(Reply<BroadcastReceipt>),
    /// Expects the members that have confirmed a published message.
    Publication(Reply<Receivers>),
    /// Expects no value.
    Done(Reply<()>),
}

impl Waiting {
    /// Sends the result. The caller may be gone.
    pub(super) fn complete(
        self,
        result: Result<Done, RequestError>,
        detail: Detail,
        receivers: Option<Receivers>,
    ) {
        let result = result.map_err(|error| Failed { error, detail });
        match (self, result) {
            (Self::Join(reply), Ok(Done::Joined { members })) => drop(reply.send(Ok(members))),
            (Self::Leave(reply), Ok(Done::Left { confirmed })) => drop(reply.send(Ok(confirmed))),
            (Self::Broadcast(reply), Ok(Done::Broadcast { reached, of })) => {
                drop(reply.send(Ok(BroadcastReceipt { reached, of })));
            }
            (Self::Publication(reply), result) => {
                drop(reply.send(result.map(|_| receivers.unwrap_or_default())));
            }
            (Self::Done(reply), Ok(Done::MetaSet | Done::Sent | Done::ForcedOut)) => {
                drop(reply.send(Ok(())));
            }
            (Self::Join(reply), Err(failed)) => drop(reply.send(Err(failed))),
            (Self::Leave(reply), Err(failed)) => drop(reply.send(Err(failed))),
            (Self::Broadcast(reply), Err(failed)) => drop(reply.send(Err(failed))),
            (Self::Done(reply), Err(failed)) => drop(reply.send(Err(failed))),
            (_, Ok(done)) => {
                // This is a bug in the driver. The caller finds its channel closed, so it does not
                // report success.
                error!(target: "mingle::driver::replies", ?done, "a request ended with the result of another kind of request");
                debug_assert!(false, "{done:?} answers another kind of request");
            }
        }
    }
}
