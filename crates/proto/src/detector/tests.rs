//! Properties that hold whatever the rules are.

use mingle_wire::{Incarnation, SeqNo};
use proptest::prelude::*;

use super::*;
use crate::suspicion::Bounds;

const SECOND: Duration = Duration::from_secs(1);

/// A suspect that never responds, and everything that stays the same around it.
#[derive(Clone, Debug)]
struct Situation {
    host: Host,
    is_host_confirmed: bool,
    confirmations: usize,
    conditions: Conditions,
    /// The second at which this node is late for the last time, and the same for other members.
    load_ends: [Option<u64>; 2],
}

fn situations() -> impl Strategy<Value = Situation> {
    let silent = any::<bool>().prop_map(|is_agreed| Host::Silent { is_agreed });
    let hosts = prop_oneof![Just(Host::Unknown), Just(Host::Refuses), silent];
    let load_ends = prop::array::uniform2(prop::option::of(0..200_u64));
    (hosts, any::<[bool; 3]>(), 0..4_usize, 2..1000_usize, 1..50_usize, load_ends).prop_map(
        |(
            host,
            [is_host_confirmed, is_starved, is_unwell],
            confirmations,
            live,
            suspects,
            load_ends,
        )| {
            let load = Load::default();
            let conditions =
                Conditions { load, is_starved, is_unwell, is_resting: false, suspects, live };
            Situation { host, is_host_confirmed, confirmations, conditions, load_ends }
        },
    )
}

impl Situation {
    /// Follows the steps like a node, and returns the time until the verdict.
    fn verdict(mut self, config: &Config) -> Duration {
        let (bounds, mut now) = (Bounds::of(config, self.conditions.live), Instant::ORIGIN);
        let mut suspicion = Suspicion::new(Incarnation::FIRST, "self".into(), bounds, now);
        for accuser in (0..self.confirmations).map(|it| it.to_string()) {
            if suspicion.wants(&accuser) {
                suspicion.confirm(&accuser);
            }
        }
        for _ in 0..1000 {
            // Each sign of load lasts a little longer than the present.
            let [own, of_others] = self
                .load_ends
                .map(|end| end.map(|end| now.min(Instant::from_millis(end * 1000)) + 3 * SECOND));
            self.conditions.load = Load { own, of_others };
            let Self { host, is_host_confirmed, .. } = self;
            let is_own_word = suspicion.is_unconfirmed();
            let case = Case { suspicion: &suspicion, host, is_host_confirmed, is_own_word };
            match decide(&case, &self.conditions, config, now) {
                Step::WaitUntil(at) => now = at,
                Step::Check => suspicion.asked = Some((now, SeqNo(1))),
                Step::Reopen => suspicion.asked = None,
                Step::DoubtHost => self.host = Host::Unknown,
                Step::Extend => suspicion.extend(now),
                Step::RepeatAccusation => suspicion.repeat(now),
                Step::Declare(_) => {
                    assert!(suspicion.asked.is_some(), "a verdict without a check");
                    return now.since(Instant::ORIGIN);
                }
            }
        }
        panic!("no verdict by {now:?}");
    }
}

/// Returns the settings with `pause_tolerance`, `silence_tolerance` and `restart_grace` in tenths of a second.
fn config([pause, silence, grace]: [u32; 3]) -> Config {
    let time = |tenths| SECOND * tenths / 10;
    let (pause_tolerance, silence_tolerance) = (Some(time(pause)), Some(time(silence)));
    Config { pause_tolerance, silence_tolerance, restart_grace: time(grace), ..Config::lan() }
}

#[test]
fn a_doubt_about_the_host_never_delays_the_usual_deadline() {
    let conditions = Conditions {
        load: Load::default(),
        is_starved: false,
        is_unwell: false,
        is_resting: false,
        suspects: 1,
        live: 2,
    };
    let (host, is_host_confirmed, load_ends) = (Host::Refuses, false, [None; 2]);
    let situation = Situation { host, is_host_confirmed, confirmations: 0, conditions, load_ends };
    for grace in 740..=770 {
        assert_eq!(situation.clone().verdict(&config([5, 760, grace])), 76 * SECOND, "{grace}");
    }
}

proptest! {
    #[test]
    fn a_larger_tolerance_never_hastens_a_verdict(
        situation in situations(),
        tolerances in prop::array::uniform3(5..900_u32),
        more in prop::array::uniform3(prop_oneof![Just(0), 1..300_u32]),
    ) {
        let larger = [0, 1, 2].map(|index| tolerances[index] + more[index]);
        let [before, after] = [tolerances, larger].map(|it| situation.clone().verdict(&config(it)));
        // Lifeguard's formula rounds down to milliseconds.
        prop_assert!(after + SECOND / 1000 >= before, "{before:?}, and then {after:?}");
    }

    #[test]
    fn a_tolerance_above_the_default_never_hastens_a_verdict(situation in situations(), more in 0..300_u32) {
        let default = Bounds::of(&Config::lan(), situation.conditions.live).min;
        let config = Config { pause_tolerance: Some(default + SECOND * more / 10), ..Config::lan() };
        prop_assert!(situation.clone().verdict(&config) + SECOND / 1000 >= situation.verdict(&Config::lan()));
    }

    /// The manual: 24 s for each digit of the cluster size, or the tolerance, and one repetition.
    #[test]
    fn every_verdict_comes_within_the_documented_bound(
        situation in situations(),
        tolerances in prop::option::of(prop::array::uniform3(5..900_u32)),
    ) {
        let digits = libm::log10(f64::from(u32::try_from(situation.conditions.live).unwrap())).max(1.0);
        let shortest = tolerances.map_or(4.0 * digits, |it| f64::from(it[0].max(it[1])) / 10.0);
        let bound = shortest.max(24.0 * digits) + shortest + 0.5;
        let verdict = situation.verdict(&tolerances.map_or_else(Config::lan, config));
        prop_assert!(verdict.as_secs_f64() <= bound, "{verdict:?} instead of {bound} s");
    }
}
