//! Computing takes no time here, so all growth is the protocol's own.

use std::cell::Cell;
use std::rc::Rc;

use mingle_test::for_seeds;

use crate::fleet::{Fleet, SECOND};

/// Prints the bytes per agent and joining member by kind, and returns their sum.
fn report(step: &str, fleet: &Fleet) -> f64 {
    fleet.assert_no_verdicts();
    let (size, mut traffic) = (fleet.hosts.len(), fleet.take_traffic());
    traffic.values_mut().for_each(|bytes| *bytes /= size * size);
    let sum: usize = traffic.values().sum();
    println!("{step} of {size}: {sum} B per agent and joining member, {traffic:?}");
    u32::try_from(sum).unwrap().into()
}

/// Returns the costs of a start and of a rolling restart, divided by the logarithm of the size.
fn relative_costs(size: u16) -> [f64; 2] {
    let costs = Rc::new(Cell::new([0.0; 2]));
    for_seeds(0..1, |world| {
        let costs = Rc::clone(&costs);
        async move {
            let fleet = Fleet::start(&world, size.into()).await;
            let start = report("start", &fleet);
            fleet.roll(20).await;
            costs.set([start, report("rolling restart", &fleet)]);
        }
    });
    costs.get().map(|bytes| bytes / f64::from(size).ln())
}

#[test]
fn the_traffic_for_each_joining_member_grows_at_most_logarithmically() {
    let sizes: &[u16] = if crate::is_long() { &[100, 300, 1000] } else { &[20, 40] };
    let mut limits = [f64::INFINITY; 2];
    for &size in sizes {
        let costs = relative_costs(size);
        assert!(costs[0] <= limits[0] && costs[1] <= limits[1], "{costs:?} after {limits:?}");
        limits = costs;
    }
}

/// The bytes per agent and restarted member. A change of 5 % in either direction needs a reason.
const ROLLING_RESTART: f64 = 2324.0;

#[test]
fn the_traffic_of_a_rolling_restart_stays_as_recorded() {
    let bytes = relative_costs(40)[1] * 40_f64.ln();
    assert!(
        (bytes / ROLLING_RESTART - 1.0).abs() < 0.05,
        "{bytes:.0} instead of {ROLLING_RESTART}"
    );
}

#[test]
fn restarted_members_do_not_all_dial_those_that_gossip_is_about_to_bring() {
    const SIZE: usize = 60;
    for_seeds(0..2, |world| async move {
        let fleet = Fleet::start(&world, SIZE).await;
        fleet.take_traffic();
        fleet.restart_all(SECOND / 10).await;
        report("full restart", &fleet);
        let mut dials = 0;
        for host in &fleet.hosts {
            dials += host.run(async |it| it.node.stats().await).await.get("reconnects").unwrap();
        }
        assert!(dials < SIZE as u64 * 5 / 2, "{dials} exchanges of whole views");
    });
}
