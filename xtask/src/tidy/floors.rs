//! Checks the directions of the imports inside the larger crates.

use std::collections::BTreeSet;

use super::finding::Finding;
use super::imports::{Arrow, arrows};
use super::tree::Tree;

/// The top-level modules of a crate. Each may use those after it.
struct Floors {
    src: &'static str,
    order: &'static str,
    /// Pairs of modules of which the first may use the second, although that is above it.
    upward: &'static [(&'static str, &'static str)],
    /// Pairs of modules of which the first must not use the second, although that is below it.
    apart: &'static [(&'static str, &'static str)],
}

const AGENT_BASE: Floors = Floors {
    src: "crates/agent-base/src/",
    order: "process settings api output exit error secrets task text advice",
    upward: &[],
    apart: &[],
};

const DAEMON: Floors = Floors {
    src: "crates/agent-daemon/src/",
    order: "demo daemon http consul dns serf_rpc mdns listener",
    upward: &[],
    // Front ends do not know each other.
    apart: &[
        ("http", "consul"),
        ("http", "dns"),
        ("http", "serf_rpc"),
        ("consul", "dns"),
        ("consul", "serf_rpc"),
        ("dns", "serf_rpc"),
    ],
};

/// Membership begins with `events`, so it knows neither messaging nor replication.
const LIBRARY: Floors = Floors {
    src: "crates/core/src/",
    order: "member_state serf rumors cluster serf_layer messaging replication placement \
            events tags driver disk streams shared packets user_messages history join registry transport \
            refusals random error encryption addresses queues stats metrics meta histogram durable host ring sync",
    // The state that all tasks share contains the limits and lanes of streams.
    upward: &[("shared", "streams")],
    apart: &[],
};

/// The laboratory ends with `report`. Below it are the kinds of runs, then the world and its checkers.
/// `cli` belongs to the program, so the compiler keeps it on top.
const SIMULATOR: Floors = Floors {
    src: "crates/sim/src/",
    order: "experiments report script replay services messaging replication leases serf swarm run \
            world checks observers scenario network base",
    upward: &[],
    apart: &[],
};

const COUNCIL: Floors = Floors {
    src: "crates/council/src/",
    order: "client server founding voter clock node messages roster calendar status error",
    upward: &[],
    apart: &[],
};

/// The most files that may use each other in a circle.
const MAX_CIRCLE: usize = 5;

/// Checks that modules only use lower ones, and that the agent and the council have no large circle of files.
pub(super) fn hold(tree: &Tree) -> Vec<Finding> {
    let layered = [AGENT_BASE, DAEMON, LIBRARY, SIMULATOR, COUNCIL];
    let untangled = [
        AGENT_BASE.src,
        "crates/agent-cli/src/",
        "crates/agent-core/src/",
        DAEMON.src,
        COUNCIL.src,
    ];
    let upward = layered.iter().flat_map(|floors| floors.check(&arrows(tree, floors.src)));
    upward.chain(untangled.iter().flat_map(|src| circles(src, &arrows(tree, src)))).collect()
}

impl Floors {
    fn check(&self, arrows: &[Arrow]) -> Vec<Finding> {
        let floor = |module: &str| self.order.split(' ').position(|it| it == module);
        let finding = |arrow: &Arrow| {
            let pair @ (from, to) = (module(&arrow.from), module(&arrow.to));
            let remedy = match (floor(from), floor(to)) {
                (None, _) | (_, None) => "give both a floor in xtask/src/tidy/floors.rs",
                (above, below) if above > below && !self.upward.contains(&pair) => {
                    "move the item to a lower floor, or pass it in from above"
                }
                _ if self.apart.contains(&pair) => "these must not know each other",
                _ => return None,
            };
            let path = format!("{}{}", self.src, arrow.from);
            Some(Finding::new(&path, arrow.line, format!("{from} uses {}", arrow.to), remedy))
        };
        arrows.iter().filter_map(finding).collect()
    }
}

/// Returns the top-level module of a file.
fn module(file: &str) -> &str {
    file.split(['/', '.']).next().unwrap_or(file)
}

fn circles(src: &str, arrows: &[Arrow]) -> Vec<Finding> {
    let forward = Vec::from_iter(arrows.iter().map(|it| (it.from.as_str(), it.to.as_str())));
    let backward = Vec::from_iter(forward.iter().map(|&(from, to)| (to, from)));
    let files = BTreeSet::from_iter(forward.iter().map(|&(from, _)| from));
    let circle = |file| Vec::from_iter(&reached(file, &forward) & &reached(file, &backward));
    let circles = BTreeSet::from_iter(files.into_iter().map(circle));
    let finding = |files: Vec<&str>| {
        let what = format!("{} files use each other: {}", files.len(), files.join(", "));
        let remedy = "move the items that they share to a file of their own";
        Finding::new(&format!("{src}{}", files[0]), 1, what, remedy)
    };
    circles.into_iter().filter(|files| files.len() > MAX_CIRCLE).map(finding).collect()
}

fn reached<'a>(start: &'a str, arrows: &[(&'a str, &'a str)]) -> BTreeSet<&'a str> {
    let (mut reached, mut open) = (BTreeSet::from([start]), vec![start]);
    while let Some(file) = open.pop() {
        let next = arrows.iter().filter(|(from, _)| *from == file).map(|&(_, to)| to);
        open.extend(next.filter(|to| reached.insert(to)));
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::finding::places;

    fn arrow(from: &str, to: &str) -> Arrow {
        Arrow { from: from.to_owned(), to: to.to_owned(), line: 3 }
    }

    #[test]
    fn upward_forbidden_and_unplaced_arrows_are_reported() {
        let arrows = [
            arrow("http/mod.rs", "listener/tags.rs"),
            arrow("listener/tags.rs", "listener/mod.rs"),
            arrow("listener/up.rs", "http/mod.rs"),
            arrow("http/beside.rs", "dns/mod.rs"),
            arrow("new.rs", "exit.rs"),
        ];
        let expected = ["listener/up.rs:3", "http/beside.rs:3", "new.rs:3"];
        assert_eq!(places(&DAEMON.check(&arrows)), expected.map(|it| DAEMON.src.to_owned() + it));
    }

    #[test]
    fn only_a_large_circle_is_reported() {
        for (files, expected) in [(MAX_CIRCLE, 0), (MAX_CIRCLE + 1, 1)] {
            let step = |n| arrow(&format!("{n}.rs"), &format!("{}.rs", (n + 1) % files));
            let arrows = Vec::from_iter((0..files).map(step).chain([arrow("main.rs", "0.rs")]));
            assert_eq!(circles("", &arrows).len(), expected);
        }
    }
}
