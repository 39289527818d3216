use std::fmt;
use std::net::SocketAddr;
use std::pin::Pin;

use crate::addresses::host_port::AddressError;
use crate::addresses::join_address::ResolveError;

/// The knowledge of a transport about members, besides their IP addresses.
///
/// A transport needs one if members are reached by URL or by another name, or if it checks who they
/// are. [`Dialer::directory`](super::Dialer::directory) returns it.
pub trait Directory: fmt::Debug + Send + Sync + 'static {
    /// Returns how other members reach this node, if that is not its IP address.
    fn own(&self) -> Option<Place> {
        None
    }

    /// Parses and looks up an address that a user wrote, such as a seed. Returns `None` if it has
    /// one of the usual forms: [`JoinAddress`](crate::JoinAddress).
    fn find<'a>(&'a self, _text: &'a str) -> Option<Result<Finding<'a>, AddressError>> {
        None
    }

    /// Notes a member that is new or has changed. `text` is what its own directory returned from
    /// [`Directory::own`].
    fn learn(&self, address: SocketAddr, name: &str, text: Option<&str>, is_live: bool);

    /// Forgets that this member is at this address. Another one may be there now, which stays.
    fn forget(&self, address: SocketAddr, name: &str);

    /// Returns `true` if the transport requires each member's name in its certificate.
    fn checks_names(&self) -> bool {
        false
    }
}

/// A lookup in progress.
pub type Finding<'a> =
    Pin<Box<dyn Future<Output = Result<Vec<SocketAddr>, ResolveError>> + Send + 'a>>;

/// The place of a node that is not reached by its IP address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_structs, reason = "implementations of `Directory` create it")]
pub struct Place {
    /// The address that stands for it in the protocol. It must be different for each member.
    pub address: SocketAddr,
    /// The text that other members need to reach it, such as a URL. It takes up some of the 512
    /// bytes for tags.
    pub text: String,
}

/// The tag that has the text of [`Place`].
pub(crate) const TAG: &str = "mingle.url";
