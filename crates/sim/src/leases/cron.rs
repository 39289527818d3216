//! Machines start a job in each hour, while messages get lost, callers crash and the leader changes.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle_leases::{Command, Demand, Name, Reply, Request, Slot, Table, Ticket, Timers};

use super::Fault;
use crate::base::agenda::Agenda;
use crate::base::rng::Rng;
use crate::swarm::{Trouble, trouble};

const HOURS: u32 = 12;
const MACHINES: usize = 5;
const HOUR: Duration = Duration::from_secs(3600);
const MINUTE: Duration = Duration::from_secs(60);
const EPOCH: Duration = Duration::from_secs(1000 * 3600);
const TTL: Duration = Duration::from_secs(600);

pub(super) struct CronWorld {
    rng: Rng,
    fault: Option<Fault>,
    now: Duration,
    table: Table,
    timers: Timers,
    /// The time of the leader's clock at the start. It is up to a minute wrong, and so is that of each machine.
    epoch: Duration,
    /// The steps of callers and the late copies of their commands.
    queue: Agenda<Duration, Happening>,
    /// The results by the start of their slot, of which only those with a success are there.
    slots: BTreeMap<Duration, Successes>,
    pub(super) story: Vec<String>,
}

enum Happening {
    Step(Caller, Step),
    Copy(Command),
}

#[derive(Clone, Copy)]
struct Caller {
    /// The time in its crontab.
    hour: Duration,
    ticket: Ticket,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Inquire,
    Acquire(Slot),
    Begin(Slot),
    /// The job ends at this time.
    Work(Slot, Duration),
    Finish(Slot, bool),
    Skip,
    Release,
}

/// The jobs that have ended well, and those of them whose caller crashed before it reported that.
#[derive(Default)]
struct Successes {
    all: usize,
    unreported: usize,
}

impl CronWorld {
    pub(super) fn draw(seed: u64, fault: Option<Fault>) -> Self {
        let (table, timers, queue, now, slots, story) = Default::default();
        Self { rng: Rng::new(seed), fault, now, table, timers, epoch: EPOCH, queue, slots, story }
    }

    pub(super) fn run(&mut self) -> Result<(), Trouble> {
        for start in (1..=HOURS).map(|hour| hour * HOUR) {
            for _ in 0..MACHINES {
                let late = if self.rng.below(3) == 0 { 20 * MINUTE } else { 2 * MINUTE };
                let caller =
                    Caller { hour: EPOCH + start, ticket: Ticket(self.queue.added().into()) };
                let at = start.saturating_sub(MINUTE) + self.rng.time_within(Duration::ZERO, late);
                self.queue.add(at, Happening::Step(caller, Step::Inquire));
            }
        }
        while let Some((at, happening)) = self.queue.pop() {
            self.now = at;
            for expiry in Vec::from_iter(self.timers.due(at)) {
                self.decide(expiry);
            }
            match happening {
                Happening::Copy(command) => drop(self.decide(command)),
                Happening::Step(caller, step) => self.act(caller, step)?,
            }
        }
        match self.slots.iter().find(|(_, it)| it.all > 1 + it.unreported) {
            Some((slot, it)) => {
                trouble("once", format!("the job of {slot:?} has succeeded {} times", it.all))
            }
            None => Ok(()),
        }
    }

    fn act(&mut self, caller: Caller, step: Step) -> Result<(), Trouble> {
        let is_crashed = self.rng.below(200) == 0;
        let Caller { hour, ticket: Ticket(number) } = caller;
        let what = if is_crashed { "crashes before" } else { "does" };
        self.story
            .push(format!("{:.0?}: caller {number} of {hour:?} {what} {step:?}", EPOCH + self.now));
        match step {
            Step::Skip if self.slots.range(hour..).next().is_none() => {
                return trouble(
                    "skipped",
                    format!("caller {number} skips, although no job has succeeded since {hour:?}"),
                );
            }
            Step::Finish(slot, true) if is_crashed => {
                self.slots.entry(slot.start).and_modify(|it| it.unreported += 1);
            }
            _ => {}
        }
        if !is_crashed && let Some(next) = self.next(caller.ticket, step) {
            let pause = if matches!(next, Step::Acquire(_) | Step::Work(..)) {
                MINUTE
            } else {
                MINUTE / 60
            };
            let at = self.now + self.rng.time_within(pause / 10, pause);
            self.queue.add(at, Happening::Step(caller, next));
        }
        Ok(())
    }

    fn next(&mut self, ticket: Ticket, step: Step) -> Option<Step> {
        let (name, now) = ("job".to_owned(), Duration::ZERO);
        let command = match step {
            Step::Inquire => Command::Inquire { name, period: HOUR, now },
            Step::Acquire(_) => Command::Acquire(ticket, Request::new(Name::lock(name), "", TTL)),
            Step::Begin(slot) => Command::Begin { ticket, slot, now },
            Step::Work(..) => Command::Renew(ticket),
            Step::Finish(slot, has_succeeded) => Command::Finish { ticket, slot, has_succeeded },
            Step::Skip | Step::Release => Command::Release(ticket),
        };
        let Some(reply) = self.send(command) else { return Some(step) };
        Some(match (step, reply) {
            (Step::Inquire | Step::Begin(_), Reply::Slot(_, Demand::Done))
                if self.fault != Some(Fault::IgnoresLastRun) =>
            {
                Step::Skip
            }
            (Step::Inquire, Reply::Slot(slot, _))
            | (Step::Acquire(slot), Reply::Lease(_, None)) => Step::Acquire(slot),
            (Step::Acquire(slot), Reply::Lease(..)) => Step::Begin(slot),
            (Step::Begin(_), Reply::Slot(slot, _)) => {
                Step::Work(slot, self.now + self.rng.time_within(Duration::ZERO, 5 * MINUTE))
            }
            (Step::Work(_, end), Reply::Lease(..)) if self.now < end => step,
            (Step::Work(slot, _), Reply::Lease(..)) => {
                let has_succeeded = self.rng.below(4) > 0;
                if has_succeeded {
                    self.slots.entry(slot.start).or_default().all += 1;
                }
                Step::Finish(slot, has_succeeded || self.fault == Some(Fault::CountsFailedRun))
            }
            (Step::Finish(..), _) => Step::Release,
            _ => return None,
        })
    }

    /// Returns `None` if the command or its reply gets lost.
    fn send(&mut self, command: Command) -> Option<Reply> {
        if self.rng.below(10) == 0 {
            let at = self.now + self.rng.time_within(Duration::ZERO, 5 * MINUTE);
            self.queue.add(at, Happening::Copy(command.clone()));
        }
        let fate = self.rng.below(20);
        (fate > 0).then(|| self.decide(command)).filter(|_| fate > 1)
    }

    fn decide(&mut self, mut command: Command) -> Reply {
        if self.rng.below(50) == 0 {
            let skew =
                if self.fault == Some(Fault::LeaderFarBehind) { 10 * MINUTE } else { MINUTE };
            self.epoch = self.rng.time_within(EPOCH.saturating_sub(skew), EPOCH + MINUTE);
            self.timers = Timers::new(&self.table, self.now);
            self.table.extension.take_if(|_| self.fault == Some(Fault::RestartForgetsRuns));
        }
        command.stamp(self.epoch + self.now);
        let reply = self.table.apply(&command);
        command.ticket().into_iter().for_each(|it| self.timers.update(&self.table, it, self.now));
        reply
    }
}
