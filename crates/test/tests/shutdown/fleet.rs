//! The program that the hosts run, and ways to shut it down.

use std::time::Duration;

use mingle::shutdown::Report;
use mingle::{Cluster, Config, State, Target};
use mingle_council::{Council, Lock};
use mingle_services::Services;
use mingle_store::Store;
use mingle_test::{Host, Uplink, World};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const LIMIT: Duration = Duration::from_secs(20);

pub(crate) struct Program {
    pub(crate) node: Cluster,
    pub(crate) store: Store,
    pub(crate) council: Council,
    pub(crate) services: Services,
}

pub(crate) type Server = Host<Program>;

/// The first three hosts have a state directory.
pub(crate) async fn start(world: &World, count: usize, profile: fn() -> Config) -> Vec<Server> {
    let hosts = world.hosts(count, move |host| async move {
        let builder = host.adapt(Cluster::builder(host.name())).config(profile()).seeds(["host-0"]);
        let node = if host.index() < 3 { builder.state("/state") } else { builder }.start().await?;
        let (store, council) = (Store::open(&node, "data").await?, Council::join(&node).await?);
        anyhow::Ok(Program { services: Services::open(&node), node, store, council })
    });
    let sees_all = |it: &Program| it.node.select(&Target::all()).len() == count;
    world.until("all have joined", || hosts.iter().all(|host| host.is(sees_all))).await;
    world.sleep(10 * SECOND).await;
    hosts
}

/// Makes the first hosts voters.
pub(crate) async fn bootstrap(world: &World, hosts: &[Server], voters: usize) {
    let names = Vec::from_iter(hosts[..voters].iter().map(Host::name));
    hosts[0].run(async move |it| it.council.create(names).await).await.unwrap();
    world.sleep(5 * SECOND).await;
}

pub(crate) async fn lock(host: &Server) -> Lock {
    host.run(async |it| it.council.lock("job").ttl(3600 * SECOND).await).await.unwrap()
}

pub(crate) async fn is_free(host: &Server) -> bool {
    let name = mingle_council::Name::lock("job");
    host.run(async move |it| it.council.holder(&name).await).await.unwrap().is_none()
}

pub(crate) async fn write(host: &Server, length: usize) {
    host.run(async move |it| it.store.put(it.node.name(), noise(length)).await).await.unwrap();
}

pub(crate) fn has_write(host: &Server, of: &Server) -> bool {
    host.output().store.get(&of.name()).is_some()
}

pub(crate) fn state(viewer: &Server, of: &Server) -> State {
    viewer.output().node.member(&of.name()).unwrap().state
}

/// Returns bytes that do not compress.
pub(crate) fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

/// Puts hosts behind a link that carries 125 kB a second.
pub(crate) fn slow_down(world: &World, hosts: &[Server]) {
    world.site(Uplink::new(50 * MS).bandwidth(1_000_000).queue(200 * MS)).add(hosts);
}

pub(crate) async fn timed<T>(work: impl IntoFuture<Output = T>) -> (T, Duration) {
    let began = Instant::now();
    (work.await, began.elapsed())
}

/// Cuts the power afterwards, so that the system cannot send what is left in its buffers.
pub(crate) async fn shut_down(host: &Server, limit: Duration) -> (Report, Duration) {
    let (report, time) = host.run(async move |it| timed(it.node.shutdown(limit)).await).await;
    host.power_cut().await;
    assert!(time.saturating_sub(limit) < 100 * MS, "it took {time:?}: {report}");
    (report, time)
}

/// Runs a task on all these hosts, starting within 50 ms.
pub(crate) async fn together<T: 'static>(
    world: &World,
    hosts: &[Server],
    task: impl AsyncFn(&Program) -> T + Copy + 'static,
) -> Vec<T> {
    let mut tasks = JoinSet::new();
    for host in hosts {
        let delay = Duration::from_millis(world.random(0..50));
        tasks.spawn_local(host.run(async move |it| {
            sleep(delay).await;
            task(it).await
        }));
    }
    tasks.join_all().await
}
