//! Runs each guarantee of `publish`, `request` and `open` against each target, size and member failure,
//! because those decide which path a call takes.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mingle::messaging::{Raw, Receipt};
use mingle::serf::Serf;
use mingle::{CallError, Cluster, Config, Item, Target};
use mingle_test::{Host, Uplink, World, for_seeds};
use tokio::task::{coop, spawn_local};
use tokio::time::{Instant, sleep};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// Enough hosts for a group that needs relays, and for three levels of them.
const HOSTS: usize = 12;
/// A packet, a wide tree of streams, and a deep one.
const SIZES: [usize; 3] = [1, 2000, 70_000];
/// More than the buffers of a connection hold.
const HUGE: usize = 8_000_000;

type Node = Host<Cluster>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    Kill,
    PowerCut,
    Pause,
    Partition,
}

impl Fault {
    const ALL: [Self; 5] = [Self::None, Self::Kill, Self::PowerCut, Self::Pause, Self::Partition];

    async fn strike(self, world: &World, host: &Node) {
        match self {
            Self::None => {}
            Self::Kill => host.kill().await,
            Self::PowerCut => host.power_cut().await,
            Self::Pause => host.pause().await,
            Self::Partition => world.partition([host]).await,
        }
    }

    /// Ends the fault if the process has survived it, and lets delayed bytes arrive.
    async fn end(self, world: &World, host: &Node) {
        if self == Self::Pause {
            host.resume().await;
        }
        world.heal().await;
        world.sleep(5 * SECOND).await;
    }
}

/// The `wan` profile detects no silent member during a call, so that the call has to cope alone.
async fn cluster(world: &World, count: usize) -> Vec<Node> {
    let hosts =
        world.hosts(count, |host| host.builder().config(Config::wan()).tag("role", "web").start());
    let sees_all = |node: &Cluster| node.select(&Target::all()).len() == count;
    world.until("all have joined", || hosts.iter().all(|host| host.is(sees_all))).await;
    world.sleep(2 * SECOND).await;
    hosts
}

/// Returns each kind of target that contains this member, with each size.
fn cases(member: &str) -> impl Iterator<Item = (Target, usize)> + use<> {
    let few = Target::members(["host-0", "host-5", member]);
    let targets = [member.into(), few, Target::tag("role", "web"), Target::all()];
    targets.into_iter().flat_map(|target| SIZES.map(|size| (target.clone(), size)))
}

/// Returns a message that begins with its number, and does not compress.
fn message(number: u8, size: usize) -> Vec<u8> {
    let mut bytes = vec![number; size];
    fastrand::Rng::with_seed(1).fill(&mut bytes[1..size.min(100_000)]);
    bytes
}

async fn timed<T>(call: impl IntoFuture<Output = T>) -> (T, Duration) {
    let start = Instant::now();
    (call.await, start.elapsed())
}

fn reached(receipt: &Receipt) -> BTreeSet<String> {
    receipt.reached.iter().map(ToString::to_string).collect()
}

/// The host and the number of everything that has arrived, in order. All streams have the number 0.
#[derive(Clone, Default)]
struct Arrivals(Rc<RefCell<Vec<(String, u8)>>>);

impl Arrivals {
    async fn at(hosts: &[Node]) -> Self {
        let arrivals = Self::default();
        for host in hosts {
            let arrivals = arrivals.clone();
            host.run(async move |node| arrivals.serve(node)).await;
        }
        arrivals
    }

    fn serve(self, node: &Cluster) {
        let (raw, name) = (node.raw("test"), node.name().to_owned());
        let (mut news, mut calls, mut streams) =
            (raw.subscribe(), raw.requests(), node.streams("test"));
        spawn_local(async move {
            loop {
                let number = tokio::select! {
                    biased;
                    Some(item) = news.next() => {
                        let Item::Item(news) = item else { panic!("a fast subscriber has a gap") };
                        news.0[0]
                    }
                    Some(call) = calls.next() => {
                        let number = call.0[0];
                        let _ = call.respond(&Raw(name.clone().into()));
                        number
                    }
                    Some(_) = streams.next() => 0,
                    else => return,
                };
                self.0.borrow_mut().push((name.clone(), number));
            }
        });
    }

    fn of(&self, number: u8) -> Vec<String> {
        self.0.borrow().iter().filter(|it| it.1 == number).map(|it| it.0.clone()).collect()
    }
}

/// Publishes all cases concurrently. The fault strikes `delay` after they have begun.
async fn publish_with_fault(world: World, fault: Fault, victim: usize, delay: Duration) {
    let hosts = cluster(&world, HOSTS).await;
    let (arrivals, victim) = (Arrivals::at(&hosts).await, &hosts[victim]);
    if delay.is_zero() {
        fault.strike(&world, victim).await;
    }
    let mut calls = Vec::new();
    let cases = cases(&victim.name()).flat_map(|case| [(case.clone(), false), (case, true)]);
    for (number, ((target, size), is_kept)) in (0..).zip(cases) {
        let case =
            format!("{fault:?} of {}, {target}, {size} bytes, kept: {is_kept}", victim.name());
        calls.push(hosts[0].run(async move |node| {
            let members =
                BTreeSet::from_iter(node.select(&target).iter().map(|it| it.name().to_owned()));
            let call = node.raw("test").publish(target, message(number, size)).within(SECOND);
            let (receipt, time) = timed(if is_kept { call.keep(60 * SECOND) } else { call }).await;
            assert!(time <= SECOND + 5 * MS, "{case}: took {time:?}");
            (number, case, members, receipt.unwrap())
        }));
    }
    if !delay.is_zero() {
        world.sleep(delay).await;
        fault.strike(&world, victim).await;
    }
    world.sleep(SECOND).await;
    fault.end(&world, victim).await;
    for call in calls {
        let (number, case, members, receipt) = call.await;
        let (reached, arrived) = (reached(&receipt), BTreeSet::from_iter(arrivals.of(number)));
        assert_eq!(arrived.len(), arrivals.of(number).len(), "{case}: a duplicate");
        assert!(reached.is_subset(&arrived) && arrived.is_subset(&members), "{case}: {arrived:?}");
        assert_eq!(reached.len() + receipt.missing.len(), members.len(), "{case}: {receipt}");
        for error in &receipt.missing {
            let name = error.member().unwrap();
            assert!(fault != Fault::None && name == victim.name(), "{case}: {receipt}");
            assert!(error.may_have_run() || !arrived.contains(name), "{case}: {receipt}");
        }
    }
}

#[test]
fn publish_reaches_each_healthy_member_once_within_its_limit_and_says_so() {
    for fault in Fault::ALL {
        // By the order of names, these are on the first, second and third level of a tree.
        for (seed, victim) in (0..).zip([1, 10, 11]) {
            for_seeds([seed], |world| publish_with_fault(world, fault, victim, Duration::ZERO));
        }
    }
}

#[test]
fn publish_survives_a_relay_that_fails_during_the_transfer() {
    for fault in [Fault::Kill, Fault::PowerCut, Fault::Pause] {
        for (victim, delay) in [(1, 35 * MS), (10, 65 * MS)] {
            for_seeds(0..1, |world| publish_with_fault(world, fault, victim, delay));
        }
    }
}

#[test]
fn the_default_limit_suffices_to_bypass_a_distant_relay() {
    for (fault, delay) in [(Fault::Pause, 0), (Fault::PowerCut, 600), (Fault::PowerCut, 1100)] {
        for victim in [1, 10] {
            for_seeds(0..1, |world| async move {
                let hosts = cluster(&world, HOSTS).await;
                world.site(Uplink::new(100 * MS)).add(&hosts[1..]);
                world.site(Uplink::new(100 * MS)).add(&hosts[10..]);
                let publish = async |node: &Cluster| {
                    node.raw("test").publish(Target::others(), message(1, 2000)).await.unwrap()
                };
                // These measure the round trips.
                for host in [0, 0, 0, 1, 1, 1] {
                    assert!(hosts[host].run(publish).await.is_complete());
                }
                let receipt = hosts[0].run(publish);
                world.sleep(delay * MS).await;
                fault.strike(&world, &hosts[victim]).await;
                let receipt = receipt.await;
                let missing = Vec::from_iter(receipt.missing.iter().filter_map(CallError::member));
                let only_victim = missing.iter().all(|name| *name == hosts[victim].name());
                assert!(only_victim, "{fault:?} of host-{victim} after {delay} ms: {receipt}");
            });
        }
    }
}

#[test]
fn publish_waits_for_a_subscriber_that_keeps_reading_and_keeps_the_order() {
    for slow in [0, 1, 11] {
        for_seeds(0..1, |world| async move {
            let hosts = cluster(&world, HOSTS).await;
            let read = read_slowly(&hosts[slow], 1024, 1).await;
            let name = hosts[slow].name();
            for (number, (target, size)) in (1..).zip(cases(&name).chain(cases(&name))) {
                let case = format!("{name}, {target}, {size} bytes");
                let publish = async move |node: &Cluster| {
                    node.raw("test").publish(target, message(number, size)).await.unwrap()
                };
                assert!(hosts[0].run(publish).await.is_complete(), "{case}");
                assert!(read.numbers.borrow().len() >= number.into(), "{case}: did not wait");
            }
            read.pause.set(Duration::ZERO);
            world.sleep(5 * SECOND).await;
            assert_eq!(read.numbers.borrow()[1024..], Vec::from_iter(1..=24));
        });
    }
}

#[test]
fn a_slow_subscriber_costs_no_other_member_its_confirmation() {
    for slow in [0, 1, 11] {
        for_seeds(0..1, |world| async move {
            let hosts = cluster(&world, HOSTS).await;
            // These fill the queue by their bytes.
            read_slowly(&hosts[slow], 3, HUGE).await;
            let calls = Vec::from_iter(cases(&hosts[slow].name()).map(|(target, size)| {
                hosts[0].run(async move |node| {
                    timed(node.raw("test").publish(target, message(1, size)).within(SECOND)).await
                })
            }));
            for call in calls {
                let (receipt, time) = call.await;
                let receipt = receipt.unwrap();
                let missing = Vec::from_iter(receipt.missing.iter().filter_map(CallError::member));
                assert_eq!(missing, [hosts[slow].name()]);
                assert!(time <= SECOND + 5 * MS, "took {time:?}");
            }
        });
    }
}

struct Reader {
    pause: Cell<Duration>,
    numbers: RefCell<Vec<u8>>,
}

/// Fills a subscriber's queue, and then reads just often enough for publishers to keep waiting.
async fn read_slowly(host: &Node, count: usize, size: usize) -> Rc<Reader> {
    let reader = Rc::new(Reader { pause: Cell::new(1500 * MS), numbers: RefCell::default() });
    let read = Rc::clone(&reader);
    let start = async move |node: &Cluster| {
        let mut news = node.raw("test").subscribe();
        for _ in 0..count {
            drop(node.raw("test").publish(node.name(), message(0, size)).await.unwrap());
        }
        spawn_local(async move {
            loop {
                sleep(read.pause.get()).await;
                let Some(item) = news.next().await else { return };
                let Item::Item(news) = item else { panic!("messages were dropped") };
                read.numbers.borrow_mut().push(news.0[0]);
            }
        });
    };
    host.run(start).await;
    reader
}

#[test]
fn each_call_accepts_the_shortest_and_the_longest_time() {
    for_seeds(0..1, |world| async move {
        let hosts = cluster(&world, HOSTS).await;
        Arrivals::at(&hosts).await;
        let call = async |node: &Cluster| {
            let (raw, max) = (node.raw("test"), Duration::MAX);
            for (target, size) in cases("host-1") {
                let publish = || raw.publish(target.clone(), message(1, size));
                let request = || raw.request(target.clone(), message(1, size));
                assert!(publish().within(max).await.unwrap().is_complete());
                assert!(publish().keep(max).within(max).await.unwrap().is_complete());
                request().within(max).await.unwrap();
                request().stall_timeout(max).await.unwrap();
                let mut answers = raw.request_all(target.clone(), message(1, size)).within(max);
                while let Some(answer) = answers.next().await {
                    answer.result.unwrap();
                }
                assert!(timed(publish().within(Duration::ZERO)).await.1 <= 2 * MS);
                assert!(timed(publish().keep(SECOND).within(Duration::ZERO)).await.1 <= 2 * MS);
                assert!(timed(request().within(Duration::ZERO)).await.1 <= 2 * MS);
            }
            let serf = Serf::open(node);
            let mut responses = serf.query("load", "").within(max).await.unwrap();
            responses.next().await.unwrap().result.unwrap();
        };
        hosts[0].run(call).await;
    });
}

#[test]
fn request_all_has_one_result_for_each_member_within_its_limit() {
    for fault in Fault::ALL {
        for_seeds(0..1, |world| async move {
            let hosts = cluster(&world, 6).await;
            Arrivals::at(&hosts).await;
            fault.strike(&world, &hosts[1]).await;
            let calls = Vec::from_iter(cases("host-1").map(|(target, size)| {
                hosts[0].run(async move |node| {
                    let (start, mut open) = (Instant::now(), node.select(&target));
                    let mut answers =
                        node.raw("test").request_all(target, message(1, size)).within(SECOND);
                    while let Some(answer) = answers.next().await {
                        open.remove(
                            open.iter().position(|it| it.name() == &*answer.member).unwrap(),
                        );
                        let is_healthy = fault == Fault::None || &*answer.member != "host-1";
                        assert_eq!(answer.result.is_ok(), is_healthy, "{answer:?}");
                    }
                    assert!(open.is_empty() && start.elapsed() <= SECOND + 5 * MS);
                })
            }));
            for call in calls {
                call.await;
            }
        });
    }
}

/// A call for any one member of a group.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Request(usize),
    Publish(usize),
    Open,
}

impl Call {
    fn all() -> impl Iterator<Item = Self> {
        SIZES.map(Self::Request).into_iter().chain(SIZES.map(Self::Publish)).chain([Self::Open])
    }

    /// Returns the member that took the call, and the time.
    async fn run(self, from: &Node) -> (Result<String, CallError>, Duration) {
        from.run(async move |node| timed(self.send(node)).await).await
    }

    async fn send(self, node: &Cluster) -> Result<String, CallError> {
        let (raw, to) = (node.raw("test"), Target::others().one());
        Ok(match self {
            Self::Request(size) => {
                String::from_utf8_lossy(&raw.request(to, message(0, size)).await?.0).into_owned()
            }
            Self::Publish(size) => raw.publish(to, message(0, size)).await?.reached[0].to_string(),
            Self::Open => node.open(to, "test").await?.member().to_owned(),
        })
    }
}

/// Starts a caller and two members. `host-2` has open requests, so that `host-1` is the first choice.
async fn group(world: &World) -> Vec<Node> {
    let hosts = cluster(world, 3).await;
    let ignore = async |node: &Cluster| {
        let unread = node.raw("ignored").requests();
        spawn_local(async move {
            sleep(600 * SECOND).await;
            drop(unread);
        });
    };
    hosts[2].run(ignore).await;
    let occupy = async |node: &Cluster| {
        // The pings that follow a long call to `host-1` count as open too.
        for _ in 0..4 {
            let request = node.raw("ignored").request("host-2", "");
            spawn_local(request.within(600 * SECOND).into_future());
        }
    };
    hosts[0].run(occupy).await;
    world.sleep(100 * MS).await;
    hosts
}

#[test]
fn a_call_for_one_of_a_group_moves_on_if_it_was_not_sent_and_runs_once() {
    for (fault, call) in
        Fault::ALL.into_iter().flat_map(|it| Call::all().map(move |call| (it, call)))
    {
        // The system of a paused process accepts the connection, so that the stream is sent.
        if (fault, call) == (Fault::Pause, Call::Open) {
            continue;
        }
        for_seeds(0..1, |world| async move {
            let hosts = group(&world).await;
            let arrivals = Arrivals::at(&hosts).await;
            fault.strike(&world, &hosts[1]).await;
            let expected = if fault == Fault::None { "host-1" } else { "host-2" };
            // The second call knows of the silence, if the first one has left a session behind.
            for limit in [400, if call == Call::Open { 400 } else { 150 }] {
                let (member, time) = call.run(&hosts[0]).await;
                assert_eq!(member.as_deref(), Ok(expected), "{fault:?}, {call:?}");
                assert!(time < limit * MS, "{fault:?}, {call:?}: took {time:?}");
            }
            fault.end(&world, &hosts[1]).await;
            assert_eq!(arrivals.of(0), [expected; 2], "{fault:?}, {call:?}");
        });
    }
}

#[test]
fn a_call_on_a_session_that_falls_silent_moves_on_only_if_it_is_incomplete() {
    for fault in [Fault::PowerCut, Fault::Pause, Fault::Partition] {
        for size in [1, HUGE] {
            for_seeds(0..1, |world| async move {
                let hosts = group(&world).await;
                let arrivals = Arrivals::at(&hosts).await;
                assert_eq!(Call::Request(1).run(&hosts[0]).await.0.unwrap(), "host-1");
                fault.strike(&world, &hosts[1]).await;
                let request = async move |node: &Cluster| {
                    node.raw("test")
                        .request(Target::others(), message(1, size))
                        .within(4 * SECOND)
                        .await
                };
                let result = hosts[0].run(request).await.map(drop).map_err(|it| it.may_have_run());
                assert_eq!(result, if size == HUGE { Ok(()) } else { Err(true) });
                for call in Call::all() {
                    let (member, time) = call.run(&hosts[0]).await;
                    assert!(member.is_ok() && time < 150 * MS, "{call:?}: {member:?} in {time:?}");
                }
                fault.end(&world, &hosts[1]).await;
                assert!(arrivals.of(1).len() <= 1);
            });
        }
    }
}

#[test]
fn a_distant_member_gets_the_call_that_a_near_one_rejects() {
    for call in [Call::Request(1), Call::Open] {
        for_seeds(0..1, |world| async move {
            let hosts = group(&world).await;
            let arrivals = Arrivals::at(&hosts[1..2]).await;
            world.site(Uplink::new(500 * MS)).add(&hosts[1..2]);
            let (member, time) = call.run(&hosts[0]).await;
            assert!(member.is_ok() && time < 3200 * MS, "{call:?}: {member:?} in {time:?}");
            world.sleep(5 * SECOND).await;
            assert_eq!(arrivals.of(0), ["host-1"]);
        });
    }
}

#[test]
fn publish_reaches_a_distant_relay_that_it_has_bypassed() {
    for_seeds(0..1, |world| async move {
        let hosts = cluster(&world, HOSTS).await;
        world.site(Uplink::new(200 * MS)).add(&hosts[1..2]);
        // Four round trips fit into the limit, but a second attempt would not.
        let publish = async |node: &Cluster| {
            node.raw("test").publish(Target::others(), message(1, 2000)).within(2 * SECOND).await
        };
        let receipt = hosts[0].run(publish).await.unwrap();
        assert!(receipt.is_complete(), "{receipt}");
    });
}

#[test]
fn a_cancelled_call_does_not_block_the_next_one() {
    for_seeds(0..1, |world| async move {
        let hosts = cluster(&world, 2).await;
        Arrivals::at(&hosts).await;
        let call = async |node: &Cluster| {
            // Without a budget, the call yields before it has started its session.
            while coop::has_budget_remaining() {
                coop::consume_budget().await;
            }
            let mut first = Box::pin(Call::Request(1).send(node));
            let mut context = std::task::Context::from_waker(std::task::Waker::noop());
            assert!(first.as_mut().poll(&mut context).is_pending());
            drop(first);
            Call::Request(1).send(node).await
        };
        hosts[0].run(call).await.unwrap();
    });
}
