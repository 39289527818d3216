//! A certificate with its intermediate ones and its key, and the checks that need no authority.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::{NoServerSessionStorage, WantsServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{ConfigBuilder, Error, InconsistentKeys, ServerConfig};
use x509_cert::der::Decode as _;
use x509_cert::der::oid::db::rfc5280::ID_KP_SERVER_AUTH;
use x509_cert::ext::pkix::ExtendedKeyUsage;
use x509_cert::{Certificate, TbsCertificate};

use super::{IdentityError, causes, pem, provider};

/// The certificates that a node shows, and the key of the first.
#[derive(Debug, PartialEq, Eq)]
pub struct Chain {
    pub(super) path: PathBuf,
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

impl Chain {
    /// Decodes the files of the certificates and of the key, each given as its path and content.
    ///
    /// # Errors
    ///
    /// Fails if a file has something else.
    pub fn decode(
        certificates: (&Path, &[u8]),
        key: (&Path, &[u8]),
    ) -> Result<Self, IdentityError> {
        let (path, content) = certificates;
        let certificates = pem::certificates(path, content)?;
        if parse(&certificates[0]).is_none() {
            return Err(IdentityError::unfit(path, "has a corrupt certificate; copy it again"));
        }
        Ok(Self { path: path.to_owned(), certificates, key: pem::key(key.0, key.1)? })
    }

    /// Returns the certificates, the node's own first.
    #[must_use]
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns when the node's own certificate becomes valid, and when it expires.
    #[must_use]
    pub fn dates(&self) -> (SystemTime, SystemTime) {
        let validity = *self.own().validity();
        (validity.not_before.to_system_time(), validity.not_after.to_system_time())
    }

    /// Returns when the certificate or the first intermediate one expires.
    #[must_use]
    pub fn expires(&self) -> SystemTime {
        let ends = self.intermediates().map(|it| it.validity().not_after.to_system_time());
        ends.fold(self.dates().1, SystemTime::min)
    }

    /// Checks the dates of the certificate, and of the intermediate one that issued it. Peers may
    /// have another way to their authority than through the further ones.
    ///
    /// # Errors
    ///
    /// Fails if one of them is not valid at this time.
    pub fn check_dates(&self, now: SystemTime) -> Result<(), IdentityError> {
        let own = self.own();
        if !is_valid(&own, now) {
            let (from, until) = (own.validity().not_before, own.validity().not_after);
            let (from, until) = (from.to_string(), until.to_string());
            return Err(IdentityError::Dates { path: self.path.clone(), from, until });
        }
        if self.issuers().any(|issuer| is_valid(&issuer, now)) {
            return Ok(());
        }
        self.issuers().next().map_or(Ok(()), |issuer| Err(self.outdated(&issuer)))
    }

    /// Returns the error for the first intermediate certificate that is not valid at this time.
    pub(super) fn outdated_intermediate(&self, now: SystemTime) -> Option<IdentityError> {
        self.intermediates().find(|it| !is_valid(it, now)).map(|it| self.outdated(&it))
    }

    fn outdated(&self, intermediate: &TbsCertificate) -> IdentityError {
        IdentityError::IntermediateDates {
            path: self.path.clone(),
            subject: intermediate.subject().to_string(),
            from: intermediate.validity().not_before.to_string(),
            until: intermediate.validity().not_after.to_string(),
        }
    }

    /// Checks that servers may show the certificate.
    ///
    /// # Errors
    ///
    /// Fails if it has an extended key usage without `serverAuth`.
    pub fn check_serves(&self) -> Result<(), IdentityError> {
        match self.own().get_extension::<ExtendedKeyUsage>() {
            Ok(Some((_, usage))) if !usage.0.contains(&ID_KP_SERVER_AUTH) => {
                Err(IdentityError::unfit(&self.path, causes::NOT_FOR_SERVERS))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the key can be used, and that it is the one of the first certificate.
    ///
    /// # Errors
    ///
    /// Fails otherwise, and for a form of certificate that TLS does not accept.
    pub fn check_key(&self) -> Result<(), IdentityError> {
        let unusable =
            |why: &str| IdentityError::Unusable { path: self.path.clone(), why: why.to_owned() };
        let key = provider().key_provider.load_private_key(self.key.clone_key()).map_err(|_| {
            unusable(
                "the private key is corrupt or of an unsupported kind; use Ed25519, ECDSA with \
                 P-256 or P-384, or RSA with 2048 to 4096 bits",
            )
        })?;
        let matches = |certificate: &CertificateDer<'static>| {
            CertifiedKey::new(vec![certificate.clone()], Arc::clone(&key)).keys_match()
        };
        match matches(&self.certificates[0]) {
            Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => Ok(()),
            Err(_) if self.certificates.iter().any(|other| matches(other).is_ok()) => {
                Err(unusable(
                    "the certificate of the private key is not the first in its file; put it before the \
                 intermediate ones",
                ))
            }
            Err(Error::InconsistentKeys(_)) => Err(unusable(
                "the private key belongs to another certificate; give the two files that were made \
                 together",
            )),
            Err(error) => Err(IdentityError::unfit(&self.path, &causes::form(&error.to_string()))),
        }
    }

    /// Returns the settings of a server that shows this chain, and asks for no certificate.
    ///
    /// # Errors
    ///
    /// Fails like [`Chain::check_key`].
    pub fn server(&self) -> Result<ServerConfig, IdentityError> {
        self.check_key()?;
        let builder = ServerConfig::builder_with_provider(Arc::new(provider()));
        let builder = builder.with_safe_default_protocol_versions();
        let config = builder.and_then(|builder| self.serve(builder.with_no_client_auth()));
        config.map_err(|error| self.unusable(&error))
    }

    /// Completes the settings of a server.
    pub(super) fn serve(
        &self,
        builder: ConfigBuilder<ServerConfig, WantsServerCert>,
    ) -> Result<ServerConfig, Error> {
        let mut config =
            builder.with_single_cert(self.certificates.clone(), self.key.clone_key())?;
        // Neither side verifies a certificate when it resumes a session.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    pub(super) fn unusable(&self, error: &dyn std::error::Error) -> IdentityError {
        IdentityError::Unusable { path: self.path.clone(), why: error.to_string() }
    }

    fn own(&self) -> TbsCertificate {
        parse(&self.certificates[0]).expect("`decode` has parsed it")
    }

    /// Returns the further certificates, without a copy of the authority's, because peers use theirs.
    fn intermediates(&self) -> impl Iterator<Item = TbsCertificate> {
        let further = self.certificates[1..].iter().filter_map(|certificate| parse(certificate));
        further.filter(|it| it.subject() != it.issuer())
    }

    /// Returns the intermediate certificates that have the name of the issuer.
    fn issuers(&self) -> impl Iterator<Item = TbsCertificate> {
        let issuer = self.own().issuer().clone();
        self.intermediates().filter(move |it| *it.subject() == issuer)
    }
}

/// Returns the times at which these certificates expire, the earliest first.
pub(super) fn expiries(certificates: &[CertificateDer<'_>]) -> Vec<SystemTime> {
    let parsed = certificates.iter().filter_map(|certificate| parse(certificate));
    let mut times: Vec<_> = parsed.map(|it| it.validity().not_after.to_system_time()).collect();
    times.sort();
    times
}

fn parse(certificate: &[u8]) -> Option<TbsCertificate> {
    Some(Certificate::from_der(certificate).ok()?.tbs_certificate().clone())
}

fn is_valid(certificate: &TbsCertificate, now: SystemTime) -> bool {
    let validity = certificate.validity();
    (validity.not_before.to_system_time()..validity.not_after.to_system_time()).contains(&now)
}
