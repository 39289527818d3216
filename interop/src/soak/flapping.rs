//! Makes an agent of a soak test rest.

use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::doctor;
use super::stage::{PATIENCE, Stage};
use crate::peers::{MingleAgent, run_to_end};
use crate::poll::{Attempt, wait_until};
use crate::view::{MemberState, View as _};

/// The agent that flaps. It is no voter, and its costs are measured.
pub(super) const FLAPPING: usize = 3;
/// Its group. An address would not identify the connections that it opens.
pub(super) const GROUP: u32 = 7946;
/// After restarts, the others need more than a minute until they are well.
const MOST_DEATHS: usize = 10;
/// The time after which a member no longer remembers that its pings got no answer.
const RECOVERY: Duration = Duration::from_secs(16);

/// Lets the firewall of this network namespace recognise the agent's connections.
pub(super) fn mark_connections() -> Result<()> {
    nft(&format!(
        "add table inet soak
         add chain inet soak sent {{ type filter hook output priority 0; }}
         add chain inet soak cut {{ type filter hook input priority 0; }}
         add rule inet soak sent meta skgid {GROUP} ct mark set 1"
    ))
}

/// Pauses an agent twice, which must not make it rest. Then cuts it off again and again until it
/// rests, and waits until it has returned by itself.
pub(super) fn rest(stage: &Stage) -> Result<()> {
    let agent = &stage.agents[FLAPPING];
    let rests = || agent.metrics()?.sum("mingle_rests_total");
    let before = rests()?;
    for _ in 0..2 {
        agent.process().pause()?;
        die_and_return(stage, || agent.process().resume())?;
    }
    ensure!(rests()? <= before, "{} rests after pauses", agent.name());
    for _ in 0..MOST_DEATHS {
        nft("add rule inet soak cut ct mark 1 drop")?;
        die_and_return(stage, || nft("flush chain inet soak cut"))?;
        if rests()? > before {
            // The outages also fail the agent's check of its own HTTP port.
            return wait_until("the doctor to find no trace of the outages", PATIENCE, || {
                Ok(match doctor::examine(stage, agent) {
                    Ok(()) => Attempt::Done(()),
                    Err(error) => Attempt::NotYet(format!("{error:#}")),
                })
            });
        }
    }
    bail!("{} does not rest after {MOST_DEATHS} deaths", agent.name())
}

/// Ends a fault once the agent has been declared dead, and waits until all list it again.
fn die_and_return(stage: &Stage, end_fault: impl FnOnce() -> Result<()>) -> Result<()> {
    let agent = &stage.agents[FLAPPING];
    let died = wait_for(&stage.agents[0], agent, MemberState::Failed);
    end_fault()?;
    died?;
    thread::sleep(RECOVERY);
    stage.agents.iter().try_for_each(|other| wait_for(other, agent, MemberState::Alive))
}

fn nft(commands: &str) -> Result<()> {
    run_to_end(Command::new("nft").arg(commands), PATIENCE).map(drop)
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
