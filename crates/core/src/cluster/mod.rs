//! The handle of a node, and its builder. The documentation lists the methods of the handle in the
//! order of these modules.

pub(crate) mod builder;
pub(crate) mod census;
pub(crate) mod features;
mod layers;
mod membership;
mod messaging;
pub(crate) mod paths;
mod released;
mod replicas;
mod settings;
pub(crate) mod shutdown;
mod status;

use std::fmt;
use std::sync::Arc;

pub use membership::LeaveReceipt;
use mingle_proto::RequestError;
use tokio::sync::Mutex;

use self::layers::Layers;
use crate::disk::state;
use crate::driver::Handle;
use crate::serf_layer::SerfLayer;
use crate::tags::Fields;

/// The handle of a running node. It is cheap to clone, and works from any thread.
///
/// The node stops with [`Cluster::stop`], or when the last handle is dropped. Other members then
/// see it as failed; call [`Cluster::shutdown`] instead to leave gracefully.
///
/// | I want to | start with |
/// |---|---|
/// | start a node, and [join](crate::join) others | [`builder`](Self::builder), [`join`](Self::join) |
/// | know the members, and [follow them](crate::events) | [`members`](Self::members), [`events`](Self::events), [`group`](Self::group) |
/// | [send something](crate::messaging) | [`request`](Self::request), [`publish`](Self::publish), [`open`](Self::open) |
/// | [receive it](crate::messaging) | [`requests`](Self::requests), [`subscribe`](Self::subscribe), [`streams`](Self::streams) |
/// | change its [tags](crate::tags) or [keys](crate::config#encryption) | [`set_tag`](Self::set_tag), [`install_key`](Self::install_key) |
/// | [monitor](crate::monitoring) it | [`stats`](Self::stats), [`why`](Self::why) |
#[derive(Clone)]
pub struct Cluster {
    pub(crate) node: Handle,
    layers: Arc<Layers>,
    state_file: Option<Arc<state::Status>>,
    /// The fields of the last metadata. It is locked while some tags change and the others stay.
    metadata: Arc<Mutex<Fields>>,
    /// It is locked from reading the meta until it is replaced, so that no hidden tag gets lost.
    changing_meta: Arc<Mutex<()>>,
    /// It is locked while a `MemberState` is open.
    pub(crate) member_state: Arc<Mutex<()>>,
}

impl Cluster {
    pub(crate) fn serf(&self) -> &Arc<SerfLayer> {
        &self.layers.serf
    }
}

fn check_length(length: usize, limit: usize, remedy: &'static str) -> Result<(), RequestError> {
    if length > limit { Err(RequestError::TooLong { length, limit, remedy }) } else { Ok(()) }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("name", &self.name())
            .field("local_addr", &self.local_addr())
            .finish_non_exhaustive()
    }
}
