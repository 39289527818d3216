//! Leaving, from either side.
//!
//! No node here has more than two others. With local timing a leave message is sent twice. In
//! larger clusters, memberlist itself does not always reach all members before they suspect the
//! leaving one.

use anyhow::{Result, ensure};

use super::cluster::{Kit, PeerKinds, Setting};
use super::record::{ensure_clean_go_log, ensure_clean_mingle_log, ensure_clean_record};
use super::timeouts;
use crate::context::Context;
use crate::peers::{GoEvent, GoPeer, MingleNode, SerfAgent, SerfVersion};
use crate::poll::{Attempt, wait_until};
use crate::view::{Expectation, MemberState, View, wait_until_views_agree};

/// A mingle agent leaves memberlist and Serf nodes, and they leave a mingle node.
pub(super) fn both_ways(kit: &Kit<'_>) -> Result<()> {
    let go = kit.go("go-staying")?;
    match kit.peer_kinds {
        PeerKinds::MemberlistOnly => {
            agent_leaves(kit, &go, &[])?;
            go_leaves(kit, &go)
        }
        PeerKinds::All => {
            for version in SerfVersion::ALL {
                serf_is_left_and_leaves(kit, version)?;
            }
            go_leaves(kit, &go)
        }
    }
}

/// Serf agents and a mingle agent leave each other, and are seen as left.
pub(super) fn between_serf_and_mingle(context: &Context) -> Result<()> {
    let kit = Kit { context, peer_kinds: PeerKinds::All, setting: Setting::PLAIN };
    SerfVersion::ALL.into_iter().try_for_each(|version| serf_is_left_and_leaves(&kit, version))
}

fn serf_is_left_and_leaves(kit: &Kit<'_>, version: SerfVersion) -> Result<()> {
    let serf = kit.serf(version, &format!("serf-{version}"), &[])?;
    let go = kit.go(&format!("go-beside-{version}"))?;
    go.join(serf.addr())?;
    agent_leaves(kit, &go, &[&serf])?;
    go.leave()?;

    let node = kit.node(&format!("node-beside-{version}"))?;
    node.join(serf.addr())?;
    wait_until_met(&[&node, &serf])?;
    // Serf must keep working with the changed version bytes for the rest of the scenario.
    node.announce_leaving()?;
    both_prune(kit, &node, &serf)?;
    wait_for(&serf, node.name(), MemberState::Alive)?;
    serf.leave()?;
    wait_for(&node, serf.name(), MemberState::Left)?;
    let events = node.why(serf.name());
    ensure!(events.iter().any(|text| text.contains("it is leaving")), "not leaving: {events:?}");
    ensure_clean_go_log(serf.name(), &serf.logs()?)?;
    ensure_clean_mingle_log(node.name(), &node.logs()?)
}

/// A mingle node and a Serf agent each remove a member that has left, and the other one follows.
fn both_prune(kit: &Kit<'_>, node: &MingleNode, serf: &SerfAgent) -> Result<()> {
    let by_mingle = |name: &str| node.forget(name);
    let by_serf = |name: &str| serf.command("force-leave", &["-prune", name]).map(drop);
    let ways: [&dyn Fn(&str) -> _; 2] = [&by_mingle, &by_serf];
    for (number, prune) in ways.into_iter().enumerate() {
        let gone = kit.node(&format!("pruned-{number}-{}", serf.name()))?;
        gone.join(serf.addr())?;
        wait_until_met(&[node, serf, &gone])?;
        gone.leave()?;
        wait_for(node, gone.name(), MemberState::Left)?;
        wait_for(serf, gone.name(), MemberState::Left)?;
        prune(gone.name())?;
        wait_until("both to remove the member", timeouts::DETECTION, || {
            let listed = [node.view()?, serf.view()?].map(|view| view.contains_key(gone.name()));
            let is_listed = listed.contains(&true);
            Ok(if is_listed { Attempt::NotYet(format!("{listed:?}")) } else { Attempt::Done(()) })
        })?;
    }
    Ok(())
}

fn agent_leaves(kit: &Kit<'_>, go: &GoPeer, serfs: &[&SerfAgent]) -> Result<()> {
    let agent = kit.agent(&format!("agent-leaving-{}", go.name()), &[go.addr()])?;
    let mut views: Vec<&dyn View> = vec![&agent, go];
    views.extend(serfs.iter().map(|&serf| serf as &dyn View));
    wait_until_met(&views)?;
    ensure_clean_record(&agent)?;
    agent.leave()?;
    wait_for_goodbye(go, agent.name())?;
    for serf in serfs {
        wait_for(*serf, agent.name(), MemberState::Left)?;
        // Check the log too, because a short failure would have triggered Serf's event handlers.
        let failed = format!("EventMemberFailed: {}", agent.name());
        ensure!(!serf.logs()?.contains(&failed), "{} saw it as failed first", serf.name());
    }
    ensure_clean_go_log(go.name(), &go.logs()?)?;
    ensure_clean_mingle_log(agent.name(), &agent.logs()?)
}

fn go_leaves(kit: &Kit<'_>, go: &GoPeer) -> Result<()> {
    let node = kit.node("node-staying")?;
    go.join(node.addr())?;
    wait_until_met(&[&node, go])?;
    go.leave()?;
    wait_for(&node, go.name(), MemberState::Left)?;
    ensure_clean_mingle_log(node.name(), &node.logs()?)
}

/// The leave message of a mingle agent must reach live members, although others have just died.
pub(super) fn after_deaths(context: &Context) -> Result<()> {
    let kit = Kit { context, peer_kinds: PeerKinds::MemberlistOnly, setting: Setting::PLAIN };
    let go = kit.go("go")?;
    let agent = kit.agent("agent", &[go.addr()])?;
    let dying: Vec<_> = ["dying-1", "dying-2"]
        .into_iter()
        .map(|name| {
            let peer = kit.go(name)?;
            peer.join(go.addr())?;
            peer.join(agent.addr())?;
            Ok(peer)
        })
        .collect::<Result<_>>()?;
    let all = ["go", "agent", "dying-1", "dying-2"];
    wait_until_views_agree(&[&go, &agent], &Expectation::alive(all), timeouts::JOIN)?;
    for peer in &dying {
        peer.kill()?;
    }
    let expected =
        dying.iter().map(View::name).fold(Expectation::alive(["go", "agent"]), Expectation::failed);
    wait_until_views_agree(&[&go, &agent], &expected, timeouts::DETECTION)?;
    agent.leave()?;
    wait_for_goodbye(&go, agent.name())
}

fn wait_for_goodbye(go: &GoPeer, name: &str) -> Result<()> {
    let is_it = |event: &GoEvent| matches!(event, GoEvent::Leave(member) if member.name == name);
    let event = go.wait_for_event("a goodbye", timeouts::DETECTION, is_it)?;
    let left = matches!(&event, GoEvent::Leave(member) if member.state == MemberState::Left);
    ensure!(left, "{} sees {event:?} instead of a goodbye", go.name());
    Ok(())
}

/// Waits until each view shows the others as alive. Members from earlier steps do not matter.
pub(super) fn wait_until_met(views: &[&dyn View]) -> Result<()> {
    for view in views {
        for other in views {
            wait_for(*view, other.name(), MemberState::Alive)?;
        }
    }
    Ok(())
}

pub(super) fn wait_for(view: &dyn View, member: &str, wanted: MemberState) -> Result<()> {
    let what = format!("{} to see {member} as {wanted:?}", view.name());
    wait_until(&what, timeouts::DETECTION, || {
        let state = view.view()?.remove(member).map(|member| member.state);
        let met = state == Some(wanted);
        Ok(if met { Attempt::Done(()) } else { Attempt::NotYet(format!("{state:?}")) })
    })
}
