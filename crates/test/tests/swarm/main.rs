//! Five members use every part of the library during random faults, and check its promises.
//!
//! `MINGLE_SEED=0..1000 cargo test --workspace --test swarm -- --nocapture` runs more seeds, and
//! prints the number of faults and of operations that succeeded.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod events;
mod jobs;
mod keys;
mod locks;
mod memory;
mod services;
mod store;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use mingle::serf::Serf;
use mingle::{Cluster, State};
use mingle_council::Council;
use mingle_services::Services;
use mingle_store::Store;
use mingle_test::{Host, Machine, World, for_seeds_exactly};
use tokio::task::spawn_local;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const HOSTS: usize = 5;
const CHAOS: Duration = Duration::from_secs(120);

type Counts = BTreeMap<&'static str, u64>;

/// The knowledge of all members together, which no fault affects.
#[derive(Default)]
struct Ledger {
    is_working: Cell<bool>,
    /// The number of operations that are running.
    busy: Rc<()>,
    last_number: Cell<u64>,
    successes: RefCell<Counts>,
    store: store::Ledger,
    locks: locks::Ledger,
    jobs: jobs::Ledger,
    events: events::Ledger,
    keys: keys::Ledger,
}

/// One run of the program.
struct Member {
    host: Machine,
    ledger: Rc<Ledger>,
    node: Cluster,
    store: Store,
    council: Council,
    services: Services,
    serf: Serf,
}

async fn program(host: Machine, ledger: Rc<Ledger>) -> anyhow::Result<Rc<Member>> {
    ledger.jobs.add_clock(&host);
    let builder = host.builder().state("/state").keyring(ledger.keys.of(host.index()));
    let (builder, hold) = builder.held();
    let node = builder.start().await?;
    let (services, serf) = (Services::open(&node), Serf::open(&node));
    let (events, key_queries) = (serf.listen(), serf.key_queries());
    let (store, council) = (Store::open(&node, "swarm").await?, Council::join(&node).await?);
    services::offer(&services).await?;
    drop(hold);
    let member = Rc::new(Member { host, ledger, node, store, council, services, serf });
    store::check_disk(&member);
    spawn_local(events::listen(Rc::clone(&member), events));
    spawn_local(keys::answer(Rc::clone(&member), key_queries));
    spawn_local(services::watch(Rc::clone(&member)));
    member.repeat(200..=4000, store::write);
    member.repeat(200..=6000, locks::contend);
    member.repeat(1000..=10_000, locks::take_for_an_hour);
    member.repeat(100..=5000, locks::list);
    member.repeat(1000..=15_000, jobs::run);
    member.repeat(500..=8000, events::send);
    member.repeat(10_000..=120_000, keys::rotate);
    Ok(member)
}

impl Member {
    /// Repeats an operation with pauses of some milliseconds, while the swarm is working.
    fn repeat(
        self: &Rc<Self>,
        pause: RangeInclusive<u64>,
        work: impl AsyncFn(&Rc<Self>) + 'static,
    ) {
        let member = Rc::clone(self);
        spawn_local(async move {
            loop {
                sleep(member.time(pause.clone())).await;
                if member.ledger.is_working.get() {
                    let _busy = Rc::clone(&member.ledger.busy);
                    work(&member).await;
                }
            }
        });
    }

    fn time(&self, millis: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.host.random(millis))
    }

    /// Returns a number that no member has had.
    fn unique(&self) -> u64 {
        self.ledger.last_number.replace(self.ledger.last_number.get() + 1)
    }

    fn count(&self, success: &'static str) {
        *self.ledger.successes.borrow_mut().entry(success).or_default() += 1;
    }
}

type Hosts = [Host<Rc<Member>>];

fn sees_all(member: &Rc<Member>) -> bool {
    member.node.members().iter().filter(|member| member.state == State::Alive).count() == HOSTS
}

/// Returns the numbers of faults, and of operations that succeeded.
async fn swarm(world: World) -> [Counts; 2] {
    world.set_time_limit(1200 * SECOND);
    let ledger = Rc::new(Ledger::default());
    let shared = Rc::clone(&ledger);
    let hosts = world.hosts(HOSTS, move |host| program(host, Rc::clone(&shared)));
    world.until("all have joined", || hosts.iter().all(|host| host.is(sees_all))).await;
    let voters: Vec<_> = hosts
        .iter()
        .take([3, 3, 5][usize::try_from(world.seed() % 3).unwrap()])
        .map(Host::name)
        .collect();
    hosts[0].run(async |member| member.council.create(voters).await).await.unwrap();

    locks::keep_one(&hosts[0]).await;
    ledger.is_working.set(true);
    world.chaos(CHAOS).await;
    ledger.is_working.set(false);

    world.until("all operations have ended", || Rc::strong_count(&ledger.busy) == 1).await;
    // A member that has flapped stays out for up to some minutes, unless it is needed.
    let needed: Vec<_> = {
        world.until("all programs run", || hosts.iter().all(|host| host.is(|_| true))).await;
        hosts.iter().map(|host| host.output().node.prevent_rest()).collect()
    };
    world.until("all see each other", || hosts.iter().all(|host| host.is(sees_all))).await;
    store::check(&world, &hosts, &ledger).await;
    services::check(&world, &hosts).await;
    locks::check(&world, &hosts, &ledger).await;
    events::check(&world, &hosts, &ledger).await;
    locks::check_short_outage(&world, &hosts).await;
    let faults = world.faults();
    drop(needed);
    memory::check(&world, &hosts).await;
    [faults, ledger.successes.take()]
}

/// It is the only test of this program, because it measures the heap of all threads.
#[test]
fn no_seed_breaks_a_promise() {
    let seeds = Rc::new(RefCell::new(BTreeMap::new()));
    for_seeds_exactly(0..1, |world| {
        let seeds = Rc::clone(&seeds);
        async move {
            let mut counts = swarm(world.clone()).await;
            counts[1].insert("simulated seconds", world.elapsed().as_secs());
            seeds.borrow_mut().insert(world.seed(), counts);
        }
    });
    for (kind, name) in ["faults", "successes"].into_iter().enumerate() {
        let mut totals = Counts::new();
        for (name, count) in seeds.borrow().values().flat_map(|counts| &counts[kind]) {
            *totals.entry(name).or_default() += count;
        }
        println!("{name}: {totals:?}");
        assert!(totals.len() > 1, "too few {name}, so the swarm has tested nothing");
    }
}
