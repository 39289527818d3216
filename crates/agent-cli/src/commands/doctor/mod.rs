//! `mingle doctor`.

mod bundle;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use self::bundle::Bundle;
use super::client::Client;
use super::{LONG_TIMEOUT, TIMEOUT, members_text, too_old};
use crate::api::findings::{DoctorView, Finding};
use crate::api::{MissingMember, Nothing, SelfView};
use crate::error::Code;
use crate::exit::Failure;
use crate::output::{self, cell, escape, printable};
use crate::settings::cli::DoctorArgs;

pub fn doctor(args: &DoctorArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, if args.local { TIMEOUT } else { LONG_TIMEOUT })?;
    let bundle = args.bundle.as_deref().map(Bundle::create).transpose()?;
    let view = if args.local { local(&client) } else { whole(&client) }?;
    let printed = output::print(&if args.json { output::json(&view) } else { text(&view) });
    if let Some(bundle) = bundle {
        bundle.write(&client, &view)?;
    }
    printed?;
    match problems(&view.findings).count() {
        0 => Ok(()),
        count => Err(Failure::Failed(format!("found {}", output::problems(count)))),
    }
}

fn whole(client: &Client) -> Result<DoctorView, Failure> {
    client.post("/v1/doctor", Nothing {}).map_err(|failure| match failure {
        Failure::Refused { status: 404, code: None | Some(Code::UnknownPath), .. } => outdated(),
        other => other,
    })
}

fn local(client: &Client) -> Result<DoctorView, Failure> {
    let SelfView { name, findings, .. } = client.get("/v1/self")?;
    let findings = findings.ok_or_else(outdated)?;
    Ok(DoctorView { findings, examined: vec![name], unexamined: Vec::new() })
}

fn outdated() -> Failure {
    too_old("\"mingle doctor\"", "0.4")
}

/// Groups sorted findings by their kind.
fn problems(findings: &[Finding]) -> impl Iterator<Item = &[Finding]> {
    findings.chunk_by(|one, other| one.kind == other.kind)
}

/// The most texts of a problem, and the most names in a line. The JSON has all.
const MAX_TEXTS: usize = 4;
const MAX_NAMES: usize = 10;

fn text(DoctorView { findings, examined, unexamined }: &DoctorView) -> String {
    let mut text = String::new();
    for problem in problems(findings) {
        let all: BTreeSet<_> = problem.iter().flat_map(|finding| &finding.members).collect();
        let [severity, kind] = [&problem[0].severity, &problem[0].kind].map(|it| escape(it));
        let _ = writeln!(text, "{severity} {kind}: {}", names(all.iter().copied()));
        for finding in problem.iter().take(MAX_TEXTS).cloned().map(Finding::worded) {
            let Finding { members, cause, .. } = &finding;
            let whose =
                if members.len() < all.len() { names(members) + ": " } else { String::new() };
            let _ = writeln!(text, "  {whose}{}", printable(cause));
            if let Some(advice) = finding.advice() {
                let _ = writeln!(text, "  {}", printable(&advice));
            }
        }
        if problem.len() > MAX_TEXTS {
            let _ = writeln!(text, "  and {} more, which --json lists", problem.len() - MAX_TEXTS);
        }
        text.push('\n');
    }
    let mut by_reason = BTreeMap::<_, Vec<_>>::new();
    for MissingMember { name, error } in unexamined {
        by_reason.entry(error).or_default().push(name);
    }
    for (reason, members) in by_reason {
        let _ = writeln!(text, "not examined: {} ({})", names(members), printable(reason));
    }
    let all = members_text(examined.len() + unexamined.len());
    let verdict = if findings.is_empty() { ", and found no problem" } else { "" };
    text + &format!("examined {} of {all}{verdict}\n", examined.len())
}

fn names<'a>(all: impl IntoIterator<Item = &'a String>) -> String {
    output::list(all.into_iter().map(|name| cell(name)), MAX_NAMES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_problem_has_one_heading_and_the_words_of_peers_stay_text() {
        let finding = |kind: &str, member: &str, text: &str| Finding {
            kind: kind.to_owned(),
            severity: "warning".to_owned(),
            members: vec![member.to_owned()],
            text: text.to_owned(),
            ..Finding::default()
        };
        let view = DoctorView {
            findings: vec![
                finding("clocks_apart", "b", "ahead"),
                finding("clocks_apart", "c d", "behind"),
                finding("new\n", "\u{1b}[2J", "one\ntwo"),
            ],
            examined: vec!["a".to_owned()],
            unexamined: vec![MissingMember { name: "e".to_owned(), error: "it is old".to_owned() }],
        };
        let expected = r#"warning clocks_apart: b, "c d"
  b: ahead
  "c d": behind

warning new\n: "\u{1b}[2J"
  one\ntwo

not examined: e (it is old)
examined 1 of 2 members
"#;
        assert_eq!(text(&view), expected);
    }
}
