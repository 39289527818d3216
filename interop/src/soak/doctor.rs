//! Checks that the doctor finds only the faults that a soak test has planted.

use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::flapping::FLAPPING;
use super::stage::Stage;
use crate::peers::MingleAgent;
use crate::view::View as _;

pub(super) fn examine(stage: &Stage, agent: &MingleAgent) -> Result<()> {
    let view: Value = serde_json::from_str(&agent.call("POST", "/v1/doctor", &json!({}))?)?;
    let examined = view["examined"].as_array().map(Vec::len);
    ensure!(examined == Some(stage.agents.len()), "the doctor misses an agent: {view}");
    for finding in view["findings"].as_array().context("there are no findings")? {
        ensure!(is_planted(stage, finding), "the doctor has a false finding: {finding}");
    }
    Ok(())
}

fn is_planted(stage: &Stage, finding: &Value) -> bool {
    let text = |field| finding[field].as_str().unwrap_or_default();
    let mut members = finding["members"].as_array().into_iter().flatten();
    let is_about =
        |prefix| finding["subject"]["names"][0].as_str().is_some_and(|it| it.starts_with(prefix));
    match text("kind") {
        // Visitors are killed.
        "member_dead" => members.all(|name| stage.agents.iter().all(|it| name != it.name())),
        // The agents have handlers and no token. They only have this finding if they run as root.
        "open_handlers" => text("text").contains("as root"),
        // Jobs with a period of a second run only once, and two thirds of them fail.
        "job_overdue" | "job_failed" => is_about("report-"),
        // Nobody reports to the checks of these services.
        "service_down" => is_about("job-"),
        "service_critical" => text("cause").starts_with("reused-"),
        "overloaded" if text("cause").contains("lacks CPU time") && is_machine_overloaded() => true,
        // This one is paused, and cut off until it rests.
        "overloaded" => members.all(|name| name == stage.agents[FLAPPING].name()),
        _ => false,
    }
}

/// Returns whether the kernel confirms that processes wait for a CPU. All clusters together cause
/// this on a small machine.
fn is_machine_overloaded() -> bool {
    let averages = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let last_minute = averages.split(' ').next().and_then(|it| it.parse::<f64>().ok());
    let cores = thread::available_parallelism().map_or(1, usize::from);
    last_minute.is_some_and(|load| load > 4.0 * cores as f64)
}
