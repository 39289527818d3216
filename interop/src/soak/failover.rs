//! Makes the council of a soak test elect another leader.

use anyhow::{Context as _, Result};

use super::stage::{PATIENCE, RESTARTED, Stage};
use crate::peers::MingleAgent;
use crate::poll::{Attempt, wait_until};

/// Pauses the leader until another voter has taken over.
pub(super) fn fail_over(stage: &Stage) -> Result<()> {
    let voters = Vec::from_iter(&stage.agents[..=RESTARTED]);
    let old = wait_for_leader(&voters)?;
    let others = Vec::from_iter(voters.iter().copied().filter(|it| !std::ptr::eq(*it, old)));
    old.process().pause()?;
    let new = wait_for_leader(&others);
    old.process().resume()?;
    new.context("no other voter takes over")?;
    wait_for_leader(&voters).map(drop)
}

/// Returns the voter that leads.
pub(super) fn leader(stage: &Stage) -> Result<&MingleAgent> {
    wait_for_leader(&Vec::from_iter(&stage.agents[..=RESTARTED]))
}

/// Waits until exactly one of these voters leads.
fn wait_for_leader<'a>(voters: &[&'a MingleAgent]) -> Result<&'a MingleAgent> {
    wait_until("one leader", PATIENCE, || {
        let mut leaders = Vec::new();
        for &voter in voters {
            if voter.metrics()?.sum("mingle_council_leading")? > 0.0 {
                leaders.push(voter);
            }
        }
        Ok(match leaders[..] {
            [leader] => Attempt::Done(leader),
            _ => Attempt::NotYet(format!("{} voters lead", leaders.len())),
        })
    })
}
