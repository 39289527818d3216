//! DNS for services and members, by UDP and TCP. It answers only for its own domain.

mod message;
mod names;
mod records;
mod socket;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::message::Carrier;
use self::records::Zone;
use crate::agent::Agent;
use crate::listener::Port;
use crate::settings::services::ServiceArgs;

/// The sockets of DNS, before they are served.
pub(crate) struct Sockets {
    udp: UdpSocket,
    tcp: Port,
    zone: Zone,
}

/// The most connections at the same time. Further ones replace the one that was idle longest.
const MAX_CONNECTIONS: usize = 256;
/// The time for a client to send a question and read its answer.
const IDLE: Duration = Duration::from_secs(10);
/// The longest question. Real ones have less than 512 bytes.
const MAX_QUESTION: usize = 4 << 10;

impl Sockets {
    pub(crate) async fn bind(address: SocketAddr, args: &ServiceArgs) -> io::Result<Self> {
        let zone = Zone::new(&args.dns_domain, &args.consul_datacenter, args.dns_ttl);
        let mut attempts = if address.port() == 0 { 1..20 } else { 0..0 };
        loop {
            let tcp = Port::bind(address, MAX_CONNECTIONS).await?;
            match socket::bind(tcp.address()).await {
                // The port that the system has chosen for TCP may be taken for UDP.
                Err(error)
                    if error.kind() == io::ErrorKind::AddrInUse && attempts.next().is_some() => {}
                udp => return Ok(Self { udp: udp?, tcp, zone }),
            }
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.udp.local_addr().expect("a bound socket has an address")
    }

    /// Answers questions until `stop` is triggered.
    pub(crate) async fn serve(self, agent: Arc<Agent>, stop: oneshot::Receiver<()>) {
        let zone = Arc::new(self.zone);
        tokio::select! {
            () = datagrams(self.udp, &agent, &zone) => {}
            () = connections(self.tcp, &agent, &zone) => {}
            _ = stop => {}
        }
    }
}

async fn datagrams(socket: UdpSocket, agent: &Agent, zone: &Zone) {
    let mut question = vec![0; MAX_QUESTION];
    loop {
        // Errors concern single clients, which ask again.
        let Ok((length, from, asked)) = socket::receive(&socket, &mut question).await else {
            continue;
        };
        let carrier =
            if from.ip().to_canonical().is_loopback() { Carrier::Loopback } else { Carrier::Udp };
        if let Some(answer) = message::answer(agent, zone, &question[..length], carrier).await {
            let _ = socket::send(&socket, &answer, from, asked).await;
        }
    }
}

async fn connections(mut listener: Port, agent: &Arc<Agent>, zone: &Arc<Zone>) {
    let mut open = JoinSet::new();
    loop {
        let (mut stream, _, slot) = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = open.join_next() => continue,
        };
        let Some((slot, eviction)) = slot else { continue };
        let (agent, zone) = (Arc::clone(agent), Arc::clone(zone));
        open.spawn(async move {
            let serving = async {
                while let Ok(Some(())) = timeout(IDLE, exchange(&mut stream, &agent, &zone)).await {
                    slot.set_idle();
                }
            };
            tokio::select! {
                biased;
                () = serving => {}
                _ = eviction => {
                    agent.catalogue.dns.failed.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }
}

/// Answers one question on a connection. Returns `None` if that is to be closed.
async fn exchange(stream: &mut TcpStream, agent: &Agent, zone: &Zone) -> Option<()> {
    let length = usize::from(stream.read_u16().await.ok()?);
    if length > MAX_QUESTION {
        agent.catalogue.dns.refused.fetch_add(1, Ordering::Relaxed);
        return None;
    }
    let mut question = vec![0; length];
    stream.read_exact(&mut question).await.ok()?;
    let answer = message::answer(agent, zone, &question, Carrier::Tcp).await?;
    let length = u16::try_from(answer.len()).expect("an answer fits its carrier").to_be_bytes();
    stream.write_all(&[&length[..], &answer].concat()).await.ok()
}
