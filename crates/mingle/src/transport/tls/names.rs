use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;

use crate::sync::lock;
use crate::transport::Directory;
use crate::transport::refusal::Explained;

/// The names of the members, which their certificates must have too.
#[derive(Debug, Default)]
pub(in crate::transport) struct Names(Mutex<BTreeMap<SocketAddr, String>>);

impl Directory for Names {
    /// Keeps only live members, because another one may take the address of a dead one.
    fn learn(&self, address: SocketAddr, name: &str, _text: Option<&str>, is_live: bool) {
        if is_live {
            lock(&self.0).insert(address, name.to_owned());
        } else {
            self.forget(address, name);
        }
    }

    fn forget(&self, address: SocketAddr, name: &str) {
        let mut names = lock(&self.0);
        if names.get(&address).is_some_and(|known| known == name) {
            names.remove(&address);
        }
    }
}

impl Names {
    /// Checks the certificate of the member at this address. Returns `false` if no member is known
    /// there yet.
    pub(in crate::transport) fn check(
        &self,
        address: SocketAddr,
        certificates: Option<&[CertificateDer<'_>]>,
    ) -> io::Result<bool> {
        let names = lock(&self.0);
        let Some(name) = names.get(&address) else { return Ok(false) };
        if certificates.and_then(<[_]>::first).is_some_and(|first| is_for(first, name)) {
            return Ok(true);
        }
        let remedy = "the peer's certificate is not for its name; issue one with the member's name \
                      as a DNS name";
        let text = format!(
            "the certificate of the node at {address} is not for its name {name:?}; issue one with \
             that DNS name"
        );
        Err(Explained::with_text(remedy, text).into_error(io::ErrorKind::PermissionDenied))
    }
}

/// Returns `true` if a certificate has a name.
pub(super) fn is_for(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let parsed = ParsedCertificate::try_from(certificate);
    let name = ServerName::try_from(name);
    parsed.is_ok_and(|parsed| name.is_ok_and(|name| verify_server_name(&parsed, &name).is_ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_member_at_an_address_stays_when_the_last_one_is_forgotten() {
        let (names, at) = (Names::default(), SocketAddr::from(([10, 0, 0, 1], 1)));
        names.learn(at, "old", None, true);
        names.learn(at, "old", None, false);
        assert!(!names.check(at, None).unwrap(), "nobody is known there");
        names.learn(at, "new", None, true);
        names.forget(at, "old");
        assert!(names.check(at, None).is_err(), "the new one needs its certificate");
    }
}
