use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mingle::transport::{AnyTransport, NetTransport};
use mingle::{Change, Cluster, Config, EventKind, State, Stats};
use mingle_council::Council;
use mingle_store::Store;
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::link::{Cuts, Link};
use crate::agent::stores::Stores;
use crate::agent::{Agent, Security};
use crate::daemon::{Ports, Server};
use crate::exit::Failure;
use crate::listener;
use crate::settings::access::Access;
use crate::settings::choices::Profile;
use crate::settings::endpoint::ListenAddress;
use crate::settings::services::ServiceArgs;
use crate::settings::stores::DEFAULT_STORE;
use crate::task::spawn;

/// The agents of the demo.
pub(super) struct Agents {
    pub(super) list: Vec<Named>,
    pub(super) cuts: Cuts,
    pub(super) observations: mpsc::UnboundedReceiver<Observation>,
    sender: mpsc::UnboundedSender<Observation>,
    /// The final metrics of agents that have stopped.
    stopped: Vec<Stats>,
    /// Contains the state folder of each agent.
    folder: TempDir,
}

/// The name of an agent, and the agent unless it is stopped.
pub(super) struct Named {
    pub(super) name: String,
    pub(super) live: Option<Live>,
}

pub(super) struct Live {
    pub(super) cluster: Cluster,
    pub(super) http: ListenAddress,
    pub(super) dns: SocketAddr,
    pub(super) agent: Arc<Agent>,
    pub(super) store: Store,
    server: Server,
}

impl Live {
    pub(super) fn name(&self) -> &str {
        self.cluster.name()
    }
}

/// A change of a member, as seen by one agent.
pub(super) struct Observation {
    pub(super) by: Arc<str>,
    pub(super) at: Instant,
    pub(super) member: Arc<str>,
    pub(super) change: Change,
    pub(super) reason: String,
}

const PREFIX: &str = "mingle-demo-";

impl Agents {
    pub(super) fn new(count: u8) -> Result<Self, Failure> {
        // A container with a read-only root file system still has shared memory.
        let folder = TempDir::with_prefix(PREFIX)
            .or_else(|error| TempDir::with_prefix_in(PREFIX, "/dev/shm").map_err(|_| error));
        let folder = folder.map_err(|error| {
            Failure::Failed(format!("can't create a directory for the agents: {error}; set TMPDIR"))
        })?;
        let (sender, observations) = mpsc::unbounded_channel();
        let name = |n: u8| match count {
            0..=26 => char::from(b'a' + n).to_string(),
            _ => format!("n{}", n + 1),
        };
        let list = (0..count).map(|n| Named { name: name(n), live: None }).collect();
        Ok(Self { list, cuts: Cuts::default(), observations, sender, stopped: Vec::new(), folder })
    }

    /// Starts an agent and joins it to a live one, if there is any.
    pub(super) async fn start(&mut self, index: usize) -> Result<SocketAddr, Failure> {
        let seed = self.live().next().map(|live| live.cluster.local_addr());
        let name = self.list[index].name.clone();
        let live = start(&name, &self.folder.path().join(&name), seed, self.cuts.clone()).await?;
        self.observe(&live.cluster);
        let address = live.cluster.local_addr();
        self.list[index].live = Some(live);
        Ok(address)
    }

    /// Collects the agent's observations until it stops.
    fn observe(&self, cluster: &Cluster) {
        let (by, sender): (Arc<str>, _) = (cluster.name().into(), self.sender.clone());
        let mut events = cluster.events();
        spawn(async move {
            while let Some(event) = events.next().await {
                let EventKind::Member(change) = event.kind else { continue };
                let observation = Observation {
                    by: Arc::clone(&by),
                    at: Instant::now(),
                    member: change.member.name().into(),
                    change: change.change,
                    reason: change.evidence.cause.to_string(),
                };
                if sender.send(observation).is_err() {
                    return;
                }
            }
        });
    }

    /// Stops an agent without a goodbye.
    pub(super) async fn kill(&mut self, index: usize) {
        if let Some(live) = self.list[index].live.take() {
            live.cluster.stop().await;
            self.stopped.push(live.cluster.stats().await);
            live.agent.council.close().await;
            live.server.stop().await;
        }
    }

    pub(super) fn get(&self, index: usize) -> &Live {
        self.list[index].live.as_ref().expect("the steps use only agents that run")
    }

    pub(super) fn live(&self) -> impl Iterator<Item = &Live> {
        self.list.iter().filter_map(|agent| agent.live.as_ref())
    }

    /// Returns `true` if all other live agents see the member in this state.
    pub(super) fn all_see(&self, member: &str, state: State) -> bool {
        let mut others = self.live().filter(|live| live.cluster.name() != member);
        others.all(|live| live.cluster.member(member).is_some_and(|seen| seen.state == state))
    }

    /// Returns the metrics of all agents, including those that have stopped.
    pub(super) async fn stats(&self) -> Vec<Stats> {
        let mut all = self.stopped.clone();
        for live in self.live() {
            all.push(live.cluster.stats().await);
        }
        all
    }

    pub(super) async fn kill_all(&mut self) {
        for index in 0..self.list.len() {
            self.kill(index).await;
        }
    }
}

async fn start(
    name: &str,
    state: &Path,
    seed: Option<SocketAddr>,
    cuts: Cuts,
) -> Result<Live, Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        Failure::Failed(format!("agent {name} can't start: {error}"))
    };
    let place = ListenAddress::Address((Ipv4Addr::LOCALHOST, 0).into());
    let access = Arc::new(Access::loopback());
    let ports =
        Ports::bind(&ServiceArgs::only_dns((Ipv4Addr::LOCALHOST, 0).into()), &access).await?;
    let dns = ports.dns().expect("it was asked for");
    let listener = listener::bind(&place, access).await.map_err(|error| failed(&error))?;
    let bind = "127.0.0.1:0".parse().expect("it is an address");
    let net = NetTransport::bind(bind).await.map_err(|error| failed(&error))?;
    let builder = Cluster::builder(name).config(Config::local()).state(state).seeds(seed);
    let cluster =
        builder.start_on(AnyTransport::new(Link { net, cuts })).map_err(|error| failed(&error))?;
    if seed.is_some() && tokio::time::timeout(JOIN_TIMEOUT, cluster.joined()).await != Ok(true) {
        return Err(failed(&"no other agent responds"));
    }
    let http = listener.place().clone();
    let store = Store::open(&cluster, DEFAULT_STORE).await?;
    let council = Council::join(&cluster).await?;
    let agent = Arc::new(Agent {
        stores: Stores::only(store.clone()),
        ..Agent::new(cluster.clone(), council, http.clone(), Profile::Local, Security::Loopback)
    });
    let server = Server::start(listener, ports, Arc::clone(&agent));
    Ok(Live { cluster, http, dns, agent, store, server })
}

/// The timeout for a join on this machine.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
