//! Commands that handles send to the driver.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use mingle_proto::{Command as Order, Input, Node, RequestError, RequestId, SeedKind, Wait};
use mingle_wire::{Capabilities, Receivers};
use tokio::sync::{mpsc, oneshot};

use super::extension::Departure;
use super::replies::Waiting;
use super::{Driver, MAX_REMEMBERED, Reply, feed};
use crate::disk::state::SaveReply;
use crate::history::roll::{Entries, Entry};
use crate::stats::Stats;
use crate::streams::lanes::{self, Lane, Peer, Streams};
use crate::user_messages::{BroadcastReceipt, Recipient};

/// A command from a handle, with a channel for its result.
pub(crate) enum Command {
    Join {
        to: SocketAddr,
        reply: Reply<u32>,
    },
    Leave(Reply<Vec<Arc<str>>>),
    ForceLeave {
        name: String,
        reply: Reply<()>,
    },
    AnnounceLeaving(Reply<()>),
    MarkLeaving(Reply<()>),
    Forget {
        name: String,
        reply: Reply<BroadcastReceipt>,
    },
    SetMeta {
        meta: Vec<u8>,
        reply: Reply<()>,
    },
    /// Takes the members that a peer knows.
    Enrol(Entries),
    AwaitsSeeds(oneshot::Sender<bool>),
    ContactsSeeds(oneshot::Sender<bool>),
    MissesSeeds(oneshot::Sender<bool>),
    /// Writes the known members to the state directory now.
    SaveMembers(SaveReply),
    SetAckPayload(Vec<u8>),
    SetUserState(Vec<u8>),
    /// The addresses that each seed resolves to now.
    Seeds(Vec<BTreeSet<SocketAddr>>),
    SendStream {
        to: Recipient,
        payload: Vec<u8>,
        reply: Reply<()>,
    },
    Broadcast {
        payload: Vec<u8>,
        reply: Reply<BroadcastReceipt>,
    },
    /// Broadcasts a published message.
    Publish {
        payload: Vec<u8>,
        reply: Reply<Receivers>,
    },
    /// Requests the lane to a member, or to the mingle node at an address; `None` if no such node
    /// is there.
    Lane {
        to: Recipient,
        reply: oneshot::Sender<Result<Option<Lane>, RequestError>>,
    },
    /// Calls a function with the node. The channel closes when the extension has been served afterwards.
    Read(Box<dyn FnOnce(&Node) + Send>, oneshot::Sender<()>),
    /// Runs a task as long as the node runs.
    Run(Task),
    /// The body of a packet that has arrived on a stream.
    Packet {
        from: SocketAddr,
        body: Vec<u8>,
    },
    Stats(oneshot::Sender<Stats>),
    WaitFor {
        name: String,
        reply: oneshot::Sender<Option<Wait>>,
    },
}

/// Work that the driver or one of its tasks awaits.
pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The channel for commands.
pub(crate) type Commands = mpsc::Sender<Box<Command>>;
/// The same for tasks that must not keep the node running.
pub(crate) type WeakCommands = mpsc::WeakSender<Box<Command>>;

impl Driver {
    pub(super) fn on_command(&mut self, command: Command) {
        match command {
            Command::Join { to, reply } => {
                self.submit(Waiting::Join(reply), |request| Order::Join { request, to });
            }
            Command::Leave(reply) => self.leave(reply),
            Command::ForceLeave { name, reply } => {
                let order = |request| Order::ForceLeave { request, name: &name };
                self.submit(Waiting::Done(reply), order);
                self.extension.on_departure(&self.node, Departure::Forced(&name));
            }
            Command::AnnounceLeaving(reply) => {
                self.submit(Waiting::Done(reply), |request| Order::AnnounceLeaving { request });
            }
            Command::MarkLeaving(reply) => {
                self.submit(Waiting::Done(reply), |request| Order::MarkLeaving { request });
            }
            Command::Forget { name, reply } => self.forget(&name, reply),
            Command::SetMeta { meta, reply } => {
                let order = |request| Order::SetMeta { request, meta: &meta };
                let before = self.node.local_incarnation();
                self.submit(Waiting::Done(reply), order);
                // Gossip alone misses a member now and then, until the next push/pull.
                if self.node.local_incarnation() != before {
                    self.handle(self.clock.now(), Input::Command(Order::SpreadMeta));
                }
            }
            Command::Read(read, _served) => {
                read(&self.node);
                self.serve_extension();
            }
            Command::SetAckPayload(payload) => {
                self.has_ack_payload = !payload.is_empty();
                self.handle(self.clock.now(), Input::Command(Order::SetAckPayload(&payload)));
            }
            Command::SetUserState(state) => self.user_state = state,
            Command::Seeds(seeds) => self.set_seeds(seeds),
            Command::SendStream { to, payload, reply } => {
                let (to, payload) = ((&to).into(), &payload[..]);
                let order = |request| Order::SendStream { request, to, payload };
                self.submit(Waiting::Done(reply), order);
            }
            Command::Broadcast { payload, reply } => {
                let order = |request| Order::Broadcast { request, payload: &payload };
                self.submit(Waiting::Broadcast(reply), order);
            }
            Command::Publish { payload, reply } => {
                let order = |request| Order::Broadcast { request, payload: &payload };
                self.submit(Waiting::Publication(reply), order);
            }
            // The caller may be gone, so errors of its channel do not matter.
            Command::Lane { to, reply } => drop(reply.send(self.lane(to))),
            Command::AwaitsSeeds(reply) => drop(reply.send(self.awaits_seeds())),
            Command::ContactsSeeds(reply) => drop(reply.send(self.contacts_seeds())),
            Command::MissesSeeds(reply) => drop(reply.send(self.misses_seeds())),
            Command::SaveMembers(reply) => self.save_members(reply),
            Command::Enrol(entries) => self.enrol(&entries),
            Command::Run(task) => self.help(task),
            Command::Packet { from, body } => self.on_tunnelled(from, &body),
            Command::WaitFor { name, reply } => {
                _ = reply.send(self.node.wait_for(&name, self.clock.now()));
            }
            Command::Stats(reply) => drop(reply.send(self.stats())),
        }
    }

    /// Passes a request to the node, and stores the caller that waits for the result.
    pub(super) fn submit<'a>(
        &mut self,
        waiting: Waiting,
        order: impl FnOnce(RequestId) -> Order<'a>,
    ) {
        self.next_request += 1;
        let request = RequestId(self.next_request);
        let input = Input::Command(order(request));
        feed(&mut self.node, self.recorder.as_mut(), self.clock.now(), input);
        self.requests.insert(request, waiting);
        self.drain();
    }

    /// Returns the lane to a member or to the mingle node at an address. Opens it if necessary.
    fn lane(&mut self, to: Recipient) -> Result<Option<Lane>, RequestError> {
        let Some(peer) = self.peer(&to)? else { return Ok(None) };
        if let Some(lane) = self.shared.traffic.lanes.get(&to, peer.address) {
            return Ok(Some(lane));
        }
        let (lane, queue) = mpsc::channel(lanes::MAX_QUEUED);
        self.shared.traffic.lanes.insert(to.clone(), peer.address, lane.clone());
        let (transport, shared) = (Arc::clone(&self.transport), Arc::clone(&self.shared));
        self.help(async move { lanes::run(&transport, &shared, to, peer, queue).await });
        Ok(Some(lane))
    }

    /// Runs a task as long as the node runs.
    fn help(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        // Drop the results of tasks that have ended.
        while self.helpers.try_join_next().is_some() {}
        self.helpers.spawn(task);
    }

    /// Describes the node that a lane to this recipient leads to; `None` for an address without
    /// one.
    fn peer(&self, to: &Recipient) -> Result<Option<Peer>, RequestError> {
        let persistent = self.node.persistent_stream_address(to.into());
        let config = self.node.config();
        let peer = |address, streams| Peer {
            address,
            name: None,
            streams,
            proven_until: None,
            proof_lasts: config.probe_interval,
            within: config.tcp_timeout,
        };
        let Recipient::Member(name) = to else {
            return Ok(persistent.map(|address| peer(address, Streams::Persistent)));
        };
        let member = self.node.member(name).filter(|member| member.state.is_live());
        let member =
            member.ok_or_else(|| RequestError::NoSuchMember { name: name.as_str().into() })?;
        let versions = member.versions();
        let streams = match persistent {
            Some(_) if versions.dialect() >= Some(1) => Streams::PersistentByName,
            Some(_) => Streams::Persistent,
            None => Streams::Single,
        };
        // A member that does not support pings on streams can't be asked for its name.
        let name = Capabilities::of(versions).stream_ping.then(|| name.as_str().into());
        let proven_until = self.proven_until(member.name());
        let address = member.address().socket_addr();
        Ok(Some(Peer { name, proven_until, ..peer(address, streams) }))
    }

    /// Returns the time until which the member's last ack proves that it is at its address.
    fn proven_until(&self, name: &str) -> Option<tokio::time::Instant> {
        // The round trip time is cleared when the address changes. Without one, the ack came from
        // the old address.
        self.node.rtt(name)?;
        let age = self.node.last_ack_age(name)?;
        let rest = self.node.config().probe_interval.checked_sub(age)?;
        Some(tokio::time::Instant::now() + rest)
    }

    fn set_seeds(&mut self, seeds: Vec<BTreeSet<SocketAddr>>) {
        let kind = SeedKind::Configured;
        let all = |seeds: &[BTreeSet<_>]| seeds.iter().flatten().copied().collect::<BTreeSet<_>>();
        let (old, new) = (all(&self.reported.seeds), all(&seeds));
        self.reported.seeds = seeds;
        let removed = old.difference(&new).map(|&address| Order::RemoveSeed { address });
        let added = new.difference(&old).map(|&address| Order::AddSeed { address, kind });
        for order in removed.chain(added) {
            self.handle(self.clock.now(), Input::Command(order));
        }
        if !self.shared.lifetime.joined.is_set() {
            let members = self.shared.published.live_others();
            members.iter().for_each(|member| self.note_live_member(member.address()));
        }
    }

    /// Counts this node as joined if it was looking for the member at this address. The member may
    /// have made contact first, and the node then never dials it.
    pub(super) fn note_live_member(&self, address: SocketAddr) {
        let joined = &self.shared.lifetime.joined;
        let is_seed = || self.reported.seeds.iter().any(|seed| seed.contains(&address));
        if !joined.is_set() && (self.remembered.contains(&address) || is_seed()) {
            joined.settle(true);
        }
    }

    /// Passes the members from before the restart to the node, the most promising first.
    pub(super) fn remember(&mut self, members: Vec<(String, Entry)>) {
        self.remembered.truncate(MAX_REMEMBERED);
        self.remembered.shrink_to_fit();
        for (name, Entry { address, .. }) in members.into_iter().take(MAX_REMEMBERED) {
            let order = Order::Remember { name: &name, address };
            self.handle(self.clock.now(), Input::Command(order));
        }
    }
}
