use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgAction, Args};

use crate::settings::choices::{Application, LogFormat, LogLevel, Profile};
use crate::settings::ciphers::CipherName;
use crate::settings::handlers::HandlerArgs;
use crate::settings::heading;
use crate::settings::http::HttpArgs;
use crate::settings::serf::SerfArgs;
use crate::settings::services::ServiceArgs;
use crate::settings::size;
use crate::settings::stores::StoreArgs;
use crate::settings::timing::{Timing, time_without_months};
use crate::settings::transport::TransportArgs;

/// Arguments of `mingle agent`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle agent
  mingle agent --bind 0.0.0.0:7946 --retry-join seeds.example.org")]
#[command(after_long_help = "\
Examples:
  mingle agent
  mingle agent --name b --bind 127.0.0.1:7947 --http 127.0.0.1:7375 --join 127.0.0.1:7946
  mingle agent --bind 0.0.0.0:7946 --encrypt \"$KEY\" --tag role=web --retry-join seeds.example.org
  mingle agent --bind 0.0.0.0:7946 --state /var/lib/mingle --retry-join seeds.example.org")]
pub struct AgentArgs {
    /// Read settings from this TOML file (repeatable)
    ///
    /// Flags override environment variables, variables override files, and later files override
    /// earlier ones. Lists are replaced, not merged. An unknown key or invalid value prevents
    /// startup. `mingle config init` writes a file with every setting, and `mingle config check`
    /// validates a file. A pipe, such as <(command), can be read only once, so `mingle reload` then
    /// fails.
    #[arg(long, value_name = "FILE")]
    pub config: Vec<PathBuf>,
    /// Member name, unique in the cluster [default: the hostname]
    ///
    /// At most 255 bytes, without control characters. If two nodes have the same name, the other
    /// members see only one of them, and both agents warn about it.
    #[arg(long, env = "MINGLE_NAME", help_heading = heading::MEMBER)]
    pub name: Option<String>,
    /// Member tag, such as role=web (repeatable)
    ///
    /// Tags are limited to 512 bytes in total, and keys must be unique. The environment variable
    /// sets a single tag. `mingle tags` changes the tags of a running agent.
    #[arg(long, value_name = "KEY=VALUE", env = "MINGLE_TAG", help_heading = heading::MEMBER)]
    pub tag: Vec<String>,
    /// Zone of this member, such as its rack or availability zone
    ///
    /// Sets the tag "zone". The owners of a key are spread across zones, and --prefer-zone keeps
    /// traffic in the local zone.
    #[arg(long, value_name = "NAME", env = "MINGLE_ZONE", help_heading = heading::MEMBER, hide_short_help = true)]
    pub zone: Option<String>,
    /// Make this member ephemeral: it expires after being dead for this grace period
    ///
    /// Use this on machines that can disappear permanently, such as spot instances. An expired
    /// member no longer blocks "mingle keys rotate" or "mingle event --all", and "mingle doctor" no
    /// longer reports it. A member that was only partitioned rejoins, unless it has missed a key
    /// rotation. An ephemeral member cannot be a voter.
    ///
    /// Between 1s and 30days, such as 10m. By default a member is permanent, and the others wait
    /// for it until it returns or you run "mingle force-leave".
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_EPHEMERAL",
        value_parser = time_without_months,
        help_heading = heading::MEMBER,
        hide_short_help = true
    )]
    pub ephemeral: Option<Duration>,
    /// Add tags that describe this machine: os, arch, cpus, and on Linux memory in MiB
    ///
    /// A --tag with the same key takes precedence.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_HOST_TAGS",
        help_heading = heading::MEMBER,
        hide_short_help = true
    )]
    pub host_tags: bool,
    /// Application protocol versions to advertise
    ///
    /// The default lets the agent join a Serf cluster. Use none in a cluster of plain memberlist
    /// applications, because they reject Serf's versions.
    #[arg(
        long,
        value_enum,
        default_value_t = Application::Serf,
        env = "MINGLE_DELEGATE",
        help_heading = heading::MEMBER,
        hide_short_help = true
    )]
    pub delegate: Application,
    /// Opaque metadata visible to all members, in hexadecimal
    ///
    /// At most 512 bytes. The metadata replaces the tags, so it requires --delegate none and
    /// conflicts with --tag.
    #[arg(
        long,
        value_name = "HEX",
        env = "MINGLE_META",
        help_heading = heading::MEMBER,
        hide_short_help = true
    )]
    pub meta: Option<String>,
    /// Listen for gossip on this address, as IP:PORT [default: 127.0.0.1:7946, this machine only]
    ///
    /// Members need both UDP and TCP on this port, unless --transport says otherwise. An IP alone
    /// means port 7946, :PORT means every address of this machine, and port 0 means any free port.
    /// Hostnames are not accepted.
    #[arg(long, value_name = "ADDR", env = "MINGLE_BIND", help_heading = heading::GOSSIP)]
    pub bind: Option<String>,
    #[command(flatten)]
    pub transport: TransportArgs,
    /// Address that other members use to reach this agent [default: the bound address]
    ///
    /// An IP, or an IP and a port. Set it if others cannot reach the bound address, for example
    /// behind NAT or published container ports.
    ///
    /// An agent bound to all addresses advertises the machine's only address of the same IP version
    /// as its seeds, ignoring loopback, link-local and container bridge addresses. If there are
    /// several, the agent picks the private address with the default route. Failing that, it lists
    /// the candidates and exits.
    #[arg(long, value_name = "ADDR", env = "MINGLE_ADVERTISE", help_heading = heading::GOSSIP)]
    pub advertise: Option<String>,
    /// Join the cluster through this member at startup, or exit (repeatable)
    ///
    /// An IP, host, host:port, [v6]:port, or srv+NAME for the SRV records of NAME. The default port
    /// is that of --bind. All addresses of a name are tried, and one response is enough. If none
    /// responds, the agent exits with code 1. Under a service manager, use --retry-join instead.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_JOIN",
        value_delimiter = ',',
        help_heading = heading::GOSSIP
    )]
    pub join: Vec<String>,
    /// Join the cluster through this member, retrying until it responds (repeatable)
    ///
    /// Accepts the same addresses as --join, but the agent starts without waiting. Retries back off
    /// to 10 s with the lan profile, and resume whenever the address has no live member. Hostnames
    /// are resolved every 30 s. All machines can share one list, because an agent ignores its own
    /// address.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_RETRY_JOIN",
        value_delimiter = ',',
        help_heading = heading::GOSSIP
    )]
    pub retry_join: Vec<String>,
    /// Join the members listed in this file, and watch it for changes
    ///
    /// The file contains one --retry-join address per line, and # begins a comment. The agent reads
    /// it every second. If the file is missing or has an invalid address, the agent logs a warning
    /// and keeps the last good list.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_RETRY_JOIN_FILE",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    pub(crate) retry_join_file: Option<PathBuf>,
    /// Compress outgoing messages
    ///
    /// The agent always accepts both compressed and uncompressed messages.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_COMPRESS",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    pub(crate) compress: bool,
    /// Route connections through a third member when a direct link is broken
    ///
    /// With false, the agent uses no relay, acts as no relay, and accepts no relayed connection.
    /// With --tls-names, relaying is always off.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = true,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_RELAY",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    pub(crate) relay: bool,
    /// Encrypt gossip with this base64 key
    ///
    /// The key is 16, 24 or 32 bytes long; `mingle keygen` generates one. All members need the same
    /// key, and unencrypted gossip is rejected. Without a key, anyone who can reach the port can
    /// read and change the membership.
    ///
    /// Other local users can see command lines, so prefer the environment variable, or use
    /// --keyring-file instead.
    #[arg(
        long,
        value_name = "KEY",
        env = "MINGLE_ENCRYPT",
        hide_env_values = true,
        help_heading = heading::SECURITY
    )]
    pub encrypt: Option<String>,
    /// Encrypt gossip with the keys in this file
    ///
    /// The file is a JSON array of up to 64 base64 keys, as in Serf. The first key encrypts, and
    /// all of them decrypt. The file must not be world-readable. `mingle keygen --keyring-file`
    /// creates one.
    ///
    /// `mingle keys` changes the keys of a running agent and replaces this file, so the agent needs
    /// write access to the directory.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_KEYRING_FILE",
        help_heading = heading::SECURITY
    )]
    pub keyring_file: Option<PathBuf>,
    /// Encrypt gossip with a key that is derived from the passphrase in this file
    ///
    /// All members need the same passphrase and the same --label. Use at least six random words. To
    /// change the passphrase, the file can have up to four lines: the first one encrypts, and all
    /// of them decrypt. The file must not be world-readable.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_PASSPHRASE_FILE",
        help_heading = heading::SECURITY,
        hide_short_help = true
    )]
    pub passphrase_file: Option<PathBuf>,
    /// Encrypt with the first of these ciphers, and accept all of them (repeatable)
    ///
    /// Members never negotiate a cipher. To change it in a running cluster, restart the agents one
    /// at a time with OLD,NEW, then with NEW,OLD, and then with NEW.
    #[arg(
        long,
        value_enum,
        value_name = "NAME",
        default_value = "aes-gcm",
        env = "MINGLE_CIPHER",
        value_delimiter = ',',
        ignore_case = true,
        help_heading = heading::SECURITY,
        hide_short_help = true
    )]
    pub cipher: Vec<CipherName>,
    /// Exchange gossip only with members that have the same label
    ///
    /// Labels separate clusters that share a network or reuse addresses. A label is at most 255
    /// bytes, and is not a secret. All members need the same label; to change it, stop all agents
    /// first. The default is no label.
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        env = "MINGLE_LABEL",
        help_heading = heading::SECURITY
    )]
    pub label: String,
    #[command(flatten)]
    pub http: HttpArgs,
    /// Timing profile for the type of network
    ///
    /// Use the same profile on all members, or those with shorter timeouts will suspect healthy
    /// members. A cluster of ten detects a crashed process in about 2 s (lan, local) or 10 s (wan),
    /// and an unreachable host in about 4 s (lan, local) or 22 s (wan).
    #[arg(
        long,
        value_enum,
        default_value_t = Profile::Lan,
        env = "MINGLE_PROFILE",
        help_heading = heading::TIMING
    )]
    pub profile: Profile,
    #[command(flatten)]
    pub timing: Timing,
    #[command(flatten)]
    pub services: ServiceArgs,
    #[command(flatten)]
    pub handlers: HandlerArgs,
    #[command(flatten)]
    pub stores: StoreArgs,
    #[command(flatten)]
    pub serf: SerfArgs,
    /// Directory for persistent state
    ///
    /// The file NAME.state stores the agent's incarnation (the version of its membership record)
    /// and up to 10,000 members. After a restart, the agent rejoins these members, which accept it
    /// immediately even if the clock was set back. By default nothing is stored.
    ///
    /// The agent creates and locks the directory. Startup fails if another agent uses the
    /// directory, or if the file belongs to a different member name or label. Later write failures
    /// are logged and retried.
    #[arg(long, value_name = "DIR", env = "MINGLE_STATE", help_heading = heading::FILES)]
    #[arg(visible_alias = "data-dir")]
    pub state: Option<PathBuf>,
    /// Record everything that this agent receives in this directory, for `mingle-sim replay`
    ///
    /// Recordings contain user messages in plain text, even if gossip is encrypted, but no keys.
    /// Only the agent's user can read them. Give each agent a separate directory. A full disk stops
    /// the recording, but not the agent. By default nothing is recorded.
    #[arg(
        long,
        value_name = "DIR",
        env = "MINGLE_RECORD",
        help_heading = heading::FILES,
        hide_short_help = true
    )]
    pub record: Option<PathBuf>,
    /// Total size limit for recordings
    ///
    /// A whole number with a unit, such as 64MiB or 2GB, and at least 1MiB. Recordings from earlier
    /// runs count too. The oldest file is removed first.
    #[arg(
        long,
        value_name = "SIZE",
        env = "MINGLE_RECORD_SIZE",
        default_value = "64MiB",
        value_parser = size::parse,
        help_heading = heading::FILES,
        hide_short_help = true
    )]
    pub(crate) record_size: u64,
    /// Minimum level to log to stderr
    ///
    /// `mingle reload` applies a new level without a restart. `mingle monitor --log-level` shows
    /// another level without changing this one.
    #[arg(
        long,
        value_enum,
        value_name = "LEVEL",
        default_value_t = LogLevel::Info,
        env = "MINGLE_LOG_LEVEL",
        help_heading = heading::LOGS
    )]
    pub log_level: LogLevel,
    /// Log format
    #[arg(
        long,
        value_enum,
        value_name = "FORMAT",
        default_value_t = LogFormat::Text,
        env = "MINGLE_LOG_FORMAT",
        help_heading = heading::LOGS
    )]
    pub log_format: LogFormat,
    /// Export metrics and traces to the OpenTelemetry collector at this URL
    ///
    /// The protocol is OTLP over HTTP, as in http://127.0.0.1:4318. The agent appends /v1/metrics
    /// and /v1/traces. An https URL needs a certificate file in OTEL_EXPORTER_OTLP_CERTIFICATE.
    /// While the collector is unavailable, the agent logs a warning and keeps trying.
    ///
    /// Requires a build with the otel feature; other builds reject this setting.
    #[arg(
        long,
        value_name = "URL",
        env = "MINGLE_OTLP_ENDPOINT",
        hide_env_values = true,
        help_heading = heading::LOGS,
        hide_short_help = true
    )]
    pub(crate) otlp_endpoint: Option<String>,
    /// Leave the cluster gracefully on SIGINT
    ///
    /// A graceful leave takes at most 10 s, and other members then list this member as left. With
    /// false, the agent stops immediately and is declared dead. Use false together with --state on
    /// machines that only restart.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = true,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_LEAVE_ON_INTERRUPT",
        help_heading = heading::SIGNALS,
        hide_short_help = true
    )]
    pub(crate) leave_on_interrupt: bool,
    /// Leave the cluster gracefully on SIGTERM
    ///
    /// The same as --leave-on-interrupt, for service managers and containers.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = true,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_LEAVE_ON_TERMINATE",
        help_heading = heading::SIGNALS,
        hide_short_help = true
    )]
    pub(crate) leave_on_terminate: bool,
    /// Print a line of JSON on stdout when the agent is ready
    ///
    /// By default the agent prints its addresses as text.
    #[arg(long)]
    pub json: bool,
}
