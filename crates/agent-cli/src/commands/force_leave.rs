//! Runs `mingle force-leave`.

use std::fmt::Write as _;
use std::time::Duration;

use super::client::Client;
use super::{LONG_TIMEOUT, members_text, too_old};
use crate::api::departures::{ForceLeaveBatchAnswer, ForceLeaveBatchRequest, MAX_NAMES};
use crate::api::{ForceLeaveAnswer, ForceLeaveRequest, PrunedView};
use crate::exit::Failure;
use crate::output::{self, escape, printable};
use crate::settings::cli::ForceLeaveArgs;
use crate::text::counted;

pub fn run(args: &ForceLeaveArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, LONG_TIMEOUT)?;
    match &args.name {
        // Agents of all versions have this endpoint.
        Some(name) if args.more.is_empty() => {
            let request = ForceLeaveRequest { name: name.clone(), prune: args.prune };
            let answer: ForceLeaveAnswer = client.post("/v1/force-leave", request)?;
            output::print(&if args.json { output::json(&answer) } else { line(&answer) })?;
            check_confirmed(&[answer])
        }
        Some(_) | None => run_batch(&client, args),
    }
}

fn run_batch(client: &Client, args: &ForceLeaveArgs) -> Result<(), Failure> {
    let names: Vec<_> = args.name.iter().chain(&args.more).cloned().collect();
    if names.len() > MAX_NAMES {
        return Err(Failure::Invalid(format!(
            "force-leave accepts at most {MAX_NAMES} names; split the list, or use --dead-for"
        )));
    }
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let request =
        ForceLeaveBatchRequest { names, dead_for_ms: args.dead_for.map(millis), prune: args.prune };
    let answer: ForceLeaveBatchAnswer =
        client.post("/v1/force-leave/batch", request).map_err(|failure| match failure {
            Failure::Refused { status: 404 | 405, .. } => {
                too_old("several names or --dead-for", "0.5")
            }
            other => other,
        })?;
    output::print(&if args.json { output::json(&answer) } else { text(&answer, args.dead_for) })?;
    if !answer.failed.is_empty() {
        let names = output::list(answer.failed.iter().map(|member| escape(&member.name)), 5);
        let count = members_text(answer.failed.len());
        return Err(Failure::Failed(format!("force-leave failed for {count}: {names}")));
    }
    check_confirmed(&answer.left)
}

fn text(answer: &ForceLeaveBatchAnswer, dead_for: Option<Duration>) -> String {
    let mut text: String = answer.left.iter().map(line).collect();
    for member in &answer.failed {
        let _ = writeln!(text, "{}: {}", escape(&member.name), printable(&member.error));
    }
    match dead_for {
        Some(time) if text.is_empty() => {
            format!("no member has been dead for {}\n", humantime::format_duration(time))
        }
        Some(_) | None => text,
    }
}

fn line(answer: &ForceLeaveAnswer) -> String {
    let name = escape(&answer.name);
    match answer.pruned {
        Some(PrunedView { asked, confirmed }) => {
            let others = counted(asked, "other member");
            format!("{name} is removed here, and at {confirmed} of {others}\n")
        }
        None => format!("{name} is marked as left; other members will learn this by gossip\n"),
    }
}

fn check_confirmed(answers: &[ForceLeaveAnswer]) -> Result<(), Failure> {
    let unconfirmed =
        answers.iter().filter(|it| it.pruned.is_some_and(|it| it.confirmed < it.asked));
    let names: Vec<_> = unconfirmed.map(|answer| escape(&answer.name)).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "not all members confirmed it in time; if one still lists {}, run the command again there",
        output::list(names, 5)
    )))
}
