use super::*;

/// A checker that has nothing to check with some seeds. `packets.rs` tests it in a world of its
/// own.
const BY_CHANCE: &str = "links";

fn check(name: &str, text: &str, nothing: &[&str]) {
    let scenario = Scenario::from_toml(text).unwrap();
    for seed in 1..=3 {
        let outcome = scenario.run(seed).unwrap();
        assert_eq!(outcome.findings, [], "{name}, seed {seed}");
        for Tally { checker, checked, skipped } in outcome.checks {
            let expected = nothing.contains(&checker) || checker == BY_CHANCE && checked == 0;
            assert_eq!(checked == 0, expected, "{name}, seed {seed}: {checker} checked {checked}");
            assert!(!skipped, "{name}: {checker} was skipped");
        }
    }
}

#[test]
fn the_real_protocol_passes_all_checkers_and_each_has_something_to_check() {
    check("busy", BUSY, &["corruption", "broadcasts", "differences", "neighbours", "rests"]);
    check("joining", JOINING, &["neighbours", "rests"]);
    check("streams", &JOINING.replace("[network]", "[network]\nstreams = true"), &["rests"]);
    check(
        "memberlist's rules",
        MEMBERLIST,
        &["corrections", "corruption", "broadcasts", "differences", "neighbours", "rests"],
    );
}

#[test]
fn the_checker_of_rests_has_something_to_check_if_a_node_flaps() {
    let text = "nodes = 8\nduration = \"90s\"\nrejoin = false\n[[fault]]\nat = \"5s\"\nfor = \"15s\"\n\
                again = \"30s\"\ndo = \"link\"\nto = \"4\"\neffect = \"cut\"";
    let outcome = Scenario::from_toml(text).unwrap().run(1).unwrap();
    assert_eq!((&outcome.findings[..], outcome.measured.rests), (&[][..], 1));
    assert!(outcome.checks.iter().any(|tally| tally.checker == "rests" && tally.checked > 0));
}

/// A leaving node asks members whether they received its goodbye. At the same time it pings
/// suspects before their suspicions expire.
#[test]
fn an_inquiry_about_a_goodbye_does_not_count_as_one_about_its_target() {
    let text = "nodes = 23\nduration = \"60s\"\n\
                [[fault]]\nat = \"16s\"\ndo = \"block\"\nnodes = \"0\"\n\
                [[fault]]\nat = \"52s\"\ndo = \"leave\"\nnodes = \"0\"";
    for seed in 4..=6 {
        let outcome = Scenario::from_toml(text).unwrap().run(seed).unwrap();
        assert_eq!(outcome.findings, [], "seed {seed}");
    }
}

const JOINING: &str = r#"
nodes = 20
duration = "100s"
start = "joining"
rejoin = true
[network]
disturbance = [{ effect = "loss", share = 0.05 }, { effect = "corrupt", share = 0.01 }]
[[fault]]
at = "10s"
do = "crash"
nodes = "20%"
for = "40s"
memory = "lost"
[[fault]]
at = "20s"
for = "30s"
do = "partition"
sides = ["0-9", "10-19"]
[[fault]]
at = "60s"
for = "20s"
do = "pause"
nodes = "10%"
[[fault]]
at = "60s"
for = "20s"
do = "slow"
nodes = "10%"
timers = "900ms"
per_packet = "1ms"
[[fault]]
at = "90s"
do = "broadcast"
nodes = "0"
bytes = 100
"#;

const MEMBERLIST: &str = r#"
nodes = 12
rules = "memberlist"
duration = "100s"
start = "joining"
rejoin = true
[config]
reap_time = "10s"
[network]
disturbance = [{ effect = "loss", share = 0.1 }]
[[fault]]
at = "10s"
do = "crash"
nodes = "20%"
for = "50s"
address = "new"
memory = "lost"
[[fault]]
at = "40s"
for = "30s"
do = "pause"
nodes = "20%"
[[fault]]
at = "70s"
do = "leave"
nodes = "20%"
for = "10s"
"#;

#[test]
fn tallies_name_the_checkers_that_were_skipped_in_a_large_world() {
    let text = "nodes = 301\nduration = \"1s\"";
    let outcome = Scenario::from_toml(text).unwrap().run(1).unwrap();
    assert_eq!(outcome.findings, []);
    let skipped: Vec<&str> =
        outcome.checks.iter().filter(|tally| tally.skipped).map(|tally| tally.checker).collect();
    assert!(skipped.contains(&"views") && skipped.contains(&"verdicts"));
    assert!(!skipped.contains(&"packets") && !skipped.contains(&"progress"));
    assert!(outcome.checks.iter().all(|tally| tally.checked == 0 || !tally.skipped));
}
