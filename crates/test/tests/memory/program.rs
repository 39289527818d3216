//! The program of all hosts, which uses every feature.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mingle::member_state::MemberState;
use mingle::messaging::Raw;
use mingle::rumors::Rumors;
use mingle::serf::{Incoming, Serf};
use mingle::{Builder, Cluster, Config, Item, Key, Keyring, Target};
use mingle_council::Council;
use mingle_services::{Service, Services, Status};
use mingle_store::Store;
use tokio::task::spawn_local;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// How long a member stays dead, and then a tombstone. With the default of a day, none would expire.
pub(crate) const RETENTION: Duration = Duration::from_secs(60);

pub(crate) struct Program {
    pub(crate) node: Cluster,
    pub(crate) council: Council,
    services: Services,
    serf: Serf,
    state: MemberState,
    replicas: Option<(Store, Rumors)>,
}

/// Reads a subscription for as long as the process runs.
macro_rules! drain {
    ($($subscription:expr),*) => {$(
        let mut subscription = $subscription;
        spawn_local(async move { while subscription.next().await.is_some() {} });
    )*};
}

impl Program {
    pub(crate) async fn start(builder: Builder, has_replicas: bool) -> Result<Self> {
        let config = Config { reap_time: RETENTION, tombstone_time: RETENTION, ..Config::lan() };
        let keyring = Keyring::new(vec![Key::from_bytes(&[1; 32])?]);
        let node = builder.config(config).keyring(keyring).seeds(["host-0:7946"]).start().await?;
        let (services, serf) = (Services::open(&node), Serf::open(&node));
        let (mut calls, mut incoming) = (node.raw("echo").requests(), serf.listen());
        spawn_local(async move {
            while let Some(call) = calls.next().await {
                let _ = call.respond(&Raw::clone(&call));
            }
        });
        spawn_local(async move {
            while let Some(item) = incoming.next().await {
                if let Item::Item(Incoming::Query(query)) = item {
                    let _ = query.answer("response");
                }
            }
        });
        let state = MemberState::open(&node).await?;
        drain!(node.events(), node.raw("news").subscribe(), services.changes(), state.watch(""));
        let mut replicas = None;
        if has_replicas {
            let store = Store::open(&node, "data").await?;
            let rumors = Rumors::builder("log").keep(RETENTION).among(&node).await?;
            drain!(store.watch(""), rumors.subscribe());
            replicas = Some((store, rumors));
        }
        Ok(Self { council: Council::join(&node).await?, node, services, serf, state, replicas })
    }

    /// Uses each feature with a new name, so that a table that never forgets names grows.
    pub(crate) async fn work(&self, name: &str) -> Result<()> {
        self.node.set_tag("task", &name.to_owned()).await?;
        self.services.offer(Service::new(name, 80).id("only"), Status::Passing)?;
        drop(self.services.watch(name));
        for key in self.state.list(self.node.name(), "").into_keys() {
            self.state.remove(key)?;
        }
        self.state.set(name, vec![0; 200])?;
        self.send_messages(name).await?;
        self.run_job(name).await?;
        let _expires = self.council.election(name).campaign().ttl(5 * SECOND).await?.detach();
        if let Some((store, rumors)) = &self.replicas {
            rumors.publish(name.to_owned()).await?;
            store.put(format!("expiring/{name}"), "value").ttl(5 * SECOND).await?;
            store.remove_prefix("removed/").await?;
            store.put(format!("removed/{name}"), "value").held_by(2).await?;
        }
        Ok(())
    }

    async fn send_messages(&self, name: &str) -> Result<()> {
        let event = self.serf.event(name, "payload").await?;
        ensure!(event.missing.len() <= 1, "the event has missed {:?}", event.missing);
        let _ = self.node.raw("news").publish(Target::all(), "short").await?;
        let _ = self.node.raw("news").publish(Target::tag("role", "server"), vec![0; 3000]).await?;
        let mut responses = self.serf.query(name, "payload").await?;
        while responses.next().await.is_some() {}
        self.node.raw("echo").request(Target::tag("role", "server"), "request").await?;
        Ok(())
    }

    async fn run_job(&self, name: &str) -> Result<()> {
        let (slot, _) = self.council.slot(name, SECOND).await?;
        let lock = self.council.lock(name).await?;
        let slot =
            self.council.begin_run(lock.ticket(), slot).await?.context("a new job is due")?;
        self.council.finish_run(lock.ticket(), slot, true).await?;
        Ok(lock.release().await?)
    }
}
