//! The names that peers prove with their certificates.
//!
//! Packets do not name their sender, so a connection carries them only for the member at its address.
//! Streams do, and the node checks those names itself.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::{fmt, future, io};

use tokio::sync::watch;

use super::Directory;
use super::refusal::Explained;

/// The certificate of a peer, on a transport that requires each member's name in its certificate.
///
/// A transport or dialer that wraps another one only passes it on.
#[derive(Clone)]
pub struct PeerIdentity(Arc<Certificate>);

struct Certificate {
    der: Vec<u8>,
    is_for: fn(&[u8], &str) -> bool,
    names: Arc<Names>,
}

/// The relation between a certificate and the members at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The certificate is for a live member there.
    Live,
    /// It is for a member that was there and may come back, and no other member is live there.
    Gone,
    /// It is for no member there, and none is live there.
    Unknown,
    /// It is not for the live member there, which has this name.
    Other(String),
}

impl PeerIdentity {
    /// Returns `true` if the certificate has this name.
    pub(crate) fn is_for(&self, name: &str) -> bool {
        (self.0.is_for)(&self.0.der, name)
    }

    /// Returns `true` if both peers have the same certificate.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.0.der == other.0.der
    }

    pub(crate) fn standing(&self, address: SocketAddr) -> Standing {
        let members = self.0.names.0.borrow();
        let there = |is_live| {
            let all = members.get(&address).into_iter().flatten();
            all.filter(move |&(_, &state)| state == is_live).map(|(name, _)| name)
        };
        if there(true).any(|name| self.is_for(name)) {
            Standing::Live
        } else if let Some(name) = there(true).next() {
            Standing::Other(name.clone())
        } else if there(false).any(|name| self.is_for(name)) {
            Standing::Gone
        } else {
            Standing::Unknown
        }
    }

    /// Returns `true` if the certificate is for a member at this address. Fails if another member is
    /// live there.
    pub(crate) fn check(&self, address: SocketAddr) -> io::Result<bool> {
        match self.standing(address) {
            Standing::Live | Standing::Gone => Ok(true),
            Standing::Unknown => Ok(false),
            Standing::Other(name) => Err(wrong_name(address, &name)),
        }
    }
}

impl fmt::Debug for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerIdentity").finish_non_exhaustive()
    }
}

/// Waits until another member is live at the address of an open connection, which must then end.
/// Without an identity, that never happens.
pub(super) async fn displaced(identity: Option<&PeerIdentity>, address: SocketAddr) -> io::Error {
    let Some(identity) = identity else { return future::pending().await };
    // Boxed, so that connections without an identity reserve no memory for it.
    Box::pin(async {
        let mut members = identity.0.names.0.subscribe();
        loop {
            if let Err(error) = identity.check(address) {
                return error;
            }
            members.changed().await.expect("the identity holds the sender");
        }
    })
    .await
}

/// The cause and the fix for a peer whose certificate lacks its name.
pub(crate) const WRONG_NAME: &str =
    "the peer's certificate is not for its name; issue one with the member's name as a DNS name";

/// Returns the error for a peer whose certificate lacks this name.
pub(crate) fn wrong_name(address: SocketAddr, name: &str) -> io::Error {
    let text = format!(
        "the certificate of the node at {address} is not for its name {name:?}; issue one with that \
         name as a DNS name"
    );
    Explained::with_text(WRONG_NAME, text).into_error(io::ErrorKind::PermissionDenied)
}

/// The members at each address, each with `true` if it is live. An address has several while a new
/// member takes it over.
#[derive(Debug, Default)]
pub(super) struct Names(watch::Sender<BTreeMap<SocketAddr, BTreeMap<String, bool>>>);

impl Names {
    /// Returns the identity of a peer. `is_for` checks whether a certificate has a name.
    #[cfg_attr(not(feature = "tls"), expect(dead_code, reason = "only TLS has certificates"))]
    pub(super) fn identity(
        self: &Arc<Self>,
        der: Vec<u8>,
        is_for: fn(&[u8], &str) -> bool,
    ) -> PeerIdentity {
        PeerIdentity(Arc::new(Certificate { der, is_for, names: Arc::clone(self) }))
    }
}

impl Directory for Names {
    fn learn(&self, address: SocketAddr, name: &str, _text: Option<&str>, is_live: bool) {
        self.0.send_if_modified(|members| {
            members.entry(address).or_default().insert(name.to_owned(), is_live) != Some(is_live)
        });
    }

    fn forget(&self, address: SocketAddr, name: &str) {
        self.0.send_modify(|members| {
            let there = members.entry(address).or_default();
            there.remove(name);
            if there.is_empty() {
                members.remove(&address);
            }
        });
    }

    fn checks_names(&self) -> bool {
        true
    }
}

#[cfg(all(test, feature = "tls"))]
mod tests {
    use super::*;

    #[test]
    fn a_new_member_keeps_its_address_whatever_happens_to_the_previous_one() {
        let (names, at) = (Arc::<Names>::default(), SocketAddr::from(([10, 0, 0, 1], 1)));
        let peers = ["old", "new"]
            .map(|name| names.identity(name.into(), |der, name| der == name.as_bytes()));
        let standings = || peers.each_ref().map(|peer| peer.standing(at));
        names.learn(at, "old", None, false);
        assert_eq!(standings(), [Standing::Gone, Standing::Unknown]);
        names.learn(at, "new", None, true);
        names.learn(at, "old", None, true);
        assert_eq!(standings(), [Standing::Live, Standing::Live]);
        names.learn(at, "old", None, false);
        assert_eq!(standings(), [Standing::Other("new".to_owned()), Standing::Live]);
        names.forget(at, "old");
        assert_eq!(standings(), [Standing::Other("new".to_owned()), Standing::Live]);
        names.forget(at, "new");
        assert!(names.0.borrow().is_empty());
    }
}
