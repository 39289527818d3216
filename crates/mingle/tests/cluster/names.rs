//! Host names and services, as a DNS server on the loopback interface answers them.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, Record};
use mingle::join::{IpVersion, JoinAddress, ResolveError, Resolver};
use mingle::registry::Dns;
use tokio::net::UdpSocket;

use crate::common::{eventually, eventually_stats, loopback, soon};

const SERVICE: &str = "_mingle._tcp.example.test.";

struct NameServer {
    records: Arc<Mutex<Vec<Record>>>,
    resolver: Resolver,
}

impl NameServer {
    async fn start() -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let resolver = Resolver::name_server(socket.local_addr().unwrap());
        let records = Arc::new(Mutex::new(Vec::new()));
        let served = Arc::clone(&records);
        tokio::spawn(async move {
            let mut buffer = [0; 4096];
            while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
                let answer = answer(&served.lock().unwrap(), &buffer[..length]);
                socket.send_to(&answer, from).await.unwrap();
            }
        });
        Self { records, resolver }
    }

    fn add(&self, name: &str, data: RData) {
        let record = Record::from_rdata(Name::from_ascii(name).unwrap(), 60, data);
        self.records.lock().unwrap().push(record);
    }

    fn host(&self, name: &str, ip: &str) {
        self.add(name, RData::from(ip.parse::<IpAddr>().unwrap()));
    }

    fn service(&self, priority: u16, port: u16, host: &str) {
        self.add(SERVICE, RData::SRV(SRV::new(priority, 0, port, Name::from_ascii(host).unwrap())));
    }
}

fn answer(records: &[Record], question: &[u8]) -> Vec<u8> {
    let question = Message::from_vec(question).unwrap();
    let mut answer = Message::response(question.metadata.id, OpCode::Query);
    let query = question.queries.first().unwrap().clone();
    let named: Vec<_> = records.iter().filter(|record| record.name == *query.name()).collect();
    if named.is_empty() {
        answer.metadata.response_code = ResponseCode::NXDomain;
    }
    // This name stands for a server that predates EDNS.
    if question.edns.is_some() && query.name().to_ascii().contains("no-edns") {
        answer.metadata.response_code = ResponseCode::FormErr;
        answer.add_query(query);
        return answer.to_vec().unwrap();
    }
    answer.add_answers(
        named.into_iter().filter(|it| it.record_type() == query.query_type()).cloned(),
    );
    answer.add_query(query);
    answer.to_vec().unwrap()
}

async fn resolve(text: &str, resolver: &Resolver) -> Result<Vec<String>, ResolveError> {
    let found = text.parse::<JoinAddress>()?.resolve_with(resolver, 7946).await?;
    Ok(found.iter().map(ToString::to_string).collect())
}

/// Returns a server with the hosts `a`, which has both IP versions, and `b`.
async fn two_hosts() -> NameServer {
    let dns = NameServer::start().await;
    for ip in ["10.0.0.1", "10.0.0.2", "fd00::1"] {
        dns.host("a.example.test.", ip);
    }
    dns.host("b.example.test.", "10.0.0.3");
    dns
}

#[tokio::test]
async fn a_service_resolves_to_all_addresses_of_its_hosts_by_priority() {
    let dns = two_hosts().await;
    for (priority, port, host) in
        [(30, 7001, "b"), (10, 0, "a"), (20, 7002, "gone"), (40, 7001, "b")]
    {
        dns.service(priority, port, &format!("{host}.example.test."));
    }
    let mut found = resolve(&format!("srv+{SERVICE}"), &dns.resolver).await.unwrap();
    assert_eq!(found.pop().as_deref(), Some("10.0.0.3:7001"));
    found.sort();
    assert_eq!(found, ["10.0.0.1:7946", "10.0.0.2:7946", "[fd00::1]:7946"]);
}

#[tokio::test]
async fn unusual_host_names_and_a_server_without_edns_resolve() {
    let dns = NameServer::start().await;
    for (port, host) in (1..).zip(["web_1", "xn--bcher-kva", "no-edns"]) {
        dns.host(&format!("{host}.example.test."), "10.0.0.1");
        dns.service(port, port, &format!("{host}.example.test."));
    }
    let found = resolve(&format!("srv+{SERVICE}"), &dns.resolver).await.unwrap();
    assert_eq!(found, ["10.0.0.1:1", "10.0.0.1:2", "10.0.0.1:3"]);
}

#[tokio::test]
async fn the_preferred_ip_version_is_used_if_a_name_has_it() {
    let dns = two_hosts().await;
    let found = async |host: &str, version| {
        resolve(host, &dns.resolver.clone().prefer(version)).await.unwrap()
    };
    assert_eq!(found("a.example.test:1", IpVersion::V6).await, ["[fd00::1]:1"]);
    assert_eq!(found("a.example.test:1", IpVersion::V4).await, ["10.0.0.1:1", "10.0.0.2:1"]);
    assert_eq!(found("b.example.test:1", IpVersion::V6).await, ["10.0.0.3:1"]);
}

#[tokio::test]
async fn a_service_without_addresses_is_an_error_with_the_missing_name() {
    let (dns, service) = (NameServer::start().await, format!("srv+{SERVICE}"));
    let empty = |host: &str| Err(ResolveError::Empty { host: host.to_owned() });
    assert_eq!(resolve(&service, &dns.resolver).await, empty(SERVICE));
    dns.service(1, 1, "gone.example.test.");
    assert_eq!(resolve(&service, &dns.resolver).await, empty("gone.example.test."));
}

#[tokio::test]
async fn the_dns_registry_follows_records_that_appear_and_change() {
    let dns = NameServer::start().await;
    dns.host("node.example.test.", "127.0.0.1");
    let registry = Dns::new(&format!("srv+{SERVICE}")).unwrap().resolver(dns.resolver.clone());
    let node = loopback("node").registry(registry.every(Duration::from_millis(100)));
    let node = node.start().await.unwrap();
    eventually_stats("no record", &node, |it| it.get("registry_failures") > Some(0)).await;
    for name in ["a", "b"] {
        let other = loopback(name).start().await.unwrap();
        dns.service(1, other.local_addr().port(), "node.example.test.");
        eventually("it is found", || node.member(name).is_some()).await;
    }
    assert!(soon(node.joined()).await);
}

/// Joins at `srv+https://` URLs, with real TLS and WebSocket.
#[cfg(all(feature = "quic", feature = "websocket"))]
mod urls {
    use mingle::registry::PeerList;
    use mingle::transport::{Dialer as _, Framed, Tcp, Tls, Tokens, WebSocket};
    use mingle::{Builder, Cluster, Config};
    use rcgen::SanType;

    use super::{NameServer, SERVICE};
    use crate::certificates::Signer;
    use crate::common::{all_see_alive, eventually, eventually_stats, loopback, quick, soon};

    const SEED: &str = "srv+https://_mingle._tcp.example.test/gossip";

    struct World {
        dns: NameServer,
        authority: Signer,
    }

    impl World {
        async fn new() -> Self {
            Self { dns: NameServer::start().await, authority: Signer::root("root") }
        }

        /// Returns the transport of a node at `NAME.example.test`, with a certificate for that host.
        async fn transport(&self, name: &str) -> WebSocket {
            let host = format!("{name}.example.test");
            self.dns.host(&format!("{host}."), "127.0.0.1");
            let files = self.authority.issue(|params| {
                params.subject_alt_names = vec![SanType::DnsName(host.clone().try_into().unwrap())];
            });
            let identity = files.read().unwrap();
            let tcp = Tcp::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
            let url = format!("https://{host}:{}/gossip", tcp.local_addr().port());
            WebSocket::new(url.parse().unwrap())
                .resolver(self.dns.resolver.clone())
                .tokens(&Tokens::new(["secret"]))
                .identity(identity.clone())
                .listen(Tls::new(tcp, identity))
        }

        async fn start(&self, name: &str, change: impl Fn(Builder) -> Builder) -> Cluster {
            // An overloaded machine can exceed the tests' short timeout for streams.
            let config = Config { tcp_timeout: Config::lan().tcp_timeout, ..quick() };
            let builder = change(loopback(name).config(config));
            builder.start_on(Framed::new(self.transport(name).await)).unwrap()
        }
    }

    #[tokio::test]
    async fn a_service_leads_to_members_as_an_address_a_seed_and_an_entry_of_a_registry() {
        let world = World::new().await;
        let a = world.start("a", |it| it).await;
        world.dns.service(1, a.local_addr().port(), "gone.example.test.");
        world.dns.service(2, a.local_addr().port(), "A.Example.Test.");
        let b = world.start("b", |it| it).await;
        let report = b.join([SEED]).await;
        assert_eq!(report.contacted(), 1, "{report}");
        let c = world.start("c", |it| it.seeds([SEED])).await;
        let d = world.start("d", |it| it.registry(PeerList::new([SEED]))).await;
        assert!(soon(c.joined()).await && soon(d.joined()).await);
        let nodes = [a, b, c, d];
        eventually("all see each other", || all_see_alive(&nodes, 4)).await;
        nodes[3].send_reliable("b", "hello").await.unwrap();
        eventually_stats("a is the seed", &nodes[2], |it| it.get("missing_seeds") == Some(0)).await;
    }

    #[tokio::test]
    async fn the_certificate_must_be_for_the_host_in_the_record() {
        let world = World::new().await;
        let (a, b) = (world.start("a", |it| it).await, world.start("b", |it| it).await);
        world.dns.host("other.example.test.", "127.0.0.1");
        world.dns.service(1, a.local_addr().port(), "other.example.test.");
        let report = b.join([SEED]).await;
        assert!(!report.succeeded() && report.to_string().contains("certificate"), "{report}");
    }

    #[tokio::test]
    async fn records_without_a_host_are_an_error_and_repeated_ones_count_once() {
        let world = World::new().await;
        let (a, b) = (world.start("a", |it| it).await, world.start("b", |it| it).await);
        // RFC 2782 writes a full stop for a service that is not offered.
        world.dns.service(1, 0, ".");
        let report = b.join([SEED]).await.to_string();
        assert!(
            report.contains(&format!("{:?} has no addresses", SERVICE.trim_end_matches('.'))),
            "{report}"
        );
        for priority in [2, 3] {
            world.dns.service(priority, a.local_addr().port(), "a.example.test.");
        }
        let report = b.join([SEED]).await;
        assert_eq!(report.targets[0].result.as_ref().unwrap().len(), 1, "{report}");
        assert!(report.succeeded(), "{report}");
    }

    #[tokio::test]
    async fn the_resolver_finds_the_service_behind_a_proxy_too() {
        let world = World::new().await;
        world.dns.service(1, 8443, "hidden.example.test.");
        let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", proxy.local_addr().unwrap());
        let transport = world.transport("a").await.proxy(url.parse().unwrap());
        let _a = loopback("a").seeds([SEED]).start_on(Framed::new(transport)).unwrap();
        let mut request = tokio::io::BufReader::new(soon(proxy.accept()).await.unwrap().0);
        let mut line = String::new();
        tokio::io::AsyncBufReadExt::read_line(&mut request, &mut line).await.unwrap();
        assert_eq!(line, "CONNECT hidden.example.test:8443 HTTP/1.1\r\n");
    }
}
