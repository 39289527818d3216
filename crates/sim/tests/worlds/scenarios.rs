//! Runs the regression scenarios at their usual size, and tests the messages for invalid input.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mingle_sim::{Progress, Scenario, ScenarioError, Verdict, cores, repeat, summary};

use crate::is_full;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios")
}

fn all() -> Vec<(String, Scenario)> {
    let mut paths: Vec<PathBuf> =
        std::fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let read = |path: PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&path).unwrap();
        let scenario = Scenario::from_toml(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        (name, scenario)
    };
    paths.into_iter().map(read).collect()
}

/// Runs the first seed of every fourth scenario. The full tests run all seeds of all of them, and the
/// first one twice, to see that the result is the same.
#[test]
fn every_regression_scenario_passes_and_is_deterministic() {
    let mut wrong = Vec::new();
    for (name, scenario) in all().into_iter().step_by(if is_full() { 1 } else { 4 }) {
        let first = scenario.seed;
        let others = (1..u64::from(scenario.repetitions)).map(|n| first + n);
        let seeds: Vec<u64> =
            if is_full() { others.chain([first, first]).collect() } else { vec![first] };
        let mut outcomes = repeat(&scenario, &seeds, cores(), &Progress::default()).unwrap();
        if is_full() {
            let again = outcomes.pop().unwrap();
            let once = outcomes.last().unwrap();
            assert_eq!(once.transcript, again.transcript, "{name}");
            assert_eq!(once.measured, again.measured, "{name}");
            assert_ne!(once.transcript.0, 0, "{name}");
        }
        if !Verdict::of(&scenario, &outcomes).is_good() {
            let again = format!("mingle-sim run crates/sim/scenarios/{name} --repetitions 1");
            wrong.push(summary(&scenario, &outcomes, &again));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_regression_scenario_has_a_full_size_that_can_be_run() {
    for (name, scenario) in all() {
        assert!(!scenario.name.is_empty() && !scenario.about.is_empty(), "{name}");
        assert!(scenario.full.is_some(), "{name}");
        scenario.at_full_size().check().unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}

#[test]
fn the_manual_covers_every_key_and_scenario() {
    let page = concat!(
        include_str!("../../../../docs/reference/scenarios.md"),
        include_str!("../../../../docs/internals/regressions.md"),
        include_str!("../../../../docs/internals/checkers.md"),
    );
    let every_key = include_str!("../../src/scenario/every-key.toml");
    let keys = every_key.lines().filter_map(|line| line.split_once(" = "));
    for (key, value) in keys.filter(|(key, _)| !key.starts_with('#')) {
        let spelled = page.contains(&format!("`{key}`")) || page.contains(&format!("{key} = "));
        assert!(spelled, "the manual does not explain the key {key}");
        if matches!(key, "do" | "effect") {
            assert!(
                page.contains(&format!("`{value}`")),
                "the manual does not explain {key} = {value}"
            );
        }
    }
    for (name, _) in all() {
        assert!(page.contains(&format!("`{name}`")), "the manual does not list {name}");
    }
    let smallest = Scenario::from_toml("nodes = 2\nduration = \"1s\"").unwrap();
    for tally in smallest.run(1).unwrap().checks {
        let row = format!("| {} |", tally.checker);
        assert!(page.contains(&row), "the manual does not explain the checker {row}");
    }
}

fn mingle_sim(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_mingle-sim")).args(arguments).output().unwrap()
}

/// Runs a scenario with this text. Returns the exit code, standard error and standard output.
fn run_text(name: &str, text: &str, more: &[&str]) -> (Option<i32>, String, String) {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(&path, text).unwrap();
    let output = mingle_sim(&[&["run", path.to_str().unwrap()], more].concat());
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stderr), text(&output.stdout))
}

const GOOD: &str = "nodes = 3\nduration = \"1s\"\n";

#[cfg(unix)]
#[test]
fn a_closed_pipe_ends_a_run_silently() {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("unread.toml");
    std::fs::write(&path, GOOD).unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_mingle-sim"));
    let output = command.args(["run", "--events"]).arg(path).stdout(writer).output().unwrap();
    assert_eq!(std::os::unix::process::ExitStatusExt::signal(&output.status), Some(13));
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}

#[test]
fn a_scenario_can_restrict_the_allowed_networks() {
    // All nodes are in 10.0.0.0/8.
    let run = |network: &str| {
        let config = format!("[config]\ncidrs_allowed = [\"{network}\"]\n");
        run_text("networks.toml", &format!("{GOOD}start = \"joining\"\n{config}"), &["--events"])
    };
    let (code, stderr, stdout) = run("10.0.0.0/8");
    assert_eq!((code, stdout.contains("joined")), (Some(0), true), "{stderr}");
    let (code, stderr, stdout) = run("192.168.0.0/16");
    assert_eq!((code, stdout.contains("joined")), (Some(1), false), "{stderr}");
    let (code, stderr, _) = run("10.0.0.0");
    assert_eq!(code, Some(2));
    assert!(stderr.contains("cidrs_allowed") && stderr.contains("10.0.0.0/8"), "{stderr}");
}

/// Checks that a scenario is rejected in one sentence with the file, the line and the remedy.
fn refused(name: &str, text: &str, line: usize, remedy: &str) {
    let (code, printed, _) = run_text(name, text, &[]);
    assert_eq!(code, Some(2), "{text}\n{printed}");
    assert!(printed.contains(&format!("{name}: line {line}: ")), "{text}\n{printed}");
    assert!(printed.contains(remedy), "{text}\n{printed}");
    assert_eq!(printed.trim_end().lines().count(), 1, "{printed}");
}

#[test]
fn contradictory_settings_are_rejected() {
    for (i, (text, line, remedy)) in [
        (
            format!("{GOOD}[[fault]]\ndo = \"slow\"\nat = \"1s\"\nnodes = \"1\""),
            3,
            "set timers",
        ),
        (
            format!("{GOOD}[[fault]]\ndo = \"pause\"\nat = \"0s\"\nfor = \"2s\"\nagain = \"1s\"\nnodes = \"1\""),
            7,
            "longer than the fault lasts",
        ),
        (
            format!("{GOOD}[[fault]]\ndo = \"partition\"\nat = \"1s\"\nsides = [\"0-1\", \"1-2\"]"),
            6,
            "one side at most",
        ),
        (
            format!("{GOOD}[network]\nregions = [\"us-east\"]\n[network.latency]\nshape = \"fixed\"\ntime = \"1s\""),
            4,
            "regions have their own",
        ),
        (
            format!("{GOOD}[network]\nlatency = {{ shape = \"uniform\", low = \"2s\", high = \"1s\" }}"),
            4,
            "set it to the value of high at most",
        ),
    ]
    .into_iter()
    .enumerate()
    {
        refused(&format!("contradiction-{i}.toml"), &text, line, remedy);
    }
}

#[test]
fn errors_are_one_sentence_with_file_line_and_remedy() {
    for (i, (text, line, remedy)) in [
        ("nodes = 3\nduratoin = \"1s\"".to_owned(), 2, "write duration, or"),
        ("nodes = 0\nduration = \"1s\"".to_owned(), 1, "set it from 1 to"),
        ("nodes = 3\nduration = \"-1s\"".to_owned(), 2, "write it as"),
        (format!("{GOOD}[[fault]]\ndo = \"crash\"\nat = \"-1s\"\nnodes = \"1\""), 5, "write it as"),
        (
            format!("{GOOD}[[fault]]\ndo = \"crash\"\nat = \"1s\"\nnodes = \"3\""),
            6,
            "the last one is 2",
        ),
        (
            format!("{GOOD}[[fault]]\ndo = \"crash\"\nat = \"5s\"\nnodes = \"1\""),
            5,
            "within the duration",
        ),
        (
            format!("{GOOD}[[fault]]\ndo = \"crash\"\nat = \"1s\"\nnode = \"1\""),
            6,
            "write nodes, or",
        ),
        (format!("{GOOD}[[fault]]\nat = \"1s\"\nnodes = \"1\""), 3, "do is missing"),
        (
            format!("{GOOD}[[fault]]\ndo = \"crsh\"\nat = \"1s\"\nnodes = \"1\""),
            4,
            "write \"crash\", or",
        ),
        ("nodes = 3\nduration = \"0s\"".to_owned(), 2, "set it to the time"),
        (format!("{GOOD}[config]\nprobe_interval = \"0s\""), 4, "set it between"),
        (format!("{GOOD}[config]\nprobe_intervall = \"1s\""), 4, "write probe_interval, or"),
        (
            format!("{GOOD}[network]\ndisturbance = [{{ effect = \"loss\", share = 1.5 }}]"),
            4,
            "from 0 to 1",
        ),
        (
            format!("{GOOD}[crowd]\npeers = 10\npercent_per_minute = 1\ndown = \"1s\""),
            1,
            "set it to 1",
        ),
        ("nodes = 3\nduration = \"1s\"\nx = [".to_owned(), 3, ""),
    ]
    .into_iter()
    .enumerate()
    {
        refused(&format!("wrong-{i}.toml"), &text, line, remedy);
    }
    let output = mingle_sim(&["run", "no-such-file.toml"]);
    assert_eq!(output.status.code(), Some(2));
    let (code, printed, _) = run_text("small.toml", GOOD, &["--full"]);
    assert_eq!(code, Some(2), "{printed}");
    assert!(printed.contains("has no [full]"), "{printed}");
}

#[test]
fn a_world_that_does_not_fit_into_memory_is_rejected() {
    let text = "nodes = 100000\nduration = \"1s\"";
    let (code, printed, _) = run_text("huge.toml", text, &[]);
    assert_eq!(code, Some(2), "{printed}");
    assert!(printed.contains("GiB are free") && printed.contains("--force"), "{printed}");
}

#[test]
fn unmet_expectations_fail_unless_the_shortfall_is_known() {
    let cut = "nodes = 4\nduration = \"1s\"\ncalm = \"1s\"\n[[fault]]\ndo = \"crash\"\nat = \"1s\"\nnodes = \"1\"\n";
    let (code, _, printed) = run_text("unmet.toml", cut, &[]);
    assert_eq!(code, Some(1), "{printed}");
    assert!(printed.contains("n0 sees n1 alive") && printed.contains("--seed 1"), "{printed}");
    assert!(printed.trim_end().ends_with("failed in 1 of 1 world"), "{printed}");
    assert!(printed.contains("checkers, had nothing to check: "), "{printed}");
    let agreed = printed.lines().find(|line| line.starts_with("agreed")).unwrap();
    assert_eq!(agreed.split_whitespace().skip(4).collect::<Vec<_>>(), ["never", "never"]);

    let (_, _, printed) = run_text("events.toml", cut, &["--events"]);
    for line in ["do = \"crash\", nodes = \"1\"", "n1 *      crashes", "all faults end"] {
        assert!(printed.contains(line), "{printed}");
    }
    assert!(!printed.contains("ping"), "expected only events: {printed}");

    let known = format!("{cut}[expect]\nshortfall = \"deaths take time\"\n");
    let (code, _, printed) = run_text("known.toml", &known, &[]);
    assert_eq!(code, Some(0), "{printed}");
    assert!(printed.contains("known shortfall: deaths take time"), "{printed}");

    let only_full = format!("{cut}[full]\nnodes = 5\nshortfall = \"only at full size\"\n");
    let (code, _, printed) = run_text("only-full.toml", &only_full, &["--full"]);
    assert_eq!(code, Some(0), "{printed}");
    assert!(printed.contains("known shortfall: only at full size"), "{printed}");
    let (code, _, printed) = run_text("only-full.toml", &only_full, &[]);
    assert_eq!(code, Some(1), "{printed}");

    let none = "nodes = 4\nduration = \"1s\"\n[expect]\nshortfall = \"none at all\"\n";
    let (code, printed, _) = run_text("none.toml", none, &[]);
    assert_eq!(code, Some(1), "{printed}");
    assert!(printed.contains("take expect.shortfall out"), "{printed}");

    let (code, _, printed) = run_text("lines.toml", cut, &["--json", "--repetitions", "3"]);
    assert_eq!(code, Some(1), "{printed}");
    let worlds: Vec<serde_json::Value> =
        printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let seeds: Vec<u64> = worlds.iter().map(|world| world["seed"].as_u64().unwrap()).collect();
    assert_eq!(seeds, [1, 2, 3]);
    assert_eq!(worlds[0]["transcript"].as_str().map(str::len), Some(16), "{printed}");
}

#[test]
fn a_swarm_with_invalid_arguments_does_not_start() {
    for arguments in [["--seeds", "0"], ["--write", "no-such-folder/worse.toml"]] {
        let output = mingle_sim(&[&["swarm"][..], &arguments[..]].concat());
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(printed.contains(arguments[0]), "{printed}");
    }
}

#[test]
fn a_comparison_marks_significant_differences() {
    let write = |name: &str, interval: &str| {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        let crash = "[[fault]]\ndo = \"crash\"\nat = \"5s\"\nnodes = \"3\"";
        let text = format!(
            "nodes = 12\nduration = \"40s\"\n[config]\nprobe_interval = \"{interval}\"\n{crash}\n"
        );
        std::fs::write(&path, text).unwrap();
        path
    };
    let (slow, fast) = (write("slow.toml", "2s"), write("fast.toml", "1s"));
    let output = mingle_sim(&["compare", slow.to_str().unwrap(), fast.to_str().unwrap()]);
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{printed}");
    let row = |name: &str| {
        let row = printed.lines().find(|line| line.trim_start().starts_with(name));
        row.unwrap_or_else(|| panic!("no {name} in {printed}")).to_owned()
    };
    assert!(row("detected: median").contains("yes, lower"), "{printed}");
    assert!(row("packets per node and second").contains("yes, higher"), "{printed}");
    assert!(row("crashes").ends_with("no"), "{printed}");
}

#[test]
fn repeated_faults_stop_when_the_faults_end() {
    let crashes = |again: &str| {
        let fault = "[[fault]]\ndo = \"crash\"\nat = \"5s\"\nfor = \"1s\"\nnodes = \"2\"\n";
        let text = format!("nodes = 3\nduration = \"34s\"\n{fault}{again}");
        Scenario::from_toml(&text).unwrap().run(1).unwrap().measured.crashes
    };
    assert_eq!(crashes(""), 1);
    assert_eq!(crashes("again = \"10s\""), 3);
}

#[test]
fn a_stopped_run_returns_the_finished_worlds() {
    let scenario = Scenario::from_toml("nodes = 3\nduration = \"1s\"\n").unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let progress = Progress::until(Arc::clone(&stop));
    let seeds: Vec<u64> = (0..4_000_000).collect();
    let outcomes = std::thread::scope(|scope| {
        scope.spawn(|| {
            while progress.done() == 0 {
                std::thread::yield_now();
            }
            stop.store(true, Ordering::Relaxed);
        });
        repeat(&scenario, &seeds, 2, &progress).unwrap()
    });
    assert!((1..seeds.len()).contains(&outcomes.len()), "{}", outcomes.len());
    assert!(
        outcomes.iter().all(|outcome| outcome.simulated >= 1.0),
        "every returned world has run to its end"
    );
    assert!(matches!(scenario.run_with_events(1, &progress), Err(ScenarioError::Stopped)));
}
