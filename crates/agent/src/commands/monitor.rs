use clap::ValueEnum;

use crate::api::{DecisionView, LogLine, SnapshotEvent, StreamEvent};
use crate::commands::TIMEOUT;
use crate::commands::client::Client;
use crate::exit::Failure;
use crate::output::{self, Reader, escape};
use crate::settings::cli::MonitorArgs;

/// Runs `mingle monitor`. Prints a line for each event, or with `--log-level` for each line of the
/// agent's log.
pub(crate) fn monitor(args: &MonitorArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, TIMEOUT)?;
    match args.log_level.and_then(|level| level.to_possible_value()) {
        Some(level) => follow(&client, client.logs(level.get_name())?, args),
        None => follow(&client, client.watch()?, args),
    }
}

fn follow(
    client: &Client,
    events: impl Iterator<Item = Result<StreamEvent, Failure>>,
    args: &MonitorArgs,
) -> Result<(), Failure> {
    for event in events {
        // The agent sends at least one event a second, so this soon notices a closed pipe.
        if output::reader() == Reader::Gone {
            return Ok(());
        }
        let line = match event? {
            StreamEvent::Snapshot(snapshot) if !args.json => beginning(&snapshot),
            StreamEvent::Change(change) => decision(&change.decision, args),
            StreamEvent::Decision(made) => decision(&made, args),
            StreamEvent::Log(line) => spell(&line, args),
            StreamEvent::Gap(gap) if args.json => {
                output::json_line(&serde_json::json!({ "gap": gap }))
            }
            StreamEvent::Gap(gap) => format!("({} events were dropped)\n", gap.missed),
            StreamEvent::Snapshot(_)
            | StreamEvent::Status(_)
            | StreamEvent::Rtts(_)
            | StreamEvent::UserEvent(_)
            | StreamEvent::Query(_)
            | StreamEvent::Answer(_)
            | StreamEvent::Entry(_)
            | StreamEvent::Holder(_)
            | StreamEvent::Turn(_)
            | StreamEvent::Still
            | StreamEvent::Unknown => continue,
            StreamEvent::End => return Ok(()),
        };
        if output::write(&line)? == Reader::Gone {
            return Ok(());
        }
    }
    Err(client.lost())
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
