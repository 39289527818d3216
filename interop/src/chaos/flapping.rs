//! Cases in which one machine loses most of its packets, or all.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::cases::others;
use super::cluster::Cluster;
use super::network::Traffic;
use super::trial::Trial;
use crate::peers::MingleAgent;
use crate::view::MemberState;

const SICK: &str = "a3";
const SECOND: Duration = Duration::from_secs(1);

/// Describes the first view in which the sick agent is still up.
fn still_seen(cluster: &Cluster) -> Result<Option<String>> {
    for view in cluster.views().into_iter().filter(|view| view.name() != SICK) {
        let state = view.view()?.remove(SICK).map(|seen| seen.state);
        if matches!(state, Some(MemberState::Alive | MemberState::Suspect)) {
            return Ok(Some(format!("{} sees {SICK} as {state:?}", view.name())));
        }
    }
    Ok(None)
}

fn sum(cluster: &Cluster, agent: &str, metric: &str) -> Result<f64> {
    cluster.agent(agent)?.ask(MingleAgent::metrics)?.sum(metric)
}

/// The agent must stay out of the views of Serf and memberlist too.
pub(super) fn loss(trial: &mut Trial) -> Result<()> {
    trial.mark_disturbed(&[SICK]);
    let names = others(trial, &[SICK]);
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    trial.excuse_all(&[SICK]);
    let cuts = [trial.cluster.cut(&[SICK], &names, Traffic::Percent(80))?];
    trial.cut("80 % of all that a3 sends is dropped", &cuts)?;
    let began = Instant::now();
    trial.within("it rests", began, 60 * SECOND, |cluster| {
        Ok((sum(cluster, SICK, "mingle_resting")? == 0.0).then(|| "it does not".to_owned()))
    })?;
    trial.within("it is out of all views", Instant::now(), 30 * SECOND, still_seen)?;
    for _ in 0..20 {
        trial.sleep(SECOND)?;
        if let Some(view) = still_seen(&trial.cluster)? {
            return trial.record_failure(format!("while it rests, {view}"));
        }
    }
    let healed = trial.heal()?;
    trial.one_view("one view after a minute without loss", healed, 110 * SECOND)?;
    trial.end_excuses_at_once();
    Ok(())
}

/// With five members, a paused process gets four seconds, and a dead machine two and a half.
pub(super) fn silence(trial: &mut Trial) -> Result<()> {
    trial.mark_disturbed(&[SICK, "a4"]);
    // The observers connect once to each member, within two probe intervals.
    trial.sleep(4 * SECOND)?;
    trial.cluster.process("a4")?.pause()?;
    trial.sleep(4 * SECOND)?;
    trial.cluster.process("a4")?.resume()?;
    trial.one_view("one view after the pause", Instant::now(), 5 * SECOND)?;
    let names = others(trial, &[SICK]);
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    trial.excuse_all(&[SICK]);
    let cluster = &trial.cluster;
    let cuts =
        [cluster.cut(&[SICK], &names, Traffic::All)?, cluster.cut(&names, &[SICK], Traffic::All)?];
    trial.cut("everything to and from a3 is dropped", &cuts)?;
    trial.within("all know", Instant::now(), 6 * SECOND, still_seen)?;
    let early = names.iter().map(|name| sum(&trial.cluster, name, "mingle_machines_silent_total"));
    ensure!(early.sum::<Result<f64>>()? > 0.0, "no agent has found the machine silent");
    let healed = trial.heal()?;
    trial.one_view("one view after the machine returns", healed, 20 * SECOND)?;
    trial.end_excuses_at_once();
    Ok(())
}
