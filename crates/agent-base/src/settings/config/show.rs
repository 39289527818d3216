use std::fmt::Write;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches};
use serde::Serialize;

use super::file::Values;
use super::settings;
use crate::output::{self, escape};
use crate::secrets;
use crate::settings::plan;
use crate::settings::services::Definition;

/// Formats every setting with its value and source as a table.
pub(super) fn effective(matches: &ArgMatches, values: &Values) -> String {
    let header = ["SETTING", "VALUE", "FROM"].map(str::to_owned);
    let rows = all_effective(matches, values)
        .into_iter()
        .map(|Effective { setting, value, from }| vec![setting, value, from]);
    output::table(&header, &rows.collect::<Vec<_>>())
}

/// A setting with the value that an agent would use.
#[derive(Serialize)]
pub(super) struct Effective {
    setting: String,
    value: String,
    from: String,
}

/// Returns every setting, in the order of the help.
pub(super) fn all_effective(matches: &ArgMatches, values: &Values) -> Vec<Effective> {
    settings().iter().map(|arg| row(arg, matches, values)).collect()
}

/// Returns the values of a setting, as on a command line.
pub(super) fn texts(arg: &Arg, matches: &ArgMatches) -> Vec<String> {
    let raw = matches.get_raw(arg.get_id().as_str()).into_iter().flatten();
    raw.map(|text| text.to_string_lossy().into_owned()).collect()
}

/// Formats the values of a setting for people, without secrets.
pub fn value(id: &str, texts: &[String]) -> String {
    match texts {
        [] => "-".to_owned(),
        [text] if text.is_empty() => "-".to_owned(),
        _ if ["encrypt", "serf_rpc_auth"].contains(&id) => "(a key)".to_owned(),
        [text] if id == "passphrase_file" && secrets::is_no_path(text) => "(not a path)".to_owned(),
        [url] if ["otlp_endpoint", "websocket_proxy"].contains(&id) => {
            escape(secrets::hide_url(url))
        }
        _ if id == "service" => {
            let shown: Vec<_> =
                texts.iter().map(|text| Definition::without_secrets(text)).collect();
            escape(&secrets::hide(&shown.join(" ")))
        }
        texts => escape(&secrets::hide(&texts.join(" "))),
    }
}

fn row(arg: &Arg, matches: &ArgMatches, values: &Values) -> Effective {
    let id = arg.get_id().as_str();
    let mut texts = texts(arg, matches);
    if texts.is_empty() {
        texts.extend(matches.get_one("profile").and_then(|profile| plan::default_of(id, *profile)));
    }
    let value = value(id, &texts);
    let from = match matches.value_source(id) {
        Some(ValueSource::CommandLine) => "command line",
        Some(_) | None => values.from(id).unwrap_or("default"),
    };
    let from = from.to_owned();
    Effective { setting: id.to_owned(), value, from }
}

/// Returns a configuration file with every setting, explained and commented out.
pub(super) fn template() -> String {
    let mut text = "\
# Settings of \"mingle agent --config FILE\". Flags and environment variables override this file.\n\
# \"mingle config check FILE\" finds errors in it, and \"mingle config print --config FILE\" shows the\n\
# values that apply.\n"
        .to_owned();
    for arg in settings() {
        text.push('\n');
        let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string);
        for paragraph in help.unwrap_or_default().lines() {
            add_comment(&mut text, paragraph);
        }
        let id = arg.get_id().as_str();
        let _ = match id {
            "tag" => writeln!(text, "#tags = {{ role = \"web\" }}"),
            _ => writeln!(text, "#{id} = {}", example(&arg, id)),
        };
    }
    text
}

/// Adds a paragraph as a comment, with line breaks because the paragraphs of clap's help have none.
fn add_comment(text: &mut String, paragraph: &str) {
    const WIDTH: usize = 100;
    let mut line = String::new();
    for word in paragraph.split_whitespace() {
        if !line.is_empty() && line.len() + 1 + word.len() > WIDTH {
            let _ = writeln!(text, "{line}");
            line.clear();
        }
        line.push_str(if line.is_empty() { "# " } else { " " });
        line.push_str(word);
    }
    if !line.is_empty() {
        let _ = writeln!(text, "{line}");
    }
}

/// Returns an example value of a setting: its default, if it has one.
fn example(arg: &Arg, id: &str) -> String {
    let default = arg.get_default_values().first().map(|value| value.to_string_lossy());
    match (id, default) {
        ("cipher", Some(value)) => format!("[{value:?}]"),
        (_, Some(value)) if value == "true" || value == "false" => value.into_owned(),
        (_, Some(value)) if !value.is_empty() => format!("{value:?}"),
        ("name", _) => "\"web-1\"".to_owned(),
        ("label" | "discover", _) => "\"blue\"".to_owned(),
        ("bind" | "advertise", _) => "\"10.0.0.7:7946\"".to_owned(),
        ("retry_join_file", _) => "\"/etc/mingle/peers.txt\"".to_owned(),
        ("http", _) => "\"127.0.0.1:7374\"".to_owned(),
        ("http_socket", _) => "\"/run/mingle/http.sock\"".to_owned(),
        ("metrics", _) => "\"10.0.0.7:9374\"".to_owned(),
        ("encrypt", _) => "\"a key of mingle keygen\"".to_owned(),
        ("keyring_file", _) => "\"/etc/mingle/keys.json\"".to_owned(),
        ("passphrase_file", _) => "\"/etc/mingle/passphrase\"".to_owned(),
        ("http_token_file", _) => "\"/etc/mingle/token\"".to_owned(),
        ("http_tls_cert", _) => "\"/etc/mingle/cert.pem\"".to_owned(),
        ("http_tls_key", _) => "\"/etc/mingle/key.pem\"".to_owned(),
        ("tls_cert", _) => "\"/etc/mingle/member.pem\"".to_owned(),
        ("tls_key", _) => "\"/etc/mingle/member-key.pem\"".to_owned(),
        ("tls_authority", _) => "\"/etc/mingle/authority.pem\"".to_owned(),
        ("websocket_url", _) => "\"https://web-1.example.org/gossip\"".to_owned(),
        ("websocket_token_file", _) => "\"/etc/mingle/gossip-token\"".to_owned(),
        ("websocket_proxy", _) => "\"http://10.0.0.9:3128/\"".to_owned(),
        ("prefer_ip", _) => "\"4\"".to_owned(),
        ("http_allowed_host", _) => "[\"web-1.example.org\"]".to_owned(),
        ("otlp_endpoint", _) => "\"http://127.0.0.1:4318\"".to_owned(),
        ("probe_interval", _) => "\"1s\"".to_owned(),
        ("probe_timeout", _) => "\"500ms\"".to_owned(),
        ("gossip_interval", _) => "\"200ms\"".to_owned(),
        ("suspicion_mult", _) => "4".to_owned(),
        ("pause_tolerance", _) => "\"5s\"".to_owned(),
        ("restart_grace", _) => "\"1s\"".to_owned(),
        ("silence_tolerance", _) => "\"2500ms\"".to_owned(),
        ("rest_time", _) => "\"1m\"".to_owned(),
        ("ephemeral", _) => "\"10m\"".to_owned(),
        ("reap_time", _) => "\"1day\"".to_owned(),
        ("on", _) => "[\"user:deploy=/usr/local/bin/deploy\"]".to_owned(),
        ("service", _) => "[\"web:8080,http=/healthz\"]".to_owned(),
        ("service_file", _) => "[\"/etc/consul.d\"]".to_owned(),
        ("zone", _) => "\"eu-west-1a\"".to_owned(),
        ("prefer_zone", _) => "\"50%\"".to_owned(),
        ("dns", _) => "\"127.0.0.1:8600\"".to_owned(),
        ("consul_api", _) => "\"127.0.0.1:8500\"".to_owned(),
        ("serf_rpc", _) => "\"127.0.0.1:7373\"".to_owned(),
        ("serf_rpc_auth", _) => "\"a long secret\"".to_owned(),
        ("serf_snapshot", _) => "\"/var/lib/serf/snapshot\"".to_owned(),
        ("tags_file", _) => "\"/var/lib/mingle/tags.json\"".to_owned(),
        ("store", _) => "[\"routes\"]".to_owned(),
        ("meta", _) => "\"00ff\"".to_owned(),
        ("state" | "record", _) => format!("\"/var/lib/mingle/{id}\""),
        _ if matches!(arg.get_action(), ArgAction::Append) => "[\"10.0.0.1\"]".to_owned(),
        _ => "\"\"".to_owned(),
    }
}
