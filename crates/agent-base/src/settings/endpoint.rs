//! HTTP addresses: where an agent listens, and where commands find it.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use mingle::{AddressError, AddressFault, Host, HostPort};

use crate::exit::Failure;
use crate::secrets;

/// The environment variable for the address, for all commands without `--http`.
pub const VARIABLE: &str = "MINGLE_HTTP";
/// The address if neither is given.
pub const DEFAULT: &str = "127.0.0.1:7374";
/// The port if an address has none.
const DEFAULT_PORT: u16 = 7374;
/// The most agents that a command tries.
const MAX_TARGETS: usize = 16;
/// The prefix of the path of a unix socket.
const SOCKET: &str = "unix:";

/// An address on which an agent answers HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    Address(SocketAddr),
    /// A socket of the file system.
    Socket(PathBuf),
}

impl ListenAddress {
    /// Returns the address of a socket, whose path may begin with `unix:`.
    pub fn socket(path: &Path) -> Result<Self, Failure> {
        let text = path.to_string_lossy();
        format!("{SOCKET}{}", text.strip_prefix(SOCKET).unwrap_or(&text)).parse()
    }

    /// Returns the address on the loopback interface with the same port. Sockets stay as they are.
    pub(crate) fn on_loopback(&self) -> Self {
        match self {
            Self::Address(address) => Self::Address((Ipv4Addr::LOCALHOST, address.port()).into()),
            Self::Socket(_) => self.clone(),
        }
    }

    /// Returns `true` if only programs on this machine can reach it.
    pub fn is_local(&self) -> bool {
        match self {
            Self::Address(address) => address.ip().to_canonical().is_loopback(),
            Self::Socket(_) => true,
        }
    }
}

/// Parses `IP:port`, `[v6]:port`, `localhost:port`, `:port` for every address, and `unix:PATH`. The
/// port is optional, and `http://` may come first.
impl FromStr for ListenAddress {
    type Err = Failure;

    fn from_str(given: &str) -> Result<Self, Failure> {
        if let Some(path) = given.strip_prefix(SOCKET).filter(|path| !path.is_empty()) {
            #[cfg(unix)]
            if std::os::unix::net::SocketAddr::from_pathname(path).is_err() {
                let length = path.len();
                return Err(Failure::Invalid(format!(
                    "the path of the socket has {length} bytes, which is too long for this system; use a \
                     shorter one, such as unix:/run/mingle/http.sock"
                )));
            }
            return Ok(Self::Socket(path.into()));
        }
        let text = given.strip_prefix("http://").unwrap_or(given);
        address(text.strip_suffix('/').unwrap_or(text), DEFAULT_PORT).map(Self::Address).map_err(
            |error| {
                let AddressError { fault, remedy, .. } = error;
                let given = secrets::hide_url(given);
                let remedy = match fault {
                    AddressFault::Empty
                    | AddressFault::Url
                    | AddressFault::Port
                    | AddressFault::Numbers
                    | AddressFault::Name
                    | AddressFault::NameForIp => {
                        format!("write an IP and a port, such as {DEFAULT}, or unix:PATH")
                    }
                    _ => remedy,
                };
                Failure::Invalid(format!("--http {given:?} {fault}; {remedy}"))
            },
        )
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Socket(path) => write!(f, "{SOCKET}{}", path.display()),
        }
    }
}

/// The agent that a command contacts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// Scheme, host and port.
    Url(String),
    /// A socket of the file system.
    Socket(PathBuf),
}

/// The machines that a command may contact without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plaintext {
    /// This machine only.
    Here,
    /// All machines.
    Anywhere,
}

impl Target {
    /// Parses one or more addresses with commas between them.
    pub fn parse_list(given: &str, plaintext: Plaintext) -> Result<Vec<Self>, Failure> {
        let mut targets = Vec::new();
        for text in split(given) {
            let target = Self::parse(text, plaintext)?;
            if !targets.contains(&target) {
                targets.push(target);
            }
            if targets.len() > MAX_TARGETS {
                return Err(Failure::Invalid(format!(
                    "--http has more than {MAX_TARGETS} addresses; two or three are enough"
                )));
            }
        }
        Ok(targets)
    }

    /// Parses everything that [`ListenAddress`] accepts, hostnames and `https://HOST:PORT`. Refuses plain
    /// HTTP to another machine unless `plaintext` allows it.
    fn parse(given: &str, plaintext: Plaintext) -> Result<Self, Failure> {
        let given = &match given.split_once("://") {
            Some((scheme, rest)) if !given.starts_with(SOCKET) => {
                format!("{}://{rest}", scheme.to_ascii_lowercase())
            }
            _ => given.to_owned(),
        };
        if let Some(rest) = given.strip_prefix("https://") {
            return secure(given, rest.strip_suffix('/').unwrap_or(rest));
        }
        if let Some(authority) = remote_name(given) {
            if plaintext == Plaintext::Here {
                return Err(Failure::Invalid(format!(
                    "{authority} may be another machine, and plain HTTP is not encrypted; use \
                     https://{authority} in --http or {VARIABLE}, or --http-insecure in a trusted network"
                )));
            }
            return Ok(Self::Url(format!("http://{authority}")));
        }
        match given.parse()? {
            ListenAddress::Socket(path) => Ok(Self::Socket(path)),
            // A wildcard address cannot be contacted, but it includes the loopback address.
            place @ ListenAddress::Address(address) if address.ip().is_unspecified() => {
                Ok(Self::Url(format!("http://{}", place.on_loopback())))
            }
            place @ ListenAddress::Address(address) => {
                if !place.is_local() && plaintext == Plaintext::Here {
                    return Err(Failure::Invalid(format!(
                        "{given} is on another machine, and plain HTTP is not encrypted; use \
                         https://{address}, or --http-insecure in a trusted network"
                    )));
                }
                Ok(Self::Url(format!("http://{address}")))
            }
        }
    }
}

/// Splits a list of addresses. The path of a socket and a password can contain commas, so only a scheme ends those.
fn split(list: &str) -> Vec<&str> {
    let has_scheme = |text: &str| {
        ["http://", "https://", SOCKET].iter().any(|scheme| text.trim_start().starts_with(scheme))
    };
    let (mut items, mut start, has_password) = (Vec::new(), 0, list.contains('@'));
    for (comma, _) in list.match_indices(',') {
        let item = list[start..comma].trim();
        if !has_password && !item.starts_with(SOCKET) || has_scheme(&list[comma + 1..]) {
            items.push(item);
            start = comma + 1;
        }
    }
    items.push(list[start..].trim());
    items.retain(|item| !item.is_empty());
    if items.is_empty() { vec![""] } else { items }
}

/// Returns `HOST:PORT` if a plain HTTP address has a hostname other than `localhost`.
fn remote_name(given: &str) -> Option<String> {
    let text = given.strip_prefix("http://").unwrap_or(given);
    let parsed = HostPort::parse(text.strip_suffix('/').unwrap_or(text), DEFAULT_PORT).ok()?;
    match parsed.host {
        Host::Name(name)
            if !given.starts_with(SOCKET) && !name.eq_ignore_ascii_case("localhost") =>
        {
            Some(format!("{name}:{}", parsed.port.unwrap_or(DEFAULT_PORT)))
        }
        _ => None,
    }
}

fn secure(given: &str, authority: &str) -> Result<Target, Failure> {
    let given = secrets::hide_url(given);
    // Ignore a user and password in the URL, because the token comes from --http-token-file.
    let authority = authority.rsplit_once('@').map_or(authority, |(_, address)| address);
    let refuse = |fault: AddressFault| {
        Failure::Invalid(format!(
            "--http {given:?} {fault}; write a host and a port, such as https://10.0.0.7:7374"
        ))
    };
    let parsed = HostPort::parse(authority, DEFAULT_PORT);
    let HostPort { host, port, .. } = parsed.map_err(|error| refuse(error.fault))?;
    let port = port.unwrap_or(DEFAULT_PORT);
    match host {
        Host::Ip(ip) => Ok(Target::Url(format!("https://{}", SocketAddr::new(ip, port)))),
        Host::Name(name) => Ok(Target::Url(format!("https://{name}:{port}"))),
        _ => Err(refuse(AddressFault::PortAlone)),
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url(url) => f.write_str(url),
            Self::Socket(path) => write!(f, "{SOCKET}{}", path.display()),
        }
    }
}

fn address(text: &str, port: u16) -> Result<SocketAddr, AddressError> {
    // `HostPort` refuses the zone of a link-local address, as in `[fe80::1%2]:80`.
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let address = HostPort::parse(text, port)?;
    let ip = match &address.host {
        Host::Name(name) if name.eq_ignore_ascii_case("localhost") => Ipv4Addr::LOCALHOST.into(),
        _ => address.ip()?,
    };
    Ok((ip, address.port.unwrap_or(port)).into())
}

/// Parses the address of a further front end, with this default port. A port alone is on the loopback.
pub fn beside(text: &str, port: u16) -> Result<SocketAddr, String> {
    let text = text.trim();
    let local = text.parse().map(|port: u16| (Ipv4Addr::LOCALHOST, port).into());
    local.or_else(|_| address(text.strip_prefix("http://").unwrap_or(text), port)).map_err(
        |error| format!("it {}; write an IP and a port, such as 127.0.0.1:{port}", error.fault),
    )
}

/// Returns the address with the next port that is not one of `used`. It is probably free.
pub fn next_port(mut address: SocketAddr, used: &[u16]) -> SocketAddr {
    let next = (address.port()..u16::MAX).map(|port| port + 1).find(|port| !used.contains(port));
    address.set_port(next.unwrap_or(0));
    address
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_port_is_not_a_used_one() {
        let next = |port, used: &[u16]| next_port(([127, 0, 0, 1], port).into(), used).port();
        assert_eq!((next(7946, &[]), next(7946, &[7947, 7948])), (7947, 7949));
        assert_eq!(next(u16::MAX, &[]), 0);
    }

    #[test]
    fn every_form_of_a_listen_address_is_parsed() {
        let table = [
            ("127.0.0.1:80", Some("127.0.0.1:80")),
            ("http://127.0.0.1:80/", Some("127.0.0.1:80")),
            ("127.0.0.2", Some("127.0.0.2:7374")),
            ("[::1]:80", Some("[::1]:80")),
            ("[fe80::1%2]:80", Some("[fe80::1%2]:80")),
            ("::1", Some("[::1]:7374")),
            ("localhost", Some("127.0.0.1:7374")),
            ("http://localhost:80", Some("127.0.0.1:80")),
            ("0.0.0.0:80", Some("0.0.0.0:80")),
            (":80", Some("[::]:80")),
            ("unix:/run/mingle.sock", Some("unix:/run/mingle.sock")),
            (":", None),
            (":http", None),
            ("localhost.example.org:80", None),
            ("example.org:80", None),
            ("https://127.0.0.1:80", None),
            ("[127.0.0.1]:80", Some("127.0.0.1:80")),
            ("127.0.0.1:70000", None),
            ("::1:7374", None),
            ("7374", None),
            ("127.0.0.0/8", None),
            ("unix:", None),
            ("", None),
        ];
        for (text, expected) in table {
            let parsed = text.parse::<ListenAddress>().ok().map(|place| place.to_string());
            assert_eq!(parsed.as_deref(), expected, "{text:?}");
        }
    }

    #[test]
    fn a_list_of_agents_may_have_hostnames() {
        let table = [
            ("http://node.mingle.svc:1/, any ,", "http://node.mingle.svc:1 http://any:7374"),
            ("localhost,127.0.0.1,,[::1]:1", "http://127.0.0.1:7374 http://[::1]:1"),
            ("unix:a,b, http://b", "unix:a,b http://b:7374"),
            ("unix:80", "unix:80"),
            ("HTTP://a,Https://b", "http://a:7374 https://b:7374"),
            ("https://user:pass,word@a,https://b", "https://a:7374 https://b:7374"),
        ];
        for (text, expected) in table {
            let targets = Target::parse_list(text, Plaintext::Anywhere).unwrap();
            assert_eq!(Vec::from_iter(targets.iter().map(Target::to_string)).join(" "), expected);
        }
        let many = String::from_iter((0..=MAX_TARGETS).map(|number| format!("host-{number},")));
        for text in ["", " , ", "a,b:x", "http://user:password@a", &many] {
            assert!(Target::parse_list(text, Plaintext::Anywhere).is_err(), "{text:?}");
        }
    }

    #[test]
    fn plain_http_to_other_machines_must_be_allowed() {
        let table = [
            ("127.0.0.1:80", Some("http://127.0.0.1:80")),
            (":80", Some("http://127.0.0.1:80")),
            ("0.0.0.0:80", Some("http://127.0.0.1:80")),
            ("unix:a.sock", Some("unix:a.sock")),
            ("https://example.org", Some("https://example.org:7374")),
            ("https://10.0.0.7:1/", Some("https://10.0.0.7:1")),
            ("https://user:password@10.0.0.7:1", Some("https://10.0.0.7:1")),
            ("https://[::1]:1", Some("https://[::1]:1")),
            ("https://", None),
            ("https://example.org/path", None),
            ("10.0.0.7:7374", None),
            ("http://example.org:7374", None),
        ];
        for (text, expected) in table {
            let parsed = Target::parse(text, Plaintext::Here).ok().map(|target| target.to_string());
            assert_eq!(parsed.as_deref(), expected, "{text:?}");
        }
        let Err(Failure::Invalid(sentence)) = Target::parse("10.0.0.7:1", Plaintext::Here) else {
            panic!("plain HTTP to another machine was not refused");
        };
        assert!(sentence.contains("use https://10.0.0.7:1, or --http-insecure"), "{sentence}");
        assert!(Target::parse("10.0.0.7:1", Plaintext::Anywhere).is_ok());
    }
}
