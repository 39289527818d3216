//! Hosts that run another implementation of a membership protocol.

use std::net::SocketAddr;

use mingle_proto::{Input, Instant};

use super::guest::{Arrival, Implementation, Output};
use super::sending::Sending;
use super::{Host, World, u32_of};

impl World {
    /// Starts guests on all idle hosts. All of them know each other.
    pub(crate) fn start_guests(&mut self, implementation: Implementation) {
        let all: Vec<SocketAddr> = self.hosts.iter().map(|host| host.address).collect();
        for host in self.all() {
            if !self.host(host).is_up() {
                let others = all.iter().copied().filter(|&other| other != self.host(host).address);
                let others: Vec<SocketAddr> = others.collect();
                self.start_guest(implementation, host, &others, &[]);
            }
        }
    }

    /// Starts a guest that knows some members and joins others.
    pub(crate) fn start_guest(
        &mut self,
        implementation: Implementation,
        host: u32,
        known: &[SocketAddr],
        seeds: &[SocketAddr],
    ) {
        assert!(!self.host(host).is_up(), "a host runs at most one process");
        let (seed, now, size) = (self.rng.next(), self.now, u32_of(self.hosts.len()));
        let here = self.host_mut(host);
        here.begin_life(now);
        let (now, address) = (here.clock.read(now), here.address);
        let arrival = Arrival { now, address, seed, size, known, seeds };
        here.guest = Some((implementation.start)(&arrival));
        self.drain_guest(host);
        self.plan_wake(host);
    }

    /// Passes an input to a guest. Guests have no streams and receive no commands.
    pub(super) fn input_to_guest(&mut self, host: u32, input: &Input<'_>) {
        let here = &mut self.hosts[host as usize];
        let Some(guest) = here.guest.as_mut() else { return };
        let now = here.clock.read(self.now);
        match input {
            Input::Packet { from, body, .. } => guest.receive(now, *from, body),
            Input::Timeout => guest.wake(now),
            Input::Exchange { .. }
            | Input::ExchangeMessage { .. }
            | Input::ExchangeEnded { .. }
            | Input::ConnectionRefused { .. }
            | Input::ConnectionUnanswered { .. }
            | Input::SendFailed { .. }
            | Input::Command(_) => return,
        }
        self.drain_guest(host);
    }

    fn drain_guest(&mut self, host: u32) {
        let mut body = std::mem::take(&mut self.buffer);
        while let Some(guest) = &mut self.hosts[host as usize].guest {
            let Some(output) = guest.poll_output(&mut body) else { break };
            match output {
                Output::Packet { to } if self.host(host).condition.is_mute() => {
                    let body = self.bag.copy(&body);
                    self.host_mut(host).outbox.push_back(Sending::Packet { to, body });
                }
                Output::Packet { to } => self.send_packet(host, to, &body),
                Output::Change { member, change } => {
                    let subject = self.book.get(&member).copied();
                    if let Some((ledger, subject)) = self.watch.ledger.as_mut().zip(subject) {
                        ledger.note(self.now, host, subject, change);
                    }
                }
            }
        }
        self.buffer = body;
    }
}

impl Host {
    /// Returns the simulated time of the guest's next timer. A guest is a single thread. While it
    /// is stalled, it continues until it has something to send, and then stops completely.
    pub(super) fn guest_due(&self) -> Option<Instant> {
        let is_stuck = self.condition.stalled && !self.outbox.is_empty();
        let guest = self.guest.as_ref().filter(|_| !is_stuck)?;
        guest.poll_timeout().map(|due| self.clock.when(due + self.condition.late))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mingle_proto::{Change, Config};
    use mingle_wire::State;

    use super::*;
    use crate::observers::Stop;
    use crate::observers::ledger::Ledger;
    use crate::scenario::Standing;
    use crate::world::agreement::all_agree;
    use crate::world::guest::Guest;
    use crate::world::{Condition, observed};

    /// Suspects its neighbour ten times a second, and sends it a packet every tenth time.
    #[derive(Debug)]
    struct Clockwork {
        neighbour: SocketAddr,
        ticks: u32,
        outputs: Vec<Output>,
    }

    impl Guest for Clockwork {
        fn receive(&mut self, _: Instant, from: SocketAddr, body: &[u8]) {
            assert_eq!(body, [1, 2]);
            self.outputs.push(Output::Change { member: from, change: Change::Joined });
        }

        fn wake(&mut self, now: Instant) {
            assert!(Some(now) >= self.poll_timeout(), "woken before its timer");
            self.ticks += 1;
            let (member, change) = (self.neighbour, Change::Suspected);
            self.outputs.push(Output::Change { member, change });
            if self.ticks.is_multiple_of(10) {
                self.outputs.push(Output::Packet { to: self.neighbour });
            }
        }

        fn poll_timeout(&self) -> Option<Instant> {
            Some(Instant::ORIGIN + Duration::from_millis(100) * (self.ticks + 1))
        }

        fn poll_output(&mut self, body: &mut Vec<u8>) -> Option<Output> {
            body.clear();
            body.extend([1, 2]);
            self.outputs.pop()
        }

        fn members(&self) -> Vec<(SocketAddr, State)> {
            vec![(self.neighbour, State::Alive)]
        }
    }

    const CLOCKWORK: Implementation = Implementation {
        name: "clockwork",
        start: |arrival| {
            let &[neighbour] = arrival.known else { panic!("expected two guests: {arrival:?}") };
            Box::new(Clockwork { neighbour, ticks: 0, outputs: Vec::new() })
        },
    };

    /// Returns how often the first guest has suspected the second since the last call, and how many
    /// packets the second has received.
    fn counts(world: &mut World) -> (usize, u64) {
        let ledger = world.watch.ledger.replace(Ledger::default()).unwrap();
        let accusations = ledger.accusations.iter().filter(|found| found.observer == 0);
        (accusations.count(), ledger.changes.get(1).copied().unwrap_or_default())
    }

    #[test]
    fn a_stalled_guest_stops_when_it_has_something_to_send() {
        type Trouble = fn(&mut Condition);
        // The counts during ten seconds of trouble, and in the tenth of a second after it.
        let expected: [(Trouble, [(usize, u64); 2]); 4] = [
            (|_| {}, [(100, 10), (1, 0)]),
            (|condition| condition.stalled = true, [(10, 0), (91, 10)]),
            (|condition| condition.blocked = true, [(100, 0), (1, 10)]),
            (|condition| condition.frozen = true, [(0, 0), (101, 10)]),
        ];
        for (trouble, expected) in expected {
            let mut world = observed(&Config::lan(), 2, &Standing::default(), 1);
            world.start_guests(CLOCKWORK);
            world.run_until(Instant::from_millis(10_050));
            assert_eq!(counts(&mut world), (100, 10));
            world.set_condition(0, trouble);
            world.run_until(Instant::from_millis(20_050));
            let meanwhile = counts(&mut world);
            world.set_condition(0, |condition| *condition = Condition::default());
            world.run_until(Instant::from_millis(20_150));
            assert_eq!([meanwhile, counts(&mut world)], expected);
        }
    }

    #[test]
    fn guests_agree_if_each_sees_exactly_the_running_ones() {
        let mut world = observed(&Config::lan(), 2, &Standing::default(), 1);
        world.start_guests(CLOCKWORK);
        assert!(all_agree(&world));
        assert_eq!(world.host(0).live_count(), 2);
        world.stop(1, Stop::MachineCrashed);
        assert!(!all_agree(&world), "the clockwork never notices that its neighbour is down");
        world.start_guest(CLOCKWORK, 1, &[world.host(0).address], &[]);
        assert!(all_agree(&world));
    }
}
