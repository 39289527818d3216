//! The steps of the demo that show a service in DNS, before and after one of its servers crashes.

use std::collections::BTreeSet;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::{JoinSet, block_in_place};

use super::agents::{Agents, Live};
use super::progress::Progress;
use super::shared::failed;
use super::wait::{since, wait_until};
use crate::api::services::{CheckDefinition, ServiceDefinition};
use crate::exit::Failure;
use crate::task::spawn;

pub(super) const NAME: &str = "web.service.mingle";
/// Shorter than the default, so that the viewer does not wait.
const INTERVAL: &str = "250ms";

/// Lets the first three agents offer a web server each, and ends the last server. Returns the others.
pub(super) async fn crash(agents: &Agents, progress: &Progress) -> Result<JoinSet<()>, Failure> {
    progress
        .step("three agents register a web server each, and one of the servers crashes")
        .await?;
    let (mut servers, mut doomed) = (JoinSet::new(), JoinSet::new());
    let mut ports = BTreeSet::new();
    for index in 0..2 {
        ports.insert(offer(agents.get(index), progress, &mut servers).await?);
    }
    let (owner, left) = (agents.get(2), ports.clone());
    ports.insert(offer(owner, progress, &mut doomed).await?);
    progress.command(agents.get(0).name(), &format!("dig @127.0.0.1 -p 8600 {NAME} SRV")).await?;
    wait_for_ports(agents, progress, &ports).await?;
    progress.detail(&format!("DNS on all agents gave {NAME} the ports {ports:?}"))?;

    progress.pause().await;
    let start = Instant::now();
    doomed.shutdown().await;
    wait_for_ports(agents, progress, &left).await?;
    let (name, after) = (owner.name(), since(start));
    progress.detail(&format!(
        "{after} after the server of {name} had crashed, DNS on all agents gave only {left:?}"
    ))?;
    Ok(servers)
}

/// Starts a web server, and lets the agent offer it. Returns its port.
async fn offer(
    live: &Live,
    progress: &Progress,
    servers: &mut JoinSet<()>,
) -> Result<u16, Failure> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(failed("listen"))?;
    let port = listener.local_addr().map_err(failed("listen"))?.port();
    servers.spawn(serve(listener));
    let command = format!("mingle services add web:{port},http=/,interval={INTERVAL}");
    progress.command(live.name(), &command).await?;
    let (http, interval) = (Some("/".to_owned()), Some(INTERVAL.to_owned()));
    let checks = Some(vec![CheckDefinition { http, interval, ..CheckDefinition::default() }]);
    let service = ServiceDefinition { name: "web".to_owned(), port, checks, ..Default::default() };
    let added = live.agent.offers.add(service).await;
    added.map(|_| port).map_err(|error| failed("register the service")(error.detail))
}

async fn serve(listener: TcpListener) {
    while let Ok((mut stream, _)) = listener.accept().await {
        spawn(async move {
            let _request = stream.read(&mut [0; 4096]).await?;
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhello\n").await
        });
    }
}

async fn wait_for_ports(
    agents: &Agents,
    progress: &Progress,
    ports: &BTreeSet<u16>,
) -> Result<(), Failure> {
    let agrees = |live: &Live| block_in_place(|| ask(live.dns)).is_ok_and(|found| found == *ports);
    wait_until(agents, progress, "DNS lists the servers that work", |it| it.live().all(agrees))
        .await
}

/// Returns the ports in the SRV records of the service.
fn ask(server: SocketAddr) -> Result<BTreeSet<u16>, Box<dyn Error>> {
    let mut question = Message::query();
    question.add_query(Query::query(Name::from_ascii(NAME)?, RecordType::SRV));
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    socket.send_to(&question.to_vec()?, server)?;
    let mut answer = [0; 512];
    let length = socket.recv(&mut answer)?;
    let records = Message::from_vec(&answer[..length])?.answers.into_iter();
    Ok(records
        .filter_map(|it| if let RData::SRV(srv) = it.data { Some(srv.port) } else { None })
        .collect())
}
