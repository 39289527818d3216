//! The authorities that a node trusts, and the end of that trust on connections that are open.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::watch;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::client::{Resumption, WantsClientCert, WebPkiServerVerifier};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, ServerName, UnixTime,
};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::{ClientConfig, ConfigBuilder, Error, RootCertStore, Side};

use super::renewal::{PAUSE, Renewal};
use super::revocations::Revocations;
use super::verifier::{AnyName, Unrevoked};
use super::{Chain, IdentityError, causes, chain, client_provider, fast_provider, pem};
use crate::host::runtime::timeout;
use crate::transport::refusal::Explained;

/// The authorities in a file, or those of the system. They are read again when they change.
#[derive(Clone, Debug)]
pub struct Authority(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None` stands for the system's authorities.
    path: Option<PathBuf>,
    roots: watch::Sender<Arc<Roots>>,
    #[cfg_attr(not(feature = "websocket"), expect(dead_code, reason = "an identity has its own"))]
    renewal: Renewal,
}

/// The authorities at one time.
#[derive(Debug)]
pub(super) struct Roots {
    bundle: Bundle,
    pub(super) servers: Arc<dyn ServerCertVerifier>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
}

/// The content of a CA file.
#[derive(Debug, Default, PartialEq, Eq)]
struct Bundle {
    certificates: Vec<CertificateDer<'static>>,
    revocation_lists: Vec<CertificateRevocationListDer<'static>>,
}

impl Authority {
    /// Reads the certificates of authorities, and their CRLs, from a file in PEM format.
    ///
    /// # Errors
    ///
    /// Fails if the file can't be read, has no such certificate, or has an invalid CRL.
    pub fn read(path: &Path) -> Result<Self, IdentityError> {
        Self::new(Some(path), PAUSE)
    }

    /// Reads the authorities of the system. They are many, so it looks at them less often.
    #[cfg(feature = "websocket")]
    pub(in crate::transport) fn of_system() -> Result<Self, IdentityError> {
        Self::new(None, 60 * PAUSE)
    }

    fn new(path: Option<&Path>, pause: Duration) -> Result<Self, IdentityError> {
        let roots = watch::Sender::new(Arc::new(Roots::new(path, Bundle::read(path)?)?));
        let (path, renewal) = (path.map(Path::to_owned), Renewal::every(pause));
        Ok(Self(Arc::new(Shared { path, roots, renewal })))
    }

    /// Reads the authorities again now. Returns `true` if they have changed.
    ///
    /// # Errors
    ///
    /// Fails like [`Authority::read`], and then keeps the previous ones.
    pub fn reload(&self) -> Result<bool, IdentityError> {
        let path = self.0.path.as_deref();
        if path.is_some_and(pem::is_pipe) {
            return Ok(false);
        }
        let bundle = Bundle::read(path)?;
        if bundle == self.roots().bundle {
            return Ok(false);
        }
        self.0.roots.send_replace(Arc::new(Roots::new(path, bundle)?));
        Ok(true)
    }

    /// Lets another thread read the authorities again, if it is time for that.
    #[cfg(feature = "websocket")]
    fn renew(&self) {
        let authority = self.clone();
        self.0.renewal.start_if_due(self.0.path.as_deref(), move || authority.reload());
    }

    /// Reads the authorities again from time to time, and never returns.
    #[cfg(feature = "websocket")]
    pub(in crate::transport) async fn keep_fresh<T>(&self) -> T {
        loop {
            self.renew();
            crate::host::runtime::sleep(PAUSE).await;
        }
    }

    pub(super) fn roots(&self) -> Arc<Roots> {
        Arc::clone(&self.0.roots.borrow())
    }

    /// Returns the settings of a client that shows no certificate.
    #[cfg(feature = "websocket")]
    pub(in crate::transport) fn client(&self) -> Result<ClientConfig, Error> {
        self.renew();
        self.roots().client(None)
    }

    /// Begins a handshake. Call it before taking the settings, so that no change is missed.
    pub(in crate::transport) fn handshake(&self) -> Handshake {
        Handshake { roots: self.0.roots.subscribe(), began: SystemTime::now() }
    }
}

/// Returns the settings of a client that shows no certificate, and trusts the content of a CA file.
///
/// # Errors
///
/// Fails like [`Authority::read`].
pub fn client(path: &Path, content: &[u8]) -> Result<ClientConfig, IdentityError> {
    let config = Roots::new(Some(path), Bundle::decode(path, content)?)?.client(None);
    config
        .map_err(|error| IdentityError::Unusable { path: path.to_owned(), why: error.to_string() })
}

impl Bundle {
    fn read(path: Option<&Path>) -> Result<Self, IdentityError> {
        match path {
            Some(path) => Self::decode(path, &pem::read(path)?),
            #[cfg(feature = "websocket")]
            None => Ok(Self {
                certificates: rustls_native_certs::load_native_certs().certs,
                ..Self::default()
            }),
            #[cfg(not(feature = "websocket"))]
            None => Ok(Self::default()),
        }
    }

    fn decode(path: &Path, content: &[u8]) -> Result<Self, IdentityError> {
        let certificates = pem::certificates(path, content)?;
        Ok(Self { certificates, revocation_lists: pem::revocation_lists(path, content)? })
    }
}

impl Roots {
    fn new(path: Option<&Path>, bundle: Bundle) -> Result<Self, IdentityError> {
        let path = path.unwrap_or(Path::new("the system"));
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(bundle.certificates.iter().cloned());
        let (store, provider) = (Arc::new(store), Arc::new(fast_provider()));
        let servers =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&store), Arc::clone(&provider));
        let clients = WebPkiClientVerifier::builder_with_provider(store, provider);
        let (Ok(servers), Ok(clients)) = (servers.build(), clients.build()) else {
            return Err(IdentityError::unfit(path, "contains no valid CA certificate"));
        };
        let revocations = Revocations::new(&bundle.certificates, &bundle.revocation_lists);
        let revocations = Arc::new(revocations.map_err(|why| IdentityError::unfit(path, &why))?);
        let servers = Arc::new(Unrevoked(servers, Arc::clone(&revocations)));
        Ok(Self { bundle, servers, clients: Arc::new(Unrevoked(clients, revocations)) })
    }

    /// Returns the settings of a client that checks the names of servers.
    pub(super) fn client(&self, shown: Option<&Chain>) -> Result<ClientConfig, Error> {
        let builder: ConfigBuilder<_, WantsClientCert> =
            ClientConfig::builder_with_provider(Arc::new(client_provider()))
                .with_safe_default_protocol_versions()?
                .dangerous()
                .with_custom_certificate_verifier(Arc::clone(&self.servers));
        let mut config = match shown {
            Some(it) => {
                builder.with_client_auth_cert(it.certificates.clone(), it.key.clone_key())?
            }
            None => builder.with_no_client_auth(),
        };
        // Neither side verifies a certificate when it resumes a session.
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    /// Verifies the certificates of one side of a connection, without their names.
    pub(super) fn verify(
        &self,
        certificates: &[CertificateDer<'_>],
        of: Side,
        at: SystemTime,
    ) -> Result<(), Error> {
        let (first, rest) = certificates.split_first().ok_or(Error::NoCertificatesPresented)?;
        let at = UnixTime::since_unix_epoch(at.duration_since(UNIX_EPOCH).unwrap_or_default());
        match of {
            Side::Client => self.clients.verify_client_cert(first, rest, at).map(drop),
            Side::Server => {
                let name = ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into());
                let verifier = AnyName(Arc::clone(&self.servers));
                verifier.verify_server_cert(first, rest, &name, &[], at).map(drop)
            }
        }
    }
}

/// The authorities and the time with which a handshake began.
pub(in crate::transport) struct Handshake {
    roots: watch::Receiver<Arc<Roots>>,
    began: SystemTime,
}

impl Handshake {
    /// Returns the trust in the peer that has shown these certificates as this side.
    pub(in crate::transport) fn trust(self, shown: &[CertificateDer<'static>], of: Side) -> Trust {
        let mut expiries = chain::expiries(shown);
        expiries.retain(|&expiry| expiry + LAST_SECOND > self.began);
        Trust { roots: self.roots, shown: shown.into(), of, expiries }
    }
}

/// A certificate is still valid during the second that it names.
pub(super) const LAST_SECOND: Duration = Duration::from_secs(1);

/// The trust in the peer of an open connection.
#[derive(Clone)]
pub(in crate::transport) struct Trust {
    roots: watch::Receiver<Arc<Roots>>,
    shown: Arc<[CertificateDer<'static>]>,
    of: Side,
    /// The times at which to verify the peer again, the earliest first.
    expiries: Vec<SystemTime>,
}

impl Trust {
    /// Waits until a new handshake would refuse the peer's certificates.
    pub(in crate::transport) async fn lost(mut self) -> Explained {
        loop {
            let next = self.expiries.first().map(|&expiry| expiry + LAST_SECOND);
            let left = next.map(|next| next.duration_since(SystemTime::now()).unwrap_or_default());
            // Timers miss a clock that is set, so wake up regularly.
            let pause = left.map_or(PAUSE, |left| left.min(PAUSE));
            let changed = async {
                if self.roots.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            let has_changed = timeout(pause, changed).await.is_ok();
            let now = SystemTime::now();
            if !has_changed && next.is_none_or(|next| now < next) {
                continue;
            }
            self.expiries.retain(|&expiry| expiry + LAST_SECOND > now);
            let roots = Arc::clone(&self.roots.borrow_and_update());
            if let Err(error) = roots.verify(&self.shown, self.of, now) {
                return ended(&error);
            }
        }
    }
}

/// Explains the end of a connection. Its peer may have a renewed certificate by now.
fn ended(error: &Error) -> Explained {
    let remedy = "the certificate with which the peer connected is no longer valid";
    Explained::with_text(remedy, format!("{remedy}: {}", causes::explain(error)))
}
