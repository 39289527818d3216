//! Arguments of all commands except `mingle agent` and `mingle config`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgAction, Args, Subcommand, ValueEnum};
use mingle::Selection;

use crate::settings::choices::LogLevel;
use crate::settings::endpoint;
use crate::settings::heading;
use crate::settings::reconnect::ReconnectArgs;
use crate::settings::timing::time;

/// The flags that determine how a command reaches the agent.
#[derive(Args)]
pub struct AgentAddress {
    /// HTTP address of the agent: HOST:PORT, https://HOST:PORT or unix:PATH [default: 127.0.0.1:7374]
    ///
    /// The default port is 7374. Without an address and a token file, commands use the private
    /// socket and the token that `mingle init` has set up.
    ///
    /// Separate several addresses with commas. Locks, the key-value store, service lookups, events
    /// and queries then fail over to the next agent. All other requests go only to the first.
    #[arg(long, value_name = "ADDR", env = endpoint::VARIABLE, help_heading = heading::ASKED)]
    pub http: Option<String>,
    /// Authenticate with the token in this file
    ///
    /// Use a token from the agent's --http-token-file. The file must not be world-readable.
    #[arg(long, value_name = "FILE", env = "MINGLE_HTTP_TOKEN_FILE", help_heading = heading::ASKED)]
    pub http_token_file: Option<PathBuf>,
    /// Trust only the CA certificates in this PEM file
    ///
    /// Required for https addresses, because the system trust store is not used. Certificate
    /// revocation lists (CRLs) in the file apply too.
    #[arg(long, value_name = "FILE", env = "MINGLE_HTTP_CA", help_heading = heading::ASKED)]
    pub http_ca: Option<PathBuf>,
    /// Contact agents on other machines without TLS, in a trusted network
    ///
    /// Anyone who can read the traffic sees the token.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_HTTP_INSECURE",
        hide_short_help = true,
        help_heading = heading::ASKED
    )]
    pub http_insecure: bool,
}

/// Arguments of `mingle demo`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle demo
  mingle demo --nodes 9 --keep
  mingle demo | cat")]
pub struct DemoArgs {
    /// Number of agents, from 4 to 64
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(4..=64))]
    pub nodes: u8,
    /// Keep the agents running until Ctrl-C, and print their addresses
    #[arg(long)]
    pub keep: bool,
    /// Open the first agent's web UI in a browser
    #[arg(long)]
    pub open: bool,
    /// Print a line of JSON for each event
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle members`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle members
  mingle members --state suspect --state dead --wide
  mingle members --tag role=web --tag 'dc=eu-.*' --json
  mingle members --watch
  mingle members --http 127.0.0.1:7375")]
#[command(mut_arg("reconnect", |it| it.requires("watch")))]
pub struct MembersArgs {
    #[command(flatten)]
    pub agent: AgentAddress,
    /// List only members in this state (repeatable: any of these states)
    #[arg(long, value_parser = Selection::STATES)]
    pub state: Vec<String>,
    /// List only members whose tag KEY matches the regular expression (repeatable: all must match)
    ///
    /// The expression must match the whole value.
    #[arg(long, value_name = "KEY=REGEX")]
    pub tag: Vec<String>,
    /// List only members whose name matches the regular expression
    ///
    /// The expression must match the whole name.
    #[arg(long, value_name = "REGEX")]
    pub name: Option<String>,
    /// Column to sort by
    #[arg(long, value_enum, default_value_t = SortBy::Name)]
    pub sort: SortBy,
    /// Also show the incarnation, and when a link became degraded
    #[arg(long)]
    pub wide: bool,
    /// Keep printing each change and its reason until the agent stops
    #[arg(long)]
    pub watch: bool,
    #[command(flatten)]
    pub reconnect: ReconnectArgs,
    /// Print a JSON array; with --watch, one JSON line per event
    #[arg(long)]
    pub json: bool,
    /// Print each member using a template of JSON fields, such as '{ip} {name} {tags.role}'
    #[arg(long, value_name = "TEMPLATE", conflicts_with_all = ["watch", "json", "quiet", "wide"])]
    pub format: Option<String>,
    /// Print nothing, and exit with 0 if a member matches or 1 if none does
    #[arg(long, conflicts_with_all = ["watch", "json"])]
    pub quiet: bool,
}

/// Columns to sort members by. Members with equal values are sorted by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SortBy {
    /// Name
    Name,
    /// Suspect members first, then dead, alive and left members
    State,
    /// Address
    Address,
    /// Most recent change of state first
    Since,
    /// Longest round trip first
    Rtt,
}

/// Arguments of `mingle top`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle top
  mingle top --sort rtt --http 127.0.0.1:7375")]
pub struct TopArgs {
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Initial column to sort by
    #[arg(long, value_enum, default_value_t = SortBy::State)]
    pub sort: SortBy,
    #[command(flatten)]
    pub reconnect: ReconnectArgs,
}

/// Arguments of `mingle monitor`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle monitor
  mingle monitor --log-level debug
  mingle monitor --json | jq -r .text")]
pub struct MonitorArgs {
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Show the agent's log at this level, instead of its events
    ///
    /// The level may differ from the agent's own --log-level, which does not change.
    #[arg(long, value_name = "LEVEL")]
    pub log_level: Option<LogLevel>,
    #[command(flatten)]
    pub reconnect: ReconnectArgs,
    /// Print each event or log line as one line of JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle event`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle event deploy 'version 2'
  mingle event deploy 'version 3' --all
  mingle event config - < settings.json")]
pub struct EventArgs {
    /// Event name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub name: String,
    /// Payload of at most 64 KiB, or - to read from stdin
    ///
    /// The payload may begin with a dash. If it looks like a flag of this command, put -- before
    /// it.
    #[arg(allow_hyphen_values = true)]
    pub payload: Option<String>,
    /// Send only to this member (repeatable); Serf agents receive only unfiltered events
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub node: Vec<String>,
    /// Send only to members whose tag KEY matches the regular expression (repeatable: all must
    /// match)
    ///
    /// The expression must match the whole value.
    #[arg(long, value_name = "KEY=REGEX")]
    pub tag: Vec<String>,
    /// Let a later event with the same name replace this event; delays handling by 1 to 3 s
    #[arg(long)]
    pub coalesce: bool,
    /// Also fail if a dead member is skipped
    #[arg(long)]
    pub all: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle query`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle query load
  mingle query disk /var --tag role=db --timeout 2s
  mingle query version --node web-1 --node web-2 --json")]
pub struct QueryArgs {
    /// Query name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub name: String,
    /// Payload of at most 64 KiB, or - to read from stdin
    ///
    /// The payload may begin with a dash. If it looks like a flag of this command, put -- before
    /// it.
    #[arg(allow_hyphen_values = true)]
    pub payload: Option<String>,
    /// Query only this member (repeatable)
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub node: Vec<String>,
    /// Query only members whose tag KEY matches the regular expression (repeatable: all must match)
    ///
    /// The expression must match the whole value.
    #[arg(long, value_name = "KEY=REGEX")]
    pub tag: Vec<String>,
    /// How long to wait for each member's response, from 1ms to 1h
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = query_time)]
    pub timeout: Duration,
    /// Also fail if a dead member is skipped
    #[arg(long)]
    pub all: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print each response as one line of JSON
    #[arg(long)]
    pub json: bool,
}

fn query_time(text: &str) -> Result<Duration, String> {
    let range = Duration::from_millis(1)..=Duration::from_secs(3600);
    let time = time(text)?;
    if range.contains(&time) { Ok(time) } else { Err("use a time from 1ms to 1h".to_owned()) }
}

/// Arguments of `mingle join`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle join 10.0.0.1
  mingle join 10.0.0.1:7946 seeds.example.org --json")]
pub struct JoinArgs {
    /// Addresses of up to 64 members: IP, host, host:port, [v6]:port or srv+NAME
    #[arg(required = true, value_name = "ADDR", num_args = 1..=crate::api::MAX_JOIN)]
    pub addresses: Vec<String>,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle tags`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle tags
  mingle tags --set role=web --set dc=eu-1 --delete canary")]
pub struct TagsArgs {
    /// Add or replace this tag (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Remove this tag (repeatable)
    #[arg(long, value_name = "KEY", aliases = ["del", "remove", "rm"])]
    pub delete: Vec<String>,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print the tags as a JSON object
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle completions`.
#[derive(Args)]
#[command(after_help = "\
Example:
  mingle completions bash > /etc/bash_completion.d/mingle")]
pub struct CompletionsArgs {
    /// Shell to print the script for
    #[arg(value_enum)]
    pub shell: clap_complete::Shell,
}

/// Arguments of `mingle man`.
#[derive(Args)]
#[command(after_help = "\
Example:
  mingle man > /usr/local/share/man/man1/mingle.1")]
pub struct ManArgs {
    /// Command to document [default: mingle itself]
    pub command: Vec<String>,
}

/// Arguments of `mingle version`.
#[derive(Args)]
#[command(after_help = "\
Example:
  mingle version --json")]
pub struct VersionArgs {
    /// Print a JSON object
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle leave`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle leave
  mingle leave --announce")]
pub struct LeaveArgs {
    /// Announce the leave so that others stop sending work, but keep the agent running
    ///
    /// Members list the agent as leaving, and /readyz fails. Run "mingle leave" when the work is
    /// done. Only a restart undoes the announcement.
    #[arg(long)]
    pub announce: bool,
    /// Fail instead of leaving if the council would lose quorum
    #[arg(long)]
    pub keep_quorum: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle force-leave`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle force-leave db-3
  mingle force-leave --prune db-3 db-4
  mingle force-leave --dead-for 1h")]
pub struct ForceLeaveArgs {
    /// Name of the dead member
    #[arg(
        allow_hyphen_values = true,
        required_unless_present = "dead_for",
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub name: Option<String>,
    /// Names of additional dead members
    ///
    /// If the command fails for one member, it still handles the others, and exits with 1.
    // A list that allowed hyphens would swallow the flags after it.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub more: Vec<String>,
    /// Instead of names, select all members that have been dead for at least this time
    ///
    /// This includes dead members that "mingle members" no longer lists. A partitioned member looks
    /// dead too, so choose a time that is longer than any outage you expect. It is not an error if
    /// no member matches.
    #[arg(long, value_name = "TIME", conflicts_with = "name", value_parser = super::timing::time_without_months)]
    pub dead_for: Option<Duration>,
    /// Also remove the member from all member lists immediately, even if it has already left
    ///
    /// Serf agents remove the member too; mingle 0.2 and older list it as left. Exits with 1 if any
    /// member does not confirm the removal.
    #[arg(long)]
    pub prune: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The subcommands of `mingle keys`.
#[derive(Subcommand)]
#[command(after_help = "\
Examples:
  mingle keys rotate
  mingle keys list --everywhere
  (umask 077; mingle keygen > new-key)
  mingle keys install --everywhere - < new-key")]
pub enum KeysCommand {
    /// Rotate the gossip encryption key on all members
    ///
    /// Generates a key, installs it on all members, makes it the primary key, and removes the old
    /// keys. Members save each step to their keyring files. If any members are dead, do not respond
    /// or have no keyring file, the rotation stops and lists them. An interrupted rotation is safe
    /// to run again. Only --compromised and --exclude lock members out.
    ///
    /// The new key is sent encrypted with the old key, so an attacker who has the old key and can
    /// read the traffic also learns the new key.
    #[command(
        after_help = "Examples:\n  mingle keys rotate\n  mingle keys rotate --compromised --exclude web-3"
    )]
    Rotate(RotateArgs),
    /// List the installed keys, primary key first
    #[command(after_help = "Example:\n  mingle keys list --json", visible_alias = "ls")]
    List(KeysArgs),
    /// Install a key for decryption
    ///
    /// Agents never display an installed key, so keep a copy until you have installed it on every
    /// agent.
    #[command(after_help = "Example:\n  mingle keys install - < new-key")]
    Install(KeyArgs),
    /// Make a key the primary (encrypting) key, once every agent has installed it
    #[command(after_help = "Example:\n  mingle keys use - < new-key")]
    Use(KeyArgs),
    /// Remove an old key, after every agent uses the new one
    #[command(after_help = "Example:\n  mingle keys remove 90de41aa", visible_aliases = ["rm", "del", "delete"])]
    Remove(KeyArgs),
}

/// Arguments of `mingle keys list`.
#[derive(Args)]
pub struct KeysArgs {
    /// Apply to all members, including Serf agents; exit with 1 if any fails
    #[arg(long)]
    pub everywhere: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of the commands that change an agent's keys.
#[derive(Args)]
pub struct KeyArgs {
    /// Base64 key, - to read it from stdin, or the fingerprint of an installed key
    ///
    /// Prefer stdin, because other local users can see command lines.
    pub key: String,
    /// Use or remove the key even if that locks members out
    ///
    /// Without --force, such a change is rejected on a terminal or with --everywhere, and otherwise
    /// causes a warning.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub keys: KeysArgs,
}

/// Arguments of `mingle keys rotate`.
#[derive(Args)]
pub struct RotateArgs {
    /// Lock out and list unavailable members instead of stopping
    ///
    /// Every member that responds still receives the new key, even a stolen one, unless you name it
    /// with --exclude. The command lists the recipients.
    #[arg(long)]
    pub compromised: bool,
    /// Lock out this member by not sending it the new key (repeatable)
    ///
    /// Exclusion stops only an unattended machine. An attacker who has the old key can join under
    /// another name, or ask any member for the new key during the rotation. To evict a hostile
    /// machine, use --transport tls or quic, and revoke its certificate first.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub exclude: Vec<String>,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print each step as one line of JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle rtt`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle rtt db-1
  mingle rtt db-1 web-2")]
pub struct RttArgs {
    /// Member name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub member: String,
    /// Name of another member [default: the agent]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub other: Option<String>,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle reachability`.
#[derive(Args)]
#[command(after_help = "\
Example:
  mingle reachability")]
pub struct ReachabilityArgs {
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle reload`.
#[derive(Args)]
#[command(after_help = "\
Example:
  mingle reload")]
pub struct ReloadArgs {
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle doctor`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle doctor
  mingle doctor --local
  mingle doctor --bundle report.tar")]
pub struct DoctorArgs {
    /// Check only this agent, without contacting other members
    #[arg(long)]
    pub local: bool,
    /// Also write a tar archive for a bug report
    ///
    /// The archive contains the settings, metrics and recent events of each agent, with names,
    /// addresses and tags. It contains no keys, tokens, commands, logs, payloads or stored values.
    #[arg(long, value_name = "FILE")]
    pub bundle: Option<PathBuf>,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle info`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle info
  mingle info --json
  mingle info --ready")]
pub struct InfoArgs {
    /// Only check whether the agent has joined the cluster
    ///
    /// Exits with 1 until a seed has responded, and while the agent is leaving.
    #[arg(long, conflicts_with = "json")]
    pub ready: bool,
    /// With --ready, also check that the council has at least three voters, all of them voting
    ///
    /// Wait for this check to pass before you stop a voter.
    #[arg(long, requires = "ready")]
    pub all_voters: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle why`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle why db-3
  mingle why db-3 --http 127.0.0.1:7375
  mingle why db-3 --json
  mingle why")]
pub struct WhyArgs {
    /// Member or service name [default: the agent itself]
    #[arg(allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// Treat NAME as a service, even if a member has the same name
    #[arg(long, requires = "name")]
    pub service: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle keygen`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle keygen
  mingle keygen --keyring-file keys.json")]
pub struct KeygenArgs {
    /// Key length in bytes: 16 (AES-128), 24 (AES-192) or 32 (AES-256)
    #[arg(long, default_value_t = 32, value_parser = key_length)]
    pub bytes: u8,
    /// Print the key in a JSON object
    #[arg(long)]
    pub json: bool,
    /// Write the key to a new keyring file, instead of printing it
    ///
    /// Only this user can read the file. An existing file is not replaced.
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    pub keyring_file: Option<PathBuf>,
    /// Derive the key from the passphrase in this file, for members that need the raw key
    #[arg(long, value_name = "FILE", conflicts_with = "bytes")]
    pub passphrase_file: Option<PathBuf>,
    /// Cluster label, used to derive the key from the passphrase
    #[arg(long, default_value = "", hide_default_value = true, env = "MINGLE_LABEL")]
    pub label: String,
}

fn key_length(text: &str) -> Result<u8, String> {
    match text.parse() {
        Ok(length @ (16 | 24 | 32)) => Ok(length),
        Ok(_) | Err(_) => Err("a key has 16, 24 or 32 bytes".to_owned()),
    }
}
