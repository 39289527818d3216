//! Asks DNS servers for what the system's resolver cannot look up.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use domain::base::iana::Rtype;
use domain::base::{Name, ParsedName};
use domain::rdata::{A, Aaaa, Srv};
use domain::resolv::stub::conf::{ResolvConf, ServerConf, Transport};
use domain::resolv::stub::{Answer, StubResolver};

use crate::host::files;

/// DNS servers, and the domains in which to search for incomplete names.
pub(super) struct NameServers(ResolvConf);

impl NameServers {
    pub(super) fn at(address: SocketAddr) -> Self {
        let servers = vec![ServerConf::new(address, Transport::UdpTcp)];
        Self(ResolvConf { servers, ..ResolvConf::new() })
    }

    pub(super) fn of_system() -> io::Result<Self> {
        const PATH: &str = "/etc/resolv.conf";
        let named = |error| io::Error::other(format!("can't read {PATH}: {error}"));
        Ok(Self::parse(&read_text(PATH).map_err(named)?))
    }

    fn parse(resolv_conf: &str) -> Self {
        let mut settings = ResolvConf::new();
        // The parser stops at an unknown keyword or a comment after a value. The C library goes on.
        for line in without_comments(resolv_conf) {
            let _ = settings.parse(&mut line.as_bytes());
        }
        settings.finalize();
        Self(settings)
    }

    /// Returns the addresses of a host with a complete name. `/etc/hosts` takes precedence.
    pub(super) async fn host(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        let mut found = listed(&read_text("/etc/hosts").unwrap_or_default(), name);
        if !found.is_empty() {
            return Ok(found);
        }
        let (v6, v4) = tokio::join!(self.ask(name, Rtype::AAAA), self.ask(name, Rtype::A));
        for records in v6.iter().chain(&v4).flat_map(|answer| answer.answer()) {
            let v6 = records.limit_to::<Aaaa>().flatten();
            found.extend(v6.map(|record| IpAddr::V6(record.data().addr())));
            let v4 = records.limit_to::<A>().flatten();
            found.extend(v4.map(|record| IpAddr::V4(record.data().addr())));
        }
        // Some servers fail for one of the two types.
        if found.is_empty() {
            v4.and(v6)?;
        }
        Ok(found)
    }

    /// Returns the hosts and ports of a service by priority.
    pub(super) async fn service(&self, name: &str) -> io::Result<Vec<(String, u16)>> {
        let mut otherwise = Ok(Vec::new());
        for name in self.completions(name) {
            match self.ask(&name, Rtype::SRV).await.map(|answer| targets(&answer)) {
                Ok(found) if found.is_empty() => {}
                Ok(found) => return Ok(found),
                Err(error) => otherwise = Err(error),
            }
        }
        otherwise
    }

    /// Returns the names to try, in the order of resolv.conf(5).
    fn completions(&self, name: &str) -> Vec<String> {
        let domains = self.0.options.search.as_slice().iter();
        let domains = domains.filter(|domain| !domain.is_root() && !name.ends_with('.'));
        let mut names: Vec<_> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let looks_complete = name.matches('.').count() >= self.0.options.ndots;
        names.insert(if looks_complete { 0 } else { names.len() }, name.to_owned());
        names
    }

    /// Asks one server after the other. A `StubResolver` with all of them would return the first
    /// failure.
    async fn ask(&self, name: &str, kind: Rtype) -> io::Result<Answer> {
        let name: Name<Vec<u8>> = name.parse().map_err(io::Error::other)?;
        let ResolvConf { servers, options } = &self.0;
        let mut failure = String::new();
        for server in servers.iter().cycle().take(servers.len() * options.attempts.clamp(1, 5)) {
            let alone = ResolvConf { servers: vec![server.clone()], options: options.clone() };
            let problem = match StubResolver::from_conf(alone).query((&name, kind)).await {
                Ok(answer) if answer.is_final() => return Ok(answer),
                Ok(answer) => format!("answers {}", answer.header().rcode()),
                Err(error) => format!("does not answer: {error}"),
            };
            failure = format!("the name server {} {problem}", server.addr);
        }
        Err(io::Error::other(failure))
    }
}

fn targets(answer: &Answer) -> Vec<(String, u16)> {
    let Ok(records) = answer.answer() else { return Vec::new() };
    let records = records.limit_to::<Srv<ParsedName<_>>>().flatten();
    let mut services: Vec<_> = records.map(|record| record.into_data()).collect();
    services.sort_by_key(Srv::priority);
    // The final full stop keeps the system from adding its search domains.
    let complete = |host: String| format!("{}.", host.trim_end_matches('.'));
    services
        .iter()
        .map(|service| (complete(service.target().to_string()), service.port()))
        .collect()
}

/// Returns the addresses that a file like `/etc/hosts` has for a name.
fn listed(hosts: &str, name: &str) -> Vec<IpAddr> {
    let address = |line: &str| {
        let mut words = line.split_whitespace();
        let address = words.next()?.parse().ok()?;
        words.any(|word| word.eq_ignore_ascii_case(name.trim_end_matches('.'))).then_some(address)
    };
    without_comments(hosts).filter_map(address).collect()
}

fn without_comments(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.split(['#', ';']).next())
}

fn read_text(path: &str) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&files::read(Path::new(path), u64::MAX)?).into_owned())
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::{Message, ResponseCode};
    use hickory_proto::rr::rdata::SRV;
    use hickory_proto::rr::{RData, Record};
    use tokio::net::UdpSocket;

    use super::*;

    #[test]
    fn comments_and_unknown_lines_hide_no_setting() {
        let text = "  # by hand\r\nlookup file\nnameserver 10.0.0.1 # office\nnameserver ::1\n\
                    search a.test b.test ; both\noptions trust-ad ndots:2";
        let servers = NameServers::parse(text);
        assert_eq!(servers.0.servers.len(), 2);
        assert_eq!(servers.completions("x.y"), ["x.y.a.test", "x.y.b.test", "x.y"]);
        assert_eq!(servers.completions("x.y.z"), ["x.y.z", "x.y.z.a.test", "x.y.z.b.test"]);
        assert_eq!(servers.completions("x."), ["x."]);
    }

    #[test]
    fn a_host_is_listed_under_any_of_its_names() {
        let hosts = "10.0.0.1 db Web\n10.0.0.2 other # web\n";
        assert_eq!(listed(hosts, "web."), [IpAddr::from([10, 0, 0, 1])]);
    }

    /// Starts a server that answers with this code, and has a record only for `web.b.test`.
    async fn server(code: ResponseCode) -> ServerConf {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let server = ServerConf::new(socket.local_addr().unwrap(), Transport::UdpTcp);
        tokio::spawn(async move {
            let mut buffer = [0; 512];
            while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
                let mut answer = Message::from_vec(&buffer[..length]).unwrap().into_response();
                answer.metadata.response_code = code;
                let name = answer.queries[0].name().clone();
                if name.to_ascii() == "web.b.test." {
                    let data = RData::SRV(SRV::new(1, 1, 80, name.clone()));
                    answer.add_answer(Record::from_rdata(name, 0, data));
                }
                socket.send_to(&answer.to_vec().unwrap(), from).await.unwrap();
            }
        });
        server
    }

    #[tokio::test]
    async fn a_service_is_found_behind_failing_servers_and_in_a_later_domain() {
        let mut servers = NameServers::parse("search a.test b.test\noptions timeout:1 attempts:1");
        let closed = ServerConf::new(([127, 0, 0, 1], 1).into(), Transport::UdpTcp);
        servers.0.servers = vec![closed, server(ResponseCode::ServFail).await];
        let error = servers.service("web").await.unwrap_err().to_string();
        assert!(error.ends_with("answers SERVFAIL"), "{error}");
        servers.0.servers.push(server(ResponseCode::NoError).await);
        assert_eq!(servers.service("web").await.unwrap(), [("web.b.test.".to_owned(), 80)]);
        // Each lookup starts tasks. Only those of the two servers may stay.
        let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert_eq!(tasks(), 2);
    }
}
