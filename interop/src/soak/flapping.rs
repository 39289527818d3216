//! Makes an agent of a soak test rest.

use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};

use super::stage::{PATIENCE, Stage};
use crate::peers::MingleAgent;
use crate::poll::{Attempt, wait_until};
use crate::view::{MemberState, View as _};

/// The agent that flaps. It is no voter, and its costs are measured.
pub(super) const FLAPPING: usize = 3;
/// After restarts, the others need more than a minute until they are well.
const MOST_DEATHS: usize = 10;
/// The time after which a member no longer remembers that its pings got no answer.
const RECOVERY: Duration = Duration::from_secs(16);

/// Pauses an agent again and again until it rests, and waits until it has returned by itself.
pub(super) fn rest(stage: &Stage) -> Result<()> {
    let agent = &stage.agents[FLAPPING];
    let rests = || agent.metrics()?.sum("mingle_rests_total");
    let before = rests()?;
    for _ in 0..MOST_DEATHS {
        agent.process().pause()?;
        let died = wait_for(&stage.agents[0], agent, MemberState::Failed);
        agent.process().resume()?;
        died?;
        thread::sleep(RECOVERY);
        stage.agents.iter().try_for_each(|other| wait_for(other, agent, MemberState::Alive))?;
        if rests()? > before {
            return Ok(());
        }
    }
    bail!("{} does not rest after {MOST_DEATHS} deaths", agent.name())
}

fn wait_for(viewer: &MingleAgent, of: &MingleAgent, state: MemberState) -> Result<()> {
    wait_until(&format!("{} to see {} as {state:?}", viewer.name(), of.name()), PATIENCE, || {
        let seen = viewer.view()?.get(of.name()).map(|member| member.state);
        Ok(if seen == Some(state) {
            Attempt::Done(())
        } else {
            Attempt::NotYet(format!("{seen:?}"))
        })
    })
}
