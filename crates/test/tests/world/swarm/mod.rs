//! Five members use every part of the library during random faults, and check its promises.
//!
//! `MINGLE_SEED=0..1000 cargo test -p mingle-test swarm::no_seed -- --nocapture` runs more seeds, and
//! prints the number of faults and of operations that succeeded.

mod events;
mod jobs;
mod keys;
mod locks;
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
use mingle_test::{Host, Machine, World, for_seeds, for_seeds_exactly};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::SECOND;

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

    ledger.is_working.set(true);
    world.chaos(CHAOS).await;
    ledger.is_working.set(false);

    world.until("all operations have ended", || Rc::strong_count(&ledger.busy) == 1).await;
    // A member that has flapped stays out for up to some minutes, unless it is needed.
    let _needed: Vec<_> = {
        world.until("all programs run", || hosts.iter().all(|host| host.is(|_| true))).await;
        hosts.iter().map(|host| host.output().node.prevent_rest()).collect()
    };
    world.until("all see each other", || hosts.iter().all(|host| host.is(sees_all))).await;
    store::check(&world, &hosts, &ledger).await;
    services::check(&world, &hosts).await;
    locks::check(&world, &hosts, &ledger).await;
    events::check(&world, &hosts, &ledger).await;
    locks::check_short_outage(&world, &hosts).await;
    let is_small = |host: &Host<_>| host.tasks() <= MAX_IDLE_TASKS;
    world.until("the tasks of all operations have ended", || hosts.iter().all(is_small)).await;
    [world.faults(), ledger.successes.take()]
}

/// A loose bound, which only notices tasks that leak with many operations.
const MAX_IDLE_TASKS: usize = 50;

#[test]
fn no_seed_breaks_a_promise() {
    let totals = Rc::new(RefCell::new([Counts::new(), Counts::new()]));
    for_seeds(1..2, |world| {
        let totals = Rc::clone(&totals);
        async move {
            let mut counts = swarm(world.clone()).await;
            counts[1].insert("simulated seconds", world.elapsed().as_secs());
            for (total, counts) in totals.borrow_mut().iter_mut().zip(counts) {
                counts
                    .into_iter()
                    .for_each(|(name, count)| *total.entry(name).or_default() += count);
            }
        }
    });
    let [faults, successes] = totals.take();
    println!("faults: {faults:?}\nsuccesses: {successes:?}");
}

#[test]
fn a_seed_repeats_its_run() {
    for_seeds_exactly(0..1, |world| async move {
        let [faults, successes] = swarm(world).await;
        assert!(faults.len() > 1, "{faults:?}");
        assert!(successes.len() > 5, "{successes:?}");
    });
}
