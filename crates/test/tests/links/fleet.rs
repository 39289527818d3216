//! A program with every feature, and checks that they all work between two hosts.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mingle::member_state::MemberState;
use mingle::messaging::Raw;
use mingle::monitoring::Connections;
use mingle::serf::{Incoming, KeyReport, Response, Serf};
use mingle::{Builder, Cluster, Item, Key, Keyring, State, Target};
use mingle_council::{Council, Lock};
use mingle_services::Services;
use mingle_store::Store;
use mingle_test::{Host, Machine, World};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy, split};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// The time in which a new call succeeds on a LAN.
pub(crate) const PROMPT: Duration = Duration::from_secs(5);

pub(crate) struct Program {
    pub(crate) node: Cluster,
    pub(crate) council: Council,
    pub(crate) services: Services,
    pub(crate) state: MemberState,
    store: Store,
    serf: Serf,
    /// The payloads of all requests, messages and events. None may arrive twice.
    pub(crate) received: Rc<RefCell<BTreeSet<Vec<u8>>>>,
}

pub(crate) type Server = Host<Program>;

pub(crate) fn key(byte: u8) -> Key {
    Key::from_bytes(&[byte; 32]).unwrap()
}

/// Returns a payload that no other has, which does not compress.
pub(crate) fn unique(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(mingle::host::random()).fill(&mut bytes);
    bytes
}

/// Calls a closure for each item of a subscription.
macro_rules! serve {
    ($items:expr, $item:pat => $work:expr) => {{
        let mut items = $items;
        spawn_local(async move {
            while let Some(item) = items.next().await {
                #[allow(clippy::allow_attributes, irrefutable_let_patterns)]
                if let $item = item {
                    $work;
                }
            }
        });
    }};
}

async fn program(host: Machine, adapt: fn(Builder) -> Builder) -> anyhow::Result<Program> {
    let builder = host.adapt(Cluster::builder(host.name())).seeds(["host-0"]).state("/state");
    let node = adapt(builder).keyring(Keyring::new(vec![key(1)])).start().await?;
    let (serf, received) = (Serf::open(&node), Rc::new(RefCell::new(BTreeSet::new())));
    let note = {
        let received = Rc::clone(&received);
        move |bytes: &[u8]| assert!(received.borrow_mut().insert(bytes.to_vec()), "a duplicate")
    };
    let [a, b, c, d, e] = [(); 5].map(|()| note.clone());
    serve!(node.raw("echo").requests(), call => (a(&call.0), call.respond(&Raw::clone(&call)).ok()));
    serve!(node.raw("news").subscribe(), Item::Item(news) => b(&news.message.0));
    serve!(serf.listen(), Item::Item(Incoming::Event(event)) => c(&event.payload));
    serve!(node.messages(), Item::Item(message) => d(&message.payload));
    serve!(node.broadcasts(), Item::Item(message) => e(&message.payload));
    serve!(serf.listen(), Item::Item(Incoming::Query(query)) => query.answer("here").unwrap());
    serve!(node.streams("echo"), stream => spawn_local(async {
        let (mut reader, mut writer) = split(stream);
        copy(&mut reader, &mut writer).await.and(writer.shutdown().await)
    }));
    let own = node.clone();
    serve!(serf.key_queries(), Item::Item(query) => {
        let mut ring = Keyring::new(own.list_keys());
        query.request().apply(&mut ring).unwrap();
        own.set_keyring(ring).unwrap();
        query.answer(&Ok(KeyReport { keys: own.list_keys(), warning: None }));
    });
    let (store, council) = (Store::open(&node, "data").await?, Council::join(&node).await?);
    let (services, state) = (Services::open(&node), MemberState::open(&node).await?);
    Ok(Program { node, council, services, state, store, serf, received })
}

pub(crate) fn add(world: &World, count: usize, adapt: fn(Builder) -> Builder) -> Vec<Server> {
    world.hosts(count, move |host| program(host, adapt))
}

pub(crate) async fn start(
    world: &World,
    count: usize,
    adapt: fn(Builder) -> Builder,
) -> Vec<Server> {
    let hosts = add(world, count, adapt);
    let sees_all = |it: &Program| it.state.members().len() == count;
    world.until("all have joined", || hosts.iter().all(|host| host.is(sees_all))).await;
    world.sleep(3 * SECOND).await;
    hosts
}

/// Makes the first hosts voters, and moves the leader to the front.
pub(crate) async fn bootstrap(world: &World, hosts: &mut [Server], voters: usize) {
    let names = Vec::from_iter(hosts[..voters].iter().map(Host::name));
    hosts[0].run(async move |it| it.council.create(names).await).await.unwrap();
    world.sleep(3 * SECOND).await;
    hosts.swap(0, leader(hosts).unwrap());
}

pub(crate) fn leader(hosts: &[Server]) -> Option<usize> {
    hosts.iter().position(|host| host.is(|it| it.council.local().leads))
}

/// Returns a lock with the default TTL.
pub(crate) async fn lock(host: &Server) -> Result<Lock, mingle_council::Error> {
    host.run(async |it| it.council.lock(format!("{:?}", unique(8))).await).await
}

pub(crate) async fn is_held(host: &Server, lock: Lock) -> bool {
    host.run(async move |_| timeout(Duration::ZERO, lock.lost()).await.is_err()).await
}

/// Returns the way of one host's connections to another, if it reports the link as broken.
pub(crate) fn way(from: &Server, to: &Server) -> Option<Connections> {
    let mut links = from.output().node.broken_links().into_iter();
    links.find(|link| *link.member == to.name()).map(|link| link.connections)
}

pub(crate) async fn prompt<T>(what: &str, work: impl IntoFuture<Output = T>) -> T {
    timeout(PROMPT, work).await.unwrap_or_else(|_| panic!("{what} takes more than {PROMPT:?}"))
}

pub(crate) async fn request(from: &Server, to: &Server) -> Result<Raw, mingle::CallError> {
    let to = to.name();
    from.run(async move |it| it.node.raw("echo").request(&*to, unique(3000)).await).await
}

/// Checks each feature that involves two members.
pub(crate) async fn check_pair(world: &World, from: &Server, to: &Server) {
    world.note(&format!("{} calls {}", from.name(), to.name()));
    prompt("a request", request(from, to)).await.unwrap();
    let name = to.name();
    let (payloads, value) = from.run(async move |it| send_all(it, &name).await).await;
    let has_all = |it: &Program| {
        payloads.iter().all(|payload| it.received.borrow().contains(payload))
            && it.state.get(&from.name(), "key").is_some_and(|it| *it == *value)
    };
    prompt("the delivery", world.until("all has arrived", || to.is(has_all))).await;
}

/// Returns the payloads that the member must receive, and the new value of this node's state.
async fn send_all(it: &Program, to: &str) -> (Vec<Vec<u8>>, Vec<u8>) {
    let [short, long, event, plain, state] = [16, 66_000, 16, 16, 3000].map(unique);
    let target = || Target::members([to]);
    for payload in [&short, &long] {
        let receipt = prompt("a message", it.node.raw("news").publish(target(), payload.clone()));
        assert_eq!(receipt.await.unwrap().reached, [to.into()]);
    }
    let receipt = prompt("an event", it.serf.event("deploy", event.clone()).to(target())).await;
    assert_eq!(receipt.unwrap().reached, [to.into()]);
    let mut responses = it.serf.query("where", "").to(target()).await.unwrap();
    let response = prompt("a query", responses.next()).await.unwrap().result;
    assert!(matches!(response, Ok(Response::Answered { .. })), "{response:?}");
    prompt("a plain message", it.node.send_reliable(to, plain.clone())).await.unwrap();
    let mut echo = Vec::new();
    let streaming = async {
        let mut stream = it.node.open(to, "echo").await.unwrap();
        stream.write_all(&state).await.and(stream.shutdown().await).unwrap();
        stream.read_to_end(&mut echo).await.unwrap();
    };
    prompt("a stream", streaming).await;
    assert_eq!(echo, state);
    it.state.set("key", state.clone()).unwrap();
    (vec![short, long, event, plain], state)
}

/// Checks that a write is confirmed by so many members, including its writer.
pub(crate) async fn check_write(host: &Server, copies: usize) {
    let write = async move |it: &Program| it.store.put("key", unique(16)).held_by(copies).await;
    prompt("a confirmed write", host.run(write)).await.unwrap();
}

/// Checks the features that involve all members.
pub(crate) async fn check_everybody(hosts: &[Server], from: &Server, new_key: u8) {
    let others = hosts.len() - 1;
    from.run(async move |it| {
        for length in [16, 3000] {
            let publishing = it.node.raw("news").publish(Target::others(), unique(length));
            assert_eq!(prompt("publishing", publishing).await.unwrap().reached.len(), others);
        }
        let receipt = prompt("an event", it.serf.event("deploy", unique(16))).await.unwrap();
        assert!(receipt.missing.is_empty(), "{receipt:?}");
        let mut rotation = it.serf.rotate(key(new_key));
        while prompt("a rotation", rotation.next()).await.unwrap().is_some() {}
    })
    .await;
    assert!(hosts.iter().all(|host| host.output().node.list_keys() == [key(new_key)]));
}

/// Shuts a host down after a write, and checks that all others learn of both.
pub(crate) async fn check_leave(world: &World, hosts: &[Server], leaver: &Server) {
    let report = leaver.run(async |it| {
        it.store.put("last", "words").await.unwrap();
        it.node.shutdown(2 * PROMPT).await
    });
    let report = report.await;
    assert!(report.is_complete(), "{report}");
    let knows = |it: &Program| {
        it.node.member(&leaver.name()).unwrap().state == State::Left
            && it.store.get("last").is_some()
    };
    world
        .until("a member knows", || {
            hosts.iter().any(|it| it.name() != leaver.name() && it.is(knows))
        })
        .await;
}

/// Repeats a request until it succeeds, as a caller would whose calls are in flight when a link breaks.
pub(crate) async fn await_route(from: &Server, to: &Server) {
    let began = Instant::now();
    while let Err(error) = prompt("a call on a broken link", request(from, to)).await {
        assert!(error.may_have_run(), "{error}");
        sleep(SECOND / 100).await;
    }
    assert!(began.elapsed() <= PROMPT, "the route took {:?}", began.elapsed());
}
