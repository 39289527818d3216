use clap::ValueEnum;

use crate::api::{DecisionView, LogLine, SnapshotEvent, StreamEvent};
use crate::commands::TIMEOUT;
use crate::commands::client::{Client, gap_json, gap_line};
use crate::exit::Failure;
use crate::output::{self, escape};
use crate::settings::cli::MonitorArgs;

/// Runs `mingle monitor`. Prints a line for each event, or with `--log-level` for each line of the
/// agent's log.
pub fn monitor(args: &MonitorArgs) -> Result<(), Failure> {
    let path = match args.log_level.and_then(|level| level.to_possible_value()) {
        Some(level) => format!("/v1/logs?level={}", level.get_name()),
        None => "/v1/watch".to_owned(),
    };
    let client = Client::new(&args.agent, TIMEOUT)?.reconnecting(&args.reconnect);
    client.print_events(&path, |event| match event {
        StreamEvent::Snapshot(snapshot) if !args.json => Some(beginning(&snapshot)),
        StreamEvent::Change(change) => Some(decision(&change.decision, args)),
        StreamEvent::Decision(made) => Some(decision(&made, args)),
        StreamEvent::Log(line) => Some(spell(&line, args)),
        StreamEvent::Gap(gap) => Some(if args.json { gap_json(gap) } else { gap_line(gap) }),
        _ => None,
    })
}

fn beginning(snapshot: &SnapshotEvent) -> String {
    let count = |state: &str| snapshot.members.iter().filter(|m| m.state == state).count();
    let [alive, suspect, dead, left] = ["alive", "suspect", "dead", "left"].map(count);
    format!(
        "{}  {alive} alive, {suspect} suspect, {dead} dead, {left} left\n",
        escape(&snapshot.now)
    )
}

fn spell(line: &LogLine, args: &MonitorArgs) -> String {
    if args.json {
        return output::json_line(line);
    }
    let LogLine { at, level, target, message, fields } = line;
    let fields: String = fields.iter().map(|(name, value)| format!(" {name}={value}")).collect();
    let level = level.to_uppercase();
    format!("{}\n", output::printable(&format!("{at} {level:>5} {target}: {message}{fields}")))
}

fn decision(decision: &DecisionView, args: &MonitorArgs) -> String {
    if args.json {
        return output::json_line(&decision);
    }
    format!("{}  {}\n", escape(&decision.at), decision.sentence())
}
