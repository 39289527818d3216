use std::fmt::Write;
use std::time::Duration;

use clap::{Arg, Command, CommandFactory};
use mingle::Config;
use serde_json::Value;

use super::{cell, check, prose};
use crate::settings::cli::Cli;
use crate::settings::heading;

const INTRODUCTION: &str = "\
# Agent configuration

An agent reads its settings from flags, environment variables and files. Flags override variables, and variables override files. `mingle config print` shows each effective value and its source; `mingle config check FILE` validates a file.

Configuration files use TOML. Keys are flag names with underscores, such as `retry_join = [\"10.0.0.1\", \"10.0.0.2\"]`, and tags go in the `[tags]` table. `mingle config init` writes a file with every setting and its default.

See also the [gossip settings](gossip-settings.md), [service settings](services.md#settings), and [protocol timing and limits](protocol-settings.md).
";

const GOSSIP: &str = "# Gossip settings\n\nThese [agent settings](settings.md) control the traffic between \
     members.\n";

#[test]
fn the_pages_of_the_settings_are_current() {
    let mut cli = Cli::command();
    cli.build();
    let agent = cli.find_subcommand("agent").expect("it is a command");
    let (mut own, mut gossip) = (INTRODUCTION.to_owned(), GOSSIP.to_owned());
    let is_gossip = |arg: &&Arg| {
        let headings = [heading::GOSSIP, heading::SECURITY, heading::TIMING];
        arg.get_help_heading().is_some_and(|it| headings.contains(&it))
    };
    add_flags(&mut own, arguments(agent).filter(|arg| !is_gossip(arg) && !is_for_services(arg)));
    add_flags(&mut gossip, arguments(agent).filter(is_gossip));
    check("settings.md", &own);
    check("gossip-settings.md", &gossip);
    check("protocol-settings.md", &config());
}

/// The commands for events, data and locks.
const SHARING: [&str; 6] = ["event", "query", "kv", "lock", "elect", "council"];

#[test]
fn the_pages_of_the_commands_are_current() {
    let mut cli = Cli::command();
    cli.build();
    let help = cli.get_after_long_help().map(ToString::to_string).unwrap_or_default();
    let (_, codes) = help.split_once("Exit codes:\n").expect("the help has the exit codes");
    let (codes, rest) = codes.rsplit_once('\n').expect("a sentence follows them");
    let members = cli.find_subcommand("members").expect("it is a command");
    let mut first = format!(
        "# CLI commands\n\n`mingle COMMAND --help` shows details and examples. `mingle agent` and \
         `mingle config print` accept the [agent settings](settings.md). The commands for \
         [services](services.md) and for [events, data and locks](data-commands.md) are listed \
         separately.\n\n## Exit codes\n\n```text\n{codes}\n```\n\n{}\n\n## Choosing the \
         agent\n\nEvery command that contacts an agent accepts these flags.\n{}",
        prose(rest),
        table(arguments(members).filter(|arg| is_address(arg)))
    );
    let watch = cli.find_subcommand("kv").and_then(|kv| kv.find_subcommand("watch"));
    let common = arguments(watch.expect("it is a command")).filter(|arg| is_common(arg));
    let _ = write!(first, "\n## Common flags\n{}", table(common));
    let mut sharing =
        "# Event, key-value and lock commands\n\n[CLI commands](commands.md) lists the exit codes \
         and the agent connection flags.\n"
            .to_owned();
    let agent = cli.find_subcommand("agent").expect("it is a command");
    let mut services = format!(
        "# Service settings and commands\n\n## Settings\n\nThese [agent settings](settings.md) \
         configure [service discovery](../guides/services.md).\n{}",
        table(arguments(agent).filter(|arg| is_for_services(arg)))
    );
    for command in cli.get_subcommands().filter(|command| is_shown(command)) {
        let page = match command.get_name() {
            "services" => &mut services,
            name if SHARING.contains(&name) => &mut sharing,
            _ => &mut first,
        };
        add_command(page, "mingle", command);
    }
    check("commands.md", &first);
    check("data-commands.md", &sharing);
    check("services.md", &services);
}

fn is_for_services(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(heading::SERVICES)
}

fn is_address(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(heading::ASKED)
}

/// Returns `true` for the flags that many commands share, which the reference explains once.
fn is_common(arg: &Arg) -> bool {
    match arg.get_id().as_str() {
        "json" => arg.get_help().is_some_and(|help| help.to_string() == "Print JSON"),
        "store" => arg.get_help_heading() != Some(heading::DATA),
        id => id == "reconnect",
    }
}

fn is_shown(command: &Command) -> bool {
    !command.is_hide_set() && !["agent", "help"].contains(&command.get_name())
}

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_own =
        |arg: &&Arg| !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str());
    command.get_arguments().filter(is_own)
}

/// Adds a heading for each flag, so that other pages can link to it.
fn add_flags<'a>(text: &mut String, flags: impl Iterator<Item = &'a Arg>) {
    let mut flags: Vec<_> = flags.collect();
    // The flags of one group can be declared in several structs, so bring them together.
    let groups: Vec<_> = flags.iter().map(|arg| arg.get_help_heading()).collect();
    flags.sort_by_key(|arg| groups.iter().position(|group| *group == arg.get_help_heading()));
    let mut group = None;
    for arg in flags {
        if group != arg.get_help_heading() {
            group = arg.get_help_heading();
            let _ = write!(text, "\n## {}\n", group.unwrap_or("Options"));
        }
        let _ = write!(text, "\n### `{}`\n\n", spelling(arg));
        let facts = facts(arg);
        if !facts.is_empty() {
            let _ = write!(text, "{facts}\n\n");
        }
        let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string);
        text.push_str(&sentences(&prose(&help.unwrap_or_default())));
        text.push('\n');
    }
}

/// Adds the full stop that the first line of a help text lacks.
fn sentences(help: &str) -> String {
    let (first, rest) = help.split_once("\n\n").unwrap_or((help, ""));
    let stop = if first.ends_with(['.', ':']) { "" } else { "." };
    format!("{first}{stop}\n\n{rest}").trim_end().to_owned()
}

fn spelling(arg: &Arg) -> String {
    let values = arg.get_value_names().unwrap_or_default();
    let takes_values = arg.get_action().takes_values();
    let separator = if arg.is_require_equals_set() { '=' } else { ' ' };
    let values: String = values.iter().map(|name| format!("{separator}{name}")).collect();
    match arg.get_long() {
        Some(long) if takes_values => format!("--{long}{values}"),
        Some(long) => format!("--{long}"),
        None => values.trim().to_owned(),
    }
}

/// Returns the variable, the default and the possible values of a flag, on one line.
fn facts(arg: &Arg) -> String {
    let mut facts = Vec::new();
    if let Some(variable) = arg.get_env() {
        facts.push(format!("Variable `{}`", variable.to_string_lossy()));
    }
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        facts.push(format!("alias `--{alias}`"));
    }
    let defaults: Vec<_> =
        arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    if defaults.iter().any(|value| !value.is_empty()) && arg.get_action().takes_values() {
        facts.push(format!("default `{}`", defaults.join(" ")));
    }
    let values = arg.get_possible_values();
    let values: Vec<_> = values.iter().filter(|value| !value.is_hide_set()).collect();
    if !values.is_empty() && arg.get_action().takes_values() {
        let names: Vec<_> = values.iter().map(|value| format!("`{}`", value.get_name())).collect();
        facts.push(format!("one of {}", names.join(", ")));
    }
    let mut facts = facts.join(", ");
    if let Some(first) = facts.get(..1).map(str::to_uppercase) {
        facts.replace_range(..1, &first);
    }
    facts
}

/// Adds a table with the flags of a command, and those of its subcommands.
fn add_command(text: &mut String, parent: &str, command: &Command) {
    let name = format!("{parent} {}", command.get_name());
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let _ = write!(text, "\n## `{name}`\n\n{}", sentences(&prose(&about)));
    let aliases: Vec<_> = command.get_visible_aliases().map(|it| format!("`{it}`")).collect();
    if !aliases.is_empty() {
        let noun = if aliases.len() == 1 { "Alias" } else { "Aliases" };
        let _ = write!(text, " {noun}: {}.", aliases.join(", "));
    }
    let common: Vec<_> = arguments(command)
        .filter(|arg| is_common(arg))
        .map(|arg| format!("[`{}`](commands.md#common-flags)", spelling(arg)))
        .collect();
    if !common.is_empty() {
        let _ = write!(text, " Accepts {}.", common.join(", "));
    }
    text.push('\n');
    if name != "mingle config print" {
        text.push_str(&table(arguments(command).filter(|arg| !is_address(arg) && !is_common(arg))));
    }
    for command in command.get_subcommands().filter(|command| is_shown(command)) {
        add_command(text, &name, command);
    }
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let mut rows = String::new();
    for arg in arguments {
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let facts = facts(arg);
        let facts = if facts.is_empty() { facts } else { format!(". {facts}") };
        let _ = writeln!(
            rows,
            "| `{}` | {}{} |",
            cell(&spelling(arg)),
            cell(&prose(&help)),
            cell(&facts)
        );
    }
    if rows.is_empty() { rows } else { format!("\n| Argument | Description |\n|---|---|\n{rows}") }
}

/// Returns the protocol's settings, from the type that programs use, with the values of each profile.
fn config() -> String {
    let mut text = String::from(
        "# Protocol timing and limits\n\n`--profile` selects one of three presets. \
         `--probe-interval`, `--probe-timeout`, `--gossip-interval` and `--suspicion-mult` \
         override the main values. Programs can set every field of `mingle::Config`.\n\n| Setting \
         | `lan` | `wan` | `local` | Description |\n|---|---|---|---|---|\n",
    );
    let profiles = [Config::lan(), Config::wan(), Config::local()];
    let profiles =
        profiles.map(|config| serde_json::to_value(config).expect("it has plain fields"));
    for (field, meaning) in fields("Config") {
        let [lan, wan, local] = profiles.each_ref().map(|profile| value(&profile[&field]));
        if lan.is_empty() {
            continue;
        }
        let _ =
            writeln!(text, "| `{field}` | {lan} | {wan} | {local} | {} |", cell(&prose(&meaning)));
    }
    text.push_str(
        "\nThese rules control how a node differs from Go memberlist. [The \
         protocol](../internals/protocol.md) explains them.\n\n| Rule | Description |\n|---|---|\n",
    );
    for (field, meaning) in fields("Rules") {
        let _ = writeln!(text, "| `{field}` | {} |", cell(&prose(&meaning)));
    }
    text
}

/// Formats a value. Durations are written as in settings, and lists and nested values are left out.
fn value(value: &Value) -> String {
    match value {
        Value::Object(fields) => match (fields.get("secs"), fields.get("nanos")) {
            (Some(secs), Some(nanos)) => {
                let nanos = nanos.as_u64().and_then(|nanos| u32::try_from(nanos).ok());
                let duration =
                    Duration::new(secs.as_u64().unwrap_or_default(), nanos.unwrap_or_default());
                humantime::format_duration(duration).to_string()
            }
            _ => String::new(),
        },
        Value::Array(items) if items.is_empty() => "none".to_owned(),
        Value::Null => "none".to_owned(),
        Value::Array(_) => String::new(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

/// Returns the fields of a public struct with their documentation, from its source.
fn fields(of: &str) -> Vec<(String, String)> {
    let source = include_str!("../../../proto/src/config.rs");
    let (_, body) = source.split_once(&format!("pub struct {of} {{\n")).expect("it is there");
    let (body, _) = body.split_once("\n}\n").expect("it ends");
    let (mut fields, mut docs) = (Vec::new(), String::new());
    for line in body.lines().map(str::trim) {
        if let Some(doc) = line.strip_prefix("///") {
            docs += doc;
        } else if let Some((name, _)) =
            line.strip_prefix("pub ").and_then(|rest| rest.split_once(':'))
        {
            fields.push((name.to_owned(), plain(&std::mem::take(&mut docs))));
        }
    }
    assert!(fields.len() > 5, "{fields:?}");
    fields
}

/// Removes links to other items from documentation.
fn plain(docs: &str) -> String {
    docs.replace("[`", "`").replace("`]", "`").replace("crate::", "")
}
