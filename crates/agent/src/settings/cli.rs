use std::path::PathBuf;

use clap::{Parser, Subcommand};

pub(crate) use crate::settings::agent::AgentArgs;
pub(crate) use crate::settings::arguments::{
    AgentAddress, CompletionsArgs, DemoArgs, DoctorArgs, EventArgs, ForceLeaveArgs, InfoArgs,
    JoinArgs, KeyArgs, KeygenArgs, KeysArgs, KeysCommand, LeaveArgs, ManArgs, MembersArgs,
    MonitorArgs, QueryArgs, ReachabilityArgs, ReloadArgs, RotateArgs, RttArgs, SortBy, TagsArgs,
    TopArgs, VersionArgs, WhyArgs,
};
use crate::settings::council::{CouncilCommand, ElectArgs, LockArgs};
use crate::settings::services::arguments::{OwnerArgs, ServicesArgs};
use crate::settings::stores::KvCommand;
use crate::settings::topics::Topics as _;

macro_rules! exit_codes {
    () => {
        "\
Exit codes:
  0  done
  1  the command failed, but may succeed later: no member answered, or an address is in use
  2  invalid command line, file or variable; nothing was started, and a retry fails again
  3  no agent answers
An agent that a second signal stops exits with 130 (SIGINT) or 143 (SIGTERM)."
    };
}

/// Members, services, events, shared data and locks for a cluster without servers.
///
/// An agent makes this machine a member of a cluster. Most other commands talk to the agent that
/// runs on this machine.
#[derive(Parser)]
#[command(
    name = "mingle",
    version,
    arg_required_else_help = true,
    after_help = exit_codes!(),
    after_long_help = AFTER_HELP,
    group_by_topic()
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

const AFTER_HELP: &str = concat!(
    "\
Two agents on one machine:
  mingle agent --name a
  mingle agent --name b --bind 127.0.0.1:7947 --http 127.0.0.1:7375 --join 127.0.0.1:7946
  mingle members

An encrypted cluster of several machines; create one key, and copy its file to all of them:
  mingle keygen --keyring-file keys.json
Then run this on each of them:
  mingle agent --bind 0.0.0.0:7946 --keyring-file keys.json --retry-join 10.0.0.1

",
    exit_codes!()
);

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run an agent, which makes this machine a member of a cluster
    ///
    /// The agent listens for gossip, and answers the other commands over HTTP. It runs until SIGINT,
    /// SIGTERM or `mingle leave`, and then leaves the cluster. A second signal stops it at once.
    /// SIGHUP makes it reload its settings.
    Agent(Box<AgentArgs>),
    /// Check, print, create or import the settings of an agent
    ///
    /// Flags override environment variables, variables override files, and files override the
    /// defaults. An empty variable counts as unset. Keywords and booleans may have any case.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Watch five agents on this machine react to a crash, a restart, a cut link and a leave
    ///
    /// The agents run in this process, on free loopback ports. A web server that crashes leaves their
    /// DNS. They share an event, a value and a lock, which survive the crash of an agent. On a terminal
    /// the demo shows how each agent sees the others; otherwise it prints a line for each event. It
    /// takes about 20 seconds, and prints its cost at the end.
    Demo(DemoArgs),
    /// List the members that the agent knows
    ///
    /// The list includes dead and left members until the agent forgets them. With several filters,
    /// a member must match all of them. Names with spaces are quoted, and unprintable characters
    /// are escaped.
    Members(MembersArgs),
    /// List or watch the services of the cluster, or change those of this agent
    ///
    /// Each agent answers from its own memory. An instance is passing, has a warning, is draining or is
    /// critical. "mingle why NAME" shows the output of the checks of a service.
    Services(ServicesArgs),
    /// Show which instances of a service own a key
    ///
    /// Agents that list the same instances give the same answer. Owners are chosen by weight, and in
    /// different zones where possible. Draining and critical instances own nothing. The exit code is 1
    /// if the key has no owner, or the agent is cut off.
    Owner(OwnerArgs),
    /// Show a live view of the agent and its members
    ///
    /// It shows members, round-trip times, agreement between members, health, message rates, delays
    /// and events. Press q to quit; it also ends when the agent stops.
    Top(TopArgs),
    /// Follow the events of the agent: which members come and go, and why
    ///
    /// It prints a line for each event as it happens: changes of members, refuted suspicions, name
    /// conflicts, links that lose packets, attempts to reach missing members, the agent's own
    /// health, user events, queries and failed handlers. It ends when the agent stops.
    Monitor(MonitorArgs),
    /// Send an event to all members, or to some
    ///
    /// Agents run the commands that react to it (--on user:NAME=COMMAND), and programs receive it
    /// over HTTP. The command prints how many members have the event, and names those that did not
    /// confirm it. The exit code is then 1. It also names the members that it skipped because they
    /// count as dead. Events of one agent never run out of order.
    Event(EventArgs),
    /// Ask all members, and print their answers as they arrive
    ///
    /// Agents answer with the output of a command (--on query:NAME=COMMAND), and programs over HTTP.
    /// The command ends when each member has answered, has failed, or has run out of time. The exit
    /// code is 1 if a member failed, or if none answered. Members that count as dead are named, but
    /// not asked.
    Query(QueryArgs),
    /// Read and change the entries that all agents share
    ///
    /// Each agent has a copy of the store, and answers from it even while it is cut off. If two agents
    /// write a key without knowing of each other, the later write wins. A removed entry never returns.
    #[command(subcommand)]
    Kv(KvCommand),
    /// Run a command while holding a lock that no other process in the cluster has
    ///
    /// It waits in line, and renews the lock while the command runs. If renewals fail, the command gets
    /// SIGTERM and then SIGKILL, before another process can get the lock. No lock can stop a paused
    /// machine, so pass the number in MINGLE_FENCE to storage that refuses lower ones.
    ///
    /// The command has the terminal. Its background processes end with it, except for daemons that it
    /// has started in a session of their own before a normal end.
    Lock(LockArgs),
    /// Campaign in an election, or watch its leader
    ///
    /// Candidates lead in the order in which they came. A command runs as with "mingle lock", and the
    /// term is its MINGLE_FENCE.
    Elect(ElectArgs),
    /// Found, show or change the council that decides locks and elections
    ///
    /// Three or five named agents vote, and a majority of them must be reachable. All agents of the
    /// cluster can use the council.
    #[command(subcommand)]
    Council(CouncilCommand),
    /// Make the agent join a cluster through these members
    ///
    /// One member that answers is enough: the exit code is then 0. It is 1 if none answers.
    Join(JoinArgs),
    /// Make the agent leave the cluster and stop
    ///
    /// The other members then see that it left, and do not declare it dead.
    Leave(LeaveArgs),
    /// Mark dead members as left, because they will not come back
    ///
    /// All agents stop trying to reach such a member, and no longer count it as failed. If the member
    /// is alive after all, it rejoins as soon as it learns of this. Members that run memberlist or Serf
    /// show it as failed until they forget it.
    ///
    /// If the agent has --state, the change is on its disk when the command succeeds. Machines that
    /// are replaced regularly need no command if they run with --ephemeral.
    ForceLeave(ForceLeaveArgs),
    /// Show or change the agent's own tags
    ///
    /// Changes last until the agent stops, unless it has --tags-file.
    Tags(TagsArgs),
    /// Find the problems of the cluster, with their causes and remedies
    ///
    /// It asks all agents for their problems, compares their clocks, timing and versions, and tests UDP
    /// and TCP between them. It prints each problem once, the worst first, with the members that have
    /// it. The exit code is 1 if there is any. Members that can't be asked are named.
    Doctor(DoctorArgs),
    /// Show the agent's addresses, health and warnings
    Info(InfoArgs),
    /// Explain the state of a member, or the status of a service
    ///
    /// It prints the member's state, then this agent's events about the member, the oldest first.
    /// Each event has its evidence: which member reported it, how the agent tried to reach the
    /// member, when the member last answered, and how late the agent's own timers were. Hints come
    /// last.
    ///
    /// An agent keeps its last 256 events, and the reason for the state of each member. The agent
    /// that suspected a member first knows most, so ask that one too.
    ///
    /// For a service, it asks the members that offer it for the output of their checks.
    Why(WhyArgs),
    /// Print the round-trip time between two members
    ///
    /// It is the time that one of them has measured, or else an estimate from their network coordinates.
    Rtt(RttArgs),
    /// Test whether the agent can reach each member directly
    ///
    /// A member counts as alive as long as it answers through others, but queries and locks need a direct
    /// way. The command names the members without one, and the dead ones. The exit code is then 1.
    Reachability(ReachabilityArgs),
    /// Show or change the encryption keys of the agent, or of all members
    ///
    /// Keys are shown as fingerprints: agents with equal fingerprints have equal keys. "mingle keys rotate"
    /// replaces the key of a cluster. An agent saves each change in its keyring file. Without such a file,
    /// changes last until the agent stops.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Generate a key for --encrypt or a keyring file
    Keygen(KeygenArgs),
    /// Make the agent reload its settings
    ///
    /// The agent applies a new log level, tags, seeds (join, retry_join), services, event handlers, keys, HTTP
    /// token and HTTP certificate at once. Other changes need a restart, and the command lists them. If a setting
    /// is invalid, nothing changes. SIGHUP does the same. Tags from "mingle tags" stay, unless the
    /// same tag has changed in the settings.
    Reload(ReloadArgs),
    /// Print a completion script for a shell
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
pub(crate) enum ConfigCommand {
    /// Check configuration files, and list all errors in them
    #[command(after_help = "Example:\n  mingle config check /etc/mingle.toml")]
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
    /// Print the settings of a Serf agent as TOML, and name those that have no equal
    ///
    /// The result has the keys that are in those files, so keep it from other users.
    #[command(
        after_help = "Example:\n  (umask 077; mingle config import /etc/serf > /etc/mingle/mingle.toml)"
    )]
    Import {
        /// JSON files of Serf, or folders with them; later files override earlier ones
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
