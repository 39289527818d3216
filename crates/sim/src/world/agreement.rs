//! Compares every node's view of the cluster with the true state of the simulated hosts.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Config, Member, Node, Reconnects};
use mingle_wire::State;
use serde::Serialize;

use super::guest::Guest;
use super::{Host, JOIN_RETRY_DELAY, SEEDS, World};

/// One difference between a node's view and the truth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Disagreement {
    /// The name of the node whose view is wrong.
    pub viewer: String,
    /// The name of the member that it sees wrongly.
    pub about: String,
    /// The state in the node's view.
    pub sees: String,
    /// The true state.
    pub truth: String,
}

impl fmt::Display for Disagreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { viewer, about, sees, truth } = self;
        write!(f, "{viewer} sees {about} {sees}; it is {truth}")
    }
}

/// The maximum number of disagreements that are listed for one world. More would not help to find
/// the cause.
pub(crate) const MOST: usize = 50;

/// Returns `true` if all nodes and guests see the cluster as it is.
pub(crate) fn all_agree(world: &World) -> bool {
    up_to(1, world).is_empty() && guests_agree(world)
}

/// Returns `true` if every guest sees exactly the other running hosts, and suspects none of them.
fn guests_agree(world: &World) -> bool {
    let up: BTreeSet<SocketAddr> =
        world.hosts.iter().filter(|host| host.is_up()).map(|host| host.address).collect();
    let is_right = |guest: &dyn Guest| {
        let mut live = guest.members();
        live.retain(|(_, state)| state.is_live());
        let is_so = |(member, state): &(_, _)| *state == State::Alive && up.contains(member);
        live.len() + 1 == up.len() && live.iter().all(is_so)
    };
    world.hosts.iter().filter_map(|host| host.guest.as_deref()).all(is_right)
}

/// Returns how the nodes' views differ from the truth.
///
/// There are no disagreements when every node that is up sees exactly the nodes that are up, with
/// their present data, suspects none of them, and has an empty gossip queue.
pub(crate) fn disagreements(world: &World) -> Vec<Disagreement> {
    up_to(MOST, world)
}

fn up_to(most: usize, world: &World) -> Vec<Disagreement> {
    let mut found = Vec::new();
    let up: Vec<(&Host, &Node)> =
        world.hosts.iter().filter_map(|host| Some((host, host.node.as_ref()?))).collect();
    let Some(&(_, first)) = up.first() else { return found };
    let print = first.view_fingerprint();
    for (i, &(host, node)) in up.iter().enumerate() {
        // Equal fingerprints mean equal views, which a checker verifies. So compare the first
        // node's view with the truth, and others only if they differ from it or if it was wrong.
        if i == 0 || !found.is_empty() || node.view_fingerprint() != print || node.suspected() > 0 {
            compare(world, host, node, &mut found);
        }
        // A node without peers has nowhere to send its queue.
        if node.queued() > 0 && up.len() > 1 && found.len() < most {
            found.push(Disagreement {
                viewer: host.name.clone(),
                about: "its queue".to_owned(),
                sees: format!("with {} claims", node.queued()),
                truth: "expected to be empty".to_owned(),
            });
        }
        if found.len() >= most {
            break;
        }
    }
    found
}

fn compare(world: &World, viewer: &Host, node: &Node, found: &mut Vec<Disagreement>) {
    let mut live = 0;
    for host in &world.hosts {
        let seen = node.member(&host.name);
        live += usize::from(seen.as_ref().is_some_and(|member| member.state.is_live()));
        let problem = match (&host.node, seen) {
            (None, Some(member)) if member.state.is_live() => {
                Some((member.state.to_string(), "down".to_owned()))
            }
            (None, _) => None,
            (Some(subject), None) => Some(("not at all".to_owned(), truth(subject))),
            (Some(subject), Some(member)) => {
                let is = subject.local();
                let same = member.state == State::Alive
                    && member.incarnation == is.incarnation
                    && member.profile == is.profile;
                (!same).then(|| (sight(&member), truth(subject)))
            }
        };
        if let Some((sees, truth)) = problem {
            let (viewer, about) = (viewer.name.clone(), host.name.clone());
            found.push(Disagreement { viewer, about, sees, truth });
        }
    }
    if node.live_count() != live {
        found.push(Disagreement {
            viewer: viewer.name.clone(),
            about: "the cluster".to_owned(),
            sees: format!("with {} live members", node.live_count()),
            truth: format!("expected to have {live}, one for each host seen live"),
        });
    }
}

fn sight(member: &Member) -> String {
    format!(
        "{} at incarnation {} at {} with {} bytes of meta",
        member.state,
        member.incarnation.get(),
        member.address(),
        member.meta().len()
    )
}

fn truth(node: &Node) -> String {
    let local = node.local();
    format!(
        "up at incarnation {} at {} with {} bytes of meta",
        local.incarnation.get(),
        local.address(),
        local.meta().len()
    )
}

/// With observers, one probe in so many goes to a random member.
const OTHER_PROBES: u32 = 5;

/// Returns how long the nodes may take to agree once all faults are over, derived from the
/// configuration.
///
/// The time covers two rounds of probing and suspicion, because a first verdict may date from
/// before the end of the faults. It also covers push/pulls with the members that gossip missed,
/// repeated joins, and the longest rest.
pub(crate) fn settling_time(world: &World) -> Duration {
    let config: &Config = world.config();
    let count = u32::try_from(world.hosts.len().max(2)).unwrap_or(u32::MAX);
    let doublings = u32::BITS - count.leading_zeros();
    let slowed = config.awareness_max_multiplier;
    let probing = config.probe_interval * slowed * (3 + doublings);
    let log = libm::log10(f64::from(count)).max(1.0);
    let shortest = config.probe_interval.mul_f64(f64::from(config.suspicion_mult) * log);
    let suspicion = shortest * config.suspicion_max_timeout_mult;
    let exchange = config.push_pull_interval * (1 + doublings.saturating_sub(5));
    let joining = (JOIN_RETRY_DELAY + config.tcp_timeout * SEEDS) * 2;
    // If the others have removed a member before a node learns that it is gone, only a random probe
    // can find that.
    let is_forgotten = config.max_gone < count || config.reap_time < exchange * 2;
    let turns = if config.has_observers() { OTHER_PROBES } else { 1 };
    // Every second one of these still goes to a neighbour.
    let turns = if world.network.has_persistent_streams() { 2 * turns } else { turns };
    let search =
        if is_forgotten { config.probe_interval * count * turns * 2 } else { Duration::ZERO };
    let longest_rest = if config.has_observers() { config.rest_time * 10 } else { Duration::ZERO };
    (probing + suspicion) * 2 + exchange * (2 + doublings) + joining + search + longest_rest
}

/// Returns the extra time for worlds in which no node joins another after the faults, so that nodes
/// have to find missing members by reconnecting.
///
/// In each interval, about one attempt is made for each missing member. Attempts that time out
/// limit how many run at once. After sixteen intervals, about one member in ten million is still
/// missing.
pub(crate) fn finding_time(world: &World) -> Duration {
    let config = world.config();
    match config.rules.reconnects {
        Reconnects::BuiltIn => config.reconnect_interval.max(config.tcp_timeout) * 16,
        Reconnects::LeftToUsers => Duration::ZERO,
    }
}
