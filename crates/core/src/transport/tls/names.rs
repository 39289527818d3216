use std::sync::Arc;

use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;

use crate::transport::PeerIdentity;
use crate::transport::names::Names;

/// Returns the identity of a peer that has shown this chain of certificates.
pub(in crate::transport) fn identity(
    names: &Arc<Names>,
    chain: &[CertificateDer<'_>],
) -> PeerIdentity {
    names.identity(chain.first().map(|first| first.to_vec()).unwrap_or_default(), is_for)
}

/// Returns `true` if a certificate has a name.
pub(super) fn is_for(certificate: &[u8], name: &str) -> bool {
    let certificate = CertificateDer::from(certificate);
    let parsed = ParsedCertificate::try_from(&certificate);
    let name = ServerName::try_from(name);
    parsed.is_ok_and(|parsed| name.is_ok_and(|name| verify_server_name(&parsed, &name).is_ok()))
}
