//! Nodes of the mingle library that run inside this process, on real sockets.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, OpenOptions};
use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mingle::sync::lock;
use mingle::{
    BroadcastReceipt, Cluster, Config, Delegate, Item, Keyring, State, Stats, Subscription, Via,
};
use tokio::runtime::{Builder as RuntimeBuilder, Runtime};
use tracing_subscriber::filter::LevelFilter;

use super::{Compression, DelegateVersions, Key, loopback_v4};
use crate::context::Context;
use crate::poll::{Attempt, wait_until};
use crate::view::{Attributes, MemberSeen, MemberState, View};

/// The options for starting a node of the library.
#[derive(Debug, Clone)]
pub(crate) struct NodeOptions {
    /// The name of the node and of its log.
    pub(crate) name: String,
    /// The address to listen on; a free port of `127.0.0.1` if `None`.
    pub(crate) bind: Option<SocketAddr>,
    /// The key of the cluster; no encryption if `None`.
    pub(crate) key: Option<Key>,
    /// The label of the cluster; empty for none.
    pub(crate) label: String,
    /// Selects whether packets and streams are compressed.
    pub(crate) compression: Compression,
    /// The delegate protocol versions that the node announces.
    pub(crate) delegate: DelegateVersions,
    /// The node's meta. It must be empty if the node has an application.
    pub(crate) meta: Vec<u8>,
    /// The name of the application, and its first and last version.
    pub(crate) application: Option<(&'static str, u32, u32)>,
}

impl NodeOptions {
    /// Returns options for a node with local timing and without meta, key or label.
    pub(crate) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            bind: None,
            key: None,
            label: String::new(),
            compression: Compression::Off,
            delegate: DelegateVersions::default(),
            meta: Vec::new(),
            application: None,
        }
    }

    fn builder(&self, bind: SocketAddr) -> Result<mingle::Builder> {
        let DelegateVersions { min, max, current } = self.delegate;
        let builder = Cluster::builder(&self.name)
            .bind(bind)
            .config(Config { reap_time: REAP_TIME, ..Config::local() })
            .label(&self.label)
            .compress(self.compression == Compression::On)
            .delegate(Delegate { min, max, current });
        let builder = match self.application {
            Some((name, first, last)) => builder.application(name, first..=last),
            None => builder.meta(self.meta.clone()),
        };
        let Some(key) = &self.key else { return Ok(builder) };
        Ok(builder.keyring(Keyring::new(vec![mingle::Key::from_bytes(key.as_bytes())?])))
    }
}

/// A running node of the library. Dropping it stops it without a leave, like a crash.
pub(crate) struct MingleNode {
    name: String,
    cluster: Cluster,
    received: Arc<Received>,
    log: PathBuf,
    runtime: Runtime,
}

/// Everything that the node's subscriptions have delivered so far.
#[derive(Debug, Default)]
struct Received {
    messages: Mutex<Vec<NodeMessage>>,
    broadcasts: Mutex<Vec<Vec<u8>>>,
    user_states: Mutex<Vec<UserState>>,
    acks: Mutex<Vec<Ack>>,
}

/// A user message that the node received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeMessage {
    /// The channel on which it arrived.
    pub(crate) way: Way,
    /// The payload.
    pub(crate) payload: Vec<u8>,
}

/// The channel of a user message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    /// In a packet, best effort.
    Packet,
    /// On a stream of its own, reliably.
    Stream,
}

/// A peer's user state that the node received in a push/pull.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UserState {
    /// `true` if the push/pull was part of a join.
    pub(crate) join: bool,
    /// The state.
    pub(crate) state: Vec<u8>,
}

/// An ack of a direct ping that the node received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ack {
    /// The name of the member that answered.
    pub(crate) name: String,
    /// The payload that the member's application added.
    pub(crate) payload: Vec<u8>,
}

impl MingleNode {
    /// Starts a node.
    ///
    /// # Errors
    ///
    /// Fails if the options are invalid, or if the address cannot be bound.
    pub(crate) fn start(context: &Context, options: &NodeOptions) -> Result<Self> {
        let bind = options.bind.map_or_else(loopback_v4, Ok)?;
        let log = context.log_dir().join(format!("{}.log", options.name));
        let runtime = runtime_with_log(&log)?;
        let cluster = runtime.block_on(options.builder(bind)?.start())?;
        let received = Arc::new(Received::default());
        let node = Self { name: options.name.clone(), cluster, received, log, runtime };
        node.collect();
        Ok(node)
    }

    /// Returns the address that the node listens on.
    pub(crate) fn addr(&self) -> SocketAddr {
        self.cluster.local_addr()
    }

    /// Returns the node's log so far.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read.
    pub(crate) fn logs(&self) -> Result<String> {
        fs::read_to_string(&self.log).with_context(|| format!("reading {}", self.log.display()))
    }

    /// Exchanges views with the node at `address`.
    ///
    /// # Errors
    ///
    /// Fails if the join fails. The error contains the report of the join.
    pub(crate) fn join(&self, address: SocketAddr) -> Result<()> {
        let report = self.wait(self.cluster.join([address]))?;
        ensure!(report.succeeded(), "{}: {report}", self.name);
        Ok(())
    }

    /// Returns the library's record of a member.
    pub(crate) fn member(&self, name: &str) -> Option<Arc<mingle::Member>> {
        self.cluster.member(name)
    }

    /// Replaces the node's meta, and announces it to the cluster.
    ///
    /// # Errors
    ///
    /// Fails if the node rejects the meta.
    pub(crate) fn set_meta(&self, meta: &[u8]) -> Result<()> {
        Ok(self.wait(self.cluster.set_meta(meta))??)
    }

    /// Replaces the node's tags, and announces them to the cluster.
    ///
    /// # Errors
    ///
    /// Fails if the node rejects the tags.
    pub(crate) fn set_tags(&self, tags: &BTreeMap<String, String>) -> Result<()> {
        Ok(self.wait(self.cluster.set_tags(tags.clone()))??)
    }

    /// Sends a user message to a member.
    ///
    /// # Errors
    ///
    /// Fails if the message could not be sent.
    pub(crate) fn send(&self, way: Way, name: &str, payload: &[u8]) -> Result<()> {
        match way {
            Way::Packet => self.wait(self.cluster.send(name, payload))??,
            Way::Stream => self.wait(self.cluster.send_reliable(name, payload))??,
        }
        Ok(())
    }

    /// Sends a message to all members that run mingle.
    ///
    /// # Errors
    ///
    /// Fails if the message could not be sent.
    pub(crate) fn broadcast(&self, payload: &[u8]) -> Result<BroadcastReceipt> {
        Ok(self.wait(self.cluster.broadcast(payload))??)
    }

    /// Sets the user state that the node sends in every push/pull.
    ///
    /// # Errors
    ///
    /// Fails if the node rejects the state.
    pub(crate) fn set_user_state(&self, state: &[u8]) -> Result<()> {
        Ok(self.wait(self.cluster.set_user_state(state))??)
    }

    /// Sets the payload of the node's acks.
    ///
    /// # Errors
    ///
    /// Fails if the node rejects the payload.
    pub(crate) fn set_ack_payload(&self, payload: &[u8]) -> Result<()> {
        Ok(self.wait(self.cluster.set_ack_payload(payload))??)
    }

    /// Leaves the cluster and stops the node.
    ///
    /// # Errors
    ///
    /// Fails if the node cannot leave in time.
    pub(crate) fn leave(&self) -> Result<()> {
        self.wait(self.cluster.leave())??;
        self.wait(self.cluster.stop())
    }

    /// Announces that the node is leaving.
    ///
    /// # Errors
    ///
    /// Fails if the node has left.
    pub(crate) fn announce_leaving(&self) -> Result<()> {
        Ok(self.wait(self.cluster.announce_leaving())??)
    }

    /// Removes a member from all views.
    ///
    /// # Errors
    ///
    /// Fails if the member is not gone.
    pub(crate) fn forget(&self, name: &str) -> Result<()> {
        Ok(self.wait(self.cluster.forget(name))?.map(drop)?)
    }

    /// Returns the events that explain the node's view of a member, as text.
    pub(crate) fn why(&self, name: &str) -> Vec<String> {
        let events = self.cluster.why(name).into_iter().flat_map(|why| why.events);
        events.map(|event| event.kind.to_string()).collect()
    }

    /// Returns the node's current counters and gauges.
    ///
    /// # Errors
    ///
    /// Fails if the node does not answer.
    pub(crate) fn stats(&self) -> Result<Stats> {
        self.wait(self.cluster.stats())
    }

    /// Waits for this user message. It may have arrived earlier.
    ///
    /// # Errors
    ///
    /// Fails if it does not arrive in time.
    pub(crate) fn wait_for_message(&self, wanted: &NodeMessage, timeout: Duration) -> Result<()> {
        let what = format!("a message of {} bytes", wanted.payload.len());
        self.wait_for(&what, timeout, &self.received.messages, wanted)
    }

    /// Waits for this broadcast. It may have arrived earlier.
    ///
    /// # Errors
    ///
    /// Fails if it does not arrive in time.
    pub(crate) fn wait_for_broadcast(&self, wanted: &[u8], timeout: Duration) -> Result<()> {
        self.wait_for("a broadcast", timeout, &self.received.broadcasts, &wanted.to_vec())
    }

    /// Waits for this user state of a peer. It may have arrived earlier.
    ///
    /// # Errors
    ///
    /// Fails if it does not arrive in time.
    pub(crate) fn wait_for_user_state(&self, wanted: &UserState, timeout: Duration) -> Result<()> {
        self.wait_for(&format!("{wanted:?}"), timeout, &self.received.user_states, wanted)
    }

    /// Waits for this ack. It may have arrived earlier.
    ///
    /// # Errors
    ///
    /// Fails if it does not arrive in time.
    pub(crate) fn wait_for_ack(&self, wanted: &Ack, timeout: Duration) -> Result<()> {
        self.wait_for(&format!("{wanted:?}"), timeout, &self.received.acks, wanted)
    }

    fn wait_for<T: PartialEq>(
        &self,
        what: &str,
        timeout: Duration,
        received: &Mutex<Vec<T>>,
        wanted: &T,
    ) -> Result<()> {
        wait_until(&format!("{} to receive {what}", self.name), timeout, || {
            let received = lock(received);
            Ok(if received.contains(wanted) {
                Attempt::Done(())
            } else {
                Attempt::NotYet(format!("{} others have arrived", received.len()))
            })
        })
    }

    /// Runs a call with a timeout, so that one that never returns fails the scenario.
    fn wait<T>(&self, call: impl Future<Output = T>) -> Result<T> {
        let call = async { tokio::time::timeout(CALL_TIMEOUT, call).await };
        let ended = self.runtime.block_on(call);
        ended.with_context(|| format!("a call of the node {} did not return", self.name))
    }

    fn collect(&self) {
        let received = Arc::clone(&self.received);
        self.for_each(self.cluster.messages(), move |message| {
            let way = match message.via {
                Via::Stream(_) => Way::Stream,
                Via::Packet(_) | Via::Own => Way::Packet,
            };
            lock(&received.messages).push(NodeMessage { way, payload: message.payload.to_vec() });
        });
        let received = Arc::clone(&self.received);
        self.for_each(self.cluster.broadcasts(), move |broadcast| {
            lock(&received.broadcasts).push(broadcast.payload.to_vec());
        });
        let received = Arc::clone(&self.received);
        self.for_each(self.cluster.user_states(), move |peer| {
            let state = UserState { join: peer.join, state: peer.state.to_vec() };
            lock(&received.user_states).push(state);
        });
        let received = Arc::clone(&self.received);
        self.for_each(self.cluster.pongs(), move |pong| {
            let ack = Ack { name: pong.name.to_string(), payload: pong.payload.to_vec() };
            lock(&received.acks).push(ack);
        });
    }

    fn for_each<T: Send + Sync + Clone + 'static>(
        &self,
        mut subscription: Subscription<T>,
        handle: impl Fn(T) + Send + 'static,
    ) {
        self.runtime.spawn(async move {
            while let Some(item) = subscription.next().await {
                match item {
                    Item::Item(item) => handle(item),
                    Item::Gap { missed } => tracing::error!(missed, "the test read too slowly"),
                }
            }
        });
    }
}

impl fmt::Debug for MingleNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MingleNode").field(&self.name).finish()
    }
}

impl View for MingleNode {
    fn name(&self) -> &str {
        &self.name
    }

    fn view(&self) -> Result<BTreeMap<String, MemberSeen>> {
        Ok(self
            .cluster
            .members()
            .iter()
            .map(|member| (member.name().to_owned(), seen(member)))
            .collect())
    }
}

/// Keeps failed and left members in the view for longer than any scenario runs.
const REAP_TIME: Duration = Duration::from_secs(60 * 60);

/// Longer than any call of the library may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

fn seen(member: &mingle::Member) -> MemberSeen {
    let state = match member.state {
        State::Alive => MemberState::Alive,
        State::Suspect => MemberState::Suspect,
        State::Dead => MemberState::Failed,
        State::Left => MemberState::Left,
    };
    let [.., delegate_max, _] = member.versions().0;
    let attributes = if delegate_max == 0 {
        Attributes::Meta(member.meta().to_vec())
    } else {
        Attributes::Tags(member.tags())
    };
    MemberSeen { state, addr: member.address(), attributes }
}

/// Creates a runtime that logs what happens on its threads, and nothing else, to `log`.
fn runtime_with_log(log: &Path) -> Result<Runtime> {
    let file = OpenOptions::new().create(true).append(true).open(log);
    let file = Arc::new(file.with_context(|| format!("opening {}", log.display()))?);
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(LevelFilter::INFO)
        .with_ansi(false)
        .with_writer(file)
        .finish();
    let dispatch = tracing::Dispatch::new(subscriber);
    let runtime = RuntimeBuilder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        // Leaking the guard is fine, because these threads log to this file until they end.
        .on_thread_start(move || std::mem::forget(tracing::dispatcher::set_default(&dispatch)))
        .build()?;
    Ok(runtime)
}
