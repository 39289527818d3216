//! Access to an agent over HTTP: tokens, certificates and allowed host names.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, PoisonError, RwLock};
use std::time::{Duration, Instant, SystemTime};

use mingle::transport::IdentityError;
use mingle::transport::unstable::{self, Chain};
use mingle::{DEFAULT_PORT, Host, HostPort};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, ServerConfig};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::advice::Advice;
use crate::error::{Code, Error};
use crate::exit::Failure;
use crate::settings::endpoint::ListenAddress;
use crate::settings::files;
use crate::settings::grants::Grant;
use crate::settings::http::HttpArgs;
use crate::settings::secret_files::{public, secret, shown};
use crate::settings::stores::{DEFAULT_STORE, StoreArgs};
use crate::settings::tokens::{Token, Tokens};
use crate::text::counted;

/// The rules by which an agent accepts HTTP requests.
#[derive(Debug)]
pub struct Access {
    pub reach: Reach,
    /// Names that the `Host` header may have, besides `localhost` and addresses.
    pub hosts: Vec<String>,
    /// The number of connections that were closed because too many requests were in progress.
    pub connections_refused: AtomicU64,
    last_refusal: RwLock<Option<Instant>>,
    secrets: RwLock<Secrets>,
}

impl Access {
    /// Counts a connection that is closed because too many requests are in progress.
    pub fn count_refusal(&self) {
        self.connections_refused.fetch_add(1, Ordering::Relaxed);
        *self.last_refusal.write().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Returns the time since the last such connection.
    pub fn since_refusal(&self) -> Option<Duration> {
        self.last_refusal.read().unwrap_or_else(PoisonError::into_inner).map(|at| at.elapsed())
    }
}

/// The places that requests can come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Programs on this machine.
    Loopback,
    /// Other machines too.
    Network,
    /// Users who may open the unix socket.
    Socket,
}

/// The contents of the secret files. A reload replaces them.
#[derive(Clone, Debug, Default)]
struct Secrets {
    tokens: Option<Tokens>,
    token_file: Option<PathBuf>,
    identity: Option<Identity>,
    /// A renewed certificate that takes over as soon as it is valid.
    upcoming: Option<Identity>,
}

/// The certificate and key of an agent that uses TLS.
#[derive(Clone, Debug)]
struct Identity {
    config: Arc<ServerConfig>,
    chain: Arc<Chain>,
    /// The files of the certificates and of the key.
    files: [PathBuf; 2],
}

/// The time before the expiry of a certificate at which the agent begins to warn.
const SOON: Duration = Duration::from_secs(7 * 24 * 3600);

impl Access {
    /// Allows all programs on this machine.
    pub fn loopback() -> Self {
        Self::of(Reach::Loopback, Vec::new(), Secrets::default())
    }

    /// Reads the secret files. Refuses an address that other machines can reach without a token.
    pub fn new(args: &HttpArgs, place: &ListenAddress) -> Result<Self, Failure> {
        let reach = match place {
            ListenAddress::Socket(_) => Reach::Socket,
            ListenAddress::Address(_) if place.is_local() => Reach::Loopback,
            ListenAddress::Address(_) => Reach::Network,
        };
        let tokens = args.http_token_file.as_deref().map(Tokens::read).transpose()?;
        let identity = match (&args.http_tls_cert, &args.http_tls_key) {
            (Some(cert), Some(key)) => Some(Identity::read(cert, key, |_| SystemTime::now())?),
            (None, None) => None,
            (Some(_), None) => return Err(input("--http-tls-cert needs --http-tls-key")),
            (None, Some(_)) => return Err(input("--http-tls-key needs --http-tls-cert")),
        };
        if reach == Reach::Socket && identity.is_some() {
            return Err(input(
                "a unix socket does not use TLS; remove --http-tls-cert and --http-tls-key",
            ));
        }
        let hosts = args.http_allowed_host.iter().map(|host| name_of(host)).collect();
        let token_file = args.http_token_file.clone();
        let access =
            Self::of(reach, hosts, Secrets { tokens, token_file, identity, upcoming: None });
        access.check_exposure(args, "--http", place).map(|()| access)
    }

    /// Refuses an address of this flag that other machines can reach without a token or without TLS.
    pub(crate) fn check_exposure(
        &self,
        args: &HttpArgs,
        flag: &str,
        place: &ListenAddress,
    ) -> Result<(), Failure> {
        let remedy = if place.is_local() {
            return Ok(());
        } else if self.token().is_none() {
            format!("--http-token-file, or use {flag} {}", place.on_loopback())
        } else if self.tls().is_none() && !args.http_insecure {
            "--http-tls-cert and --http-tls-key, or --http-insecure in a trusted network".to_owned()
        } else {
            return Ok(());
        };
        let sentence =
            format!("HTTP on {place} can be reached from other machines; give it {remedy}");
        Err(Failure::Invalid(sentence))
    }

    fn of(reach: Reach, hosts: Vec<String>, secrets: Secrets) -> Self {
        Self {
            reach,
            hosts,
            connections_refused: AtomicU64::new(0),
            last_refusal: RwLock::new(None),
            secrets: RwLock::new(secrets),
        }
    }

    /// Returns the names of the secrets that differ.
    pub fn differences(&self, new: &Self) -> Vec<&'static str> {
        let held = self.secrets.read().unwrap_or_else(PoisonError::into_inner);
        let new = new.secrets.read().unwrap_or_else(PoisonError::into_inner);
        let shown = |secrets: &Secrets| {
            secrets.identity.as_ref().map(|identity| Arc::clone(&identity.chain))
        };
        let token = (held.tokens != new.tokens).then_some("http_token");
        let certificate = (shown(&held) != shown(&new)).then_some("http_certificate");
        token.into_iter().chain(certificate).collect()
    }

    /// Replaces the secrets with new ones.
    pub fn replace_secrets(&self, new: &Self) {
        let secrets = new.secrets.read().unwrap_or_else(PoisonError::into_inner).clone();
        *self.secrets.write().unwrap_or_else(PoisonError::into_inner) = secrets;
    }

    /// Returns the token with the most rights, and the file that it came from.
    pub fn token(&self) -> Option<(Token, PathBuf)> {
        let secrets = self.secrets.read().unwrap_or_else(PoisonError::into_inner);
        secrets.tokens.as_ref().map(Tokens::strongest).cloned().zip(secrets.token_file.clone())
    }

    /// Returns the permissions of a client that has sent this token, or `None` if it has none.
    pub fn grant_of(&self, given: Option<&Token>) -> Option<Arc<Grant>> {
        static OPEN: LazyLock<Arc<Grant>> = LazyLock::new(|| Arc::new(Grant::admin("-")));
        let secrets = self.secrets.read().unwrap_or_else(PoisonError::into_inner);
        secrets.tokens.as_ref().map_or_else(|| Some(Arc::clone(&OPEN)), |it| it.grant_of(given?))
    }

    /// Returns the permissions of a client that has sent this token, or the error for that client.
    pub fn authenticate(&self, given: Option<&Token>) -> Result<Arc<Grant>, Error> {
        self.grant_of(given).ok_or_else(|| {
            Error::new(
                Code::Unauthorized,
                "the token is missing or wrong; send it as \"Authorization: Bearer TOKEN\", or as a \
                 password with any user name",
            )
        })
    }

    /// Returns `true` unless a reload has taken permissions from a token since it had these.
    pub fn still_grants(&self, given: Option<&Token>, first: &Grant) -> bool {
        self.grant_of(given).is_some_and(|now| now.covers(first))
    }

    /// Returns warnings about probable mistakes in the token file.
    pub fn warnings(&self, stores: &StoreArgs) -> Vec<String> {
        let exists = |name: &str| name == DEFAULT_STORE || stores.store.iter().any(|it| it == name);
        let secrets = self.secrets.read().unwrap_or_else(PoisonError::into_inner);
        secrets.tokens.as_ref().map(|tokens| tokens.warnings(exists)).unwrap_or_default()
    }

    /// Returns `true` if a `Host`, with or without a port, belongs to this agent. Any other name may be
    /// one that an attacker has resolved to this agent (DNS rebinding).
    pub fn is_own_host(&self, host: &str, reach: Reach) -> bool {
        let is_ours = |ip: IpAddr| match reach {
            Reach::Loopback | Reach::Socket => ip.to_canonical().is_loopback(),
            // Only names can be made to point here, so any address is fine.
            Reach::Network => true,
        };
        if let Ok(address) = host.parse::<SocketAddr>() {
            return is_ours(address.ip());
        }
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if let Ok(ip) = bare.parse::<IpAddr>() {
            return is_ours(ip);
        }
        let name = match host.split_once(':') {
            Some((name, port)) if port.parse::<u16>().is_ok() => name,
            Some(_) => return false,
            None => host,
        };
        let mut allowed = self.hosts.iter().map(String::as_str).chain(["localhost"]);
        allowed.any(|allowed| name.eq_ignore_ascii_case(allowed))
    }

    /// Arranges for a certificate to be used later, if a reload has refused it only because it is not
    /// valid yet. The clock of its issuer may be ahead, and nobody would repeat the reload. Returns
    /// `true` in that case.
    pub fn await_certificate(&self) -> bool {
        let Some(Identity { files: [cert, key], .. }) = self.identity(SystemTime::now()) else {
            return false;
        };
        let upcoming = Identity::read(&cert, &key, |chain| chain.dates().0).ok();
        let upcoming = upcoming.filter(|it| it.chain.dates().0 > SystemTime::now());
        let is_upcoming = upcoming.is_some();
        if is_upcoming {
            self.secrets.write().unwrap_or_else(PoisonError::into_inner).upcoming = upcoming;
        }
        is_upcoming
    }

    /// Returns the certificate to show at this time.
    fn identity(&self, now: SystemTime) -> Option<Identity> {
        let mut secrets = self.secrets.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(valid) = secrets.upcoming.take_if(|it| it.chain.dates().0 <= now) {
            secrets.identity = Some(valid);
        }
        secrets.identity.clone()
    }

    /// Returns the TLS configuration, if the agent uses TLS.
    pub fn tls(&self) -> Option<Arc<ServerConfig>> {
        Some(self.identity(SystemTime::now())?.config)
    }

    /// Returns a warning if the certificate has expired or will expire soon.
    pub fn expiry(&self, now: SystemTime) -> Option<Expiry> {
        let expires = self.identity(now)?.chain.expires();
        Expiry::of("--http-tls-cert", "clients refuse to connect", expires, now)
    }

    /// Reads the files, and returns a warning if they have another certificate than the one in use.
    pub fn unused_certificate(&self) -> Option<String> {
        let Identity { chain, files: [cert, key], .. } = self.identity(SystemTime::now())?;
        if !(files::can_be_read_again(&cert) && files::can_be_read_again(&key)) {
            return None;
        }
        let reason = match Identity::read(&cert, &key, |chain| chain.dates().0) {
            Ok(new) if new.chain == chain => return None,
            Ok(_) => String::new(),
            Err(failure) => format!(": {}", failure.sentence()),
        };
        Some(format!("the files of --http-tls-cert have changed, but are not in use{reason}"))
    }
}

/// The end of a certificate, if that is near or has passed.
pub struct Expiry {
    pub has_passed: bool,
    pub advice: Advice,
}

impl Expiry {
    pub(super) fn of(flag: &str, effect: &str, at: SystemTime, now: SystemTime) -> Option<Self> {
        let problem = match at.duration_since(now) {
            Ok(left) if left > SOON => return None,
            Ok(left) => format!("expires in {}", counted(left.as_secs() / 3600, "hour")),
            Err(_) => format!("has expired, so {effect}"),
        };
        let advice = Advice::new(
            format!("the certificate of {flag} {problem}"),
            "renew it, or the intermediate certificate if that expires first, and run \"mingle reload\"",
        );
        Some(Self { has_passed: at < now, advice })
    }
}

/// Extracts the host name from a URL or an address. The port does not matter.
fn name_of(host: &str) -> String {
    let address = host.split_once("://").map_or(host, |(_, address)| address);
    match HostPort::parse(address.trim_end_matches('/'), DEFAULT_PORT) {
        Ok(HostPort { host: Host::Name(name), .. }) => name,
        Ok(_) | Err(_) => host.to_owned(),
    }
}

fn input(sentence: &str) -> Failure {
    Failure::Invalid(sentence.to_owned())
}

/// Reads the certificates in a PEM file.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    unstable::certificates(path, &public(path)?).map_err(refusal)
}

/// Returns the configuration of an HTTPS client that trusts only the certificates in this file.
pub fn trust(path: &Path) -> Result<TlsConfig, Failure> {
    let certificates = certificates(path)?;
    let certificates =
        certificates.iter().map(|certificate| Certificate::from_der(certificate).to_owned());
    let roots: Vec<_> = certificates.collect();
    Ok(TlsConfig::builder()
        .root_certs(RootCerts::from(roots))
        .unversioned_rustls_crypto_provider(Arc::new(unstable::provider()))
        .build())
}

/// Returns the TLS settings for commands, which also reject what a CRL in this file lists.
pub fn trust_unrevoked(path: &Path) -> Result<Arc<ClientConfig>, Failure> {
    unstable::client(path, &public(path)?).map(Arc::new).map_err(refusal)
}

impl Identity {
    /// Reads and checks the files. The dates must be valid at the time that `at` returns.
    fn read(cert: &Path, key: &Path, at: impl Fn(&Chain) -> SystemTime) -> Result<Self, Failure> {
        let (certificates, private) = (public(cert)?, secret("key", key)?);
        let chain = Chain::decode((cert, &certificates), (key, &private)).map_err(refusal)?;
        let at = at(&chain);
        chain.check_dates(at).map_err(|error| match error {
            IdentityError::Dates { from, until, .. } => {
                let problem = if at < chain.dates().0 {
                    format!("is not valid before {from}; check it and the clock")
                } else {
                    format!("has expired on {until}; renew it")
                };
                Failure::Failed(format!("the certificate file {} {problem}", shown(cert)))
            }
            other => refusal(other),
        })?;
        chain.check_serves().map_err(refusal)?;
        let mut config = chain.server().map_err(|error| match error {
            IdentityError::Unusable { why, .. } => Failure::Invalid(format!(
                "the certificate {} and the key {} can't be used together: {why}",
                shown(cert),
                shown(key)
            )),
            other => refusal(other),
        })?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let files = [cert, key].map(Path::to_owned);
        Ok(Self { config: Arc::new(config), chain: Arc::new(chain), files })
    }
}

/// Converts an error about the files of HTTPS.
fn refusal(error: IdentityError) -> Failure {
    match error {
        IdentityError::Missing { path, what: "certificate" } => Failure::Invalid(format!(
            "the certificate file {} holds no PEM certificates; check its path",
            shown(&path)
        )),
        IdentityError::Missing { path, .. } => {
            Failure::Invalid(format!("the key file {} holds no PEM private key", shown(&path)))
        }
        other => failure(&other),
    }
}

/// Converts an error about certificates. Wrong dates are no invalid input, because a renewal or a
/// correct clock mends them without a new setting, so a supervisor should start the agent again.
pub fn failure(error: &IdentityError) -> Failure {
    match error {
        IdentityError::Dates { .. } | IdentityError::IntermediateDates { .. } => {
            Failure::Failed(error.to_string())
        }
        _ => Failure::Invalid(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a certificate that is valid for 1,000 years, and its key, into one private file.
    fn certify(file: &Path, from_year: i32) {
        let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
        params.not_before = rcgen::date_time_ymd(from_year, 1, 1);
        params.not_after = rcgen::date_time_ymd(from_year + 1000, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        let both = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
        std::fs::write(file, both).unwrap();
    }

    #[test]
    fn a_certificate_that_was_not_valid_yet_takes_over_and_no_session_outlives_one() {
        let file = tempfile::NamedTempFile::new().unwrap();
        certify(file.path(), 2000);
        let first = Identity::read(file.path(), file.path(), |_| SystemTime::now()).unwrap();
        assert!(!first.config.session_storage.can_cache() && !first.config.ticketer.enabled());
        let secrets = Secrets { identity: Some(first.clone()), ..Secrets::default() };
        let access = Access::of(Reach::Loopback, Vec::new(), secrets);
        certify(file.path(), 2900);
        access.await_certificate();
        assert_eq!(access.identity(SystemTime::now()).unwrap().chain, first.chain);
        assert_ne!(access.identity(first.chain.expires()).unwrap().chain, first.chain);
    }
}
