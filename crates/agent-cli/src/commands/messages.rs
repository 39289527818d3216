//! The commands that send events and ask queries.

use std::fmt::Write;
use std::time::{Duration, Instant};

use crate::api::{
    AnswerView, EventAnswer, EventRequest, MAX_PAYLOAD, Payload, QueryRequest, SKIPPED, StreamEvent,
};
use crate::commands::client::{Client, read_ahead};
use crate::commands::{LONG_TIMEOUT, content, needs_current_agent};
use crate::exit::Failure;
use crate::output::{self, Reader, escape, printable};
use crate::settings::cli::{EventArgs, QueryArgs};

/// Runs `mingle event`.
pub fn event(args: EventArgs) -> Result<(), Failure> {
    let payload = payload(args.payload.as_deref())?;
    let client = Client::new(&args.agent, LONG_TIMEOUT)?;
    let (name, nodes, tags, coalesce, all) =
        (args.name, args.node, args.tag, args.coalesce, args.all);
    let is_new = all || coalesce || !nodes.is_empty() || !tags.is_empty();
    let flags = if all { "--all" } else { "--node, --tag and --coalesce" };
    let answer: EventAnswer = client
        .post("/v1/events", EventRequest { name, payload, nodes, tags, coalesce, all })
        .map_err(|failure| if is_new { needs_current_agent(flags, failure) } else { failure })?;
    output::print(&if args.json { output::json(&answer) } else { event_text(&answer) })?;
    match answer.missing.len() {
        0 => Ok(()),
        1 => Err(Failure::Failed("1 member did not confirm the event".to_owned())),
        more => Err(Failure::Failed(format!("{more} members did not confirm the event"))),
    }
}

fn event_text(EventAnswer { reached, gossiped, missing, skipped }: &EventAnswer) -> String {
    // With --all, they are among the missing ones.
    let is_missing = |name: &str| missing.iter().any(|member| member.name == name);
    let skipped: Vec<_> = skipped.iter().filter(|name| !is_missing(name)).collect();
    let (have, all) = (reached.len(), reached.len() + missing.len() + skipped.len());
    let mut text = match (have, all) {
        (1, 1) => "1 member has the event\n".to_owned(),
        _ if have == all => format!("{all} members have the event\n"),
        _ => format!("{have} of {all} members have the event\n"),
    };
    match gossiped.len() {
        0 => {}
        1 => text += "it was also gossiped to 1 Serf agent, which does not confirm events\n",
        more => drop(writeln!(
            text,
            "it was also gossiped to {more} Serf agents, which do not confirm events"
        )),
    }
    for member in missing {
        let _ = writeln!(text, "{}: {}", escape(&member.name), printable(&member.error));
    }
    for name in skipped {
        let _ = writeln!(text, "{}: {SKIPPED}", escape(name));
    }
    text
}

/// Returns the payload from the command line, or from stdin for `-`.
fn payload(text: Option<&str>) -> Result<Payload, Failure> {
    Ok(Payload::encoded(&content("payload", text.unwrap_or_default(), MAX_PAYLOAD)?))
}

/// The time after the timeout of a query in which the agent must report the result.
const LAST_ANSWER: Duration = Duration::from_secs(2);

/// Runs `mingle query`. Prints each answer as it arrives.
pub fn query(args: QueryArgs) -> Result<(), Failure> {
    let request = QueryRequest {
        name: args.name,
        payload: payload(args.payload.as_deref())?,
        nodes: args.node,
        tags: args.tag,
        timeout_ms: Some(u64::try_from(args.timeout.as_millis()).unwrap_or(u64::MAX)),
        all: args.all,
    };
    let deadline = Instant::now() + args.timeout + LAST_ANSWER;
    let client = Client::new(&args.agent, LONG_TIMEOUT)?.until(Some(deadline));
    let (mut answered, mut unheard, mut failed) = (0_usize, 0_usize, 0_usize);
    let events = client.post_for_events("/v1/queries", request);
    let events =
        events.map_err(
            |failure| if args.all { needs_current_agent("--all", failure) } else { failure },
        )?;
    for event in read_ahead(events) {
        // The agent sends at least one event a second, so this soon notices a closed pipe.
        if output::reader() == Reader::Gone {
            return Ok(());
        }
        let event = event?;
        if event == StreamEvent::End {
            return result(answered, unheard, failed);
        }
        let StreamEvent::Answer(answer) = event else { continue };
        match answer.outcome.as_str() {
            "answered" => answered += 1,
            "unheard" => unheard += 1,
            "skipped" => {}
            _ => failed += 1,
        }
        let text = if args.json { output::json_line(&answer) } else { answer_text(&answer) };
        if output::write(&text)? == Reader::Gone {
            return Ok(());
        }
    }
    Err(client.lost())
}

fn result(answered: usize, unheard: usize, failed: usize) -> Result<(), Failure> {
    let sentence = match (answered, failed) {
        (0, 0) if unheard == 0 => "no live member matches; see \"mingle members\"",
        (0, 0) => {
            "no member has a handler for this query; start an agent with --on query:NAME=COMMAND"
        }
        (_, 0) => return Ok(()),
        (_, 1) => "1 member did not respond",
        (_, more) => return Err(Failure::Failed(format!("{more} members did not respond"))),
    };
    Err(Failure::Failed(sentence.to_owned()))
}

/// Returns the lines of an answer, each with the name of the member.
fn answer_text(answer: &AnswerView) -> String {
    let AnswerView { member, payload, dropped_bytes, error, .. } = answer;
    let name = escape(member);
    let bytes = payload.clone().into_bytes().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    // Tabs are safe on a terminal, and common in the output of commands.
    let clean = |line: &str| line.split('\t').map(printable).collect::<Vec<_>>().join("\t");
    let mut lines: String = text.lines().map(|line| format!("{name}: {}\n", clean(line))).collect();
    if lines.is_empty() && error.is_none() {
        lines = format!("{name}:\n");
    }
    if *dropped_bytes > 0 {
        let _ = writeln!(lines, "{name}: ({dropped_bytes} more bytes were dropped)");
    }
    if let Some(error) = error {
        let _ = writeln!(lines, "{name}: ({})", printable(error));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_of_an_answer_has_the_name_and_no_control_characters() {
        let answer = |payload: &[u8], dropped_bytes| {
            answer_text(&AnswerView {
                member: "a\x1b".to_owned(),
                outcome: "answered".to_owned(),
                payload: Payload::new(payload),
                dropped_bytes,
                error: None,
            })
        };
        let name = "a\\u{1b}";
        assert_eq!(answer(b"", 0), format!("{name}:\n"));
        assert_eq!(answer(b"1\t2\n\x1b[2J", 0), format!("{name}: 1\t2\n{name}: \\u{{1b}}[2J\n"));
        let dropped = format!("{name}: x\n{name}: (9 more bytes were dropped)\n");
        assert_eq!(answer(b"x\n", 9), dropped);
    }
}
