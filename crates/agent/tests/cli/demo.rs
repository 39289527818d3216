//! `mingle demo`, from start to end.

use std::ffi::OsString;
use std::process::Stdio;

use mingle_agent_base::settings::config;
use serde_json::Value;

use crate::process::{mingle, run, run_fine, wait};

#[test]
fn demo_prints_every_step_in_order_with_real_commands() {
    let text = run_fine(&["demo", "--nodes", "4", "--json"]);
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut said = lines.iter().map(|line| line["text"].as_str().unwrap());
    for expected in [
        "b$ mingle agent ",
        "all 4 agents saw each other after",
        "c$ mingle services add web:",
        "DNS on all agents gave web.service.mingle the ports {",
        "after the server of c had crashed, DNS on all agents gave only {",
        "c$ mingle event deploy",
        "c sent the event deploy, which 4 agents confirmed",
        "c$ mingle kv put web/colour blue",
        "c wrote web/colour = blue, which all 4 had after",
        "c$ mingle council init a b c",
        "a$ mingle lock backup ",
        "the voters a, b, c granted the lock backup to a",
        "a$ mingle why c",
        "saw c as suspect: ",
        "saw c as dead: ",
        "saw it as dead after",
        "; c was skipped as dead",
        "b$ mingle kv get web/colour",
        "all 3 still read web/colour = blue",
        "b$ mingle lock backup --no-wait ",
        "a still holds the lock backup, and the remaining voters denied it to b",
        "c$ mingle agent ",
        "saw it at 127.0.0.1:",
        "a$ mingle event deploy --node d",
        "d still confirmed the event after",
        "a$ mingle info",
        "relayed its traffic",
        "the direct link was back in use",
        "d$ mingle leave",
        "confirmed it within",
        "saw it as left after",
        "bytes per second each",
        "; 0 false accusations",
        "$ mingle init",
        "$ mingle init INVITATION",
    ] {
        assert!(
            said.any(|text| text.contains(expected)),
            "{expected:?} is missing or out of order: {text}"
        );
    }
    let times: Vec<_> = lines.iter().map(|line| line["at_ms"].as_f64().unwrap()).collect();
    assert!(times.is_sorted(), "{times:?}");

    let commands = lines.iter().filter_map(|line| line["command"].as_str());
    let (ours, others): (Vec<_>, Vec<_>) = commands.partition(|it| it.starts_with("mingle "));
    assert_eq!(others, ["dig @127.0.0.1 -p 8600 web.service.mingle SRV"]);
    let words = |command: &str| Vec::from_iter(command.split(' ').map(OsString::from));
    let invalid = Vec::from_iter(ours.iter().filter(|it| config::parse(&words(it)).is_err()));
    assert!(invalid.is_empty(), "these commands do not parse: {invalid:?}");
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
