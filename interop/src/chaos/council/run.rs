//! One council with random faults.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, bail};
use mingle_sim::leases::{Operation, Pauses, Step, check};

use super::member::Work;
use super::stage::{Hosts, Stage};
use super::{below, now};
use crate::chaos::machine::SmallDisk;
use crate::poll::{Attempt, wait_until};

/// Runs a council, and returns the number of operations in its history.
pub(super) fn run(hosts: &Hosts, number: usize) -> Result<usize> {
    let disk = number.is_multiple_of(20).then(|| SmallDisk::mount(16 << 20)).transpose()?;
    let mut stage = Stage::new(hosts, if number % 4 == 3 { 5 } else { 3 }, Work::Compete)?;
    if let Some(disk) = &disk {
        stage.states[0] = disk.folder().join("state");
    }
    let pauses = if number.is_multiple_of(3) { Pauses::None } else { Pauses::Processes };
    stage.play(|stage| {
        stage.await_operation("the first holder", |_, it| matches!(it.step, Step::Granted(_)))?;
        disk.iter().try_for_each(|disk| fill(stage, disk))?;
        (0..3).try_for_each(|_| disturb(stage, pauses))?;
        stage.cut(&[], &[])?;
        let healed = now();
        for member in 0..stage.processes.len() {
            let what = format!("member {member} to reach the council again");
            stage.await_operation(&what, |by, it| {
                by == member && it.began > healed && it.step != Step::Failed
            })?;
        }
        let is_new = |_, it: &Operation| it.began > healed && matches!(it.step, Step::Granted(_));
        stage.await_operation("a new holder", is_new)?;
        let history: Vec<_> = stage.history()?.into_iter().map(|(_, it)| it).collect();
        match check(&history, pauses) {
            Some(trouble) => bail!("{}: {}", trouble.checker, trouble.what),
            None => Ok(history.len()),
        }
    })
}

/// Causes one fault. Kills and pauses end with it, but a partition lasts until the next one.
fn disturb(stage: &mut Stage<'_>, pauses: Pauses) -> Result<()> {
    let mut members = Vec::from_iter(0..stage.processes.len());
    let holder = stage.history()?.into_iter().filter(|(_, it)| matches!(it.step, Step::Granted(_)));
    let holder = holder.max_by_key(|(_, it)| it.ended).map(|(member, _)| member);
    let first = holder.filter(|_| below(2) == 0);
    members.sort_by_cached_key(|&member| (Some(member) != first, below(1000)));
    let some = &members[..if below(3) == 0 { 2 } else { 1 }];
    let lasts = Duration::from_millis(200 + below(1800));
    match below(if pauses == Pauses::None { 7 } else { 10 }) {
        0..3 => stage.isolate(some).map(|()| sleep(lasts)),
        3 => stage.cut(&members[..1], &members[1..2]).map(|()| sleep(lasts)),
        kind @ 4..7 => {
            let killed = if kind == 4 { &members } else { some };
            killed.iter().try_for_each(|&member| stage.processes[member].kill())?;
            sleep(lasts / 2);
            killed.iter().try_for_each(|&member| stage.restart(member)).map(|()| sleep(lasts / 2))
        }
        _ => {
            some.iter().try_for_each(|&member| stage.processes[member].pause())?;
            sleep(lasts);
            some.iter().try_for_each(|&member| stage.processes[member].resume())
        }
    }
}

/// Fills the disk of the first voter until it reports that. It must vote again when there is space.
fn fill(stage: &Stage<'_>, disk: &SmallDisk) -> Result<()> {
    let await_log = |texts: &[&str]| {
        wait_until(&format!("the log lines {texts:?}"), Duration::from_secs(60), || {
            let log = stage.processes[0].log()?;
            let rest = texts.iter().try_fold(&*log, |rest, text| Some(rest.split_once(text)?.1));
            Ok(rest
                .map_or_else(|| Attempt::NotYet("they are missing".into()), |_| Attempt::Done(())))
        })
    };
    disk.fill()?;
    await_log(&["can't use its council file"])?;
    disk.clear()?;
    await_log(&["can't use its council file", "votes in the council"])
}
