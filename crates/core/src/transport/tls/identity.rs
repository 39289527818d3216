use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::SystemTime;
use std::{fmt, io};

use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::rustls::{AlertDescription, ClientConfig, Error, ServerConfig, Side};

use super::authority::{LAST_SECOND, Roots};
use super::renewal::{PAUSE, Renewal};
use super::verifier::AnyName;
use super::{Authority, Chain, causes, chain, fast_provider, names, pem};
use crate::host::runtime::sleep;
use crate::sync::lock;

/// A node's certificate and private key, and the authority that issues those of all members.
///
/// The files are read again within 20 s of a change. A connection ends when the certificate that its
/// peer has shown expires or is revoked, or when the authority of that certificate is removed from the file.
///
/// To revoke certificates, append a certificate revocation list (CRL) in PEM format to the authority's
/// file. A CA in that file must have signed the CRL. All CRLs in the file apply, even expired ones.
#[derive(Clone, Debug)]
pub struct Identity(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    certificate: PathBuf,
    key: PathBuf,
    authority: Authority,
    current: Mutex<Arc<Current>>,
    renewal: Renewal,
    /// The name that a renewed certificate needs.
    name: OnceLock<String>,
}

/// The settings for handshakes with one certificate and one set of authorities.
pub(in crate::transport) struct Current {
    pub(super) server: Arc<ServerConfig>,
    pub(super) client: Arc<ClientConfig>,
    /// Like `client`, but the certificates of others must have the name that was dialled.
    #[cfg(feature = "websocket")]
    pub(in crate::transport) client_by_name: Arc<ClientConfig>,
    #[cfg(feature = "quic")]
    pub(in crate::transport) quic: (quinn::ServerConfig, quinn::ClientConfig),
    chain: Arc<Chain>,
    roots: Arc<Roots>,
    expires: SystemTime,
}

impl fmt::Debug for Current {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Current").field("expires", &self.expires).finish_non_exhaustive()
    }
}

/// Why the files of an [`Identity`] can't be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// A file can't be read.
    #[error("can't read {path:?}: {error}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// A file does not have what it should have.
    #[error("{path:?} has no {what} in PEM format")]
    Missing {
        /// The file.
        path: PathBuf,
        /// The missing part.
        what: &'static str,
    },
    /// The certificate has expired, or it is not valid yet.
    #[error("{path:?} is only valid from {from} to {until}; renew it, or correct the clock")]
    Dates {
        /// The certificate's file.
        path: PathBuf,
        /// The first moment, in UTC.
        from: String,
        /// The last moment, in UTC.
        until: String,
    },
    /// The certificate and the key do not fit together.
    #[error("{path:?} can't be used with the other files: {why}")]
    Unusable {
        /// The certificate's file.
        path: PathBuf,
        /// The reason.
        why: String,
    },
    /// A file has something that peers would refuse, or that has to be converted first.
    #[error("{path:?} {why}")]
    Unfit {
        /// The file.
        path: PathBuf,
        /// What the file has, and what to change.
        why: String,
    },
    /// An intermediate certificate has expired, or it is not valid yet.
    #[error(
        "the intermediate certificate {subject:?} in {path:?} is only valid from {from} to {until}; \
         replace it, or correct the clock"
    )]
    IntermediateDates {
        /// The certificate's file.
        path: PathBuf,
        /// The name in the intermediate certificate.
        subject: String,
        /// The first moment, in UTC.
        from: String,
        /// The last moment, in UTC.
        until: String,
    },
}

impl IdentityError {
    pub(super) fn unfit(path: &Path, why: &str) -> Self {
        Self::Unfit { path: path.to_owned(), why: why.to_owned() }
    }
}

impl Identity {
    /// Reads the certificate with its intermediate ones, its private key, and the certificate of the
    /// authority. All are files in PEM format.
    ///
    /// # Errors
    ///
    /// Fails if a file can't be read or has something else, if a CRL is invalid, or if a peer with the
    /// same authority would refuse the certificate for its dates, issuer, form, key usage or revocation.
    pub fn read(
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        authority: impl Into<PathBuf>,
    ) -> Result<Self, IdentityError> {
        let (certificate, key) = (certificate.into(), key.into());
        let chain = read_chain(&certificate, &key)?;
        let authority = Authority::read(&authority.into())?;
        let current = Mutex::new(Arc::new(Current::checked(chain, authority.roots())?));
        let (renewal, name) = (Renewal::every(PAUSE), OnceLock::new());
        Ok(Self(Arc::new(Shared { certificate, key, authority, current, renewal, name })))
    }

    /// Reads the files again now. New streams use the result.
    ///
    /// # Errors
    ///
    /// Fails like [`Identity::read`], and then goes on with the previous certificate. A valid file of
    /// authorities takes effect even then.
    pub fn reload(&self) -> Result<(), IdentityError> {
        self.0.authority.reload()?;
        self.reload_certificate().map(drop)
    }

    /// Reads the certificate and its key again now. Returns `true` if they have changed.
    #[doc(hidden)]
    pub fn reload_certificate(&self) -> Result<bool, IdentityError> {
        let Some(new) = self.renewed()? else { return Ok(false) };
        *lock(&self.0.current) = Arc::new(new);
        Ok(true)
    }

    /// Fails if the files have another certificate than the present one, and that cannot be used.
    #[doc(hidden)]
    pub fn check_renewal(&self) -> Result<(), IdentityError> {
        self.renewed().map(drop)
    }

    /// Rejects renewed certificates that are not for this member, because its peers would.
    #[doc(hidden)]
    pub fn keep_name(&self, name: &str) {
        self.0.name.get_or_init(|| name.to_owned());
    }

    fn renewed(&self) -> Result<Option<Current>, IdentityError> {
        let Shared { certificate, key, authority, name, .. } = &*self.0;
        if pem::is_pipe(certificate) || pem::is_pipe(key) {
            return Ok(None);
        }
        let (chain, previous) = (read_chain(certificate, key)?, self.chain());
        if chain == *previous {
            return Ok(None);
        }
        if let Some(name) = name.get().filter(|it| !names::is_for(&chain.certificates[0], it)) {
            let why = format!("is not for the name {name:?}; create one with that host name");
            return Err(IdentityError::unfit(certificate, &why));
        }
        if previous.check_serves().is_ok() {
            chain.check_serves()?;
        }
        Current::checked(chain, authority.roots()).map(Some)
    }

    /// Returns when the certificate expires, or an intermediate one that it needs. Peers refuse it
    /// from then on.
    #[must_use]
    pub fn expires(&self) -> SystemTime {
        lock(&self.0.current).expires
    }

    /// Returns `true` if the certificate has this host name, as [`Tls::check_names`] requires of the
    /// member with this name.
    ///
    /// [`Tls::check_names`]: super::Tls::check_names
    #[must_use]
    pub fn is_for(&self, name: &str) -> bool {
        names::is_for(&self.chain().certificates[0], name)
    }

    /// Checks that the certificate is good for accepting connections too. A node behind a proxy for
    /// WebSocket only dials with it, so [`Identity::read`] does not require that.
    ///
    /// # Errors
    ///
    /// Fails if its extended key usage lacks `serverAuth`.
    pub fn check_serves(&self) -> Result<(), IdentityError> {
        self.chain().check_serves()
    }

    /// Returns the authorities.
    #[doc(hidden)]
    #[must_use]
    pub fn authority(&self) -> &Authority {
        &self.0.authority
    }

    fn chain(&self) -> Arc<Chain> {
        Arc::clone(&lock(&self.0.current).chain)
    }

    /// Returns what the next handshake needs.
    pub(in crate::transport) fn current(&self) -> io::Result<Arc<Current>> {
        self.renew();
        let (mut current, roots) = (lock(&self.0.current), self.0.authority.roots());
        if !Arc::ptr_eq(&current.roots, &roots) {
            let new = Current::new(Arc::clone(&current.chain), roots, current.expires);
            *current = Arc::new(new.map_err(io::Error::other)?);
        }
        Ok(Arc::clone(&current))
    }

    /// Reads the files again from time to time, and never returns.
    pub(in crate::transport) async fn keep_fresh<T>(&self) -> T {
        loop {
            self.renew();
            sleep(PAUSE).await;
        }
    }

    /// Lets another thread read the files again, if it is time for that.
    fn renew(&self) {
        let identity = self.clone();
        let reload = move || {
            let (authority, own) = (identity.0.authority.reload(), identity.reload_certificate());
            Ok(authority? | own?)
        };
        self.0.renewal.start_if_due(Some(&self.0.certificate), reload);
    }
}

fn read_chain(certificate: &Path, key: &Path) -> Result<Chain, IdentityError> {
    Chain::decode((certificate, &pem::read(certificate)?), (key, &pem::read(key)?))
}

impl Current {
    /// Verifies the chain as a peer with these authorities would.
    fn checked(chain: Chain, roots: Arc<Roots>) -> Result<Self, IdentityError> {
        let now = SystemTime::now();
        chain.check_key()?;
        let verify = |at| roots.verify(&chain.certificates, Side::Client, at);
        if let Err(error) = verify(now) {
            chain.check_dates(now)?;
            let is_outdated = matches!(&error, Error::InvalidCertificate(why)
                if AlertDescription::from(why.clone()) == AlertDescription::CertificateExpired);
            let outdated = chain.outdated_intermediate(now).filter(|_| is_outdated);
            return Err(outdated.unwrap_or(IdentityError::unfit(&chain.path, &causes::own(&error))));
        }
        // A file may have certificates that the way to the authority does not need.
        let mut expiries = chain::expiries(&chain.certificates).into_iter();
        let expires = expiries.find(|&at| at >= now && verify(at + LAST_SECOND).is_err());
        Self::new(Arc::new(chain), roots, expires.unwrap_or(now))
    }

    fn new(
        chain: Arc<Chain>,
        roots: Arc<Roots>,
        expires: SystemTime,
    ) -> Result<Self, IdentityError> {
        let unusable = |error: Error| chain.unusable(&error);
        let mut server = ServerConfig::builder_with_provider(Arc::new(fast_provider()))
            .with_safe_default_protocol_versions()
            .and_then(|it| chain.serve(it.with_client_cert_verifier(Arc::clone(&roots.clients))))
            .map_err(unusable)?;
        // Members never resume a session, and each stored one would keep a peer's certificates.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let client_by_name = roots.client(Some(&chain)).map_err(unusable)?;
        let mut client = client_by_name.clone();
        client.dangerous().set_certificate_verifier(Arc::new(AnyName(Arc::clone(&roots.servers))));
        Ok(Self {
            #[cfg(feature = "quic")]
            quic: crate::transport::quic::configs(&server, &client)
                .map_err(|error| chain.unusable(&*error))?,
            server: Arc::new(server),
            client: Arc::new(client),
            #[cfg(feature = "websocket")]
            client_by_name: Arc::new(client_by_name),
            chain,
            roots,
            expires,
        })
    }
}
