//! The handle of a node, and its builder.

pub(crate) mod builder;
mod layers;
mod messaging;
mod released;
mod replicas;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mingle_proto::{MAX_ACK_PAYLOAD, MAX_STREAM_PAYLOAD, RequestError};
use mingle_wire::{Checksum, Key, KeyError, Keyring, MAX_META, TagsError, memberlist};
use tokio::sync::oneshot;

use self::layers::Layers;
use crate::addresses::join::ResolveError;
use crate::cluster::builder::Builder;
use crate::disk::state;
use crate::disk::state::StateFile;
use crate::driver::{Command, Handle, join};
use crate::error::{LeaveError, MetaError, SendError};
use crate::events::Events;
use crate::events::why::Why;
use crate::history::conflicts::NatMember;
use crate::history::event::Conflict;
use crate::history::member::Member;
use crate::history::ring::History;
use crate::joining::admission::{self, Joiners};
use crate::joining::report::JoinReport;
use crate::refusals::Refused;
use crate::shared::Shared;
use crate::stats::Stats;
use crate::streams::lanes::{Delivery, Lane, Outgoing};
use crate::tags::TagValue;
use crate::transport::{ReceiveBuffer, directory};
use crate::user_messages::{BroadcastReceipt, Broadcasts, Messages, PeerStates, Pongs, Recipient};

pub(crate) use builder::host_name;

/// The handle of a running node. It is cheap to clone, and works from any thread.
///
/// The node stops with [`Cluster::stop`], or when the last handle is dropped. Other members then
/// see it as failed; call [`Cluster::leave`] first to be seen as left.
#[derive(Clone)]
pub struct Cluster {
    node: Handle,
    layers: Arc<Layers>,
    state_file: Option<Arc<state::Status>>,
}

/// Starting a node, and reading its view of the cluster.
impl Cluster {
    /// Creates a builder for a node with this name, which must be unique in the cluster.
    pub fn builder(name: impl Into<String>) -> Builder {
        Builder::new(Some(name.into()))
    }

    /// Creates a builder for a node whose name is the name of the host and a random suffix.
    pub fn builder_unnamed() -> Builder {
        Builder::new(None)
    }

    /// Returns the name of this node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.node.shared.published.name
    }

    /// Returns the address on which this node receives packets and streams.
    ///
    /// This is the wildcard address if the node is bound to all addresses. Other members use the
    /// [`Member::address`] of [`Cluster::local`].
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.node.shared.published.local_addr
    }

    /// Returns the time since the node started, by a monotonic clock. On Linux it includes the time
    /// that the machine was suspended.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.node.shared.clock.now().since(mingle_proto::Instant::ORIGIN)
    }

    /// Returns this node as a member.
    #[must_use]
    pub fn local(&self) -> Arc<Member> {
        self.member(self.name())
            .expect("the local member is there from the start, and never reaped")
    }

    /// Returns all known members, ordered by name. They include the local node, and members that
    /// are dead or have left, until they are forgotten.
    #[must_use]
    pub fn members(&self) -> Vec<Arc<Member>> {
        self.node.shared.published.timeline.members()
    }

    /// Returns the member with this name.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<Arc<Member>> {
        self.node.shared.published.timeline.member(name)
    }

    /// Returns the round trip time of the last direct ping to this member.
    #[must_use]
    pub fn rtt(&self, name: &str) -> Option<Duration> {
        self.member(name)?.rtt()
    }

    /// Subscribes to events, beginning with a snapshot of all members. Further events are changes
    /// of members with their evidence, degraded links, name conflicts, and this node's own health.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::{Cluster, EventKind};
    ///
    /// let node = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let mut events = node.events();
    /// node.set_tags([("role", "db")]).await?;
    /// node.stop().await;
    /// while let Some(event) = events.next().await {
    ///     match &event.kind {
    ///         EventKind::Snapshot(members) => println!("{} members", members.len()),
    ///         EventKind::Member(change) => println!("{:?} {}", change.member.name(), change.change),
    ///         _ => println!("{event}"),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn events(&self) -> Events {
        Events::new(&self.node.shared)
    }

    /// Returns the last events, at most 256 of them and 256 KiB.
    #[must_use]
    pub fn history(&self) -> History {
        self.node.shared.published.timeline.history()
    }

    /// Returns the events that explain this node's view of a member. It works for the local node
    /// too, and returns `None` if nothing is known about the name.
    #[must_use]
    pub fn why(&self, name: &str) -> Option<Why> {
        Why::of(&self.node.shared, name)
    }
}

/// Joining and leaving.
impl Cluster {
    /// Joins the cluster of the nodes at these addresses. Exchanges views with one after another.
    ///
    /// Each address is text in the form of [`JoinAddress`](crate::JoinAddress), a URL if members are
    /// reached by URL, or a value such as a [`SocketAddr`]. The default port is the port of this
    /// node, or 7946 if the system chose that port. If a name resolves to several addresses, all are
    /// tried. One success is enough to join the cluster. The report has the result of each address.
    pub async fn join<I>(&self, addresses: I) -> JoinReport
    where
        I: IntoIterator,
        I::Item: ToString,
    {
        let targets = addresses.into_iter().map(|address| address.to_string()).collect();
        let commands = self.node.commands.downgrade();
        join::join(&commands, targets, &self.node.shared.lifetime.lookup).await
    }

    /// Replaces the seeds of [`Builder::seeds`]. The node contacts them now, and again whenever no
    /// live member is at one of them. It resolves names repeatedly.
    ///
    /// # Errors
    ///
    /// Fails if one of them is not an address. The node then keeps its old seeds.
    pub fn set_seeds<I>(&self, addresses: I) -> Result<(), ResolveError>
    where
        I: IntoIterator,
        I::Item: ToString,
    {
        let lifetime = &self.node.shared.lifetime;
        let seeds: Vec<_> = addresses.into_iter().map(|address| address.to_string()).collect();
        for seed in &seeds {
            lifetime.lookup.check(seed)?;
        }
        lifetime.seeds.send_replace(seeds);
        Ok(())
    }

    /// Subscribes to members that want to join through this node, so that the program can refuse them.
    ///
    /// Each join waits for the decision, but not longer than two seconds. A member that joins through
    /// another node does not ask this one.
    #[must_use]
    pub fn joiners(&self) -> Joiners {
        Joiners(self.node.shared.admission.joiners.subscribe(admission::JOINERS))
    }

    /// Waits until the node has joined a cluster: through a seed, a member from [`Builder::state`],
    /// or [`Cluster::join`]. Returns `false` if the node stops first.
    pub async fn joined(&self) -> bool {
        self.node.shared.lifetime.joined.wait().await
    }

    /// Leaves the cluster, so that other members see this node as left and not as failed.
    ///
    /// Waits until three live members have acknowledged it, or all if there are fewer, but at most
    /// for `leave_timeout` (5 s). They inform the others. If there are Serf agents in the cluster,
    /// the node first sends them Serf's own leave message, which takes two more gossip intervals.
    /// The node keeps answering pings until [`Cluster::stop`]. Requests that no subscriber has taken
    /// are refused, so that their callers can ask another member. A node that has written to a store
    /// or published kept messages first waits up to a second for a member to get them.
    ///
    /// # Errors
    ///
    /// Fails if no member has acknowledged it, not even on a stream, or if the node has stopped.
    pub async fn leave(&self) -> Result<LeaveReceipt, LeaveError> {
        self.layers.messaging.requests.close();
        if !self.node.shared.published.live_others().is_empty() {
            self.layers.replicas.hand_over().await;
        }
        let confirmed = self.node.order(Command::Leave).await.ok_or(LeaveError::Stopped)??;
        Ok(LeaveReceipt { confirmed })
    }

    /// Marks a dead member as left, so that no member tries to reach it or counts it as failed. It
    /// can still come back. Has no effect on a member that has left already.
    ///
    /// Members that run memberlist keep it as dead until they forget it.
    ///
    /// # Errors
    ///
    /// Fails if the member is alive, suspect or unknown, or if this node is leaving or has stopped.
    pub async fn force_leave(&self, name: impl Into<String>) -> Result<(), SendError> {
        let name = name.into();
        let command = |reply| Command::ForceLeave { name, reply };
        Ok(self.node.order(command).await.ok_or(SendError::Stopped)??)
    }

    /// Stops the node, and returns when all its tasks have ended and its sockets are closed.
    pub async fn stop(&self) {
        self.node.shared.lifetime.stop.settle(true);
        self.stopped().await;
    }

    /// Waits until the node has stopped.
    pub async fn stopped(&self) {
        self.node.shared.lifetime.stopped.wait().await;
    }
}

/// Messages.
impl Cluster {
    /// Sends a user message in one packet. Packets can get lost; [`Cluster::send_reliable`] reports
    /// whether the message arrived.
    ///
    /// The packet goes to the last known address of the member. If another node has taken over that
    /// address, that node receives the message.
    ///
    /// # Errors
    ///
    /// Fails if the message does not fit into a packet, if no live member has that name, or if the
    /// node has stopped.
    pub async fn send(
        &self,
        to: impl Into<Recipient>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<(), SendError> {
        // A task that sends in a loop would otherwise never yield to others.
        tokio::task::coop::consume_budget().await;
        let to = match to.into() {
            Recipient::Address(address) => (address, Checksum::Omit),
            Recipient::Member(name) => {
                let no_such = || RequestError::NoSuchMember { name: name.as_str().into() };
                let member = self.node.shared.published.live_member(&name).ok_or_else(no_such)?;
                (member.address(), member.checksum())
            }
        };
        self.node.shared.traffic.send(to, &payload.into())
    }

    /// Sends a user message of up to 13 MiB on a stream.
    ///
    /// If the receiver runs mingle, this returns when the receiver has passed the message to its
    /// subscribers, and messages that are sent one after another arrive in that order. If it runs
    /// memberlist or Serf, this returns when the message is written.
    ///
    /// A message for a member reaches that member or fails, even if another node has taken over its
    /// address. Members that run memberlist, Serf or mingle 0.1 accept messages for any name, so
    /// this node first checks their name, unless they answered to it within the last
    /// `probe_interval`. A message for an address reaches any node that is there.
    ///
    /// # Errors
    ///
    /// Fails if the peer can't be reached, if another node is at the member's address
    /// ([`SendError::OtherNode`]), if no live member has that name, or if the node has stopped. If
    /// the stream was already open, the message may have arrived despite the error.
    pub async fn send_reliable(
        &self,
        to: impl Into<Recipient>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<(), SendError> {
        let (mut to, mut payload) = (to.into(), payload.into());
        check_length(payload.len(), MAX_STREAM_PAYLOAD, "split it")?;
        while let Some(lane) = self.lane(&to).await? {
            let (reply, answer) = oneshot::channel();
            match lane.send(Outgoing { payload, reply }).await {
                Ok(()) => match answer.await.map_err(|_| SendError::Stopped)?? {
                    Delivery::Acknowledged => return Ok(()),
                    Delivery::Verified { payload: cleared, to: address } => {
                        (to, payload) = (Recipient::Address(address), cleared);
                        break;
                    }
                },
                // The lane has just closed: open a new one.
                Err(unsent) => payload = unsent.0.payload,
            }
        }
        let command = |reply| Command::SendStream { to, payload, reply };
        Ok(self.node.order(command).await.ok_or(SendError::Stopped)??)
    }

    /// Sends a message to all other live members that run mingle.
    ///
    /// Members forward it to each other, so this node sends only eight packets, however large the
    /// cluster is. Returns after a few round trips, when every member has acknowledged it or was
    /// given up.
    ///
    /// Lost packets are sent again up to six times. Each member receives a broadcast once, in no
    /// particular order. A member that joins or leaves at the same time may miss it.
    ///
    /// # Errors
    ///
    /// Fails if the message and this node's name together exceed 1,001 bytes, or if the node is
    /// leaving or has stopped.
    pub async fn broadcast(
        &self,
        payload: impl Into<Vec<u8>>,
    ) -> Result<BroadcastReceipt, SendError> {
        let payload = payload.into();
        let command = |reply| Command::Broadcast { payload, reply };
        Ok(self.node.order(command).await.ok_or(SendError::Stopped)??)
    }

    /// Subscribes to user messages from other nodes.
    #[must_use]
    pub fn messages(&self) -> Messages {
        self.node.shared.published.messages.subscribe()
    }

    /// Subscribes to broadcasts from other members.
    #[must_use]
    pub fn broadcasts(&self) -> Broadcasts {
        self.node.shared.published.broadcasts.subscribe()
    }

    /// Returns the lane to a member, or to the mingle node at an address if there is one.
    async fn lane(&self, to: &Recipient) -> Result<Option<Lane>, SendError> {
        let address = match to {
            Recipient::Address(address) => Some(*address),
            Recipient::Member(name) => {
                self.node.shared.published.live_member(name).map(|member| member.address())
            }
        };
        let open = address.and_then(|address| self.node.shared.traffic.lanes.get(to, address));
        if open.is_some() {
            return Ok(open);
        }
        let (reply, answer) = oneshot::channel();
        self.node.command(Command::Lane { to: to.clone(), reply }).await?;
        Ok(answer.await.map_err(|_| SendError::Stopped)??)
    }
}

/// Data that this node publishes about itself.
impl Cluster {
    /// Replaces the tags of this node.
    ///
    /// # Errors
    ///
    /// Fails if they take more than 512 bytes, or if the node is leaving or has stopped.
    pub async fn set_tags<K, V>(
        &self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), MetaError>
    where
        K: Into<String>,
        V: Into<String>,
    {
        let mut tags: BTreeMap<String, String> =
            tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        // These are not the program's own tags.
        if let Some(app) = &self.node.shared.admission.app {
            tags.insert(admission::TAG.to_owned(), app.to_string());
        }
        if let Some(place) = self.node.shared.lifetime.lookup.own_place() {
            tags.insert(directory::TAG.to_owned(), place.text);
        }
        let meta = memberlist::tags::encode(&tags)
            .map_err(|TagsError::TooLong { length, limit }| MetaError::TooLong { length, limit })?;
        self.replace_meta(meta).await
    }

    /// Sets one tag of this node, and keeps the others. [`Member::tag`] reads it.
    ///
    /// Do not call it from several tasks at once, because each replaces all tags.
    ///
    /// # Errors
    ///
    /// Fails if the tags take more than 512 bytes, or if the node is leaving or has stopped.
    pub async fn set_tag(&self, name: &str, value: &impl TagValue) -> Result<(), MetaError> {
        let mut tags = self.local().tags();
        tags.insert(name.to_owned(), value.to_tag());
        self.set_tags(tags).await
    }

    /// Replaces the meta bytes of this node. If it uses Serf's delegate versions, which is the
    /// default, call [`Cluster::set_tags`] instead.
    ///
    /// # Errors
    ///
    /// Fails if there are more than 512 bytes, if members reach this node by URL, or if the node is
    /// leaving or has stopped.
    pub async fn set_meta(&self, meta: impl Into<Vec<u8>>) -> Result<(), MetaError> {
        if self.node.shared.lifetime.lookup.own_place().is_some() {
            return Err(MetaError::HasUrl);
        }
        self.replace_meta(meta.into()).await
    }

    async fn replace_meta(&self, meta: Vec<u8>) -> Result<(), MetaError> {
        if meta.len() > MAX_META {
            return Err(MetaError::TooLong { length: meta.len(), limit: MAX_META });
        }
        let command = |reply| Command::SetMeta { meta, reply };
        Ok(self.node.order(command).await.ok_or(MetaError::Stopped)??)
    }

    /// Sets the application state that this node sends with each push/pull, up to 13 MiB.
    ///
    /// # Errors
    ///
    /// Fails if the state is longer, or if the node has stopped.
    pub async fn set_user_state(&self, state: impl Into<Vec<u8>>) -> Result<(), SendError> {
        let state = state.into();
        check_length(state.len(), MAX_STREAM_PAYLOAD, "keep it smaller, or send it as messages")?;
        self.node.command(Command::SetUserState(state)).await
    }

    /// Subscribes to the application state of peers, which arrives with push/pulls.
    #[must_use]
    pub fn user_states(&self) -> PeerStates {
        self.node.shared.published.user_states.subscribe()
    }

    /// Sets the bytes that this node adds to each ack, at most 512. The member that sent the ping
    /// receives them with [`Cluster::pongs`].
    ///
    /// # Errors
    ///
    /// Fails if there are more, or if the node has stopped.
    pub async fn set_ack_payload(&self, payload: impl Into<Vec<u8>>) -> Result<(), SendError> {
        let payload = payload.into();
        check_length(payload.len(), MAX_ACK_PAYLOAD, "keep it smaller")?;
        self.node.command(Command::SetAckPayload(payload)).await
    }

    /// Subscribes to answers to direct pings, with the members' ack payloads.
    #[must_use]
    pub fn pongs(&self) -> Pongs {
        self.node.shared.published.pongs.subscribe()
    }
}

/// Keys.
impl Cluster {
    /// Accepts messages that are encrypted with this key from now on. If the node had no key, it
    /// starts to encrypt with this one.
    ///
    /// # Errors
    ///
    /// Fails if the keyring is full.
    pub fn install_key(&self, key: Key) -> Result<(), KeyError> {
        self.node.shared.traffic.sealer.change_keys(|keyring| keyring.add(key))
    }

    /// Encrypts with this key from now on. It must be installed.
    ///
    /// # Errors
    ///
    /// Fails if the key is not in the keyring.
    pub fn use_key(&self, key: &Key) -> Result<(), KeyError> {
        self.node.shared.traffic.sealer.change_keys(|keyring| keyring.use_key(key))
    }

    /// Refuses messages that are encrypted with this key from now on.
    ///
    /// # Errors
    ///
    /// Fails if this node encrypts with the key.
    pub fn remove_key(&self, key: &Key) -> Result<(), KeyError> {
        self.node.shared.traffic.sealer.change_keys(|keyring| keyring.remove(key))
    }

    /// Replaces the whole keyring. The node encrypts with its first key.
    ///
    /// # Errors
    ///
    /// Fails if the new keyring is empty, because encryption can't be turned off while a node runs.
    pub fn set_keyring(&self, keyring: Keyring) -> Result<(), KeyError> {
        if keyring.is_empty() {
            return Err(KeyError::PrimaryRemoved);
        }
        self.node.shared.traffic.sealer.change_keys(|held| {
            *held = keyring;
            Ok(())
        })
    }

    /// Returns the accepted keys. This node encrypts with the first one.
    #[must_use]
    pub fn list_keys(&self) -> Vec<Key> {
        self.node.shared.traffic.sealer.keys()
    }
}

/// Statistics and warnings for operators.
impl Cluster {
    /// Returns all counters, gauges and histograms. After a stop, they have their last values.
    pub async fn stats(&self) -> Stats {
        let Shared { traffic, lifetime, .. } = &*self.node.shared;
        traffic.packets.count_dropped(&traffic.tallies).await;
        let (reply, answer) = oneshot::channel();
        if self.node.commands.send(Box::new(Command::Stats(reply))).await.is_ok()
            && let Ok(stats) = answer.await
        {
            return stats;
        }
        lifetime.stopped.wait().await;
        lifetime.last_stats()
    }

    /// Returns the address of another node that uses this node's name, if there is one. Members
    /// that know both refuse the one that came second.
    #[must_use]
    pub fn conflicting_node(&self) -> Option<SocketAddr> {
        self.node.shared.published.conflicts.conflicting_node()
    }

    /// Returns the size of the socket's receive buffer; `None` if the transport does not report it.
    #[must_use]
    pub fn receive_buffer(&self) -> Option<ReceiveBuffer> {
        self.node.shared.published.receive_buffer
    }

    /// Returns members behind NAT that can't be reached at the address they advertise, although
    /// their packets arrive from another address. They can't notice this themselves.
    #[must_use]
    pub fn behind_nat(&self) -> Vec<NatMember> {
        self.node.shared.published.conflicts.behind_nat()
    }

    /// Returns up to 256 hosts whose packets or streams were refused within the last five minutes
    /// because of another key, label or transport, or for their certificate or token. They are not
    /// members, but their operators may think so.
    #[must_use]
    pub fn refused(&self) -> Vec<Refused> {
        let mut refused = self.node.shared.traffic.refusals.recent();
        refused.extend(self.node.shared.traffic.packets.refused());
        refused.truncate(crate::refusals::MAX_SOURCES);
        refused
    }

    /// Returns up to 64 names that two nodes claimed within the last five minutes.
    #[must_use]
    pub fn conflicts(&self) -> Vec<Conflict> {
        self.node.shared.published.conflicts.recent(Instant::now())
    }

    /// Returns the size and the condition of each open store, and of kept messages once there are any.
    #[must_use]
    pub fn replicas(&self) -> Vec<crate::replication::Status> {
        self.layers.replicas.statuses()
    }

    /// Returns the file of [`Builder::state`] and its condition; `None` for a node without one.
    #[must_use]
    pub fn state_file(&self) -> Option<StateFile> {
        self.state_file.as_ref().map(|state| state.get())
    }
}

fn check_length(length: usize, limit: usize, remedy: &'static str) -> Result<(), RequestError> {
    if length > limit { Err(RequestError::TooLong { length, limit, remedy }) } else { Ok(()) }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("name", &self.name())
            .field("local_addr", &self.local_addr())
            .finish_non_exhaustive()
    }
}

/// The result of leaving.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveReceipt {
    /// The members that have acknowledged that this node leaves: three, or all if there are fewer.
    pub confirmed: Vec<Arc<str>>,
}
