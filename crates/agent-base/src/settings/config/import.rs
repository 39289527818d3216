//! Translates the JSON settings of a Serf agent, with Serf's defaults and its rules for merging files.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

use serde_json::{Map, Value as Json};
use toml::{Table, Value};

use crate::exit::Failure;
use crate::output::{self, escape, printable};
use crate::settings::secret_files::{plain, shown, text};
use crate::settings::serf::RPC_PORT;

pub(super) struct Imported {
    /// Our settings.
    pub(super) table: Table,
    /// A sentence for each of theirs that has no equal.
    pub(super) notes: Vec<String>,
}

/// Their settings whose text we take as it is, and our names.
const SAME: [(&str, &str); 12] = [
    ("node_name", "name"),
    ("bind", "bind"),
    ("advertise", "advertise"),
    ("encrypt_key", "encrypt"),
    ("keyring_file", "keyring_file"),
    ("tags_file", "tags_file"),
    ("rpc_addr", "serf_rpc"),
    ("rpc_auth", "serf_rpc_auth"),
    ("profile", "profile"),
    ("discover", "discover"),
    ("snapshot_path", "serf_snapshot"),
    ("reconnect_timeout", "reap_time"),
];

/// Their settings without an equal, and what mingle does instead.
const UNEQUAL: [(&[&str], &str); 13] = [
    (&["protocol"], "it speaks version 5, and understands 2 to 5"),
    (&["replay_on_join"], "it runs no event from before its first join"),
    (&["rejoin_after_leave"], "it rejoins through join and retry_join"),
    (
        &["retry_interval", "retry_max_attempts", "reconnect_interval"],
        "it keeps trying, with backoff",
    ),
    (&["tombstone_timeout"], "reap_time applies to members that have left too"),
    (&["broadcast_timeout"], "leaving takes at most 10 s"),
    (
        &["user_event_size_limit", "query_size_limit", "query_response_size_limit"],
        "it sends Serf agents 512 bytes in an event, and 1024 in a query or a response",
    ),
    (&["disable_coordinates"], "it sends coordinates while a Serf agent is a member"),
    (
        &["disable_name_resolution", "validate_node_names"],
        "it warns about a name conflict, and keeps running",
    ),
    (&["enable_syslog", "syslog_facility"], "it logs to stderr"),
    (&["statsite_addr", "statsd_addr"], "it serves /metrics for Prometheus"),
    (&["enable_compression"], "set compress to compress its messages"),
    (&["mdns"], "it uses IPv4, on the interface of its address"),
];

pub(super) fn read(paths: &[PathBuf]) -> Result<Imported, Failure> {
    let mut table = Table::new();
    table.insert("bind".to_owned(), "0.0.0.0:7946".into());
    table.insert("serf_rpc".to_owned(), format!("127.0.0.1:{RPC_PORT}").into());
    table.insert("leave_on_terminate".to_owned(), false.into());
    // Serf never ends a handler.
    table.insert("on_timeout".to_owned(), "1day".into());
    let (mut imported, mut wrong) = (Imported { table, notes: Vec::new() }, Vec::new());
    for path in files(paths)? {
        for (key, value) in object(&path)? {
            let place = format!("{}: {}", shown(&path), escape(&key));
            match imported.add(&key.to_ascii_lowercase(), &value) {
                Ok(None) => {}
                Ok(Some(instead)) => {
                    imported.notes.push(format!("{place} has no equivalent in mingle; {instead}"));
                }
                Err(why) => wrong.push(format!("{place}: {why}")),
            }
        }
    }
    wrong.extend(imported.finish().err());
    if wrong.is_empty() { Ok(imported) } else { Err(Failure::Invalid(wrong.join("\n       "))) }
}

/// Replaces each folder with its JSON files.
fn files(paths: &[PathBuf]) -> Result<Vec<PathBuf>, Failure> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let invalid = |why: String| {
            Failure::Invalid(format!("the directory {} {why}; check its path", shown(path)))
        };
        let entries = path.read_dir().and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
        let mut inside: Vec<PathBuf> = entries
            .map_err(|error| invalid(format!("can't be read: {}", output::reason(&error))))?;
        inside.retain(|file| file.extension().is_some_and(|it| it == "json") && !file.is_dir());
        if inside.is_empty() {
            return Err(invalid("contains no *.json file".to_owned()));
        }
        inside.sort();
        files.extend(inside);
    }
    Ok(files)
}

fn object(path: &Path) -> Result<Map<String, Json>, Failure> {
    let content = plain("settings", path)?;
    let text = text("settings", path, &content)?;
    let invalid = |why: String| {
        Failure::Invalid(format!("{} is not a JSON object of Serf's settings: {why}", shown(path)))
    };
    match serde_json::from_str(text) {
        Ok(Json::Object(object)) => Ok(object),
        Ok(_) => Err(invalid(
            "give keyrings and other files through the settings that name them".to_owned(),
        )),
        Err(error) => {
            let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
            let is_comment =
                matches!(line.as_bytes().get(error.column().saturating_sub(1)), Some(b'/' | b'#'));
            let remedy = if is_comment {
                "remove the comment, which Serf rejects too"
            } else {
                "correct it"
            };
            Err(invalid(format!("{}; {remedy}", printable(&error.to_string()))))
        }
    }
}

impl Imported {
    /// Returns what mingle does instead, for a setting without an equal.
    fn add(&mut self, key: &str, value: &Json) -> Result<Option<&'static str>, String> {
        let text = || value.as_str().ok_or("expected a string");
        let truth = || value.as_bool().ok_or("expected true or false");
        // Serf takes the zero of each type for "not set".
        let is_unset = value.is_null() || *value == "" || *value == false || *value == 0;
        let instead = UNEQUAL.iter().find(|(keys, _)| keys.contains(&key)).map(|(_, it)| *it);
        let same = SAME.iter().find(|(theirs, _)| *theirs == key).map(|(_, ours)| *ours);
        let (ours, value): (_, Value) = match key {
            _ if instead.is_some() => return Ok(instead.filter(|_| !is_unset)),
            "role"
            | "tags"
            | "start_join"
            | "retry_join"
            | "event_handlers"
            | "log_level"
            | "interface"
            | "leave_on_terminate"
            | "skip_leave_on_interrupt"
                if is_unset =>
            {
                return Ok(None);
            }
            "role" => return self.add_tag("role", value).map(|()| None),
            "tags" => {
                let mut tags = value.as_object().ok_or("expected an object of strings")?.iter();
                return tags.try_for_each(|(key, value)| self.add_tag(key, value)).map(|()| None);
            }
            "start_join" => return self.extend("join", value, str::to_owned),
            "retry_join" => return self.extend(key, value, str::to_owned),
            "event_handlers" => return self.extend("on", value, handler),
            "log_level" if text()?.eq_ignore_ascii_case("err") => (key, "error".into()),
            "log_level" => (key, text()?.to_ascii_lowercase().into()),
            "interface" => (key, text()?.into()),
            "leave_on_terminate" => (key, truth()?.into()),
            "skip_leave_on_interrupt" => ("leave_on_interrupt", (!truth()?).into()),
            _ if same.is_some() && is_unset => return Ok(None),
            _ => (
                same.ok_or(
                    "Serf has no such setting; remove it, or move a setting of mingle to --config",
                )?,
                text()?.into(),
            ),
        };
        self.table.insert(ours.to_owned(), value);
        Ok(None)
    }

    fn add_tag(&mut self, key: &str, value: &Json) -> Result<(), String> {
        let value = value.as_str().filter(|_| !key.contains('='));
        let value =
            value.ok_or_else(|| format!("the tag {key:?} needs a string, and a key without ="))?;
        if let Value::Table(tags) = self.table.entry("tags").or_insert(Value::Table(Table::new())) {
            tags.insert(key.to_owned(), value.into());
        }
        Ok(())
    }

    fn extend(
        &mut self,
        ours: &str,
        value: &Json,
        convert: fn(&str) -> String,
    ) -> Result<Option<&'static str>, String> {
        let texts = value
            .as_array()
            .and_then(|all| all.iter().map(Json::as_str).collect::<Option<Vec<_>>>());
        let texts = texts.ok_or("expected a list of strings")?;
        if let Value::Array(list) = self.table.entry(ours).or_insert(Value::Array(Vec::new())) {
            list.extend(texts.into_iter().map(|text| convert(text).into()));
        }
        Ok(None)
    }

    /// Adds the settings that depend on others.
    fn finish(&mut self) -> Result<(), String> {
        // Serf takes about as long to declare a member failed, so a quick restart runs no handlers.
        let is_wan = self
            .table
            .get("profile")
            .and_then(Value::as_str)
            .is_some_and(|it| it.eq_ignore_ascii_case("wan"));
        self.table.insert("restart_grace".to_owned(), if is_wan { "30s" } else { "5s" }.into());
        if let Some(snapshot) = self.table.get("serf_snapshot").and_then(Value::as_str) {
            self.table.insert("state".to_owned(), format!("{snapshot}.mingle").into());
        }
        for key in ["bind", "advertise", "serf_rpc"] {
            if let Some(Value::String(address)) = self.table.get_mut(key) {
                *address = resolved(address)?;
            }
        }
        let Some(Value::String(interface)) = self.table.remove("interface") else { return Ok(()) };
        let bind = self.table.get("bind").and_then(Value::as_str).unwrap_or_default();
        let Ok(bind) = bind.parse::<mingle::BindAddress>() else { return Ok(()) };
        if bind.ip.is_unspecified() {
            let all = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
            let ips =
                all.filter(|it| it.name == interface && !it.is_link_local()).map(|it| it.ip());
            let ip = ips.min_by_key(IpAddr::is_ipv6);
            let ip = ip.ok_or_else(|| {
                format!("the interface {interface:?} has no address; check its name")
            })?;
            self.table.insert("bind".to_owned(), SocketAddr::new(ip, bind.port).to_string().into());
        }
        Ok(())
    }
}

/// Replaces a host name by its address. Serf looks it up once at its start, and prefers IPv4.
fn resolved(address: &str) -> Result<String, String> {
    let (host, port) = address.split_at(address.find(':').unwrap_or(address.len()));
    let is_ipv6 = address.matches(':').count() > 1;
    if is_ipv6 || !host.contains(|character: char| character.is_ascii_alphabetic()) {
        return Ok(address.to_owned());
    }
    let ips = (host, 0).to_socket_addrs().into_iter().flatten().map(|found| found.ip());
    match ips.min_by_key(IpAddr::is_ipv6) {
        Some(IpAddr::V4(ip)) => Ok(format!("{ip}{port}")),
        Some(IpAddr::V6(ip)) => Ok(format!("[{ip}]{port}")),
        None => {
            Err(format!("the host in {address:?} has no address; check its name, or write an IP"))
        }
    }
}

/// Serf runs a command without types for all events.
fn handler(text: &str) -> String {
    match text.split_once('=') {
        Some(("", command)) => format!("*={command}"),
        Some(_) => text.to_owned(),
        None => format!("*={text}"),
    }
}
