//! Finds agents on the local network by multicast DNS, and answers their search. The records are Serf's.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::rdata::{PTR, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use mingle::Cluster;
use mingle::registry::Registry;
use socket2::{Domain, Socket, Type};
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 251), 5353);
/// The longest message (RFC 6762, section 17).
const MAX_MESSAGE: usize = 9000;
/// The time for answers.
const PATIENCE: Duration = Duration::from_secs(1);
/// The pauses between searches double from [`PATIENCE`] to this.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// The most addresses from one search. They are seeds, so a few are enough.
const MAX_FOUND: usize = 64;
const TTL: u32 = 120;

/// The search for the agents of one cluster.
#[derive(Clone, Debug)]
pub(crate) struct Discovery {
    cluster: String,
    service: Name,
    /// The address of the interface, or the unspecified one for that of the default route.
    interface: Ipv4Addr,
    pause: Duration,
}

impl Discovery {
    /// `bound` is the IP on which the agent gossips.
    pub(crate) fn new(cluster: &str, bound: IpAddr) -> Self {
        let service = Name::from_ascii(format!("_serf_{cluster}._tcp.local."));
        let service = service.expect("the settings have checked the name");
        let interface = if let IpAddr::V4(ip) = bound { ip } else { Ipv4Addr::UNSPECIFIED };
        Self { cluster: cluster.to_owned(), service, interface, pause: PATIENCE }
    }

    /// Opens the socket for questions, and returns the task that answers them until the node stops.
    pub(crate) fn answer(self, node: Cluster) -> io::Result<impl Future<Output = ()>> {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
        // Other agents and the system's own responder listen too.
        socket.set_reuse_address(true)?;
        // With the address of the group, no question from another network arrives.
        socket.bind(&GROUP.into())?;
        #[cfg(target_os = "linux")]
        socket.set_multicast_all_v4(false)?;
        socket.join_multicast_v4(GROUP.ip(), &self.interface)?;
        socket.set_nonblocking(true)?;
        let socket = UdpSocket::from_std(socket.into())?;
        Ok(async move {
            let mut buffer = vec![0; MAX_MESSAGE];
            loop {
                let received = tokio::select! {
                    received = socket.recv_from(&mut buffer) => received,
                    () = node.stopped() => return,
                };
                // Errors concern single askers, which ask again.
                let Ok((length, from)) = received else { continue };
                if let Some(answer) =
                    self.answer_to(&buffer[..length], node.name(), node.local().address())
                {
                    let _ = socket.send_to(&answer, from).await;
                }
            }
        })
    }

    fn answer_to(&self, bytes: &[u8], name: &str, address: SocketAddr) -> Option<Vec<u8>> {
        let question = Message::from_vec(bytes)
            .ok()
            .filter(|it| it.metadata.message_type == MessageType::Query)?;
        let is_meant = |it: &&Query| {
            *it.name() == self.service
                && [RecordType::PTR, RecordType::ANY].contains(&it.query_type())
        };
        question.queries.iter().find(is_meant)?;
        // Serf's client compares names as text, so they must need no escapes.
        let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
        let label = String::from_iter(name.chars().map(plain).take(63));
        let instance = self.service.prepend_label(label.as_bytes()).ok()?;
        let about = [
            RData::SRV(SRV::new(10, 1, address.port(), instance.clone())),
            RData::from(address.ip()),
            RData::TXT(TXT::try_from(format!("Serf '{}' cluster", self.cluster)).ok()?),
        ];
        let mut answer = Message::new(question.metadata.id, MessageType::Response, OpCode::Query);
        answer.metadata.authoritative = true;
        answer.add_answer(Record::from_rdata(
            self.service.clone(),
            TTL,
            RData::PTR(PTR(instance.clone())),
        ));
        answer.add_answers(about.map(|data| Record::from_rdata(instance.clone(), TTL, data)));
        answer.to_vec().ok()
    }

    fn found_in(&self, bytes: &[u8]) -> Option<SocketAddr> {
        let answer = Message::from_vec(bytes).ok()?;
        let (port, host) = answer.all_sections().find_map(|record| match &record.data {
            RData::SRV(it) if self.service.zone_of(&record.name) => Some((it.port, &it.target)),
            _ => None,
        })?;
        let ips = answer.all_sections().filter(|record| record.name == *host);
        Some(SocketAddr::new(
            ips.filter_map(|record| record.data.ip_addr()).min_by_key(IpAddr::is_ipv6)?,
            port,
        ))
    }
}

impl Registry for Discovery {
    async fn peers(&mut self) -> io::Result<Vec<String>> {
        let socket = UdpSocket::bind((self.interface, 0)).await?;
        socket2::SockRef::from(&socket).set_multicast_if_v4(&self.interface)?;
        let mut question = Message::new(0, MessageType::Query, OpCode::Query);
        question.add_query(Query::query(self.service.clone(), RecordType::PTR));
        socket.send_to(&question.to_vec().map_err(io::Error::other)?, GROUP).await?;
        let (mut found, mut buffer) = (BTreeSet::new(), vec![0; MAX_MESSAGE]);
        let collecting = async {
            while found.len() < MAX_FOUND
                && let Ok(length) = socket.recv(&mut buffer).await
            {
                found.extend(
                    self.found_in(&buffer[..length])
                        .filter(|it| it.port() > 0 && !it.ip().is_unspecified()),
                );
            }
        };
        let _ = timeout(PATIENCE, collecting).await;
        Ok(found.iter().map(ToString::to_string).collect())
    }

    async fn changed(&mut self) {
        sleep(self.pause).await;
        self.pause = LONGEST_PAUSE.min(self.pause * 2);
    }

    fn name(&self) -> String {
        format!("multicast DNS for {}", self.cluster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_question_for_the_cluster_gets_an_answer_and_only_that_cluster_reads_it() {
        let (blue, green) =
            ["blue", "green"].map(|name| Discovery::new(name, Ipv4Addr::LOCALHOST.into())).into();
        let mut question = Message::new(0, MessageType::Query, OpCode::Query);
        question.add_query(Query::query(
            Name::from_ascii("_SERF_Blue._tcp.local.").unwrap(),
            RecordType::PTR,
        ));
        let question = question.to_vec().unwrap();
        for address in ["10.0.0.7:7946", "[fd00::7]:1"].map(|text| text.parse().unwrap()) {
            let answer = blue.answer_to(&question, &"ü. ".repeat(60), address).unwrap();
            assert_eq!([&blue, &green].map(|it| it.found_in(&answer)), [Some(address), None]);
            assert_eq!(
                (green.answer_to(&question, "a", address), blue.answer_to(&answer, "a", address)),
                (None, None)
            );
            assert!((0..answer.len()).all(|end| blue.found_in(&answer[..end]).is_none()));
        }
    }
}
