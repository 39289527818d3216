//! TLS on the streams of another dialer. Both sides show a certificate.

pub(super) mod authority;
pub(super) mod causes;
mod chain;
mod identity;
pub(super) mod names;
mod pem;
mod renewal;
mod revocations;
mod stream;
mod verifier;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::crypto::ring::{self, kx_group};
use tokio_rustls::rustls::pki_types::ServerName;

pub use authority::{Authority, client};
pub use chain::Chain;
pub use identity::{Identity, IdentityError};
pub use pem::certificates;
pub(super) use stream::Secured;

use super::names::Names;
use super::{Dialer, Directory, PeerIdentity};

/// Encrypts the streams of another [`Dialer`] with TLS. Only members whose certificate was issued by
/// the same authority take part.
///
/// ```no_run
/// use std::path::Path;
///
/// use mingle::Cluster;
/// use mingle::transport::{Framed, Identity, Tcp, Tls};
///
/// # async fn start() -> Result<(), Box<dyn std::error::Error>> {
/// let folder = Path::new("/etc/mingle");
/// let identity = Identity::read(
///     folder.join("cert.pem"),
///     folder.join("key.pem"),
///     folder.join("authority.pem"),
/// )?;
/// let node = Cluster::builder("a")
///     .bind("0.0.0.0:7946")
///     .start_with(async |at| Ok(Framed::new(Tls::new(Tcp::bind(at).await?, identity))))
///     .await?;
/// # Ok(())
/// # }
/// ```
///
/// The name in a certificate does not matter, unless [`Tls::check_names`] is used. Two clusters with
/// the same authority need different labels or keys ([`Builder::label`](crate::Builder::label)).
#[derive(Debug)]
pub struct Tls<D> {
    dialer: D,
    identity: Identity,
    names: Option<Arc<Names>>,
}

/// Returns the algorithms for TLS.
#[must_use]
#[expect(clippy::allow_attributes, reason = "only rustls 0.23.48 and later deprecate the function")]
#[allow(deprecated, reason = "ring lacks post-quantum algorithms, but its rival needs CMake")]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// Returns the algorithms that members accept. A key exchange with P-384 takes milliseconds, and a node
/// does hundreds when it joins a large cluster. rustls prefers that curve if both sides list it, whatever
/// their order, and spends a round trip on asking for it.
fn fast_provider() -> CryptoProvider {
    CryptoProvider { kx_groups: vec![kx_group::X25519, kx_group::SECP256R1], ..provider() }
}

/// Returns the algorithms that clients offer. A proxy with TLS 1.2 refuses a client that does not list
/// the curve of the proxy's certificate.
fn client_provider() -> CryptoProvider {
    let mut provider = fast_provider();
    provider.kx_groups.push(kx_group::SECP384R1);
    provider
}

impl<D: Dialer> Tls<D> {
    /// Creates a dialer that shows this identity.
    #[must_use]
    pub const fn new(dialer: D, identity: Identity) -> Self {
        Self { dialer, identity, names: None }
    }

    /// Requires that the certificate of each member has the member's name as a DNS name. The node then
    /// exchanges nothing with a peer whose certificate lacks its name, whichever of them dials.
    ///
    /// All nodes need this setting, because a node trusts the gossip and the other data that a member
    /// with a correct certificate forwards. It does not work for `WebSocket`, or for
    /// [`Rumors`](crate::Rumors) without a cluster.
    #[must_use]
    pub fn check_names(mut self) -> Self {
        self.names = Some(Arc::default());
        self
    }
}

impl<D: Dialer<Stream: Sync>> Dialer for Tls<D> {
    type Incoming = D::Incoming;
    type Stream = Secured<D::Stream>;

    fn local_addr(&self) -> SocketAddr {
        self.dialer.local_addr()
    }

    async fn accept(&self) -> io::Result<(D::Incoming, SocketAddr)> {
        tokio::select! {
            accepted = self.dialer.accept() => accepted,
            never = self.identity.keep_fresh() => never,
        }
    }

    async fn handshake(&self, incoming: D::Incoming) -> io::Result<Self::Stream> {
        let stream = self.dialer.handshake(incoming).await?;
        let handshake = self.identity.authority().handshake();
        let config = Arc::clone(&self.identity.current()?.server);
        Secured::accept(handshake, config, stream).await
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Self::Stream> {
        let stream = self.dialer.dial(to).await?;
        let name = ServerName::IpAddress(to.ip().into());
        let handshake = self.identity.authority().handshake();
        let config = Arc::clone(&self.identity.current()?.client);
        Secured::connect(handshake, config, name, stream).await
    }

    fn is_encrypted(&self) -> bool {
        true
    }

    fn directory(&self) -> Option<Arc<dyn Directory>> {
        self.names.clone().map(|names| names as Arc<dyn Directory>)
    }

    fn peer_identity(&self, stream: &Self::Stream) -> Option<PeerIdentity> {
        Some(names::identity(self.names.as_ref()?, stream.peer_certificates().unwrap_or_default()))
    }

    fn verify(&self, stream: &Self::Stream, peer: SocketAddr) -> io::Result<bool> {
        self.peer_identity(stream).map_or(Ok(true), |identity| identity.check(peer))
    }

    fn refuses_only_if_closed(&self) -> bool {
        self.dialer.refuses_only_if_closed()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    use tokio_rustls::rustls::{HandshakeKind, NamedGroup};
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    pub(in crate::transport) fn identity(folder: &std::path::Path) -> Identity {
        let write = |name, text: String| {
            std::fs::write(folder.join(name), text).unwrap();
            folder.join(name)
        };
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let [key, own] = [(); 2].map(|()| KeyPair::generate().unwrap());
        let authority = write("ca.pem", params.self_signed(&key).unwrap().pem());
        let member = CertificateParams::new(["node".to_owned()]).unwrap();
        let member = member.signed_by(&own, &Issuer::new(params, key)).unwrap();
        let key = write("key.pem", own.serialize_pem());
        Identity::read(write("cert.pem", member.pem()), key, authority).unwrap()
    }

    #[tokio::test]
    async fn members_agree_on_x25519_with_their_first_messages() {
        let folder = tempfile::tempdir().unwrap();
        let configs = identity(folder.path()).current().unwrap();
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        let client = TlsConnector::from(Arc::clone(&configs.client));
        let server = TlsAcceptor::from(Arc::clone(&configs.server));
        let name = ServerName::try_from("node").unwrap();
        let (stream, _) =
            tokio::try_join!(client.connect(name, ours), server.accept(theirs)).unwrap();
        let (_, connection) = stream.get_ref();
        let group = connection.negotiated_key_exchange_group().unwrap().name();
        assert_eq!(
            (connection.handshake_kind(), group),
            (Some(HandshakeKind::Full), NamedGroup::X25519)
        );
    }
}
