//! Hosts that are set up like the agents of `cargo xtask bench agents`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::join::Census;
use mingle::serf::Serf;
use mingle::sync::lock;
use mingle::{Change, Cluster, EventKind, Events, Key, Keyring};
use mingle_council::Council;
use mingle_services::{Service, Services, Status};
use mingle_store::Store;
use mingle_test::{Host, Machine, World};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::sleep;

use crate::meter::{Kind, Meter, Metered};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// The time between the starts of two hosts.
const PACE: Duration = Duration::from_millis(20);
const SEEDS: [&str; 3] = ["host-0", "host-1", "host-2"];

pub(crate) struct Agent {
    pub(crate) node: Cluster,
    store: Store,
    services: Services,
    _layers: (Serf, Council),
}

/// The first verdict about each member, with its evidence.
type Verdicts = Rc<RefCell<BTreeMap<String, String>>>;

pub(crate) struct Fleet {
    world: World,
    pub(crate) hosts: Vec<Host<Agent>>,
    pub(crate) meters: Vec<Arc<Mutex<Meter>>>,
    verdicts: Verdicts,
}

impl Fleet {
    pub(crate) async fn start(world: &World, size: usize) -> Self {
        world.set_time_limit(3600 * SECOND);
        let (mut hosts, mut meters, verdicts) = (Vec::new(), Vec::new(), Verdicts::default());
        for _ in 0..size {
            let (meter, seen) = (Arc::new(Mutex::new(Meter::new(keyring()))), Rc::clone(&verdicts));
            meters.push(Arc::clone(&meter));
            hosts.extend(world.hosts(1, move |it| agent(it, Arc::clone(&meter), Rc::clone(&seen))));
            world.sleep(PACE).await;
        }
        let fleet = Self { world: world.clone(), hosts, meters, verdicts };
        fleet.settle(&fleet.hosts).await;
        // A store without writes causes no traffic.
        fleet.hosts[0].run(async |it| it.store.put("key", "value").await).await.unwrap();
        world.sleep(5 * SECOND).await;
        fleet
    }

    /// Restarts all hosts gracefully, in this many groups.
    pub(crate) async fn roll(&self, groups: usize) {
        let (seeds, others) = self.hosts.split_at(SEEDS.len());
        for group in seeds.chunks(1).chain(others.chunks(self.hosts.len().div_ceil(groups))) {
            let mut shutdowns = JoinSet::new();
            for host in group {
                let host = host.clone();
                shutdowns.spawn_local(async move {
                    let _ = host.run(async |it| it.node.shutdown(10 * SECOND).await).await;
                    host.kill().await;
                });
            }
            shutdowns.join_all().await;
            for host in group {
                host.restart().await;
                self.world.sleep(PACE).await;
            }
            self.settle(group).await;
        }
        self.settle(&self.hosts).await;
        self.world.sleep(5 * SECOND).await;
    }

    /// Kills all hosts, and starts them again at this pace.
    pub(crate) async fn restart_all(&self, pace: Duration) {
        for host in &self.hosts {
            host.kill().await;
        }
        for host in &self.hosts {
            host.restart().await;
            self.world.sleep(pace).await;
        }
        self.settle(&self.hosts).await;
        self.world.sleep(5 * SECOND).await;
    }

    /// Waits until each of these hosts has listed all instances as healthy.
    async fn settle(&self, hosts: &[Host<Agent>]) {
        let all = self.hosts.len();
        for host in hosts {
            while !host.is(|it| it.services.instances("web").healthy().count() == all) {
                self.world.sleep(SECOND / 10).await;
            }
        }
    }

    /// Returns the bytes of all hosts since the last call.
    pub(crate) fn take_traffic(&self) -> BTreeMap<Kind, usize> {
        let mut sums = BTreeMap::new();
        for (kind, bytes) in self.meters.iter().flat_map(|meter| take(&mut lock(meter).bytes)) {
            *sums.entry(kind).or_default() += bytes;
        }
        sums
    }

    pub(crate) fn assert_no_verdicts(&self) {
        let verdicts = self.verdicts.borrow();
        assert!(verdicts.is_empty(), "{} were declared dead: {verdicts:#?}", verdicts.len());
    }
}

fn keyring() -> Keyring {
    Keyring::new(vec![Key::from_bytes(&[7; 32]).unwrap()])
}

async fn agent(
    host: Machine,
    meter: Arc<Mutex<Meter>>,
    verdicts: Verdicts,
) -> anyhow::Result<Agent> {
    let builder = host.adapt(Cluster::builder(host.name())).seeds(SEEDS);
    let (builder, hold) = builder.keyring(keyring()).state("/state").held();
    let node = builder.start_on(Metered(host.transport(7946)?, meter))?;
    spawn_local(record_verdicts(host.name(), node.events(), verdicts));
    spawn_local(inherit_census(node.clone()));
    let layers = (Serf::open(&node), Council::join(&node).await?);
    let services = Services::open(&node);
    services
        .offer(Service::new("web", 8080).id(format!("web-{}", host.name())), Status::Passing)?;
    services.announced().await?;
    drop(hold);
    let store = Store::open(&node, "default").await?;
    Ok(Agent { node, store, services, _layers: layers })
}

async fn record_verdicts(viewer: String, mut events: Events, verdicts: Verdicts) {
    while let Some(event) = events.next().await {
        if let EventKind::Member(it) = event.kind
            && it.change == Change::Failed
        {
            let explain = || format!("at {viewer}: {:?}", it.evidence);
            verdicts.borrow_mut().entry(it.member.name().to_owned()).or_insert_with(explain);
        }
    }
}

async fn inherit_census(node: Cluster) {
    let (mut events, mut pause) = (node.events(), 2 * SECOND);
    while events.next().await.is_some() && Census::local(&node).live.len() < 2 {}
    drop(events);
    while !Census::take_from(&node, 2).await.is_ok_and(|census| census.absent.is_empty()) {
        sleep(pause).await;
        pause *= 2;
    }
}
