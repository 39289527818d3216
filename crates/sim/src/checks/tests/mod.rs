//! Tests each checker against recorded worlds, and against the same worlds with a deliberate error.

mod altered;
mod clean;
mod doubts;
mod history;
mod ignored;
mod packets;
mod tampered;
mod timely;
mod untrue;

use mingle_proto::Via;
use mingle_wire::{Message, memberlist};

use super::*;
pub(crate) use history::History;
use history::{Call, What};

/// A world of six nodes with all kinds of events that change views.
const BUSY: &str = r#"
nodes = 6
duration = "150s"
[config]
reap_time = "8s"
silence_tolerance = "0s"
[network]
disturbance = [{ effect = "loss", share = 0.15 }]
[[fault]]
at = "5s"
do = "crash"
nodes = "4"
machine = true
for = "50s"
address = "new"
[[fault]]
at = "20s"
do = "meta"
nodes = "1"
bytes = 100
[[fault]]
at = "65s"
do = "leave"
nodes = "5"
for = "8s"
memory = "kept"
[[fault]]
at = "80s"
do = "crash"
nodes = "5"
machine = true
for = "30s"
[[fault]]
at = "95s"
do = "forge"
to = "1"
claim = "moved"
about = 5
[[fault]]
at = "112s"
do = "forge"
to = "0"
claim = "dead"
about = 2
[[fault]]
at = "114s"
do = "forge"
to = "1"
claim = "suspect"
about = 3
ahead = 2
[[fault]]
at = "116s"
do = "forge"
to = "1"
claim = "left"
about = 0
[[fault]]
at = "120s"
do = "wall_clock"
nodes = "4"
seconds = -1000000000
[[fault]]
at = "121s"
do = "crash"
nodes = "4"
for = "1s"
memory = "lost"
"#;

/// Runs a world, and returns its history and its outcome.
fn recorded(text: &str, seed: u64) -> (Vec<Call>, crate::Outcome) {
    let scenario = Scenario::from_toml(text).unwrap();
    History::of(|| scenario.run(seed).unwrap())
}

/// Replays a history until a finding is `enough`.
fn replay(calls: &[Call], enough: impl Fn(&Finding) -> bool) -> Checks {
    let mut checks = Checks::default();
    for call in calls {
        call.replay(&mut checks);
        if checks.findings().iter().any(&enough) {
            break;
        }
    }
    checks
}
