//! The commands that call a running agent over HTTP.

pub mod about;
pub(crate) mod client;
pub mod council;
pub mod doctor;
mod files;
pub mod force_leave;
mod format;
pub mod keys;
pub mod lock;
pub mod members;
pub mod messages;
pub mod monitor;
pub mod network;
mod progress;
pub mod services;
pub mod setup;
pub mod stores;
pub mod top;
pub mod why;

use std::fmt::Write;
use std::io::Read;
use std::time::Duration;

use crate::api::{
    Attempt, JoinAnswer, JoinRequest, LeaveAnswer, Listening, MemberView, MissingView,
    ReceiveBufferView, ReloadAnswer, SelfView, SettingChange, StateFileView, StoreView, TagsAnswer,
    TagsRequest, ViewSummary, place,
};
use crate::commands::client::Client;
use crate::exit::Failure;
use crate::output::{self, escape, printable};
use crate::settings::cli::{InfoArgs, JoinArgs, LeaveArgs, ReloadArgs, TagsArgs};
use crate::settings::plan;
use crate::settings::size;
use crate::text::counted;

/// The timeout for requests that the agent answers without waiting for other members.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for joining and leaving. Longer than the agent's own, so that its error arrives.
const LONG_TIMEOUT: Duration = Duration::from_secs(65);

/// Writes a number of members.
fn members_text(count: usize) -> String {
    counted(count, "member")
}

/// Explains why an agent refuses a request for this feature: one that sends no codes lacks its route or its fields.
fn needs_current_agent(feature: &str, failure: Failure) -> Failure {
    match failure {
        Failure::Refused { status: 400 | 404 | 405, code: None, .. } => too_old(feature, "0.3"),
        other => other,
    }
}

fn too_old(feature: &str, version: &str) -> Failure {
    Failure::Invalid(format!(
        "the agent is too old for {feature}; restart it with mingle {version} or newer"
    ))
}

/// Returns the bytes of an argument, or those of stdin for `-`. `what` names them in errors.
fn content(what: &str, text: &str, limit: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    if text == "-" {
        std::io::stdin().take(limit as u64 + 1).read_to_end(&mut bytes).map_err(|error| {
            Failure::Invalid(format!("can't read the {what} from stdin: {}", error.kind()))
        })?;
    } else {
        bytes.extend(text.as_bytes());
    }
    if bytes.len() > limit {
        return Err(Failure::Invalid(format!(
            "the {what} has more than {limit} bytes; send a reference to the data instead"
        )));
    }
    Ok(bytes)
}

/// Runs `mingle join`.
pub fn join(args: JoinArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, LONG_TIMEOUT)?;
    let answer: JoinAnswer = client.post("/v1/join", JoinRequest { addresses: args.addresses })?;
    output::print(&if args.json { output::json(&answer) } else { attempts(&answer.attempts) })?;
    if answer.joined {
        return Ok(());
    }
    if answer.attempts.iter().all(|attempt| attempt.invalid) {
        return Err(Failure::Invalid("no address is valid; see the reason for each".to_owned()));
    }
    Err(Failure::Failed("no address could be joined; see the reason for each".to_owned()))
}

/// Returns one line for each address.
pub(crate) fn attempts(attempts: &[Attempt]) -> String {
    let line = |attempt: &Attempt| {
        let mut line = escape(&attempt.given);
        if let Some(address) = attempt.address
            && address.to_string() != attempt.given
        {
            let _ = write!(line, " ({address})");
        }
        match (attempt.members, &attempt.error) {
            (Some(1), _) => format!("{line}: joined, 1 live member there\n"),
            (Some(members), _) => format!("{line}: joined, {members} live members there\n"),
            (None, Some(error)) => format!("{line}: {}\n", escape(error)),
            (None, None) => format!("{line}: not tried\n"),
        }
    };
    attempts.iter().map(line).collect()
}

/// Runs `mingle leave`.
pub fn leave(args: &LeaveArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, LONG_TIMEOUT)?;
    council::check_leave(&client, args.keep_quorum)?;
    if args.announce {
        let member: MemberView = client.post("/v1/leaving", serde_json::json!({}))?;
        let name = escape(&member.name);
        let text = format!("{name} is leaving; run \"mingle leave\" when its work is done\n");
        return output::print(&if args.json { output::json(&member) } else { text });
    }
    let answer: LeaveAnswer = client.post("/v1/leave", serde_json::json!({}))?;
    if args.json {
        output::print(&output::json(&answer))?;
    }
    let mut problems = answer.unfinished;
    if !answer.left {
        let reason = answer.error.unwrap_or_default();
        problems.push(format!("{reason}; others may see it as dead instead of left"));
    } else if !problems.is_empty() {
        problems.push(
            "keep its state directory, so that a restart can send the unsent writes that it has saved".to_owned(),
        );
    }
    if !problems.is_empty() {
        let problems = problems.join("; ");
        return Err(Failure::Failed(format!("the agent is stopping, but {}", escape(&problems))));
    }
    if args.json {
        return Ok(());
    }
    output::print(&match answer.confirmed.as_slice() {
        [] => "left; no other member was alive\n".to_owned(),
        names => {
            let names: Vec<_> = names.iter().map(|name| escape(name)).collect();
            format!("left, as {} confirmed\n", names.join(", "))
        }
    })
}

/// Runs `mingle reload`.
pub fn reload(args: &ReloadArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, TIMEOUT)?;
    let answer: ReloadAnswer = client.post("/v1/reload", serde_json::json!({}))?;
    answer.warnings.iter().for_each(|warning| output::warn(&printable(warning)));
    let line = |change: &SettingChange| {
        let SettingChange { setting, from, to, applied } = change;
        let when = if *applied { "" } else { ", after a restart" };
        format!("{}: {} -> {}{when}\n", escape(setting), escape(from), escape(to))
    };
    output::print(&match answer.changes.as_slice() {
        _ if args.json => output::json(&answer),
        [] => "nothing has changed\n".to_owned(),
        changes => changes.iter().map(line).collect(),
    })
}

/// Runs `mingle tags`.
pub fn tags(args: &TagsArgs) -> Result<(), Failure> {
    let set = plan::tags("--set", &args.set)?;
    let client = Client::new(&args.agent, TIMEOUT)?;
    // Only a client of the HTTP interface can set a tag with such a key.
    if let Some(key) = args.delete.iter().find(|key| key.is_empty() || key.contains('='))
        && !client.get::<SelfView>("/v1/self")?.tags.contains_key(key)
    {
        return Err(Failure::Invalid(format!(
            "{key:?} is not a tag key; write it as --delete role"
        )));
    }
    let tags = if set.is_empty() && args.delete.is_empty() {
        client.get::<SelfView>("/v1/self")?.tags
    } else {
        let request = TagsRequest { set, delete: args.delete.clone() };
        let answer: TagsAnswer = client.post("/v1/tags", request)?;
        if answer.resting {
            output::warn(
                "flap damping keeps this agent out of the cluster, so other members receive the \
                 new tags when it rejoins",
            );
        }
        answer.tags
    };
    let line = |(key, value): (&String, &String)| format!("{}={}\n", escape(key), escape(value));
    output::print(&if args.json { output::json(&tags) } else { tags.iter().map(line).collect() })
}

/// Runs `mingle info`.
pub fn info(args: &InfoArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, TIMEOUT)?;
    if args.ready {
        client.check("/readyz")?;
        if args.all_voters {
            council::check_voters(&client)?;
        }
        return output::print("ready\n");
    }
    let view: SelfView = client.get("/v1/self")?;
    output::print(&if args.json { output::json(&view) } else { info_text(&view) })
}

fn info_text(view: &SelfView) -> String {
    let health = match (view.warnings.len(), view.health) {
        (0, 0) => "healthy".to_owned(),
        (0, _) => "degraded".to_owned(),
        (count, _) => format!("{}, see below", output::problems(count)),
    };
    let members = view.members;
    let lines = [
        ("name", escape(&view.name)),
        ("version", escape(&view.version)),
        ("address", place(view.address, &view.tags)),
        ("gossip", gossip(&view.listening)),
        ("http", http(&view.listening)),
        ("state", state(view)),
        ("health", format!("{} ({health})", view.health)),
        (
            "members",
            format!(
                "{} alive, {} suspect, {} dead, {} left",
                members.alive, members.suspect, members.dead, members.left
            ),
        ),
        (
            "view",
            format!(
                "version {}, fingerprint {}",
                view.view.version,
                escape(&view.view.fingerprint)
            ),
        ),
        ("agreement", agreement(&view.view)),
        ("missing", missing(view.missing)),
        ("encryption", (if view.encrypted { "on" } else { "off" }).to_owned()),
        ("label", view.label.as_deref().map_or_else(|| "-".to_owned(), escape)),
        ("profile", escape(&view.profile)),
        ("tags", members::tags(&view.tags)),
        ("buffer", view.receive_buffer.map_or_else(|| "-".to_owned(), receive_buffer)),
        ("state file", view.state_file.as_ref().map_or_else(|| "-".to_owned(), state_file)),
        ("uptime", format!("{:?}", Duration::from_secs(view.uptime_seconds))),
    ];
    let mut text = String::new();
    let stores = view.stores.iter().flat_map(|it| {
        let sync = stores::sync::progress(it).map(|text| format!("{}: {text}", escape(&it.name)));
        let size = (it.writes > 0).then(|| ("store", store(it)));
        size.into_iter().chain(sync.map(|text| ("sync", text)))
    });
    let voters = view.voters.iter().map(|name| output::cell(name)).reduce(|a, b| a + ", " + &b);
    for (name, value) in lines.into_iter().chain(stores).chain(voters.map(|it| ("council", it))) {
        let _ = writeln!(text, "{name:<10}  {value}");
    }
    // Scripts search for this word, so critical problems have it too.
    for warning in &view.warnings {
        let _ = writeln!(text, "{:<10}  {}", "warning", printable(warning));
    }
    text
}

fn store(StoreView { name, keys, bytes, limit_bytes, saved, .. }: &StoreView) -> String {
    let (name, limit) = (escape(name), size::spell(*limit_bytes as u64));
    let noun = if *keys == 1 { "key" } else { "keys" };
    let place = if *saved { "saved" } else { "in memory only" };
    format!("{name}: {keys} {noun}, {bytes} bytes of {limit}, {place}")
}

fn state(view: &SelfView) -> String {
    let leaving = if view.leaving { " and leaving" } else { "" };
    let state = if view.rest.is_some() { "resting" } else { &view.state };
    format!("{}{leaving}, incarnation {}", escape(state), view.incarnation)
}

fn gossip(listening: &Listening) -> String {
    let protocols = match &*listening.transport {
        "udp" => "UDP and TCP".to_owned(),
        "io-uring" => "UDP through io_uring, and TCP".to_owned(),
        "websocket" => "WebSocket".to_owned(),
        other => escape(other).to_uppercase(),
    };
    format!("{} ({protocols})", listening.gossip)
}

fn http(listening: &Listening) -> String {
    let place = escape(&listening.http);
    match (place.starts_with("unix:"), listening.tls) {
        (true, _) => place,
        (false, true) => format!("https://{place}"),
        (false, false) => format!("http://{place}"),
    }
}

fn receive_buffer(buffer: ReceiveBufferView) -> String {
    let ReceiveBufferView { asked_bytes, granted_bytes } = buffer;
    let granted = size::spell(granted_bytes);
    if granted_bytes >= asked_bytes {
        return format!("{granted} for received packets");
    }
    let asked = size::spell(asked_bytes);
    format!("{granted} of {asked} for received packets; raise net.core.rmem_max")
}

fn agreement(view: &ViewSummary) -> String {
    match view.told {
        0 => "no member has reported its view".to_owned(),
        told => format!(
            "agreed by {} of {} that reported a view",
            view.agreeing,
            counted(told, "member")
        ),
    }
}

fn missing(missing: MissingView) -> String {
    let MissingView { failed, seeds, remembered } = missing;
    if failed + seeds + remembered == 0 {
        return "none".to_owned();
    }
    format!("{failed} failed, {}, {remembered} remembered", counted(seeds, "seed"))
}

fn state_file(file: &StateFileView) -> String {
    let age = Duration::from_secs(file.age_seconds);
    let path = escape(&file.path);
    match &file.error {
        None => format!("{path}, {} bytes, written {age:?} ago", file.bytes),
        Some(error) => format!("{path}, not written for {age:?}: {}", escape(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_show_the_address_only_if_it_was_resolved() {
        let attempt = |given: &str, members, error: Option<&str>| Attempt {
            given: given.to_owned(),
            address: Some("10.0.0.1:7946".parse().unwrap()),
            members,
            error: error.map(str::to_owned),
            invalid: false,
        };
        let text = attempts(&[
            attempt("10.0.0.1:7946", Some(3), None),
            attempt("seed.example.org", None, Some("it \u{7}refused")),
        ]);
        assert_eq!(
            text,
            "10.0.0.1:7946: joined, 3 live members there\n\
             seed.example.org (10.0.0.1:7946): it \\u{7}refused\n"
        );
    }
}
