//! One log, and voters that apply it late. Each may propose expiries, as a deposed leader does.

use std::time::Duration;

use mingle_leases::{Command, Name, Reply, Table, Ticket, Timers};

use super::Fault;
use crate::base::rng::Rng;

/// A monotonic clock.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    /// Its speed, in thousandths of real time.
    rate: u32,
    pub(super) offset: Duration,
}

impl Clock {
    /// Draws a clock. The fastest and the slowest differ by 5 %.
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let offset = Duration::from_secs(1000 + rng.below(1000));
        Self { rate: [1000, 1020, 1050][rng.index(3)], offset }
    }

    pub(super) fn at(self, now: Duration) -> Duration {
        now * self.rate / 1000 + self.offset
    }
}

pub(super) struct Voters {
    pub(super) table: Table,
    log: Vec<Command>,
    pub(super) voters: [Voter; 3],
    fault: Option<Fault>,
}

pub(super) struct Voter {
    pub(super) clock: Clock,
    pub(super) table: Table,
    timers: Timers,
    applied: usize,
    /// The time on its clock until which it receives no entries.
    cut_until: Duration,
}

pub(super) fn name() -> Name {
    Name::lock("")
}

impl Voters {
    pub(super) fn draw(rng: &mut Rng, fault: Option<Fault>) -> Self {
        let voters = [(); 3].map(|()| {
            let mut clock = Clock::draw(rng);
            clock.rate += if fault == Some(Fault::ExpiresEarly) { 250 } else { 0 };
            Voter {
                clock,
                table: Table::default(),
                timers: Timers::default(),
                applied: 0,
                cut_until: Duration::ZERO,
            }
        });
        Self { table: Table::default(), log: Vec::new(), voters, fault }
    }

    /// Lets a voter catch up or restart, and returns an expiry that it proposes.
    pub(super) fn step(&mut self, rng: &mut Rng, now: Duration) -> Option<Command> {
        let Voter { clock, table, timers, applied, cut_until } = &mut self.voters[rng.index(3)];
        let now = clock.at(now);
        match rng.below(200) {
            0 => *timers = Timers::new(table, now),
            1 => *cut_until = now + Duration::from_secs(rng.below(4)),
            2..100 if *cut_until <= now => {
                for command in &self.log[std::mem::replace(applied, self.log.len())..] {
                    table.apply(command);
                    command.ticket().into_iter().for_each(|it| timers.update(table, it, now));
                }
            }
            _ => {}
        }
        timers.due(now).next()
    }

    /// Decides a command.
    pub(super) fn decide(&mut self, rng: &mut Rng, command: Command) -> Reply {
        let fault = self.fault.filter(|_| rng.below(4) == 0);
        fault
            .and_then(|it| self.decide_wrongly(it, &command))
            .unwrap_or_else(|| self.commit(command))
    }

    fn commit(&mut self, command: Command) -> Reply {
        let reply = self.table.apply(&command);
        self.log.push(command);
        reply
    }

    fn decide_wrongly(&mut self, fault: Fault, command: &Command) -> Option<Reply> {
        let holder = self.table.first(&name());
        match (fault, command) {
            (Fault::ExpiryIgnoresRenewal, &Command::Expire(ticket, _)) => {
                Some(self.commit(Command::Release(ticket)))
            }
            (Fault::ReleasesOthers, Command::Release(_))
            | (Fault::GossipFrees, Command::Read(_)) => {
                self.commit(Command::Release(holder?));
                None
            }
            (Fault::StaleRead, Command::Read(_))
            | (Fault::StaleRenewal, Command::Renew(_))
            | (Fault::TwoLeaders, Command::Acquire(..)) => {
                Some(self.voters[0].table.clone().apply(command))
            }
            (Fault::LosesCommand, _) => Some(self.table.clone().apply(command)),
            (Fault::FencesRestart, _) if holder.is_none() => {
                self.table = Table::default();
                None
            }
            (Fault::WaiterLosesPlace, &Command::Renew(ticket)) => self.move_to_end(ticket),
            _ => None,
        }
    }

    fn move_to_end(&mut self, ticket: Ticket) -> Option<Reply> {
        let Reply::Lease(request, None) = self.table.state(ticket) else { return None };
        self.table = Table::default();
        for command in self.log.iter().filter(|command| command.ticket() != Some(ticket)) {
            self.table.apply(command);
        }
        Some(self.commit(Command::Acquire(ticket, request)))
    }
}
