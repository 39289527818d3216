//! The transports of mingle agents.

use std::fmt;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use clap::ValueEnum;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

/// The transport of all mingle agents. Serf and memberlist only have the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Transport {
    /// UDP for packets, and TCP for streams.
    #[default]
    Udp,
    /// TCP.
    Tcp,
    /// TLS with a certificate.
    Tls,
    /// QUIC with a certificate. The agent needs a build with the feature `quic`.
    Quic,
    /// WebSocket without encryption.
    #[value(name = "websocket")]
    WebSocket,
}

impl Transport {
    /// Returns the flags of an agent, and creates its certificate in `folder` if it needs one.
    pub(super) fn flags(self, bind: SocketAddr, folder: &Path) -> Result<Vec<String>> {
        let mut flags = vec![format!("--transport={self}")];
        match self {
            Self::Udp | Self::Tcp => {}
            Self::Tls | Self::Quic => {
                let files = [("cert", "cert.pem"), ("key", "key.pem"), ("authority", "ca.pem")];
                if !folder.join("ca.pem").exists() {
                    issue(folder)?;
                }
                let flag = |(flag, file)| format!("--tls-{flag}={}", folder.join(file).display());
                flags.extend(files.map(flag));
            }
            Self::WebSocket => flags.push(format!("--websocket-url=http://{bind}{PATH}")),
        }
        Ok(flags)
    }

    /// Returns an address in the form that agents with this transport join.
    pub(crate) fn spell(self, address: &str) -> String {
        match (self, address.strip_prefix("srv+")) {
            (Self::WebSocket, Some(service)) => format!("srv+http://{service}{PATH}"),
            (Self::WebSocket, None) if address.contains(':') => format!("http://{address}{PATH}"),
            (Self::WebSocket, None) => format!("http://{address}:7946{PATH}"),
            _ => address.to_owned(),
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().expect("no variant is hidden").get_name())
    }
}

/// Returns the address in a URL that [`Transport::flags`] has made.
pub(super) fn address_in(url: &str) -> Option<SocketAddr> {
    url.strip_prefix("http://")?.strip_suffix(PATH)?.parse().ok()
}

const PATH: &str = "/gossip";

/// Writes a certificate for all agents, its key, and the authority's certificate.
fn issue(folder: &Path) -> Result<()> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate()?;
    let authority = params.self_signed(&key)?.pem();
    let (issuer, key) = (Issuer::new(params, key), KeyPair::generate()?);
    let member = CertificateParams::new(Vec::new())?.signed_by(&key, &issuer)?;
    fs::write(folder.join("cert.pem"), member.pem())?;
    fs::write(folder.join("key.pem"), key.serialize_pem())?;
    restrict(&folder.join("key.pem"))?;
    Ok(fs::write(folder.join("ca.pem"), authority)?)
}

/// Agents refuse a key that everybody can read.
fn restrict(path: &Path) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o600))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn websocket_addresses_are_urls() {
        let spell = |address| Transport::WebSocket.spell(address);
        assert_eq!(spell("10.0.0.1:80"), "http://10.0.0.1:80/gossip");
        assert_eq!(spell("a.test"), "http://a.test:7946/gossip");
        assert_eq!(spell("srv+a.test"), "srv+http://a.test/gossip");
        assert_eq!(Transport::Tcp.spell("10.0.0.1:80"), "10.0.0.1:80");
        assert_eq!(address_in(&spell("10.0.0.1:80")), "10.0.0.1:80".parse().ok());
    }
}
