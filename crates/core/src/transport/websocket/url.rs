use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::str::FromStr;

use ring::digest::{SHA256, digest};

use crate::addresses::host_port::{AddressError, AddressFault, Host, HostPort};

/// The URL at which a node accepts gossip: `https://HOST/PATH`, with a port if it is not 443.
///
/// `wss://` means the same as `https://`, and `ws://` the same as `http://`.
///
/// ```
/// use mingle::transport::Url;
///
/// let url: Url = "WSS://Example.org:443/gossip".parse()?;
/// assert_eq!(url.to_string(), "https://example.org/gossip");
/// assert!("https://example.org".parse::<Url>().is_err(), "the path is missing");
/// # Ok::<(), mingle::AddressError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub(super) is_secure: bool,
    pub(super) host: Host,
    pub(super) port: u16,
    /// It begins with a slash.
    pub(super) path: String,
}

/// The spellings of both schemes.
const SCHEMES: [(&str, bool); 4] = [("https", true), ("http", false), ("wss", true), ("ws", false)];

impl FromStr for Url {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let refuse = |fault| AddressError::new(text, fault);
        let (scheme, rest) =
            text.trim().split_once("://").ok_or_else(|| refuse(AddressFault::NoUrl))?;
        let known = SCHEMES.iter().find(|(name, _)| scheme.eq_ignore_ascii_case(name));
        let &(_, is_secure) = known.ok_or_else(|| refuse(AddressFault::NoUrl))?;
        let slash = rest.find('/').ok_or_else(|| refuse(AddressFault::NoPath))?;
        let (authority, path) = rest.split_at(slash);
        if authority.contains('@') {
            return Err(refuse(AddressFault::Password));
        }
        if !path.bytes().all(|byte| byte.is_ascii_graphic() && !b"#\"<>{}".contains(&byte)) {
            return Err(refuse(AddressFault::Path));
        }
        let usual = usual_port(is_secure);
        let HostPort { host, port } = HostPort::parse(authority, usual)
            .map_err(|error| AddressError { text: text.to_owned(), ..error })?;
        let host = match host {
            Host::Every => return Err(refuse(AddressFault::PortAlone)),
            Host::Ip(ip) if ip.is_unspecified() => return Err(refuse(AddressFault::Unspecified)),
            Host::Ip(ip) => match AddressFault::of_ip(ip) {
                Some(fault) => return Err(refuse(fault)),
                None => Host::Ip(ip.to_canonical()),
            },
            Host::Name(name) => Host::Name(name.to_lowercase()),
        };
        let port = port.filter(|&port| port != 0).unwrap_or(usual);
        Ok(Self { is_secure, host, port, path: path.to_owned() })
    }
}

const fn usual_port(is_secure: bool) -> u16 {
    if is_secure { 443 } else { 80 }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_secure { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority(), self.path)
    }
}

impl Url {
    /// Returns the host, with the port if it is not the usual one.
    pub(super) fn authority(&self) -> String {
        let port = (self.port != usual_port(self.is_secure)).then_some(self.port);
        match (&self.host, port) {
            (Host::Ip(ip), None) if ip.is_ipv6() => format!("[{ip}]"),
            (host, port) => HostPort { host: host.clone(), port }.to_string(),
        }
    }

    /// Returns the address that stands for this URL in the protocol: a private IPv6 address with a
    /// hash of the URL, so that no member can claim the address of another URL.
    pub(super) fn address(&self) -> SocketAddr {
        let hash = digest(&SHA256, self.to_string().as_bytes());
        let mut ip = [0xfd; 16];
        ip[1..].copy_from_slice(&hash.as_ref()[..15]);
        SocketAddr::new(Ipv6Addr::from(ip).into(), self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_url_is_understood() {
        let table = [
            ("https://a.example.org/gossip", "https://a.example.org/gossip"),
            (" HTTPS://A.example.ORG:443/Gossip\r\n", "https://a.example.org/Gossip"),
            ("wss://a:8443/", "https://a:8443/"),
            ("ws://10.0.0.1:80/x?y=1", "http://10.0.0.1/x?y=1"),
            ("http://[fd00::1]/x", "http://[fd00::1]/x"),
            ("http://[fd00::1]:81/x", "http://[fd00::1]:81/x"),
            ("https://a:0/x", "https://a/x"),
        ];
        for (text, expected) in table {
            let url = text.parse::<Url>().map(|url| url.to_string());
            assert_eq!(url.as_deref(), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn invalid_urls_are_refused_with_the_reason_and_the_remedy() {
        use AddressFault as Fault;
        let table = [
            ("a.example.org", Fault::NoUrl, "https://HOST/PATH"),
            ("ftp://a/x", Fault::NoUrl, ""),
            ("", Fault::NoUrl, ""),
            ("https://a.example.org", Fault::NoPath, "https://a.example.org/gossip"),
            ("https://me:secret@a/x", Fault::Password, "token"),
            ("https://a/x y", Fault::Path, "%20"),
            ("https://a/\u{e9}", Fault::Path, ""),
            ("https://a/x#y", Fault::Path, ""),
            ("https://a/{{ path }}", Fault::Path, ""),
            ("https:///x", Fault::Empty, ""),
            ("https://:80/x", Fault::PortAlone, ""),
            ("https://a:http/x", Fault::Port, ""),
            ("https://0.0.0.0/x", Fault::Unspecified, ""),
            ("https://fe80::1/x", Fault::LinkLocal, ""),
            ("https://${HOST}/x", Fault::Variable, ""),
        ];
        for (text, fault, remedy) in table {
            let error = text.parse::<Url>().unwrap_err();
            assert_eq!(error.fault, fault, "{text:?}");
            assert_eq!(error.text, text);
            assert!(error.remedy.contains(remedy), "{text:?}: {error}");
        }
    }

    #[test]
    fn each_url_has_its_own_private_address() {
        let address = |text: &str| text.parse::<Url>().unwrap().address();
        let [a, b] = [address("https://a/1"), address("https://a/2")];
        assert_ne!(a, b);
        assert_eq!(a, address("WSS://A:443/1"));
        assert_eq!((a.port(), a.ip().to_string().starts_with("fd")), (443, true));
    }
}
