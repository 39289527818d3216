use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

use tracing::debug;

use super::Url;
use super::client::Client;
use crate::addresses::host_port::{AddressError, AddressFault, Host};
use crate::addresses::join_address::ResolveError;
use crate::addresses::resolver::Resolver;
use crate::sync::lock;
use crate::transport::{Directory, Finding, Place};

/// The URLs of the members, by the addresses that stand for them.
#[derive(Debug)]
pub(super) struct Urls {
    pub(super) own: Url,
    resolver: Resolver,
    /// Behind an HTTP proxy, only the proxy can look up the hosts in URLs.
    has_proxy: bool,
    /// The name and the URL of each member.
    members: Mutex<BTreeMap<SocketAddr, (String, Url)>>,
    /// URLs that users gave. Some are of load balancers, and belong to no member.
    given: Mutex<BTreeMap<SocketAddr, Url>>,
}

/// The most URLs of users to keep. Seeds are looked up repeatedly, so they appear again.
const MAX_GIVEN: usize = 4096;
/// The prefix of a URL whose host is a DNS service.
const SERVICE: &str = "srv+";

impl Urls {
    pub(super) fn new(own: Url, client: &Client) -> Self {
        let (resolver, has_proxy) = (client.resolver.clone(), client.proxy.is_some());
        Self { own, resolver, has_proxy, members: Mutex::default(), given: Mutex::default() }
    }

    /// Returns the URL that an address stands for.
    pub(super) fn get(&self, address: SocketAddr) -> io::Result<Url> {
        let member = lock(&self.members).get(&address).map(|(_, url)| url.clone());
        let url = member.or_else(|| lock(&self.given).get(&address).cloned());
        let url = url.ok_or_else(|| {
            let why = "the URL of this member is not known; do all members use WebSocket?";
            io::Error::new(io::ErrorKind::HostUnreachable, why)
        })?;
        self.check(&url).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        Ok(url)
    }

    /// Refuses a URL without encryption, unless this node has one too.
    fn check(&self, url: &Url) -> Result<(), AddressError> {
        if self.own.is_secure && !url.is_secure {
            return Err(AddressError::new(&url.to_string(), AddressFault::Plain));
        }
        Ok(())
    }

    /// Returns an address for each record of a service: that of `url` with its host and port.
    async fn find_service(&self, name: &str, url: &Url) -> Result<Vec<SocketAddr>, ResolveError> {
        let mut addresses = Vec::new();
        for (host, port) in self.resolver.service(name).await? {
            // The URL must be spelled like that of the member, which has no final full stop.
            let host = host.trim_end_matches('.').to_lowercase();
            let host = host.parse().map_or(Host::Name(host), Host::Ip);
            let port = if port == 0 { url.port } else { port };
            let address = self.give(Url { host, port, ..url.clone() });
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        Ok(addresses)
    }

    fn give(&self, url: Url) -> SocketAddr {
        let address = url.address();
        let mut given = lock(&self.given);
        if given.len() >= MAX_GIVEN && !given.contains_key(&address) {
            given.clear();
        }
        given.insert(address, url);
        address
    }
}

impl Directory for Urls {
    fn own(&self) -> Option<Place> {
        Some(Place { address: self.own.address(), text: self.own.to_string() })
    }

    fn find<'a>(&'a self, text: &'a str) -> Option<Result<Finding<'a>, AddressError>> {
        let trimmed = text.trim();
        let service = trimmed.get(..SERVICE.len()).filter(|it| it.eq_ignore_ascii_case(SERVICE));
        let url = service.map_or(trimmed, |service| &trimmed[service.len()..]);
        let url = match url.parse::<Url>().and_then(|url| self.check(&url).map(|()| url)) {
            Ok(url) => url,
            Err(error) => return Some(Err(AddressError { text: text.to_owned(), ..error })),
        };
        Some(Ok(Box::pin(async move {
            let Host::Name(name) = &url.host else { return Ok(vec![self.give(url)]) };
            if service.is_none() {
                if !self.has_proxy {
                    self.resolver.host(name).await?;
                }
                return Ok(vec![self.give(url)]);
            }
            self.find_service(name, &url).await
        })))
    }

    fn learn(&self, address: SocketAddr, name: &str, text: Option<&str>, is_live: bool) {
        match text.and_then(|text| text.parse::<Url>().ok()) {
            Some(url) if url.address() == address => {
                let mut members = lock(&self.members);
                // A dead member does not replace the one that has its URL now.
                if is_live || !members.contains_key(&address) {
                    members.insert(address, (name.to_owned(), url));
                }
            }
            _ => {
                debug!(target: "mingle::transport::websocket::urls", member = name, %address, ?text, "this member has no valid URL");
            }
        }
    }

    fn forget(&self, address: SocketAddr, name: &str) {
        let mut members = lock(&self.members);
        if members.get(&address).is_some_and(|(known, _)| known == name) {
            members.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_keeps_its_url_when_the_last_one_there_is_forgotten() {
        let text = "https://a/x";
        let url: Url = text.parse().unwrap();
        let (urls, at) = (Urls::new(url.clone(), &Client::default()), url.address());
        urls.learn(at, "old", Some(text), true);
        urls.learn(at, "new", Some(text), true);
        urls.learn(at, "old", Some(text), false);
        urls.forget(at, "old");
        assert_eq!(urls.get(at).unwrap(), url);
        urls.forget(at, "new");
        assert!(urls.get(at).is_err());
    }
}
