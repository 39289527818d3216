//! `mingle demo`, from start to end.

use std::process::Stdio;

use serde_json::Value;

use crate::process::{mingle, run, run_fine, wait};

#[test]
fn demo_prints_every_step_in_order() {
    let text = run_fine(&["demo", "--nodes", "4", "--json"]);
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut said = lines.iter().map(|line| line["text"].as_str().unwrap());
    for expected in [
        "all 4 agents saw each other after",
        "DNS on all agents gave web.service.mingle the ports {",
        "after the server of c had crashed, DNS on all agents gave only {",
        "c sent the event deploy, which 4 agents confirmed",
        "c wrote web/colour = blue, which all 4 had after",
        "the voters a, b, c granted the lock backup to a",
        "saw c as suspect: ",
        "saw c as dead: ",
        "saw it as dead after",
        "; c was skipped as dead",
        "all 3 still read web/colour = blue",
        "a still holds the lock backup, and the remaining voters denied it to b",
        "saw it at 127.0.0.1:",
        "d still confirmed the event after",
        "relayed its traffic",
        "the direct link was back in use",
        "confirmed it within",
        "saw it as left after",
        "bytes per second each",
        "; 0 false accusations",
    ] {
        assert!(
            said.any(|text| text.contains(expected)),
            "{expected:?} is missing or out of order: {text}"
        );
    }
    let times: Vec<_> = lines.iter().map(|line| line["at_ms"].as_f64().unwrap()).collect();
    assert!(times.is_sorted(), "{times:?}");
}

#[test]
fn demo_ends_when_its_reader_is_gone() {
    // With `--keep`, nothing else would end it.
    let mut demo = mingle(&["demo", "--keep"]).stdout(Stdio::piped()).spawn().unwrap();
    drop(demo.stdout.take());
    wait("the demo ends", || demo.try_wait().unwrap().is_some());
    assert_eq!(demo.wait().unwrap().code(), Some(0));
}

#[test]
fn demo_refuses_an_invalid_number_of_agents() {
    for nodes in ["3", "65", "five"] {
        let output = run(&["demo", "--nodes", nodes]);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{stderr}");
        assert!(stderr.contains("--nodes"), "{stderr}");
    }
}
