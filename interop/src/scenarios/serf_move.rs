//! Moves a cluster from Serf to mingle one machine at a time, and back.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::machines::Machine;
use super::timeouts;
use crate::context::Context;
use crate::peers::Key;
use crate::poll::{Attempt, wait_until};

const MACHINES: usize = 20;
/// The shortest time in which Serf declares one of these machines failed.
const DETECTION: Duration = Duration::from_secs(5);

pub(super) fn plain(context: &Context) -> Result<()> {
    there_and_back(context, None)
}

pub(super) fn encrypted(context: &Context) -> Result<()> {
    there_and_back(context, Some(&Key::of_32_bytes(1)))
}

struct Cluster {
    machines: Vec<Machine>,
    /// The names of all events so far.
    events: Vec<String>,
    /// The machines that had no agent for longer than [`DETECTION`], so that they really failed.
    were_down: BTreeSet<String>,
}

fn there_and_back(context: &Context, key: Option<&Key>) -> Result<()> {
    let mut cluster =
        Cluster { machines: Vec::new(), events: Vec::new(), were_down: BTreeSet::new() };
    context.step("Serf agents start", || {
        for number in 0..MACHINES {
            let mut machine = Machine::new(context, number, cluster.machines.first(), key)?;
            machine.start_serf()?;
            cluster.machines.push(machine);
        }
        cluster.machines.iter().try_for_each(|machine| machine.wait_for(MACHINES, "alive"))?;
        cluster.send(0)
    })?;
    for (way, start) in
        [("to mingle", Machine::start_mingle as fn(&mut _) -> _), ("back", Machine::start_serf)]
    {
        let is_back = way == "back";
        for number in 0..MACHINES {
            // Among mingle agents alone, an event is only for those that run.
            let is_kept = !is_back || number > 0;
            context.step(&format!("m{number} moves {way}"), || {
                cluster.replace(number, start, is_kept)
            })?;
            if number == MACHINES / 2 && key.is_some() {
                context.step("the key changes", || cluster.change_key(is_back))?;
            }
        }
    }
    cluster.ensure_no_false_failure()
}

impl Cluster {
    fn replace(
        &mut self,
        number: usize,
        start: fn(&mut Machine) -> Result<()>,
        with_event: bool,
    ) -> Result<()> {
        let (next, name) = ((number + 1) % MACHINES, format!("meanwhile-{}", self.events.len()));
        let [machine, neighbour] = self.machines.get_disjoint_mut([number, next])?;
        let old = (!with_event).then(|| machine.incarnation_of(&machine.name)).transpose()?;
        let stopped = Instant::now();
        machine.stop()?;
        thread::scope(|scope| {
            // A mingle agent waits for the stopped one, so the command runs beside the start.
            let event = with_event
                .then(|| scope.spawn(|| neighbour.serf("event", &["-coalesce=false", &name])));
            wait_until("the event during the restart", timeouts::MESSAGE, || {
                let text = neighbour.read("events");
                Ok(if !with_event || text.contains(&name) {
                    Attempt::Done(())
                } else {
                    Attempt::NotYet(text)
                })
            })?;
            start(machine)?;
            self.were_down.extend((stopped.elapsed() > DETECTION).then(|| machine.name.clone()));
            event.map(|event| event.join().expect("it does not panic")).transpose()
        })?;
        self.events.extend(with_event.then_some(name));
        self.machines.iter().try_for_each(|machine| machine.wait_for(MACHINES, "alive"))?;
        old.map_or(Ok(()), |old| self.wait_for_news(number, old))?;
        self.send(number)?;
        self.send(next)?;
        // `serf query` always waits for its timeout, so only some moves have queries.
        let mut askers = [number, next].into_iter().filter(|_| number.is_multiple_of(9));
        let all = Vec::from_iter(&self.machines);
        askers.try_for_each(|asker| self.machines[asker].ask(&[], &all))?;
        self.ensure_no_false_failure()
    }

    /// Waits until all mingle agents know the first Serf agent. Until then, they list its machine as
    /// alive, but take it for the mingle agent with the `old` incarnation.
    fn wait_for_news(&self, number: usize, old: u64) -> Result<()> {
        let name = &self.machines[number].name;
        self.machines.iter().filter(|it| it.name != *name).try_for_each(|it| {
            wait_until(&format!("{} to know the new agent", it.name), timeouts::JOIN, || {
                let known = it.incarnation_of(name)?;
                Ok(if known > old { Attempt::Done(()) } else { Attempt::NotYet(known.to_string()) })
            })
        })
    }

    fn ensure_no_false_failure(&self) -> Result<()> {
        for machine in &self.machines {
            let failures = machine.read("failed");
            let mut names = failures.lines().filter_map(|line| line.split_whitespace().next());
            if let Some(failed) = names.find(|name| !self.were_down.contains(*name)) {
                let log = machine.process()?.log()?;
                bail!(
                    "{} has seen {failed} fail, which was back within {DETECTION:?}\n{}",
                    machine.name,
                    Vec::from_iter(log.lines().filter(|line| line.contains(failed))).join("\n")
                );
            }
        }
        Ok(())
    }

    /// Sends an event, and waits until each machine has run all events once.
    fn send(&mut self, sender: usize) -> Result<()> {
        let name = format!("event-{}", self.events.len());
        self.machines[sender].serf("event", &["-coalesce=false", &name])?;
        self.events.push(name);
        self.events.sort();
        for machine in &self.machines {
            wait_until(&format!("the events on {}", machine.name), timeouts::JOIN, || {
                let text = machine.read("events");
                let mut lines = Vec::from_iter(text.lines());
                lines.sort_unstable();
                ensure!(
                    lines.windows(2).all(|pair| pair[0] != pair[1]),
                    "{} has repeated one of {lines:?}",
                    machine.name
                );
                Ok(if lines == self.events { Attempt::Done(()) } else { Attempt::NotYet(text) })
            })?;
        }
        Ok(())
    }

    /// The first machine has moved by then.
    fn change_key(&self, with_serf: bool) -> Result<()> {
        let first = &self.machines[0];
        let keys_of =
            |machine: &Machine| serde_json::from_str::<Vec<String>>(&machine.read("keys.json"));
        let old = keys_of(first)?;
        if with_serf {
            let new = Key::of_32_bytes(2).to_base64();
            for (verb, key) in [("-install", &new), ("-use", &new), ("-remove", &old[0])] {
                first.serf("keys", &[verb, key])?;
            }
        } else {
            first.mingle(&["keys", "rotate"])?;
        }
        let new = keys_of(first)?;
        ensure!(new.len() == 1 && new != old, "the key has not changed");
        for machine in &self.machines {
            ensure!(keys_of(machine)? == new, "{} has other keys on its disk", machine.name);
        }
        Ok(())
    }
}
