//! Measures how long clients wait after a failure.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use mingle_sim::leases::Step;

use super::member::Work;
use super::stage::{Hosts, Stage};
use super::{below, now};

/// The member that does not vote.
const CLIENT: usize = 3;
const SECOND: Duration = Duration::from_secs(1);

pub(super) fn measure(hosts: &Hosts) -> Result<()> {
    let show = |what: &str, times: Vec<Duration>| {
        let longest = times.iter().max().unwrap_or(&Duration::ZERO).as_secs_f64();
        println!("{what:<52}{longest:.2} s at most, in {} tries", times.len());
    };
    show(
        "a lock of 5 s passes on after kill -9",
        Stage::new(hosts, 3, Work::Keep)?.play(handovers)?,
    );
    let (mut kills, mut cuts, mut refusals) = (Vec::new(), Vec::new(), Vec::new());
    // The first voter founds the council, and is its first leader.
    for voter in [0, 0, 0, 0, 0, 0, 1, 2] {
        kills.push(after_fault(hosts, voter, |stage| stage.processes[voter].kill())?.0);
        let (pause, refusal) = after_fault(hosts, voter, |stage| stage.isolate(&[voter]))?;
        cuts.push(pause);
        refusals.extend(refusal);
    }
    show("a client waits when a voter is killed", kills);
    show("a client waits when a voter falls silent", cuts);
    show("the smaller side of a partition refuses after", refusals);
    Ok(())
}

/// Kills each holder in turn, including the council's leader.
fn handovers(stage: &mut Stage<'_>) -> Result<Vec<Duration>> {
    let holder_after = |stage: &Stage<'_>, time| {
        stage.await_operation("a holder", |_, it| {
            it.ended > time && matches!(it.step, Step::Granted(_))
        })
    };
    let (mut holder, mut times) = (holder_after(stage, Duration::ZERO)?.0, Vec::new());
    for _ in 0..8 {
        sleep(SECOND + Duration::from_millis(below(1000)));
        let killed = now();
        stage.processes[holder].kill()?;
        let (next, grant) = holder_after(stage, killed)?;
        times.push(grant.ended - killed);
        stage.restart(std::mem::replace(&mut holder, next))?;
    }
    Ok(times)
}

/// Returns the longest call of the client, and the longest refusal of the voter.
fn after_fault(
    hosts: &Hosts,
    voter: usize,
    fault: impl FnOnce(&Stage<'_>) -> Result<()>,
) -> Result<(Duration, Option<Duration>)> {
    Stage::new(hosts, 3, Work::Read)?.play(|stage| {
        stage.await_operation("a read", |by, it| by == CLIENT && it.step == Step::Free)?;
        sleep(SECOND / 4);
        let began = now();
        fault(stage)?;
        stage.await_operation("more reads", |by, it| {
            by == CLIENT && it.began > began + 2 * SECOND
        })?;
        let history = stage.history()?;
        let longest = |member, step| {
            let own = history.iter().filter(|(by, it)| *by == member && it.step == step);
            own.filter(|(_, it)| it.ended > began).map(|(_, it)| it.ended - it.began).max()
        };
        ensure!(longest(CLIENT, Step::Failed).is_none(), "the client got an error");
        Ok((longest(CLIENT, Step::Free).unwrap_or_default(), longest(voter, Step::Failed)))
    })
}
