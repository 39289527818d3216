//! The task that owns the node. It passes inputs to the node, and carries out the node's outputs.
//! None of that waits for a peer or a disk.

mod absent;
mod commands;
mod ephemeral;
pub(crate) mod extension;
mod gate;
mod handle;
mod hooks;
pub(crate) mod join_attempts;
mod launch;
mod neighbours;
pub(crate) mod notices;
mod publish;
mod replies;
mod rest;
mod seeds;
mod tunnelled;
mod wakes;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mingle_proto::{
    Answer, Content, Counter, Done, ExchangeEnd, ExchangeId, Input, Instant, Node, Output,
    RequestError, RequestId, Room, SendFailure, Sought,
};
use mingle_wire::messaging::Note;
use mingle_wire::native::{Forget, Replicated};
use mingle_wire::{Checksum, Scratch, memberlist};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::task::{self, AbortHandle};
use tracing::{debug, error, info, trace, warn};

use crate::disk::recorder::Recorder;
use crate::disk::state::{self, StateSaver};
use crate::history::conflicts::NatMember;
use crate::history::event::{Attempt, EventKind};
use crate::history::roll::Entry;
use crate::host::Clock;
use crate::host::runtime::JoinSet;
use crate::join::report::JoinError;
use crate::packets::buffers::{Inbox, Outbox};
use crate::packets::nonces::Nonces;
use crate::shared::Shared;
use crate::stats::{Stats, Tally};
use crate::streams::exchange::{self, Detail, Dial, Finished, Held, Outcome};
use crate::sync::lock;
use crate::transport::{self, AnyStream, AnyTransport, Transport as _};

pub(crate) use commands::{Command, Commands, Task, WeakCommands};
use extension::Extension;
pub(crate) use handle::Handle;
pub(crate) use hooks::Hooks;
use launch::OnEnd;
pub(crate) use launch::{Launch, launch};
use replies::Waiting;
pub(crate) use replies::{Failed, Reply};

const TARGET: &str = "mingle::driver";

struct Driver {
    node: Node,
    extension: Arc<dyn Extension>,
    /// `true` if acks have a payload of the application, which leaves no room for the extension's.
    has_ack_payload: bool,
    /// Callers of `leave`, until the extension lets the node leave.
    goodbyes: Vec<Reply<Vec<Arc<str>>>>,
    recorder: Option<Recorder>,
    /// The addresses of members from before the restart.
    remembered: Vec<SocketAddr>,
    ephemerals: ephemeral::Ephemerals,
    reported: Reported,
    state_saver: Option<StateSaver>,
    state_file: Option<Arc<state::Status>>,
    clock: Clock,
    transport: Arc<AnyTransport>,
    shared: Arc<Shared>,
    hooks: Arc<dyn Hooks>,
    commands: mpsc::Receiver<Box<Command>>,
    packet_size: usize,
    exchanges: BTreeMap<ExchangeId, Slot>,
    steps: JoinSet<Finished>,
    helpers: JoinSet<()>,
    /// Replies that are sent after all outputs, because the node may still close their exchanges.
    replies: Vec<(ExchangeId, Held, Vec<u8>)>,
    /// Failures of outputs, which the node receives after all outputs are done.
    failures: Vec<Failure>,
    requests: BTreeMap<RequestId, Waiting>,
    next_request: u64,
    next_theirs: u64,
    /// Permits of large messages that the node is processing. They delay the next ones.
    open_permits: Vec<OwnedSemaphorePermit>,
    /// Details for callers about the exchange whose end the node is processing.
    detail: Detail,
    user_state: Vec<u8>,
    nonces: Nonces,
    /// The ticket of the last broadcast packet that was sent for the first time.
    newest_ticket: Option<u32>,
}

/// The values that handles and the log have received, to notice changes.
#[derive(Default)]
struct Reported {
    /// The number of failed attempts to reach missing members and seeds.
    attempts: u64,
    /// The number of those attempts that reached a node of another cluster.
    strangers: u64,
    /// The addresses of the failed attempts among the first ones.
    unreachable: BTreeSet<SocketAddr>,
    /// The addresses of each configured seed.
    seeds: Vec<BTreeSet<SocketAddr>>,
    /// The address of another node with this node's name, and whether members know only that node.
    conflicting_node: Option<(SocketAddr, bool)>,
    is_isolated: bool,
    is_starved: bool,
    /// The version of the view whose neighbours the transport has.
    neighbours: Option<u64>,
    /// Members behind NAT.
    behind_nat: Vec<NatMember>,
    rest: Option<mingle_proto::Rest>,
    /// `true` if the node has been told that it must not rest.
    is_rest_prevented: bool,
    /// `true` if the log has the warning about tokio's clock.
    is_clock_paused: bool,
}

/// The stream of an exchange.
enum Slot {
    /// A task is using it.
    Running(AbortHandle),
    /// It waits for the node's decision.
    Held(Held),
}

#[derive(Clone, Copy)]
enum Failure {
    Send { to: SocketAddr, kind: SendFailure },
    Exchange(ExchangeId, ExchangeEnd),
}

/// The most datagrams to process before timers fire.
const DATAGRAMS_AT_ONCE: usize = 256;
/// The most finished tasks of streams to process before anything else has its turn.
const STEPS_AT_ONCE: usize = 256;
/// A delay after which packets may be waiting unnoticed. tokio's timers are up to 2 ms late.
const LATE: Duration = Duration::from_millis(5);
/// The most members from before a restart to look for. It leaves room for configured seeds.
const MAX_REMEMBERED: usize = state::MAX_DIALLED;
/// The most rounds of outputs in a row, each due to failures in the last. The rest waits.
const MAX_ROUNDS: usize = 4;

impl Driver {
    async fn run(
        mut self: Box<Self>,
        hold: Option<watch::Receiver<()>>,
        remembered: Vec<(String, Entry)>,
        on_end: OnEnd,
    ) {
        self.request_neighbours();
        self.recall_departures();
        if let Some(released) = hold {
            self.hold(released).await;
        }
        self.remember(remembered);
        self.drain();
        self.serve().await;
        self.hooks.save().await;
        if let Some(state_saver) = self.state_saver.take() {
            state_saver.stop().await;
        }
        if let Some(recorder) = self.recorder.take() {
            recorder.stop().await;
        }
        *lock(&self.shared.lifetime.last_stats) = self.stats();
        self.helpers.shutdown().await;
        self.steps.shutdown().await;
        debug!(target: TARGET, name = &*self.shared.published.name, "the node has stopped");
        // Close the sockets first. A handle that is sending a packet may still share the transport.
        let mut transport = Arc::clone(&self.transport);
        // Handles must not be able to send commands once they know that the node has stopped.
        drop(self);
        while let Err(shared) = Arc::try_unwrap(transport) {
            transport = shared;
            task::yield_now().await;
        }
        drop(on_end);
    }

    /// Does what is due after any wake-up.
    async fn catch_up(&mut self) {
        self.fire().await;
        self.expire_members();
        self.serve_extension();
        self.report_neighbours();
        if let Some(recorder) = &mut self.recorder {
            recorder.tick();
        }
        if let Some(state_saver) = &mut self.state_saver {
            state_saver.update(&self.node);
        }
        if !self.node.is_taking_view() {
            self.open_permits.clear();
        }
    }

    /// Fires the node's timers. It first processes everything that has arrived, so that no member
    /// is accused although its answer is here.
    async fn fire(&mut self) {
        let now = self.clock.now();
        let Some(due) = self.node.poll_timeout().filter(|&due| due <= now) else { return };
        // Yield, so that tokio polls the sockets and finds packets that arrived while the thread
        // was busy. Timers that expire in the meantime fire next time.
        if now.since(due) >= LATE {
            task::yield_now().await;
        }
        self.take_packets(DATAGRAMS_AT_ONCE);
        self.take_steps();
        // The process may have been paused since `now`, and the packets have told the node so.
        let lag = self.clock.now().since(due);
        self.shared.traffic.tallies.fired(lag);
        let late = self.node.counters().get(Counter::LateWakeups);
        self.handle(now, Input::Timeout);
        if self.node.counters().get(Counter::LateWakeups) > late {
            info!(target: TARGET, ?lag, "this node could not run, because it was paused or overloaded");
            self.record(EventKind::Late { by: lag });
        }
        let is_starved = self.node.is_starved();
        self.shared.traffic.routes.is_starved.store(is_starved, Ordering::Relaxed);
        match (std::mem::replace(&mut self.reported.is_starved, is_starved), is_starved) {
            (false, true) => info!(
                target: TARGET,
                "this node lacks CPU time; check the load of its machine, its CPU limit and swapping"
            ),
            (true, false) => {
                info!(target: TARGET, "this node has enough CPU time again");
                let members = self.shared.published.live_others();
                let degraded = members.iter().filter(|it| it.degraded().is_some());
                degraded.for_each(|member| self.shared.traffic.routes.doubt(member));
            }
            (false, false) | (true, true) => {}
        }
    }

    /// Passes an input to the node, and carries out all outputs.
    fn handle(&mut self, now: Instant, input: Input<'_>) {
        feed(&mut self.node, self.recorder.as_mut(), now, input);
        self.drain();
    }

    /// Processes at most this many datagrams. Returns `true` if more may be waiting.
    fn take_packets(&mut self, most: usize) -> bool {
        Inbox::with(|Inbox { received, scratch }| {
            for _ in 0..most {
                match self.transport.try_recv_from(received) {
                    Ok((length, from)) => self.on_datagram(&received[..length], from, scratch),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                    Err(error) => self.on_receive_error(&error),
                }
            }
            true
        })
    }

    /// Counts an error that is usually an ICMP message about an earlier packet.
    fn on_receive_error(&self, error: &io::Error) {
        debug!(target: TARGET, %error, "receiving a packet failed");
        self.shared.traffic.tallies.count(Tally::ReceiveErrors);
    }

    fn on_datagram(&mut self, datagram: &[u8], from: SocketAddr, scratch: &mut Scratch) {
        let (now, length) = (self.clock.now(), datagram.len());
        trace!(target: TARGET, %from, length, "packet in");
        self.shared.traffic.tallies.count(Tally::DatagramsIn);
        self.shared.traffic.tallies.add(Tally::DatagramBytesIn, length);
        let sealing = self.shared.traffic.sealer.current();
        let Self { node, recorder, hooks, extension, .. } = self;
        let refused = node.counters().refused_in_all();
        let mut departure = None;
        let opened = sealing.envelope.open_packet(datagram, scratch, |body| {
            let is_allowed = || node.config().allows(from.ip());
            if let Some(packet) = Replicated::decode(body).filter(|_| is_allowed()) {
                hooks.on_replica_packet(packet);
            } else if let Some(note) = Note::decode(body).filter(|_| is_allowed()) {
                if note.name == notices::NAME {
                    departure = Some((note.sender.to_owned(), note.message.to_vec()));
                } else {
                    hooks.on_note(note);
                }
            } else {
                let take = |_| extension.take_secrets(node, from, body);
                let blanked = recorder.as_ref().and_then(take);
                let body = blanked.as_deref().unwrap_or(body);
                feed(node, recorder.as_mut(), now, Input::Packet { from, received: now, body });
            }
        });
        match opened {
            Ok(opened) => {
                if let Some(reason) = opened.reason {
                    self.shared.traffic.tallies.unopened(reason, opened.refused);
                }
                let refused = node.counters().refused_in_all() > refused;
                if refused && sealing.envelope.keyring.is_empty() {
                    self.shared.traffic.refusals.log_undecodable(from, datagram);
                }
            }
            Err(reason) => {
                self.shared.traffic.tallies.unopened(reason, 1);
                self.shared.traffic.refusals.log_packet(from, reason, &sealing.envelope, datagram);
            }
        }
        self.drain();
        if let Some((sender, message)) = departure {
            self.on_departure_note(from, &sender, &message);
        }
    }

    /// Reports an attempt of the node to reach a missing member or seed. Failures are normal while
    /// the peer is down. If this node is alone, the operator needs to know, so the first, second,
    /// fourth, ... failure is logged as a warning.
    fn on_reconnect(&mut self, to: SocketAddr, sought: Sought, result: Result<Done, RequestError>) {
        let detail = self.detail.clone();
        let error = match result {
            Ok(done) => {
                let members = if let Done::Joined { members } = done { members } else { 0 };
                info!(target: TARGET, %to, sought = sought.as_str(), members, "reached a missing member or seed");
                self.record(EventKind::Reconnect(Box::new(Attempt { to, sought, error: None })));
                return self.shared.lifetime.joined.settle(true);
            }
            Err(error) => JoinError::from(Failed { error, detail }),
        };
        let attempt = Attempt { to, sought, error: Some(error.cut_off()) };
        self.record(EventKind::Reconnect(Box::new(attempt)));
        let sought = sought.as_str();
        self.reported.attempts += 1;
        if self.contacts_seeds() {
            self.reported.unreachable.insert(to);
        }
        let alone = self.node.live_count() <= 1;
        if let JoinError::Stranger { .. } = error {
            self.reported.strangers += 1;
            if self.reported.strangers.is_power_of_two() {
                warn!(target: TARGET, %to, sought, %error, "another cluster uses the address of a missing member");
            }
        } else if alone && self.reported.attempts.is_power_of_two() {
            let attempt = self.reported.attempts;
            warn!(target: TARGET, attempt, %to, sought, %error, "no member could be joined yet; still trying");
        } else {
            debug!(target: TARGET, %to, sought, %error, "a missing member or seed did not respond");
        }
    }

    fn record(&self, kind: EventKind) {
        publish::record(&self.shared, self.clock.system_time(self.clock.now()), kind);
    }

    fn on_accepted(&mut self, accepted: io::Result<(AnyStream, SocketAddr)>) {
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                debug!(target: TARGET, %error, "accepting a stream failed");
                return self.shared.traffic.tallies.count(Tally::AcceptErrors);
            }
        };
        self.shared.traffic.tallies.count(Tally::StreamsAccepted);
        self.next_theirs += 1;
        let exchange = ExchangeId::Theirs(self.next_theirs);
        let (entry, crowded_out) = self.shared.traffic.limits.theirs.enter(self.next_theirs, from);
        if let Some(number) = crowded_out {
            self.shared.traffic.tallies.count(Tally::StreamsCrowdedOut);
            if let Some(Slot::Running(task)) = self.exchanges.remove(&ExchangeId::Theirs(number)) {
                task.abort();
            }
        }
        let within = self.node.config().tcp_timeout;
        let (shared, hooks) = (Arc::clone(&self.shared), Arc::clone(&self.hooks));
        let serve = move |open, body| hooks.serve(open, body, within);
        self.run_step(exchange, exchange::accept(stream, from, shared, entry, within, serve));
    }

    /// Starts a task that takes an exchange to its next message or its end.
    fn run_step(
        &mut self,
        exchange: ExchangeId,
        step: impl Future<Output = Outcome> + Send + 'static,
    ) {
        let step = async move { Finished { exchange, outcome: step.await } };
        let task = self.steps.spawn(step);
        self.exchanges.insert(exchange, Slot::Running(task));
    }

    fn take_steps(&mut self) {
        for _ in 0..STEPS_AT_ONCE {
            let Some(finished) = self.steps.try_join_next() else { return };
            self.on_step(finished);
        }
    }

    fn on_step(&mut self, finished: Result<Finished, task::JoinError>) {
        let Finished { exchange, outcome } = match finished {
            Ok(finished) => finished,
            Err(failed) if failed.is_panic() => return self.on_panic(&failed),
            Err(_aborted) => return,
        };
        let now = self.clock.now();
        // Without a slot, the node has closed the exchange and does not need the result.
        let Some(Slot::Running(_)) = self.exchanges.remove(&exchange) else { return };
        match outcome {
            Outcome::Message { mut open, body } => {
                self.open_permits.extend(open.permit.take());
                let (from, body) = (open.peer, &*body);
                self.exchanges.insert(exchange, Slot::Held(open));
                let input = match exchange {
                    ExchangeId::Theirs(_) => Input::Exchange { exchange, from, body },
                    ExchangeId::Ours(_) => Input::ExchangeMessage { exchange, body },
                };
                self.handle(now, input);
            }
            Outcome::Ended(end, detail) => {
                let input = match (end, &detail) {
                    (ExchangeEnd::Unreachable, Detail::Io(io::ErrorKind::ConnectionRefused))
                        if self.transport.refuses_only_if_closed() =>
                    {
                        Input::ConnectionRefused { exchange }
                    }
                    // On a local network, the system reports a machine that ARP cannot find.
                    (_, Detail::Io(io::ErrorKind::HostUnreachable) | Detail::NotConnected)
                        if self.transport.connects_to_paused() =>
                    {
                        Input::ConnectionUnanswered { exchange, end }
                    }
                    _ => Input::ExchangeEnded { exchange, end },
                };
                self.detail = detail;
                self.handle(now, input);
                self.detail = Detail::None;
            }
        }
    }

    /// Ends the exchange of a task that panicked, which is a bug. The node continues.
    fn on_panic(&mut self, failed: &task::JoinError) {
        error!(target: TARGET, %failed, "a stream's task panicked");
        let of_task = |slot: &Slot| match slot {
            Slot::Running(task) => task.id() == failed.id(),
            Slot::Held(_) => false,
        };
        let found = self.exchanges.iter().find(|(_, slot)| of_task(slot));
        if let Some((&exchange, _)) = found {
            self.exchanges.remove(&exchange);
            let end = ExchangeEnd::Broken;
            self.handle(self.clock.now(), Input::ExchangeEnded { exchange, end });
        }
    }

    /// Warns the operator of each new member behind NAT.
    fn report_behind_nat(&mut self) {
        let now = self.node.behind_nat().map(|(member, from)| NatMember {
            name: member.name().to_owned(),
            stated: member.address().socket_addr(),
            from,
        });
        let now: Vec<_> = now.collect();
        if now == self.reported.behind_nat {
            return;
        }
        // A member is listed only after a failed probe, so forged packets can't fill the log.
        let is_listed =
            |name: &str| self.reported.behind_nat.iter().any(|member| member.name == name);
        for member in now.iter().filter(|member| !is_listed(&member.name)) {
            warn!(target: TARGET, "{member}");
        }
        self.shared.published.conflicts.set_behind_nat(now.clone());
        self.reported.behind_nat = now;
    }

    /// Carries out all outputs of the node, and reports immediate failures to it.
    fn drain(&mut self) {
        let conflicting_node = self.node.name_conflict().map(|at| (at, self.node.has_lost_name()));
        if conflicting_node != self.reported.conflicting_node {
            self.reported.conflicting_node = conflicting_node;
            self.shared.published.conflicts.set_conflicting_node(conflicting_node);
        }
        for (name, at) in self.node.stopped_clones() {
            self.shared.published.conflicts.end(name, at);
        }
        // This comes before the events, so that their readers know why a member is suspected.
        if self.node.is_isolated() != self.reported.is_isolated {
            self.reported.is_isolated = self.node.is_isolated();
            self.shared.published.isolation.send_replace(self.reported.is_isolated);
        }
        self.report_behind_nat();
        self.apply_rest_guards();
        self.report_rest();
        for _ in 0..MAX_ROUNDS {
            Outbox::with(|outbox| self.drain_outputs(outbox));
            self.send_replies();
            if self.failures.is_empty() {
                return;
            }
            let now = self.clock.now();
            for failure in std::mem::take(&mut self.failures) {
                let input = match failure {
                    Failure::Send { to, kind } => Input::SendFailed { to, kind },
                    Failure::Exchange(exchange, end) => Input::ExchangeEnded { exchange, end },
                };
                feed(&mut self.node, self.recorder.as_mut(), now, input);
            }
        }
    }

    fn drain_outputs(&mut self, outbox: &mut Outbox) {
        loop {
            let overhead = self.shared.traffic.sealer.current().envelope.overhead();
            let room = Room::of_packet(self.packet_size.saturating_sub(overhead));
            let output = self.node.poll_output(room, &mut outbox.body);
            if let Some(recorder) = &mut self.recorder {
                match &output {
                    Some(output) => recorder.output(room, output, &outbox.body),
                    None => recorder.drained(room),
                }
            }
            let Some(output) = output else { return };
            match output {
                Output::Packet { to, checksum, left: _ } => self.send_packet(to, checksum, outbox),
                Output::Dial { exchange, to, deadline, answer, content } => {
                    self.add_user_state(content, &mut outbox.body);
                    let message = std::mem::take(&mut outbox.body);
                    self.dial(exchange, to, deadline, answer, content, message);
                }
                Output::Reply { exchange, content } => {
                    self.add_user_state(content, &mut outbox.body);
                    self.reply(exchange, content, std::mem::take(&mut outbox.body));
                }
                Output::Close { exchange } => self.close(exchange),
                Output::Event(event) => self.on_event(event),
            }
        }
    }

    /// Adds the application's state to a push/pull, or else the extension's.
    fn add_user_state(&mut self, content: Content, body: &mut Vec<u8>) {
        let Content::PushPull { .. } = content else { return };
        if !self.user_state.is_empty() {
            memberlist::append_user_state(body, &self.user_state);
        } else if let Some(state) = self.extension.state(&self.node) {
            memberlist::append_user_state(body, &state);
        }
    }

    fn send_packet(&mut self, to: SocketAddr, checksum: Checksum, outbox: &mut Outbox) {
        if self.hooks.has_waiting_publications() {
            Node::withhold_receipt(&mut outbox.body);
        }
        self.copy_to_tunnel(to, &outbox.body);
        let sealing = self.shared.traffic.sealer.current();
        let nonce = sealing.nonce(|nonce| self.nonces.fill(nonce));
        let packet = outbox.seal(&sealing.envelope, checksum, &nonce);
        let sent = self.transport.try_send_to(packet, to);
        if let Err(error) = self.shared.traffic.tallies.sent(sent, packet.len(), to) {
            self.failures.push(Failure::Send { to, kind: transport::failure_of(&error) });
        }
    }

    fn dial(
        &mut self,
        exchange: ExchangeId,
        to: SocketAddr,
        deadline: Instant,
        answer: Answer,
        content: Content,
        message: Vec<u8>,
    ) {
        let Ok(slot) = Arc::clone(&self.shared.traffic.limits.ours).try_acquire_owned() else {
            self.shared.traffic.tallies.count(Tally::DialsRefused);
            return self.failures.push(Failure::Exchange(exchange, ExchangeEnd::NoRoom));
        };
        let within = self.clock.until(deadline);
        let dial = Dial { to, message, answer, content, within, slot };
        let (transport, shared) = (Arc::clone(&self.transport), Arc::clone(&self.shared));
        self.run_step(exchange, exchange::dial(transport, shared, dial));
    }

    fn reply(&mut self, exchange: ExchangeId, content: Content, message: Vec<u8>) {
        match self.exchanges.remove(&exchange) {
            Some(Slot::Held(open)) => {
                open.record_content(content);
                self.replies.push((exchange, open, message));
            }
            Some(Slot::Running(_)) => debug_assert!(false, "{exchange:?} has no message to answer"),
            None => {}
        }
    }

    fn close(&mut self, exchange: ExchangeId) {
        let within = self.node.config().tcp_timeout;
        if let Some(place) = self.replies.iter().position(|(reply, ..)| *reply == exchange) {
            let (exchange, open, message) = self.replies.swap_remove(place);
            let step = exchange::reply_and_close(open, message, within);
            // The task gets no slot, because the node does not need its result.
            self.steps.spawn(async move { Finished { exchange, outcome: step.await } });
        }
        if let Some(Slot::Running(task)) = self.exchanges.remove(&exchange) {
            task.abort();
        }
    }

    /// Sends the replies on exchanges that stay open, and waits for their next messages.
    fn send_replies(&mut self) {
        let within = self.node.config().tcp_timeout;
        for (exchange, open, message) in std::mem::take(&mut self.replies) {
            self.run_step(exchange, exchange::reply(open, message, within));
        }
    }

    fn on_event(&mut self, event: mingle_proto::Event) {
        use mingle_proto::{Change, Event};
        match event {
            Event::Completed { request, result } => {
                if let Ok(Done::Joined { .. }) = result {
                    self.shared.lifetime.joined.settle(true);
                }
                if let Some(waiting) = self.requests.remove(&request) {
                    waiting.complete(result, self.detail.clone(), self.node.receivers(request));
                }
            }
            Event::Reconnect { to, sought, result } => self.on_reconnect(to, sought, result),
            event => {
                if let Event::Broadcast { origin, payload, .. } = &event
                    && let Some(forget) = Forget::of_broadcast(payload)
                {
                    return self.on_forgotten(origin, &forget);
                }
                self.extension.on_event(&self.node, &event);
                self.ephemerals.on_event(&event, &self.node, &self.clock);
                let machines = (&self.node, &*self.extension);
                let found = match &event {
                    Event::Member { change: Change::Joined, member, .. }
                        if member.name() != self.shared.published.name =>
                    {
                        Some(member.address().socket_addr())
                    }
                    _ => None,
                };
                let is_lasting =
                    matches!(event, Event::Member { change: Change::Joined | Change::Left, .. });
                publish::publish(&self.shared, &*self.hooks, machines, event, &self.clock);
                if let Some(state_saver) = self.state_saver.as_ref().filter(|_| is_lasting) {
                    state_saver.save_soon();
                }
                found.into_iter().for_each(|address| self.note_live_member(address));
            }
        }
    }

    fn stats(&self) -> Stats {
        let mut stats = Stats::default();
        stats.add_node(&self.node, &self.reported.seeds);
        self.ephemerals.add_to(&mut stats, &self.node);
        stats.add_driver(&self.shared.traffic.tallies);
        self.shared.traffic.sealer.add_to(&mut stats);
        self.extension.add_to(&mut stats);
        self.shared.add_links_to(&mut stats);
        stats.gauge(
            "exchanges_open",
            "Open streams of exchanges.",
            self.exchanges.len().try_into().unwrap_or(u64::MAX),
        );
        let help = "Streams rejected because their dialers use another transport, or have no valid \
             certificate or token.";
        stats.counter(
            "streams_refused",
            help,
            self.transport.streams_refused().unwrap_or_default(),
        );
        let help =
            "Requests to a registry of seeds that failed, timed out or returned an invalid list.";
        stats.counter("registry_failures", help, self.shared.lifetime.seeds.registry_failures());
        if let Some(state) = &self.state_file {
            state.add_to(&mut stats);
        }
        stats
    }
}

/// Passes an input to the node. Every input goes through here, and is recorded first, so that a
/// recording also has the input that caused a panic.
fn feed(node: &mut Node, recorder: Option<&mut Recorder>, now: Instant, input: Input<'_>) {
    if let Some(recorder) = recorder {
        recorder.input(node, now, &input);
    }
    node.handle(now, input);
}
