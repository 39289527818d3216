use std::fmt::Write;
use std::time::Duration;

use crate::api::services::CheckedView;
use crate::api::{DecisionView, Details, EvidenceView, MemberView, SelfView, WhyView};
use crate::commands::TIMEOUT;
use crate::commands::client::{Client, encode};
use crate::commands::members::words;
use crate::commands::services::why_text;
use crate::exit::Failure;
use crate::output::{self, escape, printable};
use crate::settings::cli::WhyArgs;
use crate::text::counted;

/// Runs `mingle why`.
pub fn why(args: &WhyArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, TIMEOUT)?;
    let name = match &args.name {
        Some(name) => name.clone(),
        None => client.get::<SelfView>("/v1/self")?.name,
    };
    let service =
        || client.get::<Vec<CheckedView>>(&format!("/v1/services/{}/why?hosts", encode(&name)));
    let print =
        |all: Vec<_>| output::print(&if args.json { output::json(&all) } else { why_text(&all) });
    if args.service {
        return print(service()?);
    }
    let view: WhyView = match client.get(&format!("/v1/members/{}/why", encode(&name))) {
        // A limited token can only ask about services.
        Err(unknown @ Failure::Refused { status: 403 | 404, .. }) => {
            return print(service().or(Err(unknown))?);
        }
        view => view?,
    };
    output::print(&if args.json { output::json(&view) } else { text(&view) })
}

/// Returns the answer as text that is safe to print on a terminal.
pub fn text(view: &WhyView) -> String {
    let clock = Clock { today: view.now.get(..DATE).unwrap_or_default() };
    let mut text = headline(view, &clock);
    text.push('\n');
    if view.timeline.is_empty() {
        text.push_str("There are no events about it since this agent started.\n");
    }
    for decision in &view.timeline {
        add_decision(&mut text, decision, &clock);
    }
    if !view.ourselves.is_empty() {
        text.push_str("\nThis agent itself at that time:\n");
    }
    for decision in &view.ourselves {
        add_decision(&mut text, decision, &clock);
    }
    if !view.hints.is_empty() {
        text.push_str("\nHints:\n");
    }
    for hint in &view.hints {
        let _ = writeln!(text, "- {}", printable(hint));
    }
    if let Some(dropped) = &view.dropped {
        let (count, until) = (dropped.count, clock.time(&dropped.until));
        let _ = writeln!(
            text,
            "\nEvents before {until} may be missing: this agent no longer stores {}.",
            counted(count, "older event")
        );
    }
    text
}

/// Returns the present state of the member, and the time since it entered that state.
fn headline(view: &WhyView, clock: &Clock<'_>) -> String {
    let name = escape(&view.name);
    let Some(member) = &view.member else {
        return format!("{name} is no longer known: this agent reaped it after it died or left\n");
    };
    let MemberView { address, incarnation, .. } = member;
    let since = clock.time(&member.since);
    let ago = ago(view.state_seconds.unwrap_or_default());
    let state = match member.state.as_str() {
        "left" => "has left the cluster".to_owned(),
        state if member.leaving => format!("is leaving, and has been {}", escape(state)),
        state => format!("is {}", escape(state)),
    };
    let who = if view.itself { ", this agent," } else { "" };
    let rtt = member.rtt_ms.map(|rtt| format!(", last round trip {rtt:.3} ms")).unwrap_or_default();
    let link = member.degraded.as_ref().map(|link| {
        let (since, how) = (clock.time(&link.since), words(&link.kind));
        format!("link degraded since {since} UTC ({how}): packets to or from it get lost\n")
    });
    let rest = view.rest.as_ref().map(|rest| {
        let (calm, needs) = (self::ago(rest.calm_seconds), self::ago(rest.needs_seconds));
        format!(
            "resting since {} UTC (flap damping), so others see it as dead: its network has been \
             stable for {calm} of the required {needs}\n",
            clock.time(&rest.since)
        )
    });
    let wait = view.wait.as_ref().map(|wait| {
        let [until, latest] = [&wait.until, &wait.latest].map(|it| clock.time(it));
        format!(
            "not dead yet, because {}: this agent waits until {until} UTC, or under load until {latest}\n\
             (its own pauses add to that, and another member's verdict can come earlier)\n",
            printable(&wait.text)
        )
    });
    format!(
        "{name}{who} {state} since {since} UTC ({ago} ago)\n\
         address {address}, incarnation {incarnation}{rtt}\n{}",
        wait.or(link).or(rest).unwrap_or_default()
    )
}

fn add_decision(text: &mut String, decision: &DecisionView, clock: &Clock<'_>) {
    let time = clock.time(&decision.at);
    let _ = write!(text, "{time}  {}", printable(&decision.text));
    if decision.times > 1 {
        let _ = write!(text, " ({} times since {})", decision.times, clock.time(&decision.first));
    }
    text.push('\n');
    let width = time.chars().count();
    if let Some(link) = decision.link() {
        let _ = writeln!(text, "{:width$}  it began at {}", "", clock.time(&link.since));
    }
    let evidence = match &decision.details {
        Some(Details::Member(change)) => Some((&change.evidence, change.change.as_str())),
        Some(Details::Refuted(refuted)) => Some((&refuted.evidence, "refuted")),
        _ => None,
    };
    if let Some(line) = evidence.and_then(|(evidence, change)| evidence_text(evidence, change)) {
        let _ = writeln!(text, "{:width$}  {line}", "");
    }
}

/// Returns how this agent learned of a change, and how far its own verdict can be trusted.
fn evidence_text(evidence: &EvidenceView, change: &str) -> Option<String> {
    let mut parts = Vec::new();
    if let Some(peer) = evidence.peer {
        parts.push(match evidence.via.as_str() {
            "stream" => format!("received on a stream with {peer}"),
            _ => format!("received in a packet from {peer}"),
        });
    }
    if matches!(change, "suspected" | "failed") {
        parts.push(match evidence.last_ack_ms {
            Some(before) => format!("it last responded to this agent {} before", duration(before)),
            None => "it has never responded to this agent".to_owned(),
        });
    }
    if evidence.port_closed {
        parts.push(
            "its machine refuses connections, so its process has exited or a firewall rejects them"
                .to_owned(),
        );
    }
    if matches!(change, "suspected" | "failed") {
        parts.push(match evidence.lag_ms {
            lag if lag > 0.0 => format!("this agent's timers were up to {} late", duration(lag)),
            _ => "this agent's timers were on time".to_owned(),
        });
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

fn duration(milliseconds: f64) -> String {
    let duration = Duration::try_from_secs_f64(milliseconds / 1000.0).unwrap_or_default();
    format!("{duration:.1?}")
}

/// The length of a date such as `2026-11-21`.
const DATE: usize = 10;

/// Formats times, and leaves out today's date.
struct Clock<'a> {
    today: &'a str,
}

impl Clock<'_> {
    /// Returns the time of an RFC 3339 timestamp in UTC, with the date unless it is today's.
    fn time(&self, moment: &str) -> String {
        let moment = moment.trim_end_matches('Z');
        escape(&match moment.split_once('T') {
            Some((date, time)) if date == self.today => time.to_owned(),
            Some((date, time)) => format!("{date} {time}"),
            None => moment.to_owned(),
        })
    }
}

/// Returns a duration in its two largest units.
fn ago(seconds: u64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}s"),
        (0, 0, _) => format!("{minutes}m {}s", seconds % 60),
        (0, _, _) => format!("{hours}h {}m", minutes % 60),
        _ => format!("{days}d {}h", hours % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::DroppedView;

    #[test]
    fn names_are_encoded_as_one_segment_of_a_path() {
        let table = [
            ("db-3.example_org~", "db-3.example_org~"),
            ("a/b?c#d%", "a%2Fb%3Fc%23d%25"),
            ("z\u{fc} \u{1b}", "z%C3%BC%20%1B"),
        ];
        for (name, expected) in table {
            assert_eq!(encode(name), expected);
        }
    }

    #[test]
    fn durations_have_two_units() {
        let table =
            [(0, "0s"), (59, "59s"), (250, "4m 10s"), (11_530, "3h 12m"), (446_400, "5d 4h")];
        for (seconds, expected) in table {
            assert_eq!(ago(seconds), expected);
        }
    }

    #[test]
    fn control_characters_never_reach_the_terminal() {
        let hostile = "\u{1b}[2J\u{202e}".to_owned();
        let decision = DecisionView {
            at: hostile.clone(),
            first: hostile.clone(),
            times: 2,
            text: hostile.clone(),
            ..DecisionView::default()
        };
        let view = WhyView {
            wait: None,
            name: hostile.clone(),
            itself: false,
            rest: None,
            now: hostile.clone(),
            member: None,
            state_seconds: None,
            timeline: vec![decision.clone()],
            ourselves: vec![decision],
            hints: vec![hostile.clone()],
            dropped: Some(DroppedView { count: 1, until: hostile }),
        };
        let text = text(&view);
        assert!(!text.contains(['\u{1b}', '\u{202e}']), "{text:?}");
    }

    #[test]
    fn todays_date_is_left_out() {
        let clock = Clock { today: "2026-11-21" };
        assert_eq!(clock.time("2026-11-21T03:12:44.007Z"), "03:12:44.007");
        assert_eq!(clock.time("2026-11-20T03:12:44Z"), "2026-11-20 03:12:44");
    }
}
