//! A cluster in one process: hosts, a network, one random generator, and simulated time that jumps
//! to the next event. It needs neither an async runtime nor threads.

pub(crate) mod agreement;
mod clock;
mod corruption;
pub mod guest;
mod guests;
mod host;
mod mail;
mod queue;
mod sending;
mod streams;
mod transcript;
mod unchecked;
mod watch;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use hashbrown::HashMap;
use mingle_proto::{
    Activity, Command, Config, ConfigError, Done, Event, ExchangeEnd, ExchangeId, Input, Instant,
    Local, Member, Node, Recipient, Reconnects, RequestError, RequestId, Room, SeedKind,
};
use mingle_wire::{Delegate, Incarnation, Mark, Versions};

pub(crate) use host::{Condition, Host};
pub(crate) use transcript::Transcript;
pub(crate) use unchecked::{converged, observed};
pub(crate) use watch::Watch;

use crate::base::rng::Rng;
use crate::network::Network;
use crate::observers::{Observer as _, Stop};
use corruption::Seal;
use mail::{Bag, Content, Mail};
use queue::{Happening, Queue};
use sending::Sending;
use streams::{End, Streams};

/// Number of seeds. All nodes join the first few nodes, as operators usually configure it.
pub(crate) const SEEDS: u32 = 3;

/// The nodes, the network between them, and everything in transit.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now: Instant,
    pub(crate) hosts: Vec<Host>,
    pub(crate) network: Network,
    pub(crate) rng: Rng,
    pub(crate) watch: Watch,
    pub(crate) transcript: Transcript,
    config: Config,
    /// The same settings with the rules of Go memberlist.
    memberlist: Config,
    room: usize,
    book: HashMap<SocketAddr, u32, foldhash::quality::FixedState>,
    queue: Queue,
    bag: Bag,
    streams: Streams,
    seal: Seal,
    /// Number of inputs that all nodes have handled.
    pub(crate) inputs: u64,
    next_address: u32,
    buffer: Vec<u8>,
}

/// The port of all nodes.
const PORT: u16 = 7946;
/// Delay after which a failed join is retried, as in the agent.
pub(crate) const JOIN_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Number of packets that a driver handles before it checks its timers, as in the real driver.
const PACKETS_AT_ONCE: u32 = 256;

/// The settings for starting a process.
#[derive(Clone, Debug)]
pub(crate) struct Launch {
    /// The first incarnation.
    pub(crate) incarnation: Incarnation,
    /// `true` to use an address that no node has had before.
    pub(crate) elsewhere: bool,
    /// The nodes to join.
    pub(crate) seeds: Vec<u32>,
}

impl World {
    pub(crate) fn new(config: Config, room: usize, network: Network, seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        Self {
            now: Instant::ORIGIN,
            hosts: Vec::new(),
            network,
            watch: Watch::default(),
            transcript: Transcript::default(),
            memberlist: config.clone().with_memberlist_rules(),
            config,
            room,
            book: HashMap::with_hasher(foldhash::quality::FixedState::with_seed(0)),
            queue: Queue::new(),
            bag: Bag::default(),
            streams: Streams::default(),
            seal: Seal::new(rng.next()),
            inputs: 0,
            next_address: 0,
            buffer: Vec::new(),
            rng,
        }
    }

    /// Makes these machines run Go memberlist from now on: its rules, and its version bytes.
    pub(crate) fn use_memberlist(&mut self, hosts: &[u32]) {
        for &host in hosts {
            self.host_mut(host).is_memberlist = true;
        }
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Adds machines without processes.
    pub(crate) fn add_hosts(&mut self, count: u32) {
        for _ in 0..count {
            let number = self.hosts.len();
            let address = self.new_address();
            self.hosts.push(Host::new(format!("n{number}"), address));
            self.book.insert(address, u32_of(number));
        }
    }

    fn new_address(&mut self) -> SocketAddr {
        self.next_address += 1;
        let ip = Ipv4Addr::from(0x0a00_0000 + self.next_address);
        SocketAddr::new(ip.into(), PORT)
    }

    /// Starts all stopped processes. They know each other, and the first few nodes are the seeds.
    pub(crate) fn start_converged(&mut self, seeds: u32) -> Result<(), ConfigError> {
        let down: Vec<u32> = self.all().filter(|&host| !self.host(host).is_up()).collect();
        let members: Vec<Member> = down
            .iter()
            .map(|&host| {
                Ok(Node::new(self.config_of(host).clone(), self.local(host), 0, self.now)?.local())
            })
            .collect::<Result<_, ConfigError>>()?;
        for &host in &down {
            let seed = self.rng.next();
            let (config, local) = (self.config_of(host).clone(), self.local(host));
            let node =
                Node::among(config, local, seed, self.host(host).clock.read(self.now), &members)?;
            self.run_process(host, node);
            let others = (0..seeds.min(u32_of(self.hosts.len()))).filter(|&seed| seed != host);
            self.host_mut(host).seeds = others.collect();
            if self.config_of(host).rules.reconnects == Reconnects::BuiltIn {
                self.configure_seeds(host);
            }
        }
        Ok(())
    }

    /// Starts a process on a machine that has none.
    pub(crate) fn start(&mut self, host: u32, launch: Launch) -> Result<(), ConfigError> {
        assert!(!self.host(host).is_up(), "a host runs at most one process");
        if launch.elsewhere {
            let address = self.new_address();
            let before = self.host(host).address;
            self.book.remove(&before);
            self.book.insert(address, host);
            self.host_mut(host).address = address;
        }
        let seed = self.rng.next();
        let here = self.host_mut(host);
        here.saved = launch.incarnation;
        here.seeds = launch.seeds;
        here.seeds.retain(|&seed| seed != host);
        let now = self.host(host).clock.read(self.now);
        let node = Node::new(self.config_of(host).clone(), self.local(host), seed, now)?;
        self.run_process(host, node);
        match self.config_of(host).rules.reconnects {
            Reconnects::BuiltIn => self.configure_seeds(host),
            Reconnects::LeftToUsers if self.host(host).seeds.is_empty() => {}
            Reconnects::LeftToUsers => self.mail(host, self.now, Content::Join),
        }
        Ok(())
    }

    /// Passes the configured seeds to a node.
    fn configure_seeds(&mut self, host: u32) {
        for seed in self.host(host).seeds.clone() {
            let address = self.host(seed).address;
            let command = Command::AddSeed { address, kind: SeedKind::Configured };
            self.input(host, Input::Command(command));
        }
        self.plan_wake(host);
    }

    /// Replaces the seeds of a process.
    pub(crate) fn set_seeds(&mut self, host: u32, mut seeds: Vec<u32>) {
        seeds.retain(|&seed| seed != host);
        let before = std::mem::replace(&mut self.host_mut(host).seeds, seeds);
        self.host_mut(host).turn = 0;
        if self.config_of(host).rules.reconnects == Reconnects::LeftToUsers {
            return;
        }
        for seed in before {
            if self.host(host).seeds.contains(&seed) {
                continue;
            }
            let address = self.host(seed).address;
            self.input(host, Input::Command(Command::RemoveSeed { address }));
        }
        self.configure_seeds(host);
    }

    fn config_of(&self, host: u32) -> &Config {
        if self.host(host).is_memberlist { &self.memberlist } else { &self.config }
    }

    fn local(&self, host: u32) -> Local {
        let host = self.host(host);
        let mark = if host.is_memberlist { Mark::Plain } else { Mark::Mingle };
        Local {
            versions: Versions::current(Delegate::SERF, mark),
            meta: host.meta.clone(),
            incarnation: host.saved,
            ..Local::new(host.name.clone(), host.address.into())
        }
    }

    fn run_process(&mut self, host: u32, node: Node) {
        let now = self.now;
        let here = self.host_mut(host);
        here.begin_life(now);
        let shown = here.clock.read(now);
        self.watch.started(now, host, shown, &node);
        self.host_mut(host).node = Some(node);
        self.drain(host);
        if self.network.has_persistent_streams() {
            self.input(host, Input::Command(Command::KeepNeighbours));
        }
        self.plan_wake(host);
    }

    /// Stops a process without a goodbye. A crashed machine does not even refuse streams.
    pub(crate) fn stop(&mut self, host: u32, how: Stop) {
        let here = self.host_mut(host);
        if !here.is_up() {
            return;
        }
        here.guest = None;
        if let Some(node) = here.node.take() {
            here.saved = here.saved.max(node.local().incarnation);
        }
        here.refuses = how != Stop::MachineCrashed;
        here.outbox.clear();
        here.inbox_bytes = 0;
        let waiting: Vec<Mail> = here.inbox.drain(..).collect();
        for mail in waiting {
            self.discard(mail);
        }
        for stream in self.streams.of(host) {
            self.break_stream(host, stream);
        }
        self.watch.stopped(self.now, host, how);
    }

    /// Advances the world to `end`.
    pub(crate) fn run_until(&mut self, end: Instant) {
        while let Some((at, what)) = self.queue.pop(end) {
            self.now = self.now.max(at);
            match what {
                Happening::Wake(host) => self.on_wake(host, at),
                Happening::Arrival(place) => {
                    let mail = self.bag.take(place);
                    self.on_arrival(mail);
                }
            }
            if self.watch.wants_to_stop() {
                return;
            }
        }
        self.now = self.now.max(end);
    }

    /// Sends a command to a node. Returns the request number, which the completion event repeats.
    pub(crate) fn command<'c>(
        &mut self,
        host: u32,
        command: impl FnOnce(RequestId) -> Command<'c>,
    ) -> Option<RequestId> {
        if !self.host(host).is_up() {
            return None;
        }
        let request = self.next_request(host);
        self.send_command(host, request, command(request));
        Some(request)
    }

    fn next_request(&mut self, host: u32) -> RequestId {
        let here = self.host_mut(host);
        here.next_request += 1;
        RequestId(here.next_request)
    }

    /// Sends a command, and reschedules the wake-up, because it may have set an earlier timer.
    fn send_command(&mut self, host: u32, request: RequestId, command: Command<'_>) {
        self.watch.asked(self.now, host, request, &command);
        self.input(host, Input::Command(command));
        self.plan_wake(host);
    }

    /// Makes a node join the one that is at the address of `with` now.
    pub(crate) fn join(&mut self, host: u32, with: u32) {
        let to = self.host(with).address;
        self.command(host, |request| Command::Join { request, to });
    }

    /// Delivers a forged packet.
    pub(crate) fn forge(&mut self, host: u32, from: SocketAddr, body: &[u8]) {
        self.transcript.add_bytes(body);
        let body = self.bag.copy(body);
        self.mail(host, self.now, Content::Packet { from, body });
    }

    /// Changes the impairments of a process.
    pub(crate) fn set_condition(&mut self, host: u32, change: impl FnOnce(&mut Condition)) {
        change(&mut self.host_mut(host).condition);
        if self.host(host).is_up() && !self.host(host).condition.is_mute() {
            self.host_mut(host).stuck.clear();
            self.send_waiting(host);
        }
        self.plan_wake(host);
    }

    pub(crate) fn set_clock(&mut self, host: u32, change: impl FnOnce(&mut clock::Clock, Instant)) {
        let now = self.now;
        change(&mut self.host_mut(host).clock, now);
        self.plan_wake(host);
        for stream in self.streams.of(host) {
            if self.streams.get(stream).is_some_and(|open| open.dialer.host == host) {
                self.plan_to_give_up(stream);
            }
        }
    }

    pub(crate) fn host(&self, host: u32) -> &Host {
        &self.hosts[host as usize]
    }

    fn host_mut(&mut self, host: u32) -> &mut Host {
        &mut self.hosts[host as usize]
    }

    /// Returns the numbers of all hosts.
    pub(crate) fn all(&self) -> std::ops::Range<u32> {
        0..u32_of(self.hosts.len())
    }

    pub(crate) fn set_meta(&mut self, host: u32, meta: &[u8]) {
        meta.clone_into(&mut self.host_mut(host).meta);
        self.command(host, |request| Command::SetMeta { request, meta });
    }

    /// Sends a user message of `bytes` bytes to a member.
    pub(crate) fn send(&mut self, host: u32, to: u32, bytes: usize, stream: bool) {
        let name = self.host(to).name.clone();
        let payload = &vec![0x6d; bytes];
        if !stream {
            return self.send_past_node(host, &name, payload);
        }
        let to = Recipient::Member(&name);
        self.command(host, |request| Command::SendStream { request, to, payload });
    }

    /// Broadcasts `bytes` bytes, beginning with the request number, which makes the message unique.
    pub(crate) fn broadcast(&mut self, host: u32, bytes: usize) {
        if !self.host(host).is_up() {
            return;
        }
        let request = self.next_request(host);
        let mut payload = request.0.to_be_bytes().to_vec();
        payload.resize(bytes.max(payload.len()), 0x6d);
        self.send_command(host, request, Command::Broadcast { request, payload: &payload });
    }

    fn mail(&mut self, to: u32, at: Instant, what: Content) {
        let life = match what {
            Content::Packet { .. } => None,
            _ => Some(self.host(to).life),
        };
        let place = self.bag.put(Mail { to, life, what });
        self.queue.push(at, Happening::Arrival(place));
    }

    fn on_arrival(&mut self, mail: Mail) {
        let host = &mut self.hosts[mail.to as usize];
        if !host.is_up() || mail.life.is_some_and(|life| life != host.life) {
            return self.discard(mail);
        }
        if host.inbox.is_empty() && host.accepts_at_once(self.now) {
            return self.deliver(mail);
        }
        let bytes = mail.bytes();
        if bytes > 0 && host.inbox_bytes + bytes > host::SOCKET_BUFFER {
            self.network.traffic.packets_overflowed += 1;
            return self.discard(mail);
        }
        host.inbox_bytes += bytes;
        let to = mail.to;
        host.inbox.push_back(mail);
        self.plan_wake(to);
    }

    /// Discards mail that no process can receive.
    fn discard(&mut self, mail: Mail) {
        match mail.what {
            Content::Packet { body, .. } => {
                self.network.traffic.packets_undeliverable += 1;
                self.bag.give_back(body);
            }
            Content::Opened { stream, body, .. } => {
                self.bag.give_back(body);
                self.refuse_stream(mail.to, stream);
            }
            Content::Answered { body, .. } => self.bag.give_back(body),
            Content::Ended { .. } | Content::Join | Content::Exit => {}
        }
    }

    fn on_wake(&mut self, host: u32, at: Instant) {
        let here = self.host_mut(host);
        if here.wake != Some(at) {
            return;
        }
        here.wake = None;
        if !here.is_up() || here.condition.frozen {
            return;
        }
        self.serve(host);
        self.plan_wake(host);
    }

    /// Handles a wake-up as the driver does: first the waiting packets, then the timers.
    fn serve(&mut self, host: u32) {
        for _ in 0..PACKETS_AT_ONCE {
            let now = self.now;
            let here = self.host_mut(host);
            if here.busy_until > now {
                return;
            }
            if here.condition.is_mute() {
                break;
            }
            let Some(mail) = here.inbox.pop_front() else { break };
            here.inbox_bytes -= mail.bytes();
            here.busy_until = now + here.condition.cost;
            self.deliver(mail);
            if !self.host(host).is_up() {
                return;
            }
        }
        if self.host(host).due().is_none_or(|due| due > self.now) {
            return;
        }
        if self.host(host).condition.stalled && self.host(host).guest.is_none() {
            self.run_unblocked_threads(host);
        } else {
            self.input(host, Input::Timeout);
        }
    }

    /// Runs the timers of a stalled process. Each thread continues until it is about to send.
    fn run_unblocked_threads(&mut self, host: u32) {
        for activity in Activity::ALL {
            let waiting = self.host(host).outbox.len();
            let here = &mut self.hosts[host as usize];
            let Some(node) = here.node.as_mut().filter(|_| !here.stuck.contains(&activity)) else {
                continue;
            };
            node.handle_timeout_of(here.clock.read(self.now), activity);
            self.drain(host);
            let is_stuck = self.host(host).outbox.len() > waiting;
            // Every suspicion and every ping for another node has its own thread, so none blocks
            // the next.
            if is_stuck && !matches!(activity, Activity::Suspecting | Activity::Upkeep) {
                self.host_mut(host).stuck.push(activity);
            }
        }
    }

    /// Schedules the next time at which the host has something to do.
    fn plan_wake(&mut self, host: u32) {
        let now = self.now;
        let here = &mut self.hosts[host as usize];
        if !here.is_up() || here.condition.frozen {
            return;
        }
        let due = here.due();
        let waiting = !here.inbox.is_empty() && !here.condition.is_mute();
        let next = due.into_iter().chain(waiting.then_some(now)).min();
        let Some(next) = next.map(|next| next.max(here.busy_until).max(now)) else { return };
        if here.wake.is_none_or(|wake| wake > next) {
            here.wake = Some(next);
            self.queue.push(next, Happening::Wake(host));
        }
    }

    fn deliver(&mut self, mail: Mail) {
        let Mail { to, what, .. } = mail;
        match what {
            Content::Packet { from, body } => {
                let received = self.host(to).clock.read(self.now);
                // The body was added to the transcript when the packet was sent.
                self.transcript.add(u64::from(to) << 32 | u64::from(from.port()));
                self.input(to, Input::Packet { from, received, body: &body });
                self.bag.give_back(body);
            }
            Content::Opened { stream, from, body } => {
                let here = self.host_mut(to);
                let exchange = ExchangeId::Theirs(here.next_theirs);
                here.next_theirs += 1;
                let life = here.life;
                self.streams.accept(stream, End { host: to, life, exchange });
                self.transcript.add_bytes(&body);
                self.input(to, Input::Exchange { exchange, from, body: &body });
                self.bag.give_back(body);
            }
            Content::Answered { stream, exchange, body } => {
                if self.streams.close(stream).is_some() {
                    self.transcript.add_bytes(&body);
                    self.input(to, Input::ExchangeMessage { exchange, body: &body });
                }
                self.bag.give_back(body);
            }
            Content::Ended { stream, exchange, end } => {
                // If the clock has changed, this timeout is obsolete and another one is scheduled.
                let is_early = end == ExchangeEnd::TimedOut && {
                    let shown = self.host(to).clock.read(self.now);
                    self.streams.get(stream).is_some_and(|open| open.deadline > shown)
                };
                if !is_early && let Some(closed) = self.streams.close(stream) {
                    let is_unanswered = closed.connects.is_none_or(|at| at > self.now);
                    if end != ExchangeEnd::Closed {
                        self.network.traffic.streams_failed += 1;
                    }
                    // Here streams fail to open only because the machine refuses them.
                    self.input(
                        to,
                        match end {
                            ExchangeEnd::Unreachable => Input::ConnectionRefused { exchange },
                            ExchangeEnd::TimedOut if is_unanswered => {
                                Input::ConnectionUnanswered { exchange, end }
                            }
                            _ => Input::ExchangeEnded { exchange, end },
                        },
                    );
                }
            }
            Content::Join => self.try_join(to),
            Content::Exit => self.stop(to, Stop::Left),
        }
        self.plan_wake(to);
    }

    /// Joins the next seed. After all seeds have failed, it starts again later, as users of
    /// memberlist do.
    fn try_join(&mut self, host: u32) {
        let here = self.host_mut(host);
        if let Some(&seed) = here.seeds.get(here.turn) {
            here.turn += 1;
            let request = self.next_request(host);
            self.host_mut(host).joining = Some(request);
            let to = self.host(seed).address;
            self.send_command(host, request, Command::Join { request, to });
        } else if !here.joined {
            here.turn = 0;
            self.mail(host, self.now + JOIN_RETRY_DELAY, Content::Join);
        }
    }

    /// Passes an input to a node, and performs all outputs.
    fn input(&mut self, host: u32, input: Input<'_>) {
        let here = &mut self.hosts[host as usize];
        let Some(node) = here.node.as_mut() else { return self.input_to_guest(host, &input) };
        let now = here.clock.read(self.now);
        self.inputs += 1;
        self.transcript.add(self.now.as_nanos());
        self.transcript.add(u64::from(host));
        self.watch.before(self.now, host, &input);
        node.handle(now, input);
        self.drain(host);
        if let Some(node) = &self.hosts[host as usize].node {
            self.watch.handled(self.now, host, now, node);
        }
    }

    fn drain(&mut self, host: u32) {
        let room = Room::of_packet(self.room);
        let mut buffer = std::mem::take(&mut self.buffer);
        while let Some(node) = &mut self.hosts[host as usize].node {
            let Some(output) = node.poll_output(room, &mut buffer) else { break };
            self.perform(host, output, &mut buffer);
        }
        self.buffer = buffer;
    }

    fn on_event(&mut self, host: u32, event: &Event) {
        let shown = self.host(host).clock.read(self.now);
        self.watch.event(self.now, host, shown, event);
        let Event::Completed { request, result } = event else { return };
        // The process exits even if no peer has confirmed that it leaves.
        if let Ok(Done::Left { .. }) | Err(RequestError::LeaveUnconfirmed { .. }) = result {
            self.mail(host, self.now, Content::Exit);
        }
        let here = self.host_mut(host);
        if here.joining == Some(*request) {
            here.joined |= result.is_ok();
            here.joining = None;
            self.mail(host, self.now, Content::Join);
        }
    }
}

fn u32_of(number: usize) -> u32 {
    u32::try_from(number).expect("a world has far fewer than 2^32 hosts")
}

#[cfg(test)]
mod tests;
