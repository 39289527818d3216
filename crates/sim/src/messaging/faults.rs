use std::time::Duration;

use mingle_messaging::{Seen, WINDOW};
use mingle_proto::Instant;
use mingle_wire::messaging::Purpose;

use super::publishing::LONGEST;
use super::requests::Request;
use super::streams::End;
use super::subscribers::Subscriber;
use super::world::{Event, HostId, MessageWorld, NAMES};

/// Something that applications or faults begin.
#[derive(Clone, Copy, Debug)]
pub(super) enum Deed {
    Request,
    Publish,
    Crash,
    Start(HostId),
    Cut,
    Block,
    Stall,
    /// A subscriber continues.
    Resume(HostId, usize),
    /// All faults end.
    Calm,
    /// Requests between all hosts, which must succeed.
    Probe,
}

/// The longest time until a host notices that a stream is broken.
const NOTICE: Duration = Duration::from_secs(5);
/// The longest time that hosts are down, and that subscribers are stalled.
const PAUSE: Duration = Duration::from_secs(3);
/// The time that a subscriber works on a slow request.
const SLOW: Duration = Duration::from_secs(30);

impl MessageWorld {
    /// Schedules everything that the plan contains.
    pub(super) fn plan_deeds(&mut self) {
        let (load, faults) = (self.plan.load.clone(), self.plan.faults.clone());
        let deeds = [
            (Deed::Request, load.requests),
            (Deed::Publish, load.publications),
            (Deed::Crash, faults.crashes),
            (Deed::Cut, faults.cuts),
            (Deed::Block, faults.blocks),
            (Deed::Stall, faults.stalls),
        ];
        let mut published = Vec::new();
        for (deed, count) in deeds {
            for _ in 0..count {
                let at = match deed {
                    Deed::Request if load.is_burst => Duration::ZERO,
                    Deed::Crash | Deed::Cut if load.publications > 0 => {
                        self.draw_transfer(&published)
                    }
                    Deed::Block if load.publications > 0 => Duration::ZERO,
                    _ => self.rng.time_within(Duration::ZERO, self.plan.lasts),
                };
                if matches!(deed, Deed::Publish) {
                    published.push(at);
                }
                self.schedule(at, Event::Deed(deed));
            }
        }
        self.schedule(self.plan.lasts, Event::Deed(Deed::Calm));
        let settled = self.plan.lasts + load.patience + NOTICE + NOTICE;
        self.schedule(settled, Event::Deed(Deed::Probe));
    }

    /// Draws a time at which members probably pass a publication on.
    fn draw_transfer(&mut self, published: &[Duration]) -> Duration {
        let length = Duration::from_secs(LONGEST as u64);
        let takes = length / u32::try_from(self.plan.bandwidth).unwrap_or(u32::MAX);
        let round_trips = self.streams.round_trip(&mut self.rng) * 10;
        let begins = published[self.rng.index(published.len())];
        begins + self.rng.time_within(Duration::ZERO, takes * 3 + round_trips)
    }

    pub(super) fn carry_out(&mut self, deed: Deed) {
        match deed {
            Deed::Request => self.begin_request(),
            Deed::Publish => self.begin_publication(),
            Deed::Crash => self.crash(),
            Deed::Start(host) => self.start(host),
            Deed::Cut => self.cut_one(),
            Deed::Block => self.block(),
            Deed::Stall => self.stall(),
            Deed::Resume(host, name) => self.resume(host, name),
            Deed::Calm => self.calm(),
            Deed::Probe => self.probe(),
        }
    }

    pub(super) fn draw_other(&mut self, host: HostId) -> HostId {
        (host + 1 + self.rng.index(self.hosts.len() - 1)) % self.hosts.len()
    }

    /// Draws the length of a message. Most are short.
    pub(super) fn draw_length(&mut self) -> usize {
        let most = if self.rng.below(8) == 0 { self.plan.load.longest } else { 100 };
        usize::try_from(self.rng.within(0, most)).unwrap_or_default()
    }

    /// Draws the time that a subscriber works on a request.
    pub(super) fn draw_work(&mut self) -> Duration {
        self.rng.time_within(Duration::ZERO, self.plan.pace)
    }

    fn begin_request(&mut self) {
        let from = self.rng.index(self.hosts.len());
        if !self.hosts[from].is_up {
            return;
        }
        let tries = 1 + self.rng.index(3);
        let to = (0..tries).map(|_| self.draw_other(from)).collect();
        let is_calm = self.plan.faults.are_none();
        let patience = self.plan.load.patience;
        let least = if is_calm { patience } else { Duration::ZERO };
        let limit = self.rng.time_within(least, patience);
        let is_message = self.rng.below(5) == 0;
        let request = Request {
            from,
            name: self.rng.index(NAMES.len()),
            purpose: if is_message { Purpose::Message } else { Purpose::Request },
            length: self.draw_length(),
            deadline: self.now + limit,
            to,
            parent: None,
            work: self.draw_work(),
            must_succeed: is_calm,
        };
        self.request(request);
    }

    fn crash(&mut self) {
        let host = self.rng.index(self.hosts.len());
        if !self.hosts[host].is_up {
            return;
        }
        let is_silent = self.rng.below(2) == 0;
        self.narrate(|_| {
            format!("n{host}: {} crashes", if is_silent { "the machine" } else { "the process" })
        });
        self.ledger.crash(host);
        for end in self.streams.open_ends(|hosts| hosts.contains(&host)) {
            if self.streams.host(end) != host {
                continue;
            }
            if is_silent {
                self.cut(end.stream);
            }
            self.close(end);
        }
        let now = self.now;
        let state = &mut self.hosts[host];
        (state.is_up, state.is_silent, state.since) = (false, is_silent, now);
        state.run += 1;
        state.sessions.clear();
        state.copies.clear();
        state.seen = Seen::default();
        state.subscribers = NAMES.map(|_| None);
        self.passing.retain(|_, passing| passing.host != host);
        let down = self.rng.time_within(Duration::from_millis(1), PAUSE);
        self.schedule(down, Event::Deed(Deed::Start(host)));
    }

    fn start(&mut self, host: HostId) {
        self.narrate(|_| format!("n{host}: starts"));
        let subscribers = NAMES.map(|_| Subscriber::draw(&self.plan, &mut self.rng));
        let now = self.now;
        let state = &mut self.hosts[host];
        (state.is_up, state.since, state.subscribers) = (true, now, subscribers);
    }

    fn cut_one(&mut self) {
        let open = self.streams.open_ends(|_| true);
        if let Some(end) = open.get(self.rng.index(open.len())) {
            self.cut(end.stream);
        }
    }

    /// Breaks a stream. What is on its way may be lost, and both sides notice at different times.
    fn cut(&mut self, stream: usize) {
        self.narrate(|_| format!("stream {stream} is cut"));
        for end in [End::dialer(stream), End::listener(stream)] {
            let lost: Instant =
                self.now + self.rng.time_within(Duration::ZERO, Duration::from_millis(2));
            self.streams.cut(end, lost);
            let noticed = self.rng.time_within(Duration::from_millis(2), NOTICE);
            self.schedule(noticed, Event::Broken(end));
        }
    }

    fn block(&mut self) {
        let a = self.rng.index(self.hosts.len());
        let b = self.draw_other(a);
        self.narrate(|_| format!("n{a} and n{b} cannot reach each other"));
        self.blocked.insert([a.min(b), a.max(b)]);
        let ends = self.streams.open_ends(|hosts| hosts == [a, b] || hosts == [b, a]);
        for end in ends {
            self.cut(end.stream);
        }
    }

    fn stall(&mut self) {
        let (host, name) = (self.rng.index(self.hosts.len()), self.rng.index(NAMES.len()));
        if let Some(subscriber) = &mut self.hosts[host].subscribers[name] {
            subscriber.is_stalled = true;
            let pause = self.rng.time_within(Duration::ZERO, PAUSE);
            self.schedule(pause, Event::Deed(Deed::Resume(host, name)));
            self.narrate(|_| format!("n{host}: the subscriber of {:?} stalls", NAMES[name]));
        }
    }

    fn resume(&mut self, host: HostId, name: usize) {
        if let Some(subscriber) = &mut self.hosts[host].subscribers[name] {
            subscriber.is_stalled = false;
        }
        self.work(host, name);
    }

    fn calm(&mut self) {
        self.narrate(|_| "all faults end".to_owned());
        self.are_faults_over = true;
    }

    /// Sends requests that must succeed. One is so long that it must be alone, and follows one that
    /// takes long. It therefore arrives only if its caller has all its credit back in time.
    fn probe(&mut self) {
        self.narrate(|_| "the last requests begin".to_owned());
        let alone = self.rng.index(NAMES.len());
        for from in 0..self.hosts.len().min(5) {
            for name in 0..NAMES.len() {
                let is_slow = from == 0 && name == alone && self.plan.slots > 1;
                let work = if is_slow { SLOW } else { self.draw_work() };
                self.send_probe(from, name, 10, SLOW * 2, work);
            }
        }
        self.send_probe(0, alone, WINDOW as usize, SLOW, Duration::ZERO);
    }

    fn send_probe(
        &mut self,
        from: HostId,
        name: usize,
        length: usize,
        limit: Duration,
        work: Duration,
    ) {
        let to = (from + 1) % self.hosts.len();
        self.request(Request {
            from,
            name,
            purpose: Purpose::Request,
            length,
            deadline: self.now + limit,
            to: vec![to],
            parent: None,
            work,
            must_succeed: self.hosts[to].subscribers[name].is_some(),
        });
    }
}
