//! The arguments of `mingle council`, `mingle lock` and `mingle elect`.

use std::ffi::OsString;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use mingle_council::{Error, TTL};

use crate::settings::arguments::AgentAddress;
use crate::settings::reconnect::ReconnectArgs;
use crate::settings::timing::time;

/// The subcommands of `mingle council`.
#[derive(Subcommand)]
#[command(after_help = "Examples:\n  mingle council init db-1 db-2 db-3\n  mingle council status")]
pub enum CouncilCommand {
    /// Bootstrap the council (once per cluster)
    #[command(after_help = "Example:\n  mingle council init db-1 db-2 db-3")]
    #[command(visible_alias = "bootstrap")]
    Init {
        /// Names of 3 or 5 live members that run with --state, or of 1 for tests
        #[arg(required = true, value_name = "VOTER", value_delimiter = ',')]
        voters: Vec<String>,
        /// If a council already exists, show it and succeed, even if its voters differ
        #[arg(long)]
        if_missing: bool,
        #[command(flatten)]
        of: CouncilArgs,
    },
    /// Show voters, lock holders, waiters and job runs; exit with 1 if quorum is lost
    #[command(after_help = "Example:\n  mingle council status --json")]
    Status(CouncilArgs),
    /// Force the release of a lock or of leadership
    ///
    /// The council rejects the holder's next renewal, so `mingle lock` terminates its command. The
    /// lock becomes available when the holder releases it or its TTL expires. With --member or --prefix,
    /// the command revokes all matching holders and waiters, of both locks and elections.
    #[command(
        after_help = "Examples:\n  mingle council release backup\n  mingle council release --election scheduler\n  mingle council release --member web-3 --prefix order-"
    )]
    Release(ReleaseArgs),
    /// Delete the record of a --once-per job, to clear its alerts or change its time zone
    ///
    /// The next caller runs the job, even if it has already succeeded in the current period.
    #[command(
        after_help = "Examples:\n  mingle council forget backup\n  mingle council forget --prefix report-"
    )]
    Forget {
        /// Job name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        #[arg(required_unless_present = "selection", conflicts_with = "selection")]
        job: Option<String>,
        #[command(flatten)]
        selection: SelectionArgs,
        #[command(flatten)]
        of: CouncilArgs,
    },
    /// Make a member a voter, or replace a voter that has lost its disk
    ///
    /// The member first fetches the council's state. The command waits for as long as that makes
    /// progress, and reports the remaining size on stderr.
    #[command(after_help = "Example:\n  mingle council add db-4")]
    Add(VoterArgs),
    /// Remove a voter, whether alive or dead
    #[command(visible_aliases = ["rm", "del", "delete"])]
    #[command(after_help = "Example:\n  mingle council remove db-1")]
    Remove(VoterArgs),
    /// Recover from a permanent loss of quorum by making this agent the only voter
    ///
    /// Make sure that the other voters stay down, then run this command on a surviving voter. Locks
    /// unknown to this voter are lost, so first wait for the longest lock TTL. Add new voters
    /// afterwards.
    #[command(after_help = "Example:\n  mingle council recover --accept-loss")]
    Recover {
        /// Accept that two processes may hold the same lock
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        of: CouncilArgs,
    },
}

/// Arguments of all subcommands of `mingle council`.
#[derive(Args)]
pub struct CouncilArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
}

/// Arguments of `mingle council release`.
#[derive(Args)]
pub struct ReleaseArgs {
    /// Lock or election name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    #[arg(required_unless_present = "selection", conflicts_with = "selection")]
    pub name: Option<String>,
    /// Release the election with this name, instead of the lock
    #[arg(long, conflicts_with = "selection")]
    pub election: bool,
    /// Use the election among members with this tag
    #[arg(long, value_name = "KEY=VALUE", requires = "election", conflicts_with = "selection")]
    pub among: Option<String>,
    #[command(flatten)]
    pub selection: SelectionArgs,
    #[command(flatten)]
    pub of: CouncilArgs,
}

/// Selects several leases or jobs instead of one name.
#[derive(Args)]
#[group(id = "selection", multiple = true)]
pub struct SelectionArgs {
    /// Select all that belong to this member
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub member: Option<String>,
    /// Select all whose name starts with this text
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub prefix: Option<String>,
}

/// Arguments for changing one voter.
#[derive(Args)]
pub struct VoterArgs {
    /// Member name
    #[arg(allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
    pub name: String,
    #[command(flatten)]
    pub of: CouncilArgs,
}

macro_rules! with_exit_codes {
    ($examples:literal) => {
        concat!(
            $examples,
            "

Exit codes, besides those of the command:
  2        invalid command line
  3        the agent is unreachable
  69       the council rejected the request or has lost quorum; the command did not run
  75       another process is the holder (--no-wait, --timeout); the command did not run
  76       the lease was lost, and the command was terminated with all its descendants
  126/127  the command can't be started, or was not found"
        )
    };
}

/// Arguments of `mingle lock`.
#[derive(Args)]
#[command(after_help = with_exit_codes!("\
Examples:
  mingle lock backup -- ./backup.sh
  mingle lock nightly --once-per day -- sh -c './report --fence $MINGLE_FENCE'"))]
pub struct LockArgs {
    #[command(flatten)]
    pub lease: LeaseArgs,
    /// Skip the command and exit with 0 if it has already succeeded this hour, day, week or month
    ///
    /// Use this for a cron job that starts on every machine. For a job that runs from Monday to
    /// Friday, use `weekday`. A duration such as 15m also works,
    /// counted from the Unix epoch. A caller may start early by an eighth of the period, up to 150
    /// s. If a run is in progress, callers wait, and the next caller retries the job if that run
    /// fails or is lost. With --no-wait, callers skip the job instead.
    #[arg(long, value_name = "PERIOD")]
    pub once_per: Option<String>,
    /// Time zone for --once-per, such as Europe/Berlin; defaults to the local time zone
    ///
    /// All callers of a job must use the same time zone. To change it, run `mingle council forget`.
    #[arg(long, value_name = "ZONE", requires = "once_per")]
    pub time_zone: Option<String>,
    /// Program to run, and its arguments
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
    #[command(flatten)]
    pub agent: AgentAddress,
}

/// Arguments of `mingle elect`.
#[derive(Args)]
#[command(after_help = with_exit_codes!("\
Examples:
  mingle elect scheduler --value 10.0.0.1:8080 -- ./scheduler
  mingle elect primary --among dc=eu
  mingle elect scheduler --watch"))]
#[command(mut_arg("reconnect", |it| it.requires("watch")))]
pub struct ElectArgs {
    #[command(flatten)]
    pub lease: LeaseArgs,
    /// Use the election among members with this tag
    #[arg(long, value_name = "KEY=VALUE")]
    pub among: Option<String>,
    /// Print each new leader, instead of campaigning
    #[arg(long, conflicts_with_all = ["command", "value", "no_wait", "timeout"])]
    pub watch: bool,
    #[command(flatten)]
    pub reconnect: ReconnectArgs,
    /// Program to run while leader; if omitted, remain leader until Ctrl-C
    #[arg(last = true, conflicts_with = "json")]
    pub command: Vec<OsString>,
    #[command(flatten)]
    pub of: CouncilArgs,
}

/// The lease that `mingle lock` and `mingle elect` request.
#[derive(Args)]
pub struct LeaseArgs {
    /// Lock or election name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub name: String,
    /// Lease TTL: how long others wait if this process crashes, from 1s to 1h
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = ttl)]
    pub ttl: Duration,
    /// Value to publish as the holder, such as an address
    #[arg(long, value_name = "TEXT")]
    pub value: Option<String>,
    /// Fail immediately if another process is the holder
    #[arg(long, conflicts_with = "timeout")]
    pub no_wait: bool,
    /// Give up after waiting this long
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub timeout: Option<Duration>,
}

fn ttl(text: &str) -> Result<Duration, String> {
    let ttl = time(text)?;
    if TTL.contains(&ttl) { Ok(ttl) } else { Err(Error::Ttl(ttl).to_string()) }
}
