//! Hosts with disks and clocks, and the network between them.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::{Id, Now, Replica};
use mingle_rumor::{Machine, Output, RestoreError, Save};

use crate::base::agenda::Agenda;
use crate::base::rng::{Chance, Rng};
use crate::network::{Latency, Sampler};

pub(super) struct ReplicaWorld {
    pub(super) rng: Rng,
    pub(super) now: Instant,
    pub(super) hosts: Vec<Host>,
    pub(super) loss: Chance,
    /// The chance that a packet arrives again, up to two seconds later.
    pub(super) duplication: Chance,
    /// `true` if the hosts push along a tree, as members of a cluster do.
    pub(super) has_tree: bool,
    /// The number of zones. With 0, the hosts use the protocol of mingle 0.4, as in a mixed cluster.
    pub(super) zones: usize,
    /// The longest packet, in bytes.
    pub(super) room: usize,
    /// The bytes that all hosts have sent, with [`OVERHEAD`] for each message.
    pub(super) bytes: usize,
    latency: Sampler,
    queue: Agenda<Instant, (usize, Event)>,
}

#[derive(Default)]
pub(super) struct Host {
    /// `None` while the process is down.
    pub(super) machine: Option<Machine>,
    /// The number of crashes.
    pub(super) run: u32,
    /// Hosts reach each other only within one side.
    pub(super) side: u64,
    /// The error of the wall clock, in milliseconds.
    pub(super) skew: i64,
    pub(super) has_disk: bool,
    pub(super) is_disk_full: bool,
    file: Option<Vec<u8>>,
    /// The writers that a clean stop has left for the next run.
    writers: Vec<Id>,
    writing: Option<Save>,
    timer: Option<Instant>,
}

pub(super) enum Event {
    Packet { from: usize, bytes: Vec<u8> },
    Request { from: usize, run: u32, bytes: Vec<u8> },
    Response { from: usize, run: u32, bytes: Option<Vec<u8>> },
    Saved { run: u32 },
    Timer,
}

/// The bytes of IP, UDP, encryption, checksum and names around a message.
const OVERHEAD: usize = 28 + 29 + 5 + 24;
/// The wall clock at the start, in milliseconds since 1970.
const EPOCH: u64 = 1_800_000_000_000;

pub(super) fn address(host: usize) -> SocketAddr {
    ([10, 0, 0, 1], u16::try_from(host).expect("there are fewer hosts than ports")).into()
}

impl ReplicaWorld {
    pub(super) fn new(rng: Rng, hosts: usize, latency: Latency) -> Self {
        Self {
            rng,
            now: Instant::ORIGIN,
            hosts: (0..hosts).map(|_| Host::default()).collect(),
            loss: Chance::default(),
            duplication: Chance::default(),
            has_tree: false,
            zones: 1,
            room: 1340,
            bytes: 0,
            latency: Sampler::of(latency),
            queue: Agenda::default(),
        }
    }

    /// Starts the process of a host, which lists all others.
    pub(super) fn start(&mut self, host: usize) -> Result<(), RestoreError> {
        let replica =
            Replica::new(&format!("n{host}"), self.rng.next(), 1 << 30, self.clocks(host));
        let mut machine = Machine::new(replica, self.rng.next(), self.room);
        if self.hosts[host].has_disk {
            machine.open_file(self.hosts[host].file.as_deref())?;
        }
        for last in std::mem::take(&mut self.hosts[host].writers) {
            machine.replica_mut().continue_writer(last);
        }
        let zone = |host: usize| host.checked_rem(self.zones).map(|zone| zone.to_string());
        for peer in (0..self.hosts.len()).filter(|&it| it != host) {
            match zone(peer) {
                Some(zone) => machine.add_peer_in_zone(address(peer), Some(&zone)),
                None => machine.add_peer(address(peer)),
            }
        }
        if let Some(zone) = zone(host) {
            machine.enable_transfers();
            machine.set_zone(Some(&zone));
        }
        machine.set_tree(self.has_tree.then(|| address(host)));
        self.hosts[host].machine = Some(machine);
        self.flush(host);
        Ok(())
    }

    /// Stops the process of a host, which first saves everything unless its disk is full.
    pub(super) fn stop(&mut self, host: usize) {
        let state = &mut self.hosts[host];
        if let Some(mut machine) = state.machine.take_if(|_| !state.is_disk_full) {
            machine.close();
            while let Some(save) = state.writing.take().or_else(|| machine.poll_save()) {
                state.write(save);
                machine.handle_saved(&Ok::<(), ()>(()));
            }
            state.writers = machine.replica().writers_to_continue().collect();
        }
        self.crash(host);
    }

    /// Cuts the power of a host. Any part of a write in progress may reach the disk.
    pub(super) fn crash(&mut self, host: usize) {
        self.interrupt_write(host);
        let host = &mut self.hosts[host];
        (host.machine, host.timer, host.run) = (None, None, host.run + 1);
    }

    fn interrupt_write(&mut self, host: usize) {
        let host = &mut self.hosts[host];
        let Some(mut save) = host.writing.take() else { return };
        match (self.rng.below(4), save.replaces) {
            (0, _) => {}
            (_, true) => return,
            (1, false) => save.bytes.fill(0),
            (2, false) => {
                let [one, other] = [(); 2].map(|()| self.rng.index(save.bytes.len() + 1));
                save.bytes[one.min(other)..one.max(other)].fill(0);
            }
            (_, false) => save.bytes.truncate(self.rng.index(save.bytes.len())),
        }
        host.write(save);
    }

    fn clocks(&self, host: usize) -> Now {
        let wall = EPOCH + self.now.as_nanos() / 1_000_000;
        Now::new(self.now, wall.saturating_add_signed(self.hosts[host].skew))
    }

    /// Returns the machine of a running host, at the present time. Call [`ReplicaWorld::flush`] afterwards.
    pub(super) fn machine(&mut self, host: usize) -> Option<&mut Machine> {
        let now = self.clocks(host);
        let machine = self.hosts[host].machine.as_mut()?;
        machine.replica_mut().advance(now);
        Some(machine)
    }

    /// Handles the next event before `end`, and returns its host. Without one, moves the time to `end`.
    pub(super) fn step(&mut self, end: Instant) -> Option<usize> {
        let Some((at, (host, event))) = self.queue.pop_due(end) else {
            self.now = end;
            return None;
        };
        self.now = at;
        self.handle(host, event);
        self.flush(host);
        Some(host)
    }

    fn handle(&mut self, host: usize, event: Event) -> Option<()> {
        match event {
            Event::Packet { from, bytes } => {
                self.machine(host)?.handle_packet(address(from), &bytes);
            }
            Event::Request { from, run, bytes } => {
                let is_open = self.is_connected(from, host);
                let machine = self.machine(host).filter(|_| is_open);
                let bytes = machine.and_then(|it| it.handle_request(address(from), &bytes));
                self.bytes += bytes.as_ref().map_or(0, |bytes| bytes.len() + OVERHEAD);
                self.send(from, Event::Response { from: host, run, bytes });
            }
            Event::Response { run, .. } | Event::Saved { run } if run != self.hosts[host].run => {}
            Event::Response { from, bytes, .. } => {
                let bytes = bytes.filter(|_| self.is_connected(from, host));
                self.machine(host)?.handle_response(address(from), bytes.as_deref());
            }
            Event::Saved { .. } if self.hosts[host].is_disk_full => {
                self.interrupt_write(host);
                self.machine(host)?.handle_saved(&Err(()));
            }
            Event::Saved { .. } => {
                let save = self.hosts[host].writing.take()?;
                self.hosts[host].write(save);
                self.machine(host)?.handle_saved(&Ok::<(), ()>(()));
            }
            Event::Timer => _ = self.hosts[host].timer.take_if(|at| *at <= self.now),
        }
        Some(())
    }

    /// Carries out the outputs of a host.
    pub(super) fn flush(&mut self, from: usize) {
        let Host { run, is_disk_full, timer, .. } = self.hosts[from];
        let Some(machine) = self.machine(from) else { return };
        let outputs: Vec<_> = std::iter::from_fn(|| machine.poll_output()).collect();
        let (save, due) = (machine.poll_save(), machine.poll_timeout());
        for output in outputs {
            match output {
                Output::Packet { to, bytes } => {
                    assert!(bytes.len() <= self.room, "a packet has {} bytes", bytes.len());
                    self.send_packet(from, to.port().into(), bytes);
                }
                // Streams that replace each other can lose and reorder pushes too.
                Output::Feed { to, bytes } => self.send_packet(from, to.port().into(), bytes),
                Output::Cancel { .. } | Output::EndFeed { .. } => {}
                Output::Request { to, bytes } | Output::Transfer { to, bytes } => {
                    self.bytes += bytes.len() + OVERHEAD;
                    self.send(to.port().into(), Event::Request { from, run, bytes });
                }
                other => unreachable!("the simulator does not know {other:?}"),
            }
        }
        if save.is_some() {
            self.hosts[from].writing = save;
            let millis = if is_disk_full { 1000 } else { self.rng.below(40) };
            self.queue.add(self.now + Duration::from_millis(millis), (from, Event::Saved { run }));
        }
        if let Some(due) = due.filter(|&due| timer.is_none_or(|timer| due < timer)) {
            self.hosts[from].timer = Some(due);
            self.queue.add(due.max(self.now), (from, Event::Timer));
        }
    }

    fn send_packet(&mut self, from: usize, to: usize, bytes: Vec<u8>) {
        self.bytes += bytes.len() + OVERHEAD;
        if !self.is_connected(from, to) || self.rng.chance(self.loss) {
            return;
        }
        if self.rng.chance(self.duplication) {
            let at = self.now + Duration::from_millis(self.rng.below(2000));
            self.queue.add(at, (to, Event::Packet { from, bytes: bytes.clone() }));
        }
        self.send(to, Event::Packet { from, bytes });
    }

    fn is_connected(&self, one: usize, other: usize) -> bool {
        self.hosts[one].side == self.hosts[other].side
    }

    pub(super) fn send(&mut self, to: usize, event: Event) {
        let at = self.now + self.latency.draw(&mut self.rng);
        self.queue.add(at, (to, event));
    }

    pub(super) fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.hosts.iter().filter_map(|host| host.machine.as_ref())
    }

    /// Returns `true` if all running hosts have seen the same writes.
    pub(super) fn agrees(&self) -> bool {
        let mut all = self.machines().map(|machine| machine.replica().seen());
        let first = all.next().map(|seen| seen.digest(0)).unwrap_or_default();
        all.all(|seen| seen.agrees_with(&first))
    }
}

impl Host {
    pub(super) fn has_saved_all(&self) -> bool {
        let has_saved = |machine: &Machine| {
            let mut writes = machine.replica().seen().since(0);
            !machine.must_save() && writes.all(|(_, last)| machine.is_stored(last))
        };
        self.writing.is_none() && self.machine.as_ref().is_some_and(has_saved)
    }

    fn write(&mut self, save: Save) {
        match &mut self.file {
            Some(file) if !save.replaces => file.extend(save.bytes),
            file => *file = Some(save.bytes),
        }
    }
}
