//! Clients that compete for one lock, on a network that delays, loses and repeats messages.

use std::time::Duration;

use mingle_leases::{Claim, Command, Reply, Request, Ticket};

use super::voters::{Clock, Voters, name};
use super::{Fault, Operation, Pauses, Step, check};
use crate::base::agenda::Agenda;
use crate::base::rng::Rng;
use crate::swarm::{Summary, Trouble};

pub(super) struct LockWorld {
    rng: Rng,
    now: Duration,
    fault: Option<Fault>,
    pauses: Pauses,
    voters: Voters,
    clients: Vec<Client>,
    network: Agenda<Duration, Message>,
    /// The number of messages and claims so far, from which a claim takes its ticket.
    serial: u64,
    pub(super) history: Vec<Operation>,
}

struct Client {
    clock: Clock,
    attempt: Option<Attempt>,
    paused_until: Duration,
    cut_until: Duration,
    /// The claim and the fence of a write that a pause has delayed.
    late_write: Option<(u64, u64)>,
}

struct Attempt {
    number: u64,
    began: Duration,
    claim: Claim,
    granted: Option<u64>,
}

#[derive(Clone)]
enum Message {
    /// A command of a client, or of a voter.
    Command(Option<Call>, Command),
    Reply(Call, Reply),
}

/// Everything that a client remembers about a command.
#[derive(Clone, Copy)]
struct Call {
    client: usize,
    /// The number of the attempt; 0 for a read or a release.
    attempt: u64,
    began: Duration,
    /// The same moment on the client's clock.
    sent: Duration,
    releases: Option<u64>,
}

const SECOND: Duration = Duration::from_secs(1);

impl LockWorld {
    pub(super) fn draw(seed: u64, fault: Option<Fault>) -> Self {
        let (mut rng, now) = (Rng::new(seed), Duration::ZERO);
        let pauses = [Pauses::None, Pauses::Processes, Pauses::Clocks][rng.index(3)];
        let (voters, count) = (Voters::draw(&mut rng, fault), rng.within(2, 4));
        let client = |_| {
            let clock = Clock::draw(&mut rng);
            Client { clock, attempt: None, paused_until: now, cut_until: now, late_write: None }
        };
        let (clients, network) = ((0..count).map(client).collect(), Agenda::default());
        Self { rng, now, fault, pauses, voters, clients, network, serial: 0, history: Vec::new() }
    }

    pub(super) fn run(&mut self) -> Summary {
        while self.now < 15 * SECOND {
            self.advance();
            let client = self.rng.index(self.clients.len());
            if self.clients[client].paused_until <= self.now {
                self.act(client);
                self.disturb(client);
            }
        }
        // All clients crash, so their leases must expire.
        while self.voters.table.tickets().len() > 0 && self.now < 60 * SECOND {
            self.advance();
        }
        let is_stuck = self.voters.table.tickets().len() > 0;
        let stuck =
            || Trouble { checker: "expiry".to_owned(), what: "a lease never ends".to_owned() };
        let trouble = check(&self.history, self.pauses).or_else(|| is_stuck.then(stuck));
        let holds = self.history.iter().filter(|it| matches!(it.step, Step::Granted(_))).count();
        let counts = [("holds", holds), ("operations", self.history.len())];
        Summary { simulated: self.now, counts, trouble }
    }

    fn advance(&mut self) {
        self.now += Duration::from_millis(1 + self.rng.below(20));
        while let Some((_, message)) = self.network.pop_due(self.now) {
            match message {
                Message::Command(call, command) => {
                    let reply = self.voters.decide(&mut self.rng, command);
                    call.into_iter().for_each(|it| self.send(&Message::Reply(it, reply.clone())));
                }
                Message::Reply(call, reply) => self.receive(call, &reply),
            }
        }
        if let Some(expiry) = self.voters.step(&mut self.rng, self.now) {
            self.send(&Message::Command(None, expiry));
        }
    }

    fn send(&mut self, message: &Message) {
        for _ in 0..[0, 1, 1, 1, 1, 1, 1, 2][self.rng.index(8)] {
            let longest = if self.rng.below(6) == 0 { 2 * SECOND } else { SECOND / 50 };
            self.serial += 1;
            let at = self.now + self.rng.time_within(SECOND / 1000, longest);
            self.network.add(at, message.clone());
        }
    }

    fn call(&mut self, client: usize, attempt: u64, command: Command, releases: Option<u64>) {
        let (began, Client { clock, cut_until, .. }) = (self.now, &self.clients[client]);
        let call = Call { client, attempt, began, sent: clock.at(began), releases };
        if *cut_until <= began {
            self.send(&Message::Command(Some(call), command));
        }
    }

    fn receive(&mut self, call: Call, reply: &Reply) {
        let step = match reply {
            Reply::Holder(it) => Some(it.as_ref().map_or(Step::Free, |it| Step::Held(it.fence))),
            Reply::Lease(_, fence) => Some(fence.map_or(Step::Queued, Step::Held)),
            _ => call.releases.map(Step::Released),
        };
        self.history.extend(step.map(|it| Operation::new(call.attempt, call.began, self.now, it)));
        let Client { clock, attempt, paused_until, .. } = &mut self.clients[call.client];
        let now = clock.at(self.now);
        let sent = if self.fault == Some(Fault::CountsFromReply) { now } else { call.sent };
        if let Some(attempt) = attempt.as_mut().filter(|it| it.number == call.attempt)
            && *paused_until <= self.now
        {
            attempt.claim.handle(sent, now, reply);
        }
    }

    fn act(&mut self, client: usize) {
        if let Some((claim, fence)) = self.clients[client].late_write.take() {
            self.note(claim, Step::Wrote(fence));
        }
        let Some(mut attempt) = self.clients[client].attempt.take() else {
            return self.begin(client);
        };
        let (now, claim) = (self.clients[client].clock.at(self.now), &mut attempt.claim);
        if claim.has_ended(now)
            || self.rng.below(if attempt.granted.is_some() { 20 } else { 80 }) == 0
        {
            let late = attempt.granted.filter(|_| self.fault == Some(Fault::WritesAfterRelease));
            self.clients[client].late_write = late.map(|fence| (attempt.number, fence));
            return self.call(client, 0, Command::Release(claim.ticket()), attempt.granted);
        }
        // The news of a grant may come from any voter, however far behind it is.
        let news = self.voters.voters[self.rng.index(3)].table.state(claim.ticket());
        if let (None, Reply::Lease(_, Some(fence))) = (attempt.granted, &news) {
            claim.granted(*fence);
            if self.fault == Some(Fault::GrantRenews) {
                claim.handle(now, now, &news);
            }
        }
        if claim.due() <= now {
            self.call(client, attempt.number, claim.command(), None);
            if self.fault == Some(Fault::TrustsItsRenewal) && attempt.granted.is_some() {
                claim.handle(now, now, &Reply::Lease(claim.request().clone(), None));
            }
        }
        if let Some(fence) = claim.fence(now) {
            self.work(client, &mut attempt, fence);
        }
        self.clients[client].attempt = Some(attempt);
    }

    fn begin(&mut self, client: usize) {
        if self.rng.below(4) > 0 {
            return self.call(client, 0, Command::Read(name()), None);
        }
        let mut request = Request::new(name(), "", self.rng.time_within(SECOND, 2 * SECOND));
        request.waits = self.rng.below(3) > 0;
        self.serial += 1;
        let (number, claim) = (self.serial, Claim::new(Ticket(self.serial.into()), request));
        self.clients[client].attempt =
            Some(Attempt { number, began: self.now, claim, granted: None });
    }

    /// Checks the lock and writes. A pause can come between both.
    fn work(&mut self, client: usize, attempt: &mut Attempt, fence: u64) {
        let number = attempt.number;
        if attempt.granted.replace(fence).is_none() {
            self.history.push(Operation::new(
                number,
                attempt.began,
                self.now,
                Step::Granted(fence),
            ));
        }
        self.note(number, Step::Held(fence));
        if self.pauses == Pauses::None || self.rng.below(30) > 0 {
            return self.note(number, Step::Wrote(fence));
        }
        let (pause, client) =
            (self.rng.time_within(SECOND / 2, 3 * SECOND), &mut self.clients[client]);
        (client.paused_until, client.late_write) = (self.now + pause, Some((number, fence)));
        if self.fault == Some(Fault::ClockStopsInPause) {
            client.clock.offset -= pause;
        }
    }

    fn disturb(&mut self, client: usize) {
        let time = self.rng.time_within(Duration::ZERO, 3 * SECOND);
        let (client, has_bad_clocks) = (&mut self.clients[client], self.pauses == Pauses::Clocks);
        match self.rng.below(500) {
            0..4 => client.cut_until = self.now + time,
            4 => client.attempt = None,
            5 => client.clock.offset += time,
            6 if has_bad_clocks || self.fault == Some(Fault::UsesTimeOfDay) => {
                client.clock.offset -= time;
            }
            7 if has_bad_clocks => self.voters.voters[self.rng.index(3)].clock.offset += time,
            _ => {}
        }
    }

    fn note(&mut self, claim: u64, step: Step) {
        self.history.push(Operation::new(claim, self.now, self.now, step));
    }
}
