//! The meaning of the names below the domain.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Meaning<'a> {
    /// The domain itself.
    Apex,
    /// A name that has others below it, and no records. Resolvers that ask label by label give up if it
    /// does not exist (RFC 8020).
    Parent,
    Service {
        name: &'a str,
        tag: Option<&'a str>,
    },
    /// `_NAME._udp`, which means all instances unless one has the tag `udp`.
    Udp(&'a str),
    Member(&'a str),
    /// The target of an SRV record. The names of members may not fit into DNS, and a service may have an
    /// address of its own.
    Address(IpAddr),
    Unknown,
}

/// Interprets the part of a name in front of the domain, in lower case and without a last dot.
pub(super) fn meaning<'a>(name: &'a str, datacenter: &str) -> Meaning<'a> {
    let split = |name: &'a str| name.rsplit_once('.').unwrap_or(("", name));
    match split(name) {
        (_, "") => Meaning::Apex,
        ("", "service" | "node" | "addr") => Meaning::Parent,
        (rest, "service") => match split(rest) {
            (name, tag) if tag.starts_with('_') => with_underscores(name, tag),
            (tag, name) => Meaning::Service { name, tag: Some(tag).filter(|tag| !tag.is_empty()) },
        },
        (name, tag) if tag.starts_with('_') => with_underscores(name, tag),
        (member, "node") => Meaning::Member(member),
        (digits, "addr") => address(digits).map_or(Meaning::Unknown, Meaning::Address),
        ("", last) if last == datacenter => Meaning::Parent,
        (rest, last) if last == datacenter => meaning(rest, ""),
        _ => Meaning::Unknown,
    }
}

/// Interprets the form of RFC 2782, in which Consul takes the protocol for a tag.
fn with_underscores<'a>(name: &'a str, tag: &'a str) -> Meaning<'a> {
    match (name.strip_prefix('_'), tag) {
        (Some(name), "_tcp") => Meaning::Service { name, tag: None },
        (Some(name), "_udp") => Meaning::Udp(name),
        (Some(name), _) => Meaning::Service { name, tag: tag.strip_prefix('_') },
        (None, _) if name.is_empty() => Meaning::Parent,
        (None, _) => Meaning::Unknown,
    }
}

fn address(digits: &str) -> Option<IpAddr> {
    let number = u128::from_str_radix(digits, 16).ok()?;
    match digits.len() {
        8 => Some(Ipv4Addr::from_bits(number.try_into().ok()?).into()),
        32 => Some(Ipv6Addr::from_bits(number).into()),
        _ => None,
    }
}

/// Returns the first label of the name of an address.
pub(super) fn label(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => format!("{:08x}", ip.to_bits()),
        IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()),
    }
}

#[cfg(test)]
mod tests {
    use super::Meaning::{Address, Apex, Member, Parent, Service, Unknown};
    use super::*;

    #[test]
    fn names_have_the_forms_of_consul() {
        for (name, expected) in [
            ("", Apex),
            ("service", Parent),
            ("_tcp.service", Parent),
            ("dc1", Parent),
            ("_blue", Parent),
            ("_web._tcp", Service { name: "web", tag: None }),
            ("_web._blue.service.dc1", Service { name: "web", tag: Some("blue") }),
            ("node.dc1", Parent),
            ("web.service", Service { name: "web", tag: None }),
            ("web.service.dc1", Service { name: "web", tag: None }),
            ("_web._tcp.service", Service { name: "web", tag: None }),
            ("v1.2.web.service", Service { name: "web", tag: Some("v1.2") }),
            ("a.example.org.node", Member("a.example.org")),
            ("0a000001.addr", Address([10, 0, 0, 1].into())),
            ("web.service.dc2", Unknown),
            ("web.service.dc1.dc1", Unknown),
            ("web._tcp.service", Unknown),
            ("0a0001.addr", Unknown),
            ("web", Unknown),
        ] {
            assert_eq!(meaning(name, "dc1"), expected, "{name}");
        }
        let ip = "fd00::1".parse().unwrap();
        assert_eq!(meaning(&format!("{}.addr", label(ip)), "dc1"), Address(ip));
    }
}
