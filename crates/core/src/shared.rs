//! Data that handles, the driver and the tasks of streams share.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};

use mingle_proto::{Config, RequestError, Via};
use mingle_wire::{Checksum, OpenError, StreamError};
use tokio::sync::watch;

use crate::error::SendError;
use crate::history::conflicts::Conflicts;
use crate::history::member::Member;
use crate::history::repetitions::Repetitions;
use crate::history::rest::Rests;
use crate::history::stop::StopReason;
use crate::history::timeline::Timeline;
use crate::host::Clock;
use crate::join::admission::Admission;
use crate::packets::bundles::{BUNDLE_SIZE, Bundle, Bundler, Destination};
use crate::packets::sealer::Sealer;
use crate::packets::sender::PacketSender;
use crate::queues::fanout::Topic;
use crate::refusals::Refusals;
use crate::registry::lookup::Lookup;
use crate::registry::peers::Peers;
use crate::stats::{Stats, Tallies, Tally};
use crate::streams::connector::Connector;
use crate::streams::exchange::Limits;
use crate::streams::lanes::Lanes;
use crate::streams::relay::Relaying;
use crate::streams::routes::{BrokenLink, Connections, Routes};
use crate::sync::{Flag, lock};
use crate::transport::{AnyTransport, ReceiveBuffer, Transport as _};
use crate::user_messages::{Broadcast, Message, PeerState, Pong};

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) published: Published,
    pub(crate) traffic: Traffic,
    pub(crate) admission: Admission,
    pub(crate) lifetime: Lifetime,
    pub(crate) clock: Clock,
}

/// Data that handles read and subscribe to.
#[derive(Debug)]
pub(crate) struct Published {
    /// The node's own name.
    pub(crate) name: String,
    pub(crate) local_addr: SocketAddr,
    pub(crate) receive_buffer: Option<ReceiveBuffer>,
    pub(crate) timeline: Timeline,
    pub(crate) conflicts: Conflicts,
    pub(crate) rests: Rests,
    /// `true` while no member responds to the node.
    pub(crate) isolation: watch::Sender<bool>,
    pub(crate) messages: Topic<Message>,
    pub(crate) broadcasts: Topic<Broadcast>,
    pub(crate) user_states: Topic<PeerState>,
    pub(crate) pongs: Topic<Pong>,
    pub(crate) repetitions: Repetitions,
}

/// Everything that is needed to send and receive packets and streams.
#[derive(Debug)]
pub(crate) struct Traffic {
    pub(crate) sealer: Sealer,
    pub(crate) packets: PacketSender,
    bundler: Bundler,
    pub(crate) connector: Connector,
    pub(crate) lanes: Lanes,
    pub(crate) routes: Routes,
    pub(crate) relaying: Relaying,
    pub(crate) limits: Limits,
    pub(crate) refusals: Refusals,
    pub(crate) tallies: Tallies,
}

/// The seeds of the node, and its progress from the first join to the end.
#[derive(Debug)]
pub(crate) struct Lifetime {
    pub(crate) lookup: Arc<Lookup>,
    pub(crate) seeds: Arc<Peers>,
    /// `true` from the first join that succeeds; `false` if the node stops before that.
    pub(crate) joined: Flag,
    /// Set when the node is asked to stop.
    pub(crate) stop: Flag,
    /// The first reason for a stop.
    pub(crate) reason: OnceLock<StopReason>,
    /// Set when it has stopped.
    pub(crate) stopped: Flag,
    /// The last values of all counters, set when the node stops.
    pub(crate) last_stats: Mutex<Stats>,
}

impl Shared {
    /// Passes a user message to its subscribers. `sender` is the sender's name, if the message has one.
    pub(crate) fn deliver_message(
        &self,
        from: SocketAddr,
        sender: Option<&Arc<str>>,
        via: Via,
        payload: &[u8],
    ) {
        let tallies = &self.traffic.tallies;
        let message = || Message { from, sender: sender.cloned(), via, payload: payload.into() };
        if !self.published.messages.publish(tallies, payload.len(), message) {
            tallies.count(Tally::MessagesUnheard);
        }
    }
}

/// Broken links.
impl Shared {
    pub(crate) fn broken_links(&self) -> Vec<BrokenLink> {
        let table = self.traffic.routes.table.borrow();
        let mut links = Vec::from_iter(table.routes.values().filter_map(|it| it.confirmed.clone()));
        drop(table);
        links.retain(|link| self.published.live_member(&link.member).is_some());
        links
    }

    pub(crate) fn add_links_to(&self, stats: &mut Stats) {
        let links = self.broken_links();
        let count = |is_one: fn(&Connections) -> bool| {
            links.iter().filter(|link| is_one(&link.connections)).count() as u64
        };
        let help = "Live members that this node connects to through a relay.";
        stats.gauge("members_relayed", help, count(|it| it.relay().is_some()));
        let help = "Live members that this node can't connect to, even through a relay.";
        stats.gauge("members_blocked", help, count(|it| *it == Connections::Blocked));
        let help = "Streams that this node is relaying between other members.";
        stats.gauge("relayed_streams_open", help, self.traffic.relaying.open_streams() as u64);
    }
}

impl Published {
    pub(crate) fn new(
        transport: &AnyTransport,
        local: &mingle_proto::Member,
        clock: &Clock,
    ) -> Self {
        Self {
            name: local.name().to_owned(),
            local_addr: transport.local_addr(),
            receive_buffer: transport.receive_buffer(),
            timeline: Timeline::new(
                Member::new(local, clock.system_time(local.since)),
                clock.clone(),
            ),
            conflicts: Conflicts::default(),
            rests: Rests::default(),
            isolation: watch::Sender::new(false),
            messages: Topic::new(),
            broadcasts: Topic::new(),
            user_states: Topic::new(),
            pongs: Topic::new(),
            repetitions: Repetitions::default(),
        }
    }

    /// Returns the local member.
    pub(crate) fn local(&self) -> Arc<Member> {
        let local = self.timeline.member(&self.name);
        local.expect("the local member is there from the start, and never reaped")
    }

    /// Returns the member with this name if it is alive or suspect.
    pub(crate) fn live_member(&self, name: &str) -> Option<Arc<Member>> {
        self.timeline.member(name).filter(|member| member.state.is_live())
    }

    /// Returns the live members except the local one, ordered by name.
    pub(crate) fn live_others(&self) -> Vec<Arc<Member>> {
        let mut members = self.timeline.members();
        members.retain(|member| member.state.is_live() && member.name() != self.name);
        members
    }

    pub(crate) fn close(&self) {
        self.timeline.close();
        self.messages.close();
        self.broadcasts.close();
        self.user_states.close();
        self.pongs.close();
    }
}

impl Traffic {
    pub(crate) fn new(
        sealer: Sealer,
        transport: &Arc<AnyTransport>,
        packet_size: usize,
        config: &Config,
        relays: bool,
    ) -> Self {
        let connector = Connector::new(transport, config.tcp_timeout);
        // A relay would hide the certificate of the dialer.
        let relays = relays && !connector.checks_names;
        Self {
            sealer,
            connector,
            routes: Routes::default(),
            relaying: Relaying::new(relays, config.cidrs_allowed.clone()),
            packets: PacketSender::new(transport, packet_size),
            bundler: Bundler::default(),
            lanes: Lanes::default(),
            limits: Limits::new(),
            refusals: Refusals::default(),
            tallies: Tallies::new(),
        }
    }

    /// Sends a user message in one packet. If the system does not accept it, it counts as lost.
    pub(crate) fn send(&self, to: Destination, payload: &[u8]) -> Result<(), SendError> {
        let overhead = self.sealer.current().envelope.overhead();
        let limit = self.packets.packet_size.saturating_sub(overhead + 1);
        if payload.len() > limit {
            let (length, remedy) = (payload.len(), "send it on a stream");
            return Err(RequestError::TooLong { length, limit, remedy }.into());
        }
        self.send_body(to, |body| mingle_wire::Message::User(payload).encode(body))
    }

    /// Like [`Self::send`], but the message may share its packet with those of concurrent tasks.
    pub(crate) async fn send_bundled(
        &self,
        to: Destination,
        payload: &[u8],
    ) -> Result<(), SendError> {
        let room = BUNDLE_SIZE.saturating_sub(self.sealer.current().envelope.overhead());
        let send = |bundle: &Bundle| {
            // It fails only if the node has stopped, which each sender checks below.
            let _ = self.send_body(bundle.to, |body| body.extend_from_slice(&bundle.body));
        };
        let Some(pending) = self.bundler.add(to, payload, room, send) else {
            return self.send(to, payload);
        };
        tokio::task::yield_now().await;
        drop(pending);
        self.packets.check_running()
    }

    /// Sends the packet that `write` encodes.
    pub(crate) fn send_body(
        &self,
        to: Destination,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), SendError> {
        self.packets.send(&self.sealer, &self.tallies, to, write)
    }

    /// Sends a packet that may arrive twice. If the link loses packets, a stream carries a copy.
    pub(crate) fn send_routed(
        &self,
        to: SocketAddr,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), SendError> {
        self.send_body((to, Checksum::Add), |body| {
            write(body);
            self.routes.copy(to, body);
        })
    }

    /// Counts a stream that was refused, and logs the reason for the operator.
    pub(crate) fn refused_stream(&self, peer: SocketAddr, error: StreamError) {
        match error {
            StreamError::Envelope(reason) => self.tallies.unopened(reason, 1),
            StreamError::RemotePlaintext => self.tallies.unopened(OpenError::NotEncrypted, 1),
            StreamError::RemoteEncrypted => self.tallies.count(Tally::EncryptedUnexpectedly),
            StreamError::Truncated => self.tallies.count(Tally::StreamsBroken),
            StreamError::FrameTooLong | StreamError::MessageTooLong | StreamError::Message(_) => {
                self.tallies.count(Tally::StreamMessagesRefused);
            }
        }
        self.refusals.log_stream(peer, error);
    }
}

impl Lifetime {
    pub(crate) fn new(seeds: Arc<Peers>) -> Self {
        Self {
            lookup: Arc::clone(&seeds.lookup),
            seeds,
            joined: Flag::new(),
            stop: Flag::new(),
            reason: OnceLock::new(),
            stopped: Flag::new(),
            last_stats: Mutex::default(),
        }
    }

    pub(crate) fn request_stop(&self, reason: StopReason) {
        self.reason.get_or_init(|| reason);
        self.stop.settle(true);
    }

    /// Returns the last values of all counters.
    pub(crate) fn last_stats(&self) -> Stats {
        lock(&self.last_stats).clone()
    }
}
