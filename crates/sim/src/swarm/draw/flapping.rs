//! Faults that come back again and again, so that nodes rest, return and relapse within one world.

use std::time::Duration;

use super::{one, share, some};
use crate::base::rng::{Chance, Rng};
use crate::network::Carrier;
use crate::network::nodes::Nodes;
use crate::scenario::{Disturbance, Fault, Rules, Scenario, Timed};

/// Adds such a fault to some of the worlds that are large enough for a rest.
pub(super) fn draw(rng: &mut Rng, scenario: &mut Scenario) {
    if scenario.nodes < 5 || scenario.rules != Rules::Mingle || !rng.chance(Chance::of(0.25)) {
        return;
    }
    if rng.chance(Chance::of(0.8)) {
        let rest_time = format!("{}ms", rng.within(3000, 30_000));
        scenario.config.0.insert("rest_time".to_owned(), rest_time.into());
    }
    let pick = if rng.chance(Chance::of(0.8)) { one } else { some };
    let nodes = pick(rng, scenario.nodes);
    let link = |from, to, both_ways, disturbance| Fault::Link {
        from,
        to,
        carrier: Carrier::Both,
        both_ways,
        disturbance,
    };
    let fault = match rng.below(4) {
        0 => Fault::Pause { nodes },
        1 => link(Nodes::All, nodes, false, Disturbance::Cut),
        2 => link(nodes, Nodes::All, true, Disturbance::Cut),
        _ => link(nodes, Nodes::All, false, Disturbance::Loss { share: 0.6 + share(rng, 0.35) }),
    };
    let lasts = Duration::from_millis(rng.within(4000, 20_000));
    let again = lasts + Duration::from_millis(rng.within(500, 15_000));
    let at = Duration::from_millis(rng.below(10_000));
    // A rest begins only after several outages.
    scenario.duration = scenario.duration.max(at + 6 * again);
    scenario.faults.push(Timed { at, lasts: Some(lasts), again: Some(again), fault });
    scenario.faults.sort_by_key(|timed| timed.at);
}
