use std::path::PathBuf;

use clap::{Parser, Subcommand};

pub use crate::settings::agent::AgentArgs;
pub use crate::settings::arguments::{
    AgentAddress, CompletionsArgs, DemoArgs, DoctorArgs, EventArgs, ForceLeaveArgs, InfoArgs,
    JoinArgs, KeyArgs, KeygenArgs, KeysArgs, KeysCommand, LeaveArgs, ManArgs, MembersArgs,
    MonitorArgs, QueryArgs, ReachabilityArgs, ReloadArgs, RotateArgs, RttArgs, SortBy, TagsArgs,
    TopArgs, VersionArgs, WhyArgs,
};
use crate::settings::council::{CouncilCommand, ElectArgs, LockArgs};
use crate::settings::services::arguments::{OwnerArgs, ServicesArgs};
use crate::settings::setup::{InitArgs, InviteArgs};
use crate::settings::stores::KvCommand;
use crate::settings::topics::Topics as _;

macro_rules! exit_codes {
    () => {
        "\
Exit codes:
  0  success
  1  the command failed, but may succeed later (for example, no member responded)
  2  invalid arguments, file or environment variable; nothing was started, so fix the input
  3  the agent is unreachable
An agent stopped by a second signal exits with 130 (SIGINT) or 143 (SIGTERM)."
    };
}

/// Gossip-based cluster membership, service discovery, key-value store and distributed locks.
///
/// Run "mingle init" on each machine to form a cluster. Most other commands talk to the local
/// agent.
#[derive(Parser)]
#[command(
    name = "mingle",
    version,
    arg_required_else_help = true,
    after_help = exit_codes!(),
    after_long_help = AFTER_HELP,
    group_by_topic()
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

const AFTER_HELP: &str = concat!(
    "\
Two agents on one machine:
  mingle agent --name a
  mingle agent --name b --bind 127.0.0.1:7947 --http 127.0.0.1:7375 --join 127.0.0.1:7946
  mingle members

A secured cluster of several machines; run this on the first one, which prints an invitation:
  mingle init
Then run this on each of the others:
  mingle init INVITATION

",
    exit_codes!()
);

#[derive(Subcommand)]
pub enum Command {
    /// Set up this machine as the first member of a secured cluster, or with an invitation
    ///
    /// Creates the configuration, the gossip key, the state directory and an API token that the
    /// other commands find by themselves. As root with the systemd service installed, it uses
    /// /etc/mingle and /var/lib/mingle, and starts the service. Otherwise it uses ~/.config/mingle
    /// and ~/.local/state/mingle.
    ///
    /// The command is safe to repeat, and never overwrites a setup. It writes nothing until a member
    /// has accepted the invitation. It prints an invitation only on a terminal.
    Init(Box<InitArgs>),
    /// Print an invitation, with which `mingle init` adds a machine to this cluster
    ///
    /// The invitation contains the gossip keys from the local keyring file, so keep it secret. It
    /// works for any number of machines, until the next key rotation.
    Invite(InviteArgs),
    /// Run an agent, which makes this machine a member of a cluster
    ///
    /// The agent gossips with other members, and serves the HTTP API that the other commands use.
    /// On SIGINT, SIGTERM or `mingle leave`, the agent leaves the cluster gracefully and exits. A
    /// second signal stops it immediately. SIGHUP reloads the configuration.
    Agent(Box<AgentArgs>),
    /// Validate, print, create or import an agent's configuration
    ///
    /// Flags override environment variables, variables override files, and files override the
    /// defaults. An empty variable counts as unset. Keywords and booleans are case-insensitive.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Run a local five-agent cluster through a crash, a restart, a link failure and a leave
    ///
    /// The agents run in this process, on free loopback ports. The demo shows a crashed web server
    /// being removed from DNS, and events, the key-value store and a lock surviving an agent crash.
    /// Each step shows the commands that you would type. On a terminal, the demo displays each
    /// agent's view of the cluster, and takes about a minute; press space to skip a pause.
    /// Otherwise, it prints one line per event, and takes about 10 seconds.
    Demo(DemoArgs),
    /// List the cluster members
    ///
    /// The list includes dead and left members until the agent reaps them (--reap-time). With
    /// several filters, a member must match all of them. Names with spaces are quoted, and
    /// unprintable characters are escaped.
    Members(MembersArgs),
    /// List, watch, register or drain services
    ///
    /// The agent responds from its local copy of the service catalogue. An instance's status is
    /// passing, warning, draining or critical. "mingle why NAME" shows a service's health check
    /// output.
    Services(ServicesArgs),
    /// Show which instances of a service own a key
    ///
    /// Agents that list the same instances choose the same owners. Owners are chosen by weight, and
    /// in different zones where possible. Draining and critical instances own nothing. The exit
    /// code is 1 if the key has no owner, or the agent is partitioned from the cluster.
    Owner(OwnerArgs),
    /// Show a live view of the agent and its members
    ///
    /// Shows members, round-trip times, agreement between members, health, message rates, delays
    /// and events. Press q to quit; the command also exits when the agent stops.
    Top(TopArgs),
    /// Stream the agent's events or logs
    ///
    /// Prints one line per event: membership changes, refuted suspicions, name conflicts, degraded
    /// links, reconnection attempts, changes in the agent's health, user events, queries and failed
    /// handlers. Exits when the agent stops.
    Monitor(MonitorArgs),
    /// Send a user event to all or selected members
    ///
    /// Agents run their matching handlers (--on user:NAME=COMMAND), and programs receive the event
    /// over HTTP. Events from the same agent never run out of order.
    ///
    /// Prints how many members received the event, and lists the dead members that were skipped. If
    /// any other members do not confirm the event, the command lists them and exits with 1.
    Event(EventArgs),
    /// Send a query to members, and print their responses as they arrive
    ///
    /// Agents respond with the output of a handler (--on query:NAME=COMMAND), and programs respond
    /// over HTTP. The command waits until every member has responded, failed or timed out. It exits
    /// with 1 if a member failed or none responded. Dead members are listed, but not queried.
    Query(QueryArgs),
    /// Read and write the replicated key-value store
    ///
    /// Every agent holds a full copy, which stays available during a network partition. The store
    /// is eventually consistent: if two agents write a key concurrently, the last write wins. A
    /// deleted entry never reappears.
    #[command(subcommand)]
    Kv(KvCommand),
    /// Run a command while holding a distributed lock
    ///
    /// Waits for the lock, and renews it while the command runs. If renewals fail, the command
    /// receives SIGTERM and then SIGKILL before another process can acquire the lock. No lock can
    /// stop a paused machine, so pass the fencing token in MINGLE_FENCE to storage that rejects
    /// lower tokens.
    ///
    /// The command controls the terminal. Its background processes are terminated when it exits.
    /// Daemons in their own session survive a normal exit.
    Lock(LockArgs),
    /// Campaign in a leader election, or watch the leader
    ///
    /// Candidates become leader in order of arrival. The command runs as under "mingle lock", with
    /// the election term in MINGLE_FENCE.
    Elect(ElectArgs),
    /// Manage the council, the Raft group behind locks and leader election
    ///
    /// Three or five agents are voters, and a quorum (a majority) of them must be reachable. Every
    /// agent in the cluster can use the council.
    #[command(subcommand)]
    Council(CouncilCommand),
    /// Join a cluster through one or more of its members
    ///
    /// Exits with 0 if at least one member responds, and with 1 otherwise.
    Join(JoinArgs),
    /// Leave the cluster gracefully and stop the agent
    ///
    /// Other members then list the agent as left instead of dead. Exits with 1 if the leave, the last
    /// writes, a response or a lock release is not confirmed within 10 s. Warns if the council
    /// loses quorum without this agent.
    Leave(LeaveArgs),
    /// Mark dead members that will not return as left
    ///
    /// All agents stop trying to reach the member, and no longer count it as failed. A member that
    /// is still alive rejoins. memberlist and Serf nodes list the member as failed until they reap
    /// it.
    ///
    /// With --state, the agent saves the change before the command succeeds. Members that run with
    /// --ephemeral expire automatically, and do not need this command.
    ForceLeave(ForceLeaveArgs),
    /// Show or change the agent's own tags
    ///
    /// Changes last until the agent stops, unless it has --tags-file.
    Tags(TagsArgs),
    /// Diagnose cluster problems and suggest fixes
    ///
    /// Collects the problems of all agents, compares their clocks, timing settings and versions,
    /// and tests UDP and TCP between them. Prints each problem once, most severe first, with the
    /// affected members, and lists the members that could not be checked. Exits with 1 if there is
    /// a problem.
    Doctor(DoctorArgs),
    /// Show the agent's addresses, health and warnings
    #[command(visible_alias = "status")]
    Info(InfoArgs),
    /// Explain the state of a member, or the status of a service
    ///
    /// For a member, prints its state, a timeline of events, and troubleshooting hints. Each event
    /// includes the evidence: who reported it, how the agent probed the member, when the member
    /// last responded, and how late the agent's own timers were.
    ///
    /// An agent stores its last 256 events, and the reason for each member's state. The agent that
    /// first suspected a member has the most evidence, so run the command there too.
    ///
    /// For a service, prints the health check output of its instances.
    Why(WhyArgs),
    /// Print the round-trip time between two members
    ///
    /// Uses a measurement by either member if there is one, and otherwise an estimate from their
    /// network coordinates.
    Rtt(RttArgs),
    /// Test whether the agent can reach each member directly
    ///
    /// Indirect probes keep a member alive, but queries and locks need a direct connection. Lists
    /// the members that are unreachable or dead, and exits with 1 if there are any.
    Reachability(ReachabilityArgs),
    /// Manage the gossip encryption keys
    ///
    /// Keys are shown as fingerprints: agents with equal fingerprints have equal keys. "mingle keys
    /// rotate" replaces the key of a cluster. An agent saves each change in its keyring file.
    /// Without such a file, changes last until the agent stops.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Generate a key for --encrypt or a keyring file
    Keygen(KeygenArgs),
    /// Reload the agent's configuration
    ///
    /// Changes to the log level, tags, seeds (join, retry_join), services, event handlers, keys,
    /// HTTP token and HTTP certificate apply immediately. The command lists other changes, which
    /// need a restart. If a setting is invalid, nothing changes. Tags set by "mingle tags" are
    /// preserved, unless the configuration changes the same tag. SIGHUP has the same effect.
    Reload(ReloadArgs),
    /// Print a shell completion script
    Completions(CompletionsArgs),
    /// Print a manual page
    Man(ManArgs),
    /// Print the version and the supported protocols
    Version(VersionArgs),
}

/// The subcommands of `mingle config`.
#[derive(Subcommand)]
#[command(after_help = "\
Examples:
  mingle config init /etc/mingle.toml
  mingle config check /etc/mingle.toml
  mingle config print --config /etc/mingle.toml --profile wan")]
pub enum ConfigCommand {
    /// Validate configuration files, and list all errors
    #[command(after_help = "Example:\n  mingle config check /etc/mingle.toml")]
    #[command(visible_alias = "validate")]
    Check {
        /// TOML files; later files override earlier ones
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Also apply the environment variables, as an agent would
        #[arg(long)]
        variables: bool,
    },
    /// Print every setting with its value and source; takes the flags of `mingle agent`
    #[command(after_help = "Example:\n  mingle config print --config /etc/mingle.toml")]
    Print(Box<AgentArgs>),
    /// Convert a Serf configuration to TOML, and list unsupported settings
    ///
    /// The output includes any encryption keys from those files, so keep it private.
    #[command(
        after_help = "Example:\n  (umask 077; mingle config import /etc/serf > /etc/mingle/mingle.toml)"
    )]
    Import {
        /// Serf JSON files or configuration directories; later files override earlier ones
        #[arg(required = true)]
        paths: Vec<PathBuf>,
    },
    /// Create a file with every setting, explained and commented out
    #[command(after_help = "Example:\n  mingle config init /etc/mingle.toml")]
    Init {
        /// Path of the new file; an existing file is not replaced [default: stdout]
        file: Option<PathBuf>,
    },
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    /// Returns the commands in the examples of a command and its subcommands, as a shell splits them.
    fn examples(command: &clap::Command) -> Vec<Vec<String>> {
        let helps = [command.get_after_help(), command.get_after_long_help()];
        let text = helps.iter().flatten().map(|help| format!("{help}\n")).collect::<String>();
        let lines = text.lines().filter(|line| line.starts_with("  "));
        let calls = lines.flat_map(|line| line.split(['|', ';', '&']).map(str::trim));
        let words = |call: &str| {
            let parts = call.split(['<', '>', '#']).next().unwrap().split(['\'', '"']);
            let split = |(part, is_quoted): (&str, bool)| {
                part.split(|it| it == ' ' && !is_quoted).map(str::to_owned).collect::<Vec<_>>()
            };
            let words = parts.zip([false, true].into_iter().cycle()).flat_map(split);
            words.filter(|word| !word.is_empty()).collect()
        };
        let own = calls.filter(|call| call.starts_with("mingle ")).map(words);
        own.chain(command.get_subcommands().flat_map(examples)).collect()
    }

    #[test]
    fn every_example_is_a_valid_command_line() {
        let examples = examples(&Cli::command());
        assert!(examples.len() > 70, "{examples:?}");
        for words in examples {
            let error = Cli::try_parse_from(&words).err();
            assert!(error.is_none(), "{words:?}: {error:?}");
        }
    }

    #[test]
    fn every_command_shows_an_example() {
        for command in Cli::command().get_subcommands() {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let example = format!("  mingle {}", command.get_name());
            assert!(help.contains("Example"), "{}", command.get_name());
            assert!(help.contains(example.trim_start()), "{}", command.get_name());
        }
    }
}
