//! The parser for all addresses that people write, so that all parts accept the same forms.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use crate::addresses::bind::DEFAULT_PORT;

/// A host and an optional port, as people write them: `10.0.0.1`, `10.0.0.1:7946`, `fd00::1`,
/// `[fd00::1]:7946`, `web-1`, `web-1:7946` or `:7946`. Parsing does not resolve names.
///
/// Text that a resolver would misunderstand is refused: networks, numbers with leading zeros,
/// several addresses, and variables that were not replaced.
///
/// ```
/// use mingle::join::{AddressFault, Host, HostPort};
///
/// let address = HostPort::parse("[fd00::1]:80", 7946)?;
/// assert_eq!((address.host, address.port), (Host::Ip("fd00::1".parse()?), Some(80)));
///
/// let error = HostPort::parse("10.0.0.0/8", 7946).unwrap_err();
/// assert_eq!(error.fault, AddressFault::Network);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostPort {
    /// The host.
    pub host: Host,
    /// The port, if the text has one.
    pub port: Option<u16>,
}

/// The host in an address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Host {
    /// All addresses of this machine. The text begins with the colon before the port.
    Every,
    /// An IP.
    Ip(IpAddr),
    /// A host name, which must be looked up.
    Name(String),
}

/// An invalid address, with the reason and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} {fault}; {remedy}")]
#[non_exhaustive]
pub struct AddressError {
    /// The text that was given.
    pub text: String,
    /// The reason.
    pub fault: AddressFault,
    /// The remedy.
    pub remedy: String,
}

/// The reason why an address is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddressFault {
    /// It is empty.
    #[error("is empty")]
    Empty,
    /// It has several addresses.
    #[error("has several addresses")]
    Several,
    /// It is a URL.
    #[error("is a URL")]
    Url,
    /// It is not a URL, but members are known by URL here.
    #[error("is not a URL of another member")]
    NoUrl,
    /// It is a URL without a path.
    #[error("has no path after the host")]
    NoPath,
    /// It is a URL with a character that paths can't have.
    #[error("has a character in its path that URLs can't have")]
    Path,
    /// It is a URL with a user or a password.
    #[error("has a user or a password before the host")]
    Password,
    /// It is a URL without encryption.
    #[error("is not encrypted, but this node is at an https:// URL")]
    Plain,
    /// It is a network in CIDR notation.
    #[error("is a network, not an address")]
    Network,
    /// It has a variable or a template that was not replaced.
    #[error("has a variable that nothing has replaced")]
    Variable,
    /// It is a port without a host.
    #[error("is a port without a host")]
    PortAlone,
    /// The last colon is not followed by a port.
    #[error("has no port from 0 to 65535 after its last colon")]
    Port,
    /// An IPv6 address without brackets ends in what is probably a port.
    #[error("is an IPv6 address without brackets that ends in a port")]
    Unbracketed,
    /// Brackets are missing, or do not enclose an IP.
    #[error("has no IP between brackets")]
    Brackets,
    /// A number begins with zeros, which resolvers read as octal.
    #[error("has numbers that begin with 0, which resolvers read as octal")]
    Zeros,
    /// It consists of numbers, but is not an IPv4 address.
    #[error("is neither an IPv4 address nor a host name")]
    Numbers,
    /// It has a character that host names can't have, or a part that is empty or too long.
    #[error("is neither an IP nor a host name")]
    Name,
    /// It has a host name where an IP is required.
    #[error("has a host name where an IP is needed")]
    NameForIp,
    /// It stands for all addresses of a machine.
    #[error("stands for all addresses of a machine, but other members need a specific one")]
    Unspecified,
    /// It is a link-local address.
    #[error("is a link-local address, which only machines on the same link can reach")]
    LinkLocal,
    /// It is a multicast or broadcast address.
    #[error("is a multicast or broadcast address, and no single machine has one")]
    Multicast,
}

/// A valid address for error messages.
const EXAMPLE: &str = "10.0.0.1:7946";

impl HostPort {
    /// Parses an address. `default_port` is the port for addresses without one. An IPv6 address
    /// without brackets that ends in it or in 7946 is refused, because that was probably meant as a
    /// port.
    ///
    /// # Errors
    ///
    /// Fails if the text is not an address, or may mean something other than its author intended.
    pub fn parse(text: &str, default_port: u16) -> Result<Self, AddressError> {
        parse(text.trim(), default_port).map_err(|fault| AddressError::new(text, fault))
    }

    /// Returns the IP, or `::` for all addresses of this machine.
    ///
    /// # Errors
    ///
    /// Fails with [`AddressFault::NameForIp`] for a host name.
    pub fn ip(&self) -> Result<IpAddr, AddressError> {
        match self.host {
            Host::Every => Ok(Ipv6Addr::UNSPECIFIED.into()),
            Host::Ip(ip) => Ok(ip),
            Host::Name(_) => Err(AddressError::new(&self.to_string(), AddressFault::NameForIp)),
        }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.host, self.port) {
            (Host::Ip(ip), Some(port)) => SocketAddr::new(*ip, port).fmt(f),
            (Host::Ip(ip), None) => ip.fmt(f),
            (Host::Name(name), Some(port)) => write!(f, "{name}:{port}"),
            (Host::Name(name), None) => f.write_str(name),
            (Host::Every, port) => write!(f, ":{}", port.unwrap_or_default()),
        }
    }
}

impl AddressError {
    pub(crate) fn new(text: &str, fault: AddressFault) -> Self {
        Self { text: text.to_owned(), fault, remedy: fault.remedy(text.trim()) }
    }
}

impl AddressFault {
    /// Returns the reason why no member can have this IP, if there is one.
    pub(crate) fn of_ip(ip: IpAddr) -> Option<Self> {
        let (is_link_local, is_multicast) = match ip.to_canonical() {
            IpAddr::V4(ip) => (ip.is_link_local(), ip.is_multicast() || ip.is_broadcast()),
            IpAddr::V6(ip) => (ip.is_unicast_link_local(), ip.is_multicast()),
        };
        let fault = if is_link_local { Self::LinkLocal } else { Self::Multicast };
        (is_link_local || is_multicast).then_some(fault)
    }

    /// Returns what to write instead of a text with this fault.
    fn remedy(self, text: &str) -> String {
        match self {
            Self::Empty | Self::Name | Self::Numbers => {
                format!("write an IP or a host name, optionally with a port, like {EXAMPLE}")
            }
            Self::Several => {
                "use one flag or list entry for each, or commas in a variable".to_owned()
            }
            Self::Url => format!("write only host and port, like {EXAMPLE}"),
            Self::NoUrl => "write https://HOST/PATH, or srv+https://NAME/PATH".to_owned(),
            Self::NoPath => format!("write it too, like {text}/gossip"),
            Self::Path => "write a space as %20, and similarly other characters".to_owned(),
            Self::Password => "remove them, and give a token in the settings".to_owned(),
            Self::Plain => "write https://, or use http:// for all members".to_owned(),
            Self::Network => format!("write the address of one machine in {text}"),
            Self::Variable => {
                "write its value, or check why the shell or template engine did not replace it"
                    .to_owned()
            }
            Self::PortAlone => {
                let port = text.trim_start_matches(['*', ':']);
                format!(
                    "write the host before it, like 10.0.0.1:{port}; to listen on all addresses, write :{port}"
                )
            }
            Self::Port => format!("write a number after it, like {EXAMPLE}"),
            Self::Unbracketed => match text.rsplit_once(':') {
                Some((ip, port)) => {
                    format!("write [{ip}]:{port}, or [{text}] if {port} belongs to the address")
                }
                None => "write [fd00::1]:7946".to_owned(),
            },
            Self::Brackets => "write an IPv6 address with a port as [fd00::1]:7946".to_owned(),
            Self::Zeros => format!("write {}", without_zeros(text)),
            Self::NameForIp => format!("write an IP, optionally with a port, like {EXAMPLE}"),
            Self::Unspecified => "give a specific IP that all members can reach".to_owned(),
            Self::LinkLocal | Self::Multicast => {
                "write an address that all members can reach".to_owned()
            }
        }
    }
}

fn parse(text: &str, default_port: u16) -> Result<HostPort, AddressFault> {
    if let Some(fault) = other_than_one_address(text) {
        return Err(fault);
    }
    if let Some(rest) = text.strip_prefix('[') {
        return bracketed(rest);
    }
    if let Ok(ip) = text.parse::<Ipv6Addr>() {
        return if ends_in_port(text, default_port) {
            Err(AddressFault::Unbracketed)
        } else {
            Ok(HostPort { host: Host::Ip(ip.into()), port: None })
        };
    }
    let (host, port) = match text.rsplit_once(':') {
        None => (text, None),
        Some((_, "")) => return Err(AddressFault::Port),
        Some((host, _)) if host.contains(':') => return Err(with_colons(text, host)),
        Some((host, port)) => (host, Some(number(port)?)),
    };
    if let Ok(ip) = host.strip_suffix('.').unwrap_or(host).parse::<Ipv4Addr>() {
        return Ok(HostPort { host: Host::Ip(ip.into()), port });
    }
    match port {
        Some(_) if host.is_empty() || host == "*" => Ok(HostPort { host: Host::Every, port }),
        Some(_) | None => match check_name(host) {
            Ok(()) => Ok(HostPort { host: Host::Name(host.to_owned()), port }),
            Err(AddressFault::PortAlone) if port.is_some() => Err(AddressFault::Numbers),
            Err(fault) => Err(fault),
        },
    }
}

/// Returns the fault of text that is obviously not a single address.
fn other_than_one_address(text: &str) -> Option<AddressFault> {
    let is_separator = |character: char| character.is_whitespace() || ",;".contains(character);
    if text.is_empty() {
        Some(AddressFault::Empty)
    } else if ["$", "{{", "<"].iter().any(|sign| text.contains(sign)) {
        Some(AddressFault::Variable)
    } else if text.split(is_separator).filter(|part| !part.is_empty()).count() > 1 {
        Some(AddressFault::Several)
    } else if text.contains("://") {
        Some(AddressFault::Url)
    } else if is_network(text) {
        Some(AddressFault::Network)
    } else {
        None
    }
}

/// Returns `true` if the text is an IP with a prefix length.
pub(crate) fn is_network(text: &str) -> bool {
    text.split_once('/').is_some_and(|(ip, bits)| {
        !bits.is_empty() && bits.bytes().all(|byte| byte.is_ascii_digit()) && is_ip(ip)
    })
}

fn is_ip(text: &str) -> bool {
    IpAddr::from_str(text).is_ok() || check_name(text) == Err(AddressFault::Zeros)
}

/// Parses the text after an opening bracket. Templates for both IP versions put IPv4 there too.
fn bracketed(text: &str) -> Result<HostPort, AddressFault> {
    let (inside, after) = text.split_once(']').ok_or(AddressFault::Brackets)?;
    let port = match after.strip_prefix(':') {
        Some(port) => Some(number(port)?),
        None if after.is_empty() => None,
        None => return Err(AddressFault::Brackets),
    };
    match inside.parse() {
        Ok(ip) => Ok(HostPort { host: Host::Ip(ip), port }),
        Err(_) => Err(zone_fault(inside)),
    }
}

/// Returns the fault of text with several colons. `before` is the part before the last one.
fn with_colons(text: &str, before: &str) -> AddressFault {
    if before.parse::<Ipv6Addr>().is_ok() { AddressFault::Unbracketed } else { zone_fault(text) }
}

/// Returns the fault of text that is not an IPv6 address. Only link-local addresses have a zone.
fn zone_fault(text: &str) -> AddressFault {
    let ip = text.split_once('%').and_then(|(ip, _)| ip.parse::<Ipv6Addr>().ok());
    if ip.is_some() { AddressFault::LinkLocal } else { AddressFault::Brackets }
}

/// Returns `true` if the last group of an IPv6 address is probably a port: it equals a port in use
/// here, and the part before it is an address too.
fn ends_in_port(text: &str, default_port: u16) -> bool {
    text.rsplit_once(':').is_some_and(|(before, last)| {
        [default_port, DEFAULT_PORT].iter().any(|port| last == port.to_string())
            && before.parse::<Ipv6Addr>().is_ok()
    })
}

fn number(port: &str) -> Result<u16, AddressFault> {
    let is_number = port.bytes().all(|byte| byte.is_ascii_digit());
    port.parse().ok().filter(|_| is_number).ok_or(AddressFault::Port)
}

/// Refuses text that can't be a host name, and old forms of IPv4 addresses that resolvers accept,
/// such as 10.1 and 010.0.0.1.
pub(crate) fn check_name(name: &str) -> Result<(), AddressFault> {
    /// The longest name, and the longest part of one, in bytes (RFC 1035).
    const LONGEST: (usize, usize) = (253, 63);
    let absolute = name.strip_suffix('.').unwrap_or(name);
    let is_part = |part: &str| {
        (1..=LONGEST.1).contains(&part.len())
            && part.chars().all(|character| character.is_alphanumeric() || "-_".contains(character))
    };
    if absolute.len() > LONGEST.0 || !absolute.split('.').all(is_part) {
        return Err(AddressFault::Name);
    }
    if !absolute.split('.').all(is_number) {
        return Ok(());
    }
    if absolute.parse::<u16>().is_ok() {
        Err(AddressFault::PortAlone)
    } else if Ipv4Addr::from_str(&without_zeros(absolute)).is_ok() {
        Err(AddressFault::Zeros)
    } else {
        Err(AddressFault::Numbers)
    }
}

/// Returns `true` if C reads the text as a number: decimal, octal or hexadecimal.
fn is_number(part: &str) -> bool {
    let hexadecimal = part.strip_prefix("0x").or_else(|| part.strip_prefix("0X"));
    match hexadecimal {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => part.bytes().all(|byte| byte.is_ascii_digit()),
    }
}

/// Removes leading zeros from the numbers between dots.
fn without_zeros(text: &str) -> String {
    let (host, port) = text.split_at(text.find(':').unwrap_or(text.len()));
    let shorten = |part: &str| match part.trim_start_matches('0') {
        "" => "0".to_owned(),
        rest => rest.to_owned(),
    };
    host.split('.').map(shorten).collect::<Vec<_>>().join(".") + port
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_addresses_are_parsed() {
        let table = [
            ("10.0.0.1", "10.0.0.1"),
            ("10.0.0.1:80", "10.0.0.1:80"),
            (" 10.0.0.1\t", "10.0.0.1"),
            ("[10.77.0.3]:7946", "10.77.0.3:7946"),
            ("[10.77.0.3]", "10.77.0.3"),
            ("::1", "::1"),
            ("[::1]", "::1"),
            ("[::1]:80", "[::1]:80"),
            ("[fd77::2:7946]", "fd77::2:7946"),
            ("fd77::7946", "fd77::7946"),
            ("fd77:0:0:0:0:0:0:7946", "fd77::7946"),
            ("fd77::2:80", "fd77::2:80"),
            ("::ffff:10.0.0.1", "::ffff:10.0.0.1"),
            (":0", ":0"),
            (":7946", ":7946"),
            ("web-1", "web-1"),
            ("web_1.example.org.:80", "web_1.example.org.:80"),
            ("web.1", "web.1"),
            ("zürich", "zürich"),
        ];
        for (text, expected) in table {
            let parsed = HostPort::parse(text, 8000).map(|address| address.to_string());
            assert_eq!(parsed.as_deref(), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn invalid_addresses_are_refused_with_the_reason_and_the_remedy() {
        use AddressFault as Fault;
        let table = [
            ("", Fault::Empty, "like 10.0.0.1:7946"),
            ("fd77::2:7946", Fault::Unbracketed, "write [fd77::2]:7946, or [fd77::2:7946]"),
            ("fd77::2:8000", Fault::Unbracketed, "write [fd77::2]:8000"),
            ("fd77:1:2:3:4:5:6:7:80", Fault::Unbracketed, "write [fd77:1:2:3:4:5:6:7]:80"),
            ("fd77::2:79460", Fault::Unbracketed, "write [fd77::2]:79460"),
            ("10.77.0.0/28", Fault::Network, "one machine in 10.77.0.0/28"),
            ("010.077.000.000/28", Fault::Network, ""),
            ("fd77::/64", Fault::Network, ""),
            ("010.077.000.001", Fault::Zeros, "write 10.77.0.1"),
            ("010.077.000.001:80", Fault::Zeros, "write 10.77.0.1:80"),
            ("10.77.0.1 10.77.0.2", Fault::Several, "one flag or list entry for each"),
            ("10.77.0.1,10.77.0.2", Fault::Several, ""),
            ("${SEED}", Fault::Variable, "write its value"),
            ("$SEED:7946", Fault::Variable, ""),
            ("{{ seed }}", Fault::Variable, ""),
            ("<address of a seed>", Fault::Variable, ""),
            ("7946", Fault::PortAlone, "like 10.0.0.1:7946; to listen"),
            ("http://10.77.0.1:7946/", Fault::Url, "only host and port"),
            ("7946:7946", Fault::Numbers, ""),
            ("10.1", Fault::Numbers, ""),
            ("2130706433", Fault::Numbers, ""),
            ("0x7f.1", Fault::Numbers, ""),
            ("10.0.0.256", Fault::Numbers, ""),
            ("10.0.0.1.5:80", Fault::Numbers, ""),
            ("web-1:http", Fault::Port, ""),
            ("web-1:+80", Fault::Port, ""),
            ("web-1:", Fault::Port, ""),
            (":", Fault::Port, ""),
            ("10.0.0.1:70000", Fault::Port, ""),
            ("[::1]:70000", Fault::Port, ""),
            ("[::1:80", Fault::Brackets, "[fd00::1]:7946"),
            ("[::1]80", Fault::Brackets, ""),
            ("[web-1]:80", Fault::Brackets, ""),
            ("web-1:80:x", Fault::Brackets, ""),
            ("fe80::1%eth0", Fault::LinkLocal, "all members can reach"),
            ("[fe80::1%2]:7946", Fault::LinkLocal, ""),
            ("\"10.0.0.1\"", Fault::Name, "an IP or a host name"),
            ("web-1/", Fault::Name, ""),
            ("web..example.org", Fault::Name, ""),
            ("*.example.org", Fault::Name, ""),
        ];
        for (text, fault, remedy) in table {
            let error = HostPort::parse(text, 8000).unwrap_err();
            assert_eq!((error.text.as_str(), error.fault), (text, fault));
            assert!(error.to_string().contains(remedy), "{text:?}: {error}");
        }
    }

    #[test]
    fn only_addresses_that_other_machines_can_reach_are_valid_for_members() {
        let table = [
            ("10.0.0.1", None),
            ("127.0.0.1", None),
            ("fd00::1", None),
            ("fe80::1", Some(AddressFault::LinkLocal)),
            ("169.254.1.1", Some(AddressFault::LinkLocal)),
            ("::ffff:169.254.1.1", Some(AddressFault::LinkLocal)),
            ("224.0.0.251", Some(AddressFault::Multicast)),
            ("255.255.255.255", Some(AddressFault::Multicast)),
            ("ff02::1", Some(AddressFault::Multicast)),
        ];
        for (ip, expected) in table {
            assert_eq!(AddressFault::of_ip(ip.parse().unwrap()), expected, "{ip}");
        }
    }
}
