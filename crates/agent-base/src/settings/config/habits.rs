//! Hints for the commands and flags of Consul, Serf and etcd.
//!
//! clap suggests the nearest spelling, which misleads here: `leave` for `lease`, or `--service`
//! for `--server`. Names that mean exactly the same in mingle are aliases instead.

use std::ffi::OsString;

use clap::Command;

/// Foreign top-level commands, and what to do instead.
const COMMANDS: &[(&[&str], &str)] = &[
    (&["catalog"], "use \"mingle services\" or \"mingle members\""),
    (&["member", "nodes"], "use \"mingle members\", or \"mingle council\" for the Raft voters"),
    (&["operator", "raft"], "\"mingle council status\" shows the Raft voters and their leader"),
    (&["snapshot", "backup", "restore"], "use \"mingle kv export\" and \"mingle kv import\""),
    (&["maint"], "use \"mingle services drain\" and \"mingle services resume\""),
    (&["keyring"], "use \"mingle keys\""),
    (&["validate"], "use \"mingle config check\""),
    (&["debug"], "use \"mingle doctor --bundle FILE\""),
    (&["health", "endpoint"], "use \"mingle doctor\", or \"mingle info --ready\" for one agent"),
    (&["logs"], "use \"mingle monitor --log-level info\""),
    (&["exec"], "start the agents with --on query:NAME=COMMAND, and run \"mingle query NAME\""),
    (&["acl", "auth"], "access tokens are set with \"mingle agent --http-token-file FILE\""),
    (&["get"], "use \"mingle kv get\""),
    (&["put"], "use \"mingle kv put\""),
    (&["del"], "use \"mingle kv rm\""),
    (&["lease", "session"], "use \"mingle lock\", or \"mingle kv put --ttl\" for expiring keys"),
    (
        &["watch"],
        "use \"mingle kv watch\", \"mingle services --watch\" or \"mingle members --watch\"",
    ),
];

/// Foreign flags, and the flag to suggest if the command has it. The first match counts.
const RENAMED: &[(&[&str], &str)] = &[
    (&["http-addr", "http-port", "client", "endpoints"], "http"),
    (&["rpc-addr"], "serf-rpc"),
    (&["rpc-addr"], "http"),
    (&["rpc-auth"], "serf-rpc-auth"),
    (&["rpc-auth", "token", "token-file"], "http-token-file"),
    (&["ca-file", "cacert", "tls-ca"], "http-ca"),
    (&["ca-file", "peer-trusted-ca-file"], "tls-authority"),
    (&["cert-file"], "http-tls-cert"),
    (&["key-file"], "http-tls-key"),
    (&["peer-cert-file"], "tls-cert"),
    (&["peer-key-file"], "tls-key"),
    (&["node"], "name"),
    (&["node-meta", "role"], "tag"),
    (&["iface", "listen-peer-urls"], "bind"),
    (&["initial-cluster"], "retry-join"),
    (&["event-handler"], "on"),
    (&["snapshot"], "state"),
    (&["dns-port"], "dns"),
    (&["domain"], "dns-domain"),
    (&["log-json"], "log-format"),
    (&["detailed"], "wide"),
    (&["recurse"], "prefix"),
    (&["format", "write-out"], "json"),
];

/// Foreign flags that need more than another name: the command, the flags, and the hint.
const EXPLAINED: &[(&str, &[&str], &str)] = &[
    ("agent", &["dev"], "\"mingle agent\" without flags runs a local development agent"),
    ("agent", &["ui"], "the web UI is always available on the --http address"),
    (
        "agent",
        &["server", "bootstrap", "bootstrap-expect"],
        "mingle has no server mode; for locks and leader election, start the agents with --state \
         and run \"mingle council init\"",
    ),
    (
        "agent",
        &["config-file", "config-dir"],
        "use --config for a TOML file, --from-serf-config for a Serf configuration, or \
         --service-file for Consul service definitions",
    ),
    ("event", &["name"], "pass the name as an argument: \"mingle event NAME PAYLOAD\""),
    ("members", &["status"], "use --state with alive, suspect, dead or left"),
    ("kv get", &["recurse", "prefix", "keys"], "use \"mingle kv list PREFIX\""),
    (
        "services add",
        &["name", "port", "address", "id", "tag", "meta"],
        "describe the service in one argument, such as web:8080,id=web-1,tag=canary",
    ),
    ("services remove", &["id"], "pass the ID as an argument: \"mingle services remove web\""),
];

/// Reads `services register` as the lookup of a service with that name. Scripts could rely on that
/// before the word became an alias, and the alias always has a further argument.
pub(super) fn as_lookup(line: &[OsString]) -> Option<Vec<OsString>> {
    let [program, command, name, flags @ ..] = line else { return None };
    let is_ambiguous = command == "services" && (name == "register" || name == "deregister");
    let words = [program, command].into_iter().chain(flags).cloned();
    is_ambiguous.then(|| words.chain(["--".into(), name.clone()]).collect())
}

/// Returns the hint for an unknown top-level command.
pub(super) fn for_command(name: &str) -> Option<&'static str> {
    COMMANDS.iter().find(|(names, _)| names.contains(&name)).map(|(_, hint)| *hint)
}

/// Returns the hint for a flag, given without dashes, that the command at `path` has rejected.
pub(super) fn for_flag(path: &str, command: &Command, name: &str) -> Option<String> {
    let has = |long: &str| super::dashes::flag(command, &format!("--{long}")).is_some();
    if has(name) {
        return Some(format!("did you mean --{name}?"));
    }
    if command.find_subcommand(name).is_some() {
        return Some(format!("use the subcommand {name}, without dashes"));
    }
    let explained = EXPLAINED.iter().find(|(at, names, _)| *at == path && names.contains(&name));
    if let Some((.., hint)) = explained {
        return Some((*hint).to_owned());
    }
    let (_, ours) = RENAMED.iter().find(|(names, ours)| names.contains(&name) && has(ours))?;
    Some(format!("did you mean --{ours}?"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::settings::cli::Cli;

    #[test]
    fn suggested_flags_exist() {
        fn has(command: &Command, long: &str) -> bool {
            command.get_arguments().any(|arg| arg.get_long() == Some(long))
                || command.get_subcommands().any(|inner| has(inner, long))
        }
        let program = Cli::command();
        for (_, ours) in RENAMED {
            assert!(has(&program, ours), "{ours}");
        }
    }

    #[test]
    fn suggested_commands_exist() {
        use clap::error::ErrorKind::{InvalidSubcommand, UnknownArgument};
        let hints = COMMANDS.iter().map(|it| it.1).chain(EXPLAINED.iter().map(|it| it.2));
        for line in hints.flat_map(|hint| hint.split('"').skip(1).step_by(2)) {
            let error = Cli::command().try_get_matches_from(line.split(' ')).err();
            let kind = error.map(|error| error.kind());
            assert!(!matches!(kind, Some(InvalidSubcommand | UnknownArgument)), "{line}");
        }
    }
}
