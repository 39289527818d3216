//! A small random world: writes and faults, and then a healthy network until all agree.

use std::fmt::Arguments;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::codec::{put_number, put_word};
use mingle_reconcile::{Id, Replica};
use mingle_rumor::{Cursor, Machine};

use super::ledger::{KEYS, Ledger, ensure};
use super::life::LONGEST_WAY;
use super::world::{Event, ReplicaWorld, address};
use crate::base::rng::{Chance, Rng};
use crate::network::Latency;
use crate::swarm::{Summary, Trouble};

/// Runs the world of a seed.
#[must_use]
pub fn run(seed: u64) -> Summary {
    let mut trial = Trial::draw(seed);
    let trouble = trial.run().err();
    let counts = [("writes", trial.writes), ("deliveries", trial.deliveries)];
    Summary { simulated: trial.world.now.since(Instant::ORIGIN), counts, trouble }
}

/// Runs the world of a seed, and returns a line for everything that happens.
#[must_use]
pub fn story(seed: u64) -> Vec<String> {
    let mut trial = Trial { story: Some(Vec::new()), ..Trial::draw(seed) };
    // `run` reports the result.
    let _ = trial.run();
    trial.story.unwrap_or_default()
}

struct Trial {
    world: ReplicaWorld,
    ledger: Ledger,
    cursors: Vec<Option<Cursor>>,
    /// Each write for which its host has requested confirmations.
    awaited: Vec<(usize, Id)>,
    writes: usize,
    deliveries: usize,
    story: Option<Vec<String>>,
}

const TOPIC: &str = "news";
const HOUR: Duration = Duration::from_secs(3600);
/// The time within which a healthy network must lead to agreement.
const HEALING: Duration = Duration::from_secs(120);

impl Trial {
    fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let (hosts, high) = (2 + rng.index(4), Duration::from_millis(1 + rng.below(40)));
        let mut world = ReplicaWorld::new(rng, hosts, Latency::Uniform { low: high / 10, high });
        world.loss = Chance::of([0.0, 0.1, 0.2, 0.4][world.rng.index(4)]);
        world.duplication = Chance::of([0.0, 0.1][world.rng.index(2)]);
        world.has_tree = !seed.is_multiple_of(3);
        world.zones = [0, 1, 1, 2, 3][usize::try_from(seed % 5).expect("it is small")];
        world.room = [128, 1340][world.rng.index(2)];
        world.hosts.iter_mut().for_each(|host| host.has_disk = world.rng.below(4) > 0);
        let (ledger, cursors) = (Ledger::default(), (0..hosts).map(|_| None).collect());
        Self { world, ledger, cursors, awaited: vec![], writes: 0, deliveries: 0, story: None }
    }

    fn run(&mut self) -> Result<(), Trouble> {
        let hosts = self.cursors.len();
        (0..hosts).try_for_each(|host| self.start(host))?;
        let kinds = 8 + 4 * self.world.rng.below(2);
        for _ in 0..self.world.rng.within(5, 40) {
            let host = self.world.rng.index(hosts);
            match self.world.rng.below(12 + kinds) {
                kind @ 0..12 => self.write(host, kind),
                kind => self.disturb(host, kind - 12)?,
            }
            self.observe(host)?;
            let pause = self.pause();
            self.wait(pause)?;
        }
        self.heal()
    }

    fn pause(&mut self) -> Duration {
        let longest = match self.world.rng.below(10_000) {
            0 => HOUR / 4,
            // The checker is only certain of an expiry after the longest way.
            1..30 => 3 * LONGEST_WAY,
            30..400 => Duration::from_secs(3),
            _ => Duration::from_millis(50),
        };
        self.world.rng.time_within(Duration::ZERO, longest)
    }

    fn write(&mut self, host: usize, kind: u64) {
        let rng = &mut self.world.rng;
        let (key, length) = (KEYS[rng.index(KEYS.len())], [1, 1, 30, 1500][rng.index(4)]);
        let longest = [1000, 1000, 45_000, 3_600_000].get(rng.index(8));
        let ttl = longest.map(|&longest| Duration::from_millis(1 + rng.below(longest)));
        let (peer, now) = (rng.index(2 * self.cursors.len()), self.world.now);
        let value = vec![self.ledger.next_value(); length].into();
        let Some(machine) = self.world.machine(host) else { return };
        let replica = machine.replica_mut();
        let (id, verb, object) = match kind {
            0..5 => (replica.put(key, value, ttl).expect("it has room"), "puts", key),
            5..8 => (replica.remove(key), "removes", key),
            8 => (replica.remove_prefix(&key[..2]), "removes", &key[..2]),
            _ => {
                let published = replica.publish(TOPIC, value, ttl.unwrap_or(24 * HOUR));
                (published.expect("it has room"), "publishes", TOPIC)
            }
        };
        match kind {
            0..5 => self.ledger.put(replica, id, key),
            5..=8 => self.ledger.removed(replica, id, object),
            _ => self.ledger.published(id, now + ttl.unwrap_or(24 * HOUR)),
        }
        if peer != host && peer < self.cursors.len() {
            machine.request_confirmation(address(peer), id);
            self.awaited.push((host, id));
        }
        self.writes += 1;
        self.note(host, format_args!("{verb} {object} as {id}, time to live {ttl:?}"));
    }

    fn disturb(&mut self, host: usize, kind: u64) -> Result<(), Trouble> {
        let (choice, state) = (self.world.rng.below(3), &mut self.world.hosts[host]);
        match kind {
            _ if state.machine.is_none() => return self.start(host),
            0..3 => state.side = choice,
            3..6 => {
                self.end(host);
                return if choice == 0 { Ok(()) } else { self.start(host) };
            }
            6 => state.is_disk_full ^= true,
            7 => self.lie_to(host),
            8..10 => self.set_clock(host),
            _ => {
                self.end(host);
                self.set_clock(host);
                self.start(host)?;
            }
        }
        let super::world::Host { side, skew, is_disk_full, .. } = self.world.hosts[host];
        self.note(host, format_args!("side {side}, clock {skew:+} ms, disk full: {is_disk_full}"));
        Ok(())
    }

    fn end(&mut self, host: usize) {
        if self.world.rng.below(3) == 0 {
            self.note(host, format_args!("stops"));
            self.world.stop(host);
        } else {
            self.note(host, format_args!("crashes"));
            self.world.crash(host);
        }
    }

    /// Sets a wall clock. Its error may be within the drift that peers tolerate, or far beyond it.
    fn set_clock(&mut self, host: usize) {
        let skew = [0, 0, -50_000, 50_000, -3_600_000, 3_600_000][self.world.rng.index(6)];
        self.world.hosts[host].skew = skew;
        self.ledger.clocks.set(host, skew);
    }

    /// Announces writes that do not exist, in the name of another host.
    fn lie_to(&mut self, host: usize) {
        let (rng, mut bytes) = (&mut self.world.rng, Vec::new());
        put_number(u64::MAX, &mut bytes);
        bytes.extend([0; 16]);
        put_number(rng.next() >> rng.below(64), &mut bytes);
        put_word(rng.next(), &mut bytes);
        bytes.extend([0; 2]);
        self.note(host, format_args!("receives a false digest"));
        self.world.send(host, Event::Packet { from: (host + 1) % self.cursors.len(), bytes });
    }

    fn start(&mut self, host: usize) -> Result<(), Trouble> {
        let has_disk = self.world.hosts[host].has_disk;
        self.note(host, format_args!("starts, disk: {has_disk}"));
        let started = self.world.start(host);
        ensure(started.is_ok(), "file", || format!("a crash damaged the file of n{host}"))?;
        let machine = self.world.hosts[host].machine.as_ref().expect("it has started");
        self.cursors[host] = Some(machine.subscribe(TOPIC));
        if !has_disk || self.world.hosts[host].run == 0 {
            self.ledger.forget(host);
            return Ok(());
        }
        self.ledger.restarted(host, machine.replica());
        self.awaited.iter().try_for_each(|&(writer, id)| {
            let mut holders = self.world.hosts[writer].machine.iter().flat_map(|it| it.holders(id));
            let is_kept = machine.is_stored(id) || holders.all(|holder| holder != address(host));
            ensure(is_kept, "confirmation", || format!("n{host} confirmed {id}, and lost it"))
        })
    }

    fn wait(&mut self, time: Duration) -> Result<(), Trouble> {
        let (end, mut states) = (self.world.now + time, [None; 5]);
        while let Some(host) = self.world.step(end) {
            let Some(replica) = self.world.hosts[host].machine.as_ref().map(Machine::replica)
            else {
                continue;
            };
            // Entries do not change without one of these.
            let state = Some((replica.seen().count(), replica.bytes(), replica.hidden().count()));
            if std::mem::replace(&mut states[host], state) == state {
                self.deliver(host)?;
            } else {
                self.observe(host)?;
            }
        }
        Ok(())
    }

    fn observe(&mut self, host: usize) -> Result<(), Trouble> {
        let Some(machine) = self.world.machine(host) else { return Ok(()) };
        self.ledger.check(host, machine.replica_mut())?;
        self.world.flush(host);
        self.deliver(host)
    }

    fn deliver(&mut self, host: usize) -> Result<(), Trouble> {
        while let (Some(machine), Some(cursor)) =
            (&mut self.world.hosts[host].machine, &mut self.cursors[host])
            && let Some(delivery) = machine.poll_delivery(cursor)
        {
            let gap = delivery.message.as_ref().err();
            self.note(host, format_args!("delivers {}, gap: {gap:?}", delivery.id));
            self.deliveries += 1;
            self.ledger.delivered(host, self.world.now, &delivery)?;
        }
        if self.world.hosts[host].machine.as_ref().is_some_and(Machine::must_save) {
            self.world.flush(host);
        }
        if self.world.hosts[host].has_saved_all() {
            self.ledger.saved(host, self.world.now);
        }
        Ok(())
    }

    /// Ends all faults but wrong clocks. Half of the hosts that are down never return.
    fn heal(&mut self) -> Result<(), Trouble> {
        self.world.loss = Chance::default();
        for host in 0..self.cursors.len() {
            let state = &mut self.world.hosts[host];
            (state.side, state.is_disk_full) = (0, false);
            if state.machine.is_none() && self.world.rng.below(2) == 0 {
                self.start(host)?;
            }
        }
        let end = self.world.now + HEALING;
        while !self.is_settled() {
            ensure(self.world.now < end, "agreement", || {
                format!("hosts differ after {HEALING:?}")
            })?;
            self.wait(Duration::from_millis(100))?;
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        let first = self.world.machines().next().map(Machine::replica);
        let is_same = |replica: &Replica, key: &str| match (
            replica.get(key),
            first.and_then(|first| first.get(key)),
        ) {
            (Some(one), Some(other)) => {
                let distance =
                    one.expires.zip(other.expires).map(|(a, b)| a.max(b).since(a.min(b)));
                one.id == other.id && distance <= Some(LONGEST_WAY)
            }
            (one, other) => one == other,
        };
        let is_done = |host: usize| {
            self.world.hosts[host].machine.as_ref().is_none_or(|machine| {
                KEYS.iter().all(|key| is_same(machine.replica(), key))
                    && self.ledger.has_delivered_all(host, machine.replica())
            })
        };
        self.world.agrees() && (0..self.cursors.len()).all(is_done)
    }

    fn note(&mut self, host: usize, what: Arguments<'_>) {
        if let Some(story) = &mut self.story {
            let seconds = self.world.now.since(Instant::ORIGIN).as_secs_f64();
            story.push(format!("{seconds:9.3} n{host} {what}"));
        }
    }
}
