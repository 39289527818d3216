//! Runs worlds with stores and kept messages.

use mingle_sim::replication::{Setup, costs, run, story};

use crate::is_full;

#[test]
fn random_worlds_with_replicas_keep_their_promises() {
    let mut deliveries = 0;
    let failed_once = [3235, 351_123, 558_966];
    for seed in (1..=if is_full() { 3000 } else { 500 }).chain(failed_once) {
        let summary = run(seed);
        assert_eq!(summary.trouble, None, "seed {seed}:\n{}", story(seed).join("\n"));
        deliveries += summary.counts[1].1;
    }
    assert!(deliveries > 3000, "{deliveries}");
    assert_eq!(story(7), story(7));
}

#[test]
fn a_thousand_peers_agree_soon_and_send_little() {
    let mut setup = Setup::default();
    setup.messages = 3;
    let costs = costs(setup, 1, || {});
    assert!(costs.round_trips_99 <= 15.0 && costs.seconds_all <= 3.0, "{costs:?}");
    assert!(costs.payloads <= 1.3 && costs.idle_bytes_per_second <= 200.0, "{costs:?}");
    assert_eq!(costs.catch_up_pulls, 1);
    let allowed = costs.healing_difference * 9 / 10..=costs.healing_difference * 12 / 10 + 2000;
    assert!(allowed.contains(&costs.healing_bytes), "{costs:?}");
}

#[test]
fn pushes_along_a_tree_cost_a_fifth_of_pulls_and_arrive_no_later() {
    let measure = |has_tree, loss| {
        let mut setup = Setup::default();
        (setup.peers, setup.messages, setup.has_tree, setup.loss) = (100, 10, has_tree, loss);
        costs(setup, 1, || {})
    };
    let (pushed, pulled) = (measure(true, 0.0), measure(false, 0.0));
    assert!(pushed.bytes_per_message <= pulled.bytes_per_message / 5.0, "{pushed:?} {pulled:?}");
    assert!(pushed.seconds_all <= pulled.seconds_all, "{pushed:?} {pulled:?}");
    let lossy = measure(true, 0.2);
    assert!(lossy.round_trips_99 <= 15.0, "{lossy:?}");
}
