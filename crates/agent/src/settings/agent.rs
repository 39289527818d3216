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
pub(crate) struct AgentArgs {
    /// Read settings from this TOML file (repeatable)
    ///
    /// Flags override environment variables, variables override files, and later files override
    /// earlier ones. A list replaces the whole list from a weaker source. The agent does not start
    /// with an unknown key or an invalid value. `mingle config init` writes a file with every
    /// setting, and `mingle config check` checks one. A pipe, such as <(command), is read only
    /// once, so `mingle reload` then fails.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Vec<PathBuf>,
    /// Name of this member, unique in the cluster [default: the host's name]
    ///
    /// At most 255 bytes, without control characters. If two nodes have the same name, the other
    /// members see only one of them, and both agents warn about it.
    #[arg(long, env = "MINGLE_NAME", help_heading = heading::MEMBER)]
    pub(crate) name: Option<String>,
    /// Tag that all members see, such as role=web (repeatable)
    ///
    /// All tags together take at most 512 bytes, and each key may occur once. The variable sets a
    /// single tag. `mingle tags` changes the tags of a running agent.
    #[arg(long, value_name = "KEY=VALUE", env = "MINGLE_TAG", help_heading = heading::MEMBER)]
    pub(crate) tag: Vec<String>,
    /// Zone of this member, such as its rack or availability zone
    ///
    /// It sets the tag zone. The owners of a key are in different zones, and --prefer-zone keeps
    /// traffic in this one.
    #[arg(long, value_name = "NAME", env = "MINGLE_ZONE", help_heading = heading::MEMBER, hide_short_help = true)]
    pub(crate) zone: Option<String>,
    /// Make this member ephemeral: the others stop waiting for it once it has been dead for this time
    ///
    /// Use it on machines that can vanish for good, such as spot instances. After this grace period, a
    /// dead member no longer blocks "mingle keys rotate" or "mingle event --all", and "mingle doctor"
    /// no longer reports it. A member that was only partitioned rejoins, unless it has missed a key
    /// rotation. An ephemeral member cannot be a voter.
    ///
    /// Between 1s and 30days, such as 10m. By default a member is permanent, and the others wait for it
    /// until it returns or you run "mingle force-leave".
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_EPHEMERAL",
        value_parser = time_without_months,
        help_heading = heading::MEMBER,
        hide_short_help = true
    )]
    pub(crate) ephemeral: Option<Duration>,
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
    pub(crate) host_tags: bool,
    /// Application protocol versions to advertise
    ///
    /// The default lets the agent join a Serf cluster. Use none in a cluster of plain memberlist
    /// applications, because they refuse Serf's versions.
    #[arg(
        long,
        value_enum,
        default_value_t = Application::Serf,
        env = "MINGLE_DELEGATE",
        help_heading = heading::MEMBER,
        hide_short_help = true
    )]
    pub(crate) delegate: Application,
    /// Opaque bytes that all members see, as hexadecimal digits
    ///
    /// At most 512 bytes. They replace the tags, so they need --delegate none and exclude --tag.
    #[arg(
        long,
        value_name = "HEX",
        env = "MINGLE_META",
        help_heading = heading::MEMBER,
        hide_short_help = true
    )]
    pub(crate) meta: Option<String>,
    /// Listen for gossip on this address, as IP:PORT [default: 127.0.0.1:7946, this machine only]
    ///
    /// Members need both UDP and TCP on this port, unless --transport says otherwise. An IP alone
    /// means port 7946, :PORT means every address of this machine, and port 0 means any free port.
    /// Host names are refused.
    #[arg(long, value_name = "ADDR", env = "MINGLE_BIND", help_heading = heading::GOSSIP)]
    pub(crate) bind: Option<String>,
    #[command(flatten)]
    pub(crate) transport: TransportArgs,
    /// Address that other members use to reach this agent [default: the bound address]
    ///
    /// An IP, or an IP and a port. Set it if others cannot reach the bound address, for example
    /// behind NAT or published container ports.
    ///
    /// An agent bound to every address advertises the only address of its machine, of the IP
    /// version that its seeds have. Loopback
    /// addresses, link-local addresses and container bridges do not count. If there are several, it
    /// takes the private one with the default route. If none has that route, the agent does not
    /// start and lists the addresses to choose from.
    #[arg(long, value_name = "ADDR", env = "MINGLE_ADVERTISE", help_heading = heading::GOSSIP)]
    pub(crate) advertise: Option<String>,
    /// Join the cluster through this member at startup, or exit (repeatable)
    ///
    /// An IP, host, host:port, [v6]:port, or srv+NAME for the SRV records of NAME. The default port
    /// is that of --bind. All addresses of a name are tried, and one that answers is enough. If
    /// none answers, the agent exits with code 1. Under a service manager, use --retry-join
    /// instead.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_JOIN",
        value_delimiter = ',',
        help_heading = heading::GOSSIP
    )]
    pub(crate) join: Vec<String>,
    /// Join the cluster through this member as soon as it answers (repeatable)
    ///
    /// Takes the same addresses as --join, but the agent starts without an answer and keeps trying.
    /// The pauses grow to 10 s with the profile lan. It tries again whenever there is no live
    /// member at the address, and looks names up every 30 s. All machines can share one list,
    /// because an agent ignores its own address.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_RETRY_JOIN",
        value_delimiter = ',',
        help_heading = heading::GOSSIP
    )]
    pub(crate) retry_join: Vec<String>,
    /// Join the members that this file lists, and follow its changes
    ///
    /// The file has one address of --retry-join on each line, and # begins a comment. The agent
    /// reads it every second. If the file is missing or has an invalid address, the agent logs a
    /// warning and keeps the last good list.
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
    /// Encrypt gossip with this base64 key
    ///
    /// The key has 16, 24 or 32 bytes; `mingle keygen` makes one. All members need the same key,
    /// because an agent with a key refuses unencrypted gossip. Without a key, anyone who can reach
    /// the port can read and change the membership.
    ///
    /// Other users of this machine can list command lines, so prefer the variable or
    /// --keyring-file. The agent refuses to start with both --encrypt and --keyring-file.
    #[arg(
        long,
        value_name = "KEY",
        env = "MINGLE_ENCRYPT",
        hide_env_values = true,
        help_heading = heading::SECURITY
    )]
    pub(crate) encrypt: Option<String>,
    /// Encrypt gossip with the keys in this file
    ///
    /// The file is a JSON array of up to 64 base64 keys, as in Serf. The first key encrypts, and
    /// all of them decrypt. The agent refuses a file that every user can read. `mingle keygen
    /// --keyring-file` makes one.
    ///
    /// `mingle keys` changes the keys of a running agent and replaces this file, so the agent must
    /// be able to write to its folder.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_KEYRING_FILE",
        help_heading = heading::SECURITY
    )]
    pub(crate) keyring_file: Option<PathBuf>,
    /// Encrypt gossip with a key that is derived from the passphrase in this file
    ///
    /// All members need the same passphrase and the same --label. Use at least six random words.
    /// To change the passphrase, the file can have up to four lines: the first one encrypts, and all
    /// of them decrypt. The agent refuses a file that every user can read.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_PASSPHRASE_FILE",
        help_heading = heading::SECURITY,
        hide_short_help = true
    )]
    pub(crate) passphrase_file: Option<PathBuf>,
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
    pub(crate) cipher: Vec<CipherName>,
    /// Exchange gossip only with members that have the same label
    ///
    /// Labels separate clusters that share a network or reuse addresses. A label has at most 255
    /// bytes, and is not a secret. All members need the same one; to change it, stop all agents
    /// first. The default is no label.
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        env = "MINGLE_LABEL",
        help_heading = heading::SECURITY
    )]
    pub(crate) label: String,
    #[command(flatten)]
    pub(crate) http: HttpArgs,
    /// Timing for this kind of network
    ///
    /// Use the same profile on all members, because a member that suspects sooner than the others
    /// accuses them. In a cluster of ten, all know after about 2 s (lan, local) or 10 s (wan) that a
    /// process has ended. They know after about 4 s (lan, local) or 22 s (wan) that a machine is gone.
    #[arg(
        long,
        value_enum,
        default_value_t = Profile::Lan,
        env = "MINGLE_PROFILE",
        help_heading = heading::TIMING
    )]
    pub(crate) profile: Profile,
    #[command(flatten)]
    pub(crate) timing: Timing,
    #[command(flatten)]
    pub(crate) services: ServiceArgs,
    #[command(flatten)]
    pub(crate) handlers: HandlerArgs,
    #[command(flatten)]
    pub(crate) stores: StoreArgs,
    #[command(flatten)]
    pub(crate) serf: SerfArgs,
    /// Keep this agent's state across restarts in this folder
    ///
    /// The file NAME.state holds the agent's incarnation (the version of its claims about itself)
    /// and up to 10,000 members. After a restart the agent contacts these members again, and they
    /// accept it at once even if the clock was set back. By default nothing is stored.
    ///
    /// The agent creates the folder, and locks it while it runs. It does not start if another agent
    /// uses the folder, or if the file is from a member with another name or label. If it cannot
    /// write the file later, it logs a warning and tries again.
    #[arg(long, value_name = "DIR", env = "MINGLE_STATE", help_heading = heading::FILES)]
    pub(crate) state: Option<PathBuf>,
    /// Record everything that this agent receives in this folder, for `mingle-sim replay`
    ///
    /// Recordings contain user messages in plain text, even if gossip is encrypted, but no keys.
    /// Only the agent's user can read them. Give each agent a folder of its own. A full disk stops
    /// the recording, but not the agent. By default nothing is recorded.
    #[arg(
        long,
        value_name = "DIR",
        env = "MINGLE_RECORD",
        help_heading = heading::FILES,
        hide_short_help = true
    )]
    pub(crate) record: Option<PathBuf>,
    /// Size limit for all recordings in that folder
    ///
    /// At least 1MiB, as a whole number with a unit, such as 64MiB or 2GB. It includes the
    /// recordings of earlier runs. The oldest file is removed first.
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
    /// Log events of this level and above on stderr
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
    pub(crate) log_level: LogLevel,
    /// Format of log lines
    #[arg(
        long,
        value_enum,
        value_name = "FORMAT",
        default_value_t = LogFormat::Text,
        env = "MINGLE_LOG_FORMAT",
        help_heading = heading::LOGS
    )]
    pub(crate) log_format: LogFormat,
    /// Export metrics and traces to the OpenTelemetry collector at this URL
    ///
    /// The protocol is OTLP over HTTP, as in http://127.0.0.1:4318. The agent appends /v1/metrics
    /// and /v1/traces. An https URL needs a certificate file in OTEL_EXPORTER_OTLP_CERTIFICATE.
    /// While the collector is unavailable, the agent logs a warning and keeps trying.
    ///
    /// This needs a build with the feature otel. Other builds refuse to start with it.
    #[arg(
        long,
        value_name = "URL",
        env = "MINGLE_OTLP_ENDPOINT",
        hide_env_values = true,
        help_heading = heading::LOGS,
        hide_short_help = true
    )]
    pub(crate) otlp_endpoint: Option<String>,
    /// Leave the cluster on SIGINT, instead of stopping at once
    ///
    /// Leaving takes at most 6 s, and the other members then show this one as left. If this is
    /// false, they declare it dead instead. Use false together with --state on machines that only
    /// restart.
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
    /// Leave the cluster on SIGTERM, instead of stopping at once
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
    pub(crate) json: bool,
}
