//! A long soak with both kinds of agent. They exchange events and queries, and the key changes in each round.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use serde_json::json;

use super::operations::fill_histories;
use super::record::Record;
use super::stage::{PATIENCE, ensure_no_panic};
use crate::context::Context;
use crate::interrupt;
use crate::peers::{
    Key, MingleAgent, MingleOptions, Peers, Profile, SerfAgent, SerfOptions, SerfVersion,
};
use crate::poll::{Attempt, wait_until};
use crate::view::{Expectation, View as _, wait_until_views_agree};

/// Each counted event adds its payload to a file of the member.
const HANDLERS: [&str; 2] =
    ["user:counted=echo $(cat) >> FOLDER/$SERF_SELF_NAME.events", "query:echo=cat"];

/// The rounds in which the agents fill their histories of 512 events and queries.
const WARM_UP: usize = 28;
const LAPS: usize = 9;
/// The rounds of a lap, each with another Serf agent as a visitor.
const ROUNDS: usize = 4;
/// How often a round runs each operation.
const TURNS: usize = 10;

type Operation = fn(&MingleAgent, &SerfAgent, &str) -> Result<()>;

/// The first two send the counted events.
const OPERATIONS: [(&str, Operation); 6] = [
    ("mingle event", |agent, _, text| {
        agent.call("POST", "/v1/events", &json!({ "name": "counted", "payload": text })).map(drop)
    }),
    ("serf event", |_, serf, text| {
        serf.command("event", &["-coalesce=false", "counted", text]).map(drop)
    }),
    ("coalesced event", |_, serf, text| serf.command("event", &[text]).map(drop)),
    ("mingle query", |agent, serf, text| {
        let query = json!({ "name": "echo", "payload": text, "nodes": [serf.name()] });
        has(&agent.call("POST", "/v1/queries", &query)?, text)
    }),
    ("serf query", |agent, serf, text| {
        let flags = ["-timeout=1s", "-relay-factor=2", "-node", agent.name(), "echo", text];
        has(&serf.command("query", &flags)?, text)
    }),
    ("coordinates", |agent, serf, _| has(&agent.text("/v1/coordinates")?, serf.name())),
];

fn has(output: &str, expected: &str) -> Result<()> {
    ensure!(output.contains(expected), "{expected:?} is not in {output:?}");
    Ok(())
}

pub(super) fn soak() -> Result<Record> {
    let folder = tempfile::Builder::new().prefix("mingle-soak-").tempdir()?;
    let machines = Machines(Context::new(Peers::from_env(), folder.path().to_owned()));
    fs::create_dir(machines.files_of("a"))?;
    Key::write_keyring(&machines.keyring_of("a"), &[Key::of_32_bytes(1)])?;
    let first = machines.start_mingle("a", None)?;
    let (serf, second) =
        (machines.start_serf("s", 0, &first)?, machines.start_mingle("b", Some(&first))?);
    let agents = [first, second];
    wait_until_views_agree(
        &[&agents[0], &agents[1], &serf],
        &Expectation::alive(["a", "b", "s"]),
        PATIENCE,
    )?;
    fill_histories(&agents)?;
    let (mut record, mut number) = (Record::default(), 0);
    for round in 0..WARM_UP + LAPS * ROUNDS {
        let visitor = machines.start_serf(&format!("visitor-{round}"), round, &agents[0])?;
        for _ in 0..TURNS {
            interrupt::ensure_not_interrupted()?;
            for (name, operation) in OPERATIONS {
                record.note(name, operation(&agents[number % 2], &serf, &text(name, number)));
            }
            number += 1;
            for agent in agents.iter().filter(|_| round >= WARM_UP) {
                record.measure(agent, &machines.files_of(agent.name()))?;
            }
        }
        let steps = agents[round % 2].call("POST", "/v1/cluster/keys/rotate", &json!({}));
        record.note("rotation", steps.and_then(|it| has(&it, r#""step":"done""#)));
        visitor.leave()?;
        if round >= WARM_UP && (round + 1 - WARM_UP).is_multiple_of(ROUNDS) {
            record.end_lap(ROUNDS * TURNS * OPERATIONS.len());
        }
    }
    // The last events may still wait for a handler, or for the next push/pull.
    let checked = ["a", "b", "s"].iter().try_for_each(|member| {
        let what = format!("{member} to run each event once");
        wait_until(&what, PATIENCE, || check_events(folder.path(), member, number))
    });
    if let Err(error) = checked {
        record.report("with serf").iter().for_each(|problem| println!("  {problem}"));
        return Err(error.context(format!("see the logs in {}", folder.keep().display())));
    }
    agents.iter().try_for_each(ensure_no_panic)?;
    Ok(record)
}

fn text(operation: &str, number: usize) -> String {
    format!("{}-{number}", operation.replace(' ', "-"))
}

/// Checks that a member has run the counted events of so many turns, once each.
fn check_events(folder: &Path, member: &str, turns: usize) -> Result<Attempt<()>> {
    let mut runs = BTreeMap::new();
    for (operation, _) in &OPERATIONS[..2] {
        runs.extend((0..turns).map(|number| (text(operation, number), 0)));
    }
    for line in fs::read_to_string(folder.join(format!("{member}.events")))?.lines() {
        *runs.entry(line.to_owned()).or_default() += 1;
    }
    runs.retain(|_, count| *count != 1);
    Ok(if runs.is_empty() { Attempt::Done(()) } else { Attempt::NotYet(format!("{runs:?}")) })
}

struct Machines(Context);

impl Machines {
    fn files_of(&self, name: &str) -> PathBuf {
        self.0.log_dir().join(name)
    }

    fn keyring_of(&self, name: &str) -> PathBuf {
        self.files_of(name).join("keys.json")
    }

    /// Gives a new member the current keys, and returns its flags. Serf reads flags with two dashes too.
    fn flags(&self, name: &str, seed: Option<&MingleAgent>, handler: &str) -> Result<Vec<String>> {
        if let Some(seed) = seed {
            fs::create_dir(self.files_of(name))?;
            fs::copy(self.keyring_of(seed.name()), self.keyring_of(name))?;
        }
        let folder = format!("'{}'", self.0.log_dir().display());
        let handlers = HANDLERS.map(|it| format!("--{handler}={}", it.replace("FOLDER", &folder)));
        Ok([&handlers[..], &[format!("--keyring-file={}", self.keyring_of(name).display())]]
            .concat())
    }

    fn start_mingle(&self, name: &str, seed: Option<&MingleAgent>) -> Result<MingleAgent> {
        let mut extra = self.flags(name, seed, "on")?;
        extra.push(format!("--state={}", self.files_of(name).join("state").display()));
        extra.push("--reap-time=2m".to_owned());
        let join = Vec::from_iter(seed.map(MingleAgent::addr));
        MingleAgent::start(
            &self.0,
            &MingleOptions { profile: Profile::Lan, join, extra, ..MingleOptions::named(name) },
        )
    }

    fn start_serf(&self, name: &str, turn: usize, seed: &MingleAgent) -> Result<SerfAgent> {
        let (extra, join) = (self.flags(name, Some(seed), "event-handler")?, vec![seed.addr()]);
        let options =
            SerfOptions { profile: Profile::Lan, join, extra, ..SerfOptions::named(name) };
        SerfAgent::start(&self.0, SerfVersion::ALL[turn % 2], &options)
    }
}
