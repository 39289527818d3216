use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::process::ExitCode;

use mingle::Selection;

use crate::api::{MemberView, StreamEvent, place};
use crate::commands::TIMEOUT;
use crate::commands::client::{Client, gap_json};
use crate::commands::format::Template;
use crate::exit::Failure;
use crate::output::{self, cell, escape};
use crate::settings::cli::{MembersArgs, SortBy};

/// Runs `mingle members`.
pub fn members(args: &MembersArgs) -> Result<ExitCode, Failure> {
    let pairs = pairs(args);
    let selection = Selection::new(pairs.iter().copied());
    let selection = selection.map_err(|error| Failure::Invalid(error.to_string()))?;
    let template = args.format.as_deref().map(Template::new).transpose()?;
    let client = Client::new(&args.agent, TIMEOUT)?;
    if args.watch {
        return watch(&client.reconnecting(&args.reconnect), args, &selection)
            .map(|()| ExitCode::SUCCESS);
    }
    let text = client.members(&pairs)?;
    if args.json && args.sort == SortBy::Name && output::is_plain(&text) {
        return output::print(&text).map(|()| ExitCode::SUCCESS);
    }
    let invalid = |_| client.not_an_agent();
    let mut members: Vec<MemberView> = serde_json::from_slice(text.as_bytes()).map_err(invalid)?;
    if args.quiet {
        return Ok(ExitCode::from(u8::from(members.is_empty())));
    }
    members.sort_by(|one, other| compare(args.sort, one, other));
    output::print(&if args.json {
        output::json(&members)
    } else if let Some(template) = template {
        template.lines(&members)
    } else {
        table(&members, args, &Layout::new(&members, args, output::columns()))
    })?;
    Ok(ExitCode::SUCCESS)
}

fn matches(selection: &Selection, member: &MemberView) -> bool {
    selection.matches_parts(&member.state, &member.name, &member.tags)
}

/// Returns the query parameters for the options that select members.
fn pairs(args: &MembersArgs) -> Vec<(&'static str, &str)> {
    let states = args.state.iter().map(|state| ("state", state.as_str()));
    let tags = args.tag.iter().map(|tag| ("tag", tag.as_str()));
    let name = args.name.iter().map(|name| ("name", name.as_str()));
    states.chain(tags).chain(name).collect()
}

/// Prints all members, and then a line for each change, until the agent stops or stdout is closed.
fn watch(client: &Client, args: &MembersArgs, selection: &Selection) -> Result<(), Failure> {
    let mut layout = Layout::new(&[], args, output::columns());
    client.print_events("/v1/watch", |event| {
        Some(match event {
            StreamEvent::Snapshot(mut snapshot) => {
                snapshot.members.retain(|member| matches(selection, member));
                snapshot.members.sort_by(|one, other| compare(args.sort, one, other));
                if args.json {
                    output::json_line(&serde_json::json!({ "snapshot": snapshot }))
                } else {
                    layout = Layout::new(&snapshot.members, args, output::columns());
                    table(&snapshot.members, args, &layout)
                }
            }
            StreamEvent::Change(change) if matches(selection, &change.member) => {
                if args.json {
                    output::json_line(&serde_json::json!({ "change": change }))
                } else {
                    let row = layout.line(&change.member, args);
                    with_reason(&row, &output::printable(&change.decision.text), output::columns())
                }
            }
            StreamEvent::Gap(gap) if args.json => gap_json(gap),
            StreamEvent::Gap(gap) => format!("({gap}; here are all members again)\n"),
            _ => return None,
        })
    })
}

/// Returns a change with its reason, which moves to the next line if the terminal is too narrow.
fn with_reason(row: &str, reason: &str, columns: Option<usize>) -> String {
    let line = format!("{row}  {reason}\n");
    let is_short = columns.is_none_or(|columns| output::width(line.trim_end()) <= columns);
    if is_short { line } else { format!("{row}\n    {reason}\n") }
}

/// Compares two members for sorting.
pub(crate) fn compare(by: SortBy, one: &MemberView, other: &MemberView) -> Ordering {
    let first = match by {
        SortBy::Name => Ordering::Equal,
        SortBy::State => rank(one).cmp(&rank(other)),
        SortBy::Address => one.address.cmp(&other.address),
        // The latest change comes first.
        SortBy::Since => other.since.cmp(&one.since),
        // The slowest comes first. Members without a round-trip time come last.
        SortBy::Rtt => other.rtt_ms.unwrap_or(-1.0).total_cmp(&one.rtt_ms.unwrap_or(-1.0)),
    };
    first.then_with(|| one.name.cmp(&other.name))
}

/// Returns the position of a member's state in the list. States that need attention come first.
fn rank(member: &MemberView) -> u8 {
    match member.state.as_str() {
        "suspect" => 0,
        "dead" => 1,
        "alive" => 2,
        _ => 3,
    }
}

const HEADER: [&str; 6] = ["NAME", "ADDRESS", "STATE", "TAGS", "SINCE", "RTT"];
const NAME: usize = 0;
const STATE: usize = 2;
const TAGS: usize = 3;
const RTT: usize = 5;
const WIDE: [&str; 2] = ["INCARNATION", "DEGRADED SINCE"];
/// The header of the reasons for changes.
const REASON: &str = "WHY";

fn header(args: &MembersArgs) -> Vec<String> {
    let wide = WIDE.iter().take(if args.wide { WIDE.len() } else { 0 });
    let reason = args.watch.then_some(&REASON);
    HEADER.iter().chain(wide).chain(reason).map(|title| (*title).to_owned()).collect()
}

fn row(member: &MemberView, args: &MembersArgs) -> Vec<String> {
    let mut row = vec![
        cell(&member.name),
        place(member.address, &member.tags),
        escape(member.status()),
        tags(&member.tags),
        escape(&member.since),
        link(member),
    ];
    if args.wide {
        let since =
            member.degraded.as_ref().map_or_else(|| "-".to_owned(), |link| escape(&link.since));
        row.extend([member.incarnation.to_string(), since]);
    }
    row
}

/// Returns the last round-trip time and, if packets get lost, how the member still answers.
pub(crate) fn link(member: &MemberView) -> String {
    let rtt = member.rtt_ms.map_or_else(|| "-".to_owned(), |rtt| format!("{rtt:.3} ms"));
    match &member.degraded {
        None if member.withdrawn => "withdrew".to_owned(),
        None => rtt,
        Some(link) => format!("{rtt}, {}", words(&link.kind)),
    }
}

/// The widths of the columns.
struct Layout {
    widths: Vec<usize>,
    /// The unused width of the terminal; `None` if the output is not a terminal.
    free: Option<usize>,
}

/// The largest width of the columns for names and tags. No host name is longer.
const WIDEST: usize = 64;
/// The columns that shrink on a narrow terminal, in this order, each with its smallest width.
const GIVE_WAY: [(usize, usize); 7] =
    [(TAGS, 16), (NAME, 24), (RTT, 12), (NAME, 15), (TAGS, 8), (NAME, 8), (TAGS, 4)];

impl Layout {
    fn new(members: &[MemberView], args: &MembersArgs, terminal: Option<usize>) -> Self {
        let rows: Vec<_> = members.iter().map(|member| row(member, args)).collect();
        let mut widths = output::widths(&header(args), &rows);
        for column in [NAME, TAGS] {
            widths[column] = widths[column].min(WIDEST);
        }
        if args.watch {
            // Leave room for later changes: no state is longer than `suspect`.
            widths[STATE] = "suspect".len();
        }
        let Some(terminal) = terminal else { return Self { widths, free: None } };
        let taken = |widths: &[usize]| widths.iter().sum::<usize>() + 2 * (widths.len() - 1);
        for (column, least) in GIVE_WAY {
            let excess = taken(&widths).saturating_sub(terminal);
            widths[column] -= excess.min(widths[column].saturating_sub(least));
        }
        let free = Some(terminal.saturating_sub(taken(&widths)));
        Self { widths, free }
    }

    /// Returns the row of one member. Only a narrow terminal shortens long cells.
    fn line(&self, member: &MemberView, args: &MembersArgs) -> String {
        let mut cells = row(member, args);
        if let Some(mut free) = self.free {
            cells[NAME] = output::shorten(&cells[NAME], self.widths[NAME] + free);
            free -= output::width(&cells[NAME]).saturating_sub(self.widths[NAME]);
            cells[TAGS] = output::without_end(&cells[TAGS], self.widths[TAGS] + free);
            free -= output::width(&cells[TAGS]).saturating_sub(self.widths[TAGS]);
            if let Some(link) = &member.degraded
                && output::width(&cells[RTT]) > self.widths[RTT] + free
            {
                cells[RTT] = words(&link.kind);
            }
        }
        output::row(&cells, &self.widths)
    }
}

fn table(members: &[MemberView], args: &MembersArgs, layout: &Layout) -> String {
    let header = output::row(&header(args), &layout.widths);
    let lines = members.iter().map(|member| layout.line(member, args));
    let text: String = std::iter::once(header).chain(lines).map(|line| line + "\n").collect();
    let shows_colours = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    if shows_colours { coloured(&text, members) } else { text }
}

/// Colours the rows of members that are not alive.
fn coloured(text: &str, members: &[MemberView]) -> String {
    let mut lines = text.lines();
    let mut coloured = lines.next().map(|header| format!("\u{1b}[1m{header}\u{1b}[0m\n"));
    for (line, member) in lines.zip(members) {
        let colour = match member.status() {
            "alive" => None,
            "leaving" => Some(36),
            "suspect" => Some(33),
            "dead" => Some(31),
            _ => Some(2),
        };
        let line = match colour {
            Some(colour) => format!("\u{1b}[{colour}m{line}\u{1b}[0m\n"),
            None => format!("{line}\n"),
        };
        coloured.get_or_insert_default().push_str(&line);
    }
    coloured.unwrap_or_default()
}

/// Returns a word such as `streams_only` with spaces.
pub(crate) fn words(kind: &str) -> String {
    escape(&kind.replace('_', " "))
}

/// Returns the value of a tag. An empty value stays empty, without the quotes of [`cell`].
fn tag_value(value: &str) -> String {
    if value.is_empty() { String::new() } else { cell(value) }
}

/// Returns the tags on one line.
pub fn tags(tags: &BTreeMap<String, String>) -> String {
    if tags.is_empty() {
        return "-".to_owned();
    }
    let pairs: Vec<_> =
        tags.iter().map(|(key, value)| format!("{}={}", cell(key), tag_value(value))).collect();
    pairs.join(",")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::api::DegradedView;
    use crate::settings::cli::{Cli, Command};

    fn args(line: &str) -> MembersArgs {
        let Command::Members(args) = Cli::parse_from(line.split(' ')).command else {
            panic!("{line:?} is not `mingle members`");
        };
        args
    }

    fn shown(members: &[MemberView], line: &str) -> String {
        shown_on(None, members, line)
    }

    fn shown_on(terminal: Option<usize>, members: &[MemberView], line: &str) -> String {
        let args = args(line);
        table(members, &args, &Layout::new(members, &args, terminal))
    }

    fn hostile() -> MemberView {
        MemberView {
            name: "evil\u{1b}[2J".to_owned(),
            address: "127.0.0.1:7946".parse().unwrap(),
            state: "alive".to_owned(),
            leaving: false,
            withdrawn: false,
            grace_period_ms: None,
            tags: BTreeMap::from([("ro\nle".to_owned(), "w\u{202e}eb".to_owned())]),
            incarnation: 7,
            since: "2025-01-01T00:00:00Z".to_owned(),
            rtt_ms: Some(0.25),
            degraded: Some(DegradedView {
                kind: "streams_only\u{1b}".to_owned(),
                since: String::new(),
            }),
        }
    }

    #[test]
    fn a_hostile_member_takes_one_printable_line() {
        let text = shown(&[hostile()], "mingle members");
        assert_eq!(text.lines().count(), 2, "{text:?}");
        assert!(text.contains("evil\\u{1b}[2J"), "{text}");
        assert!(text.contains("\"ro\\nle\"=\"w\\u{202e}eb\""), "{text}");
        assert!(text.ends_with("  0.250 ms, streams only\\u{1b}\n"), "{text}");
        let wide = shown(&[hostile()], "mingle members --wide");
        assert!(wide.lines().next().unwrap().ends_with("INCARNATION  DEGRADED SINCE"), "{wide}");
    }

    fn named(name: &str) -> MemberView {
        let tags = BTreeMap::from([("role".to_owned(), "web".to_owned())]);
        MemberView { name: name.to_owned(), tags, degraded: None, ..hostile() }
    }

    #[test]
    fn a_long_name_is_whole_in_a_pipe_and_does_not_widen_other_rows() {
        let long = "x".repeat(255);
        let members = [named(&long), named("b")];
        let text = shown(&members, "mingle members");
        let [header, first, second] = text.lines().collect::<Vec<_>>()[..] else {
            panic!("{text}")
        };
        assert!(first.starts_with(&format!("{long}  127.0.0.1:7946  alive")), "{first}");
        assert!(header.len() < 160 && second.len() < 160, "{text}");
    }

    #[test]
    fn a_table_fits_the_terminal_and_similar_names_stay_distinct() {
        let host = |n| named(&format!("ip-10-12-13-{n}.eu-central-1.compute.internal"));
        let mut members = [host(14), host(17), named(&"x".repeat(255)), hostile()];
        members[3].degraded.as_mut().unwrap().kind = "streams_only".to_owned();
        for terminal in [80, 100, 120] {
            let text = shown_on(Some(terminal), &members, "mingle members");
            assert!(text.lines().all(|line| output::width(line) <= terminal), "{text}");
            let names: Vec<_> = text.lines().map(|line| line.split(' ').next().unwrap()).collect();
            assert!(names[1] != names[2] && names[1].contains("14"), "{text}");
            assert!(text.contains("streams only"), "{text}");
        }
    }

    #[test]
    fn rows_of_later_members_fit_the_terminal() {
        let watch = args("mingle members --watch");
        let layout = Layout::new(&[named("a")], &watch, Some(120));
        let line = layout.line(&named("ip-10-12-13-14"), &watch);
        assert!(line.starts_with("ip-10-12-13-14  127.0.0.1:7946  alive"), "{line}");
        let tags = BTreeMap::from([("role".to_owned(), "x".repeat(60))]);
        let line = layout.line(&MemberView { tags, ..named(&"x".repeat(60)) }, &watch);
        assert!(output::width(line.trim_end()) <= 120, "{line}");
    }

    #[test]
    fn a_healthy_link_shows_only_the_round_trip_time() {
        let member = MemberView { degraded: None, ..hostile() };
        assert_eq!(link(&member), "0.250 ms");
        assert_eq!(link(&MemberView { rtt_ms: None, ..member }), "-");
    }

    #[test]
    fn a_reason_that_does_not_fit_is_on_the_next_line() {
        assert_eq!(with_reason("a  alive", "joined", None), "a  alive  joined\n");
        assert_eq!(with_reason("a  alive", "joined", Some(16)), "a  alive  joined\n");
        assert_eq!(with_reason("a  alive", "joined", Some(15)), "a  alive\n    joined\n");
        let watched = shown(&[hostile()], "mingle members --watch");
        assert!(watched.lines().next().unwrap().ends_with("  WHY"), "{watched}");
    }

    #[test]
    fn members_are_sorted_as_requested() {
        let of = |name: &str, state: &str, rtt_ms, second| MemberView {
            name: name.to_owned(),
            state: state.to_owned(),
            since: format!("2025-01-01T00:00:0{second}Z"),
            rtt_ms,
            ..hostile()
        };
        let members = [
            of("a", "alive", None, 1),
            of("b", "left", Some(2.0), 2),
            of("c", "suspect", Some(9.0), 3),
            of("d", "dead", Some(2.0), 1),
        ];
        let table = [
            (SortBy::Name, "abcd"),
            (SortBy::State, "cdab"),
            (SortBy::Rtt, "cbda"),
            (SortBy::Since, "cbad"),
            (SortBy::Address, "abcd"),
        ];
        for (by, expected) in table {
            let mut sorted = members.to_vec();
            sorted.sort_by(|one, other| compare(by, one, other));
            let names: String = sorted.iter().map(|member| member.name.as_str()).collect();
            assert_eq!(names, expected, "{by:?}");
        }
    }

    #[test]
    fn colours_surround_whole_lines() {
        let dead = MemberView { state: "dead".to_owned(), ..hostile() };
        let text = coloured("NAME\nx\ny\n", &[dead, hostile()]);
        assert_eq!(text, "\u{1b}[1mNAME\u{1b}[0m\n\u{1b}[31mx\u{1b}[0m\ny\n");
    }
}
