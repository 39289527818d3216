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
pub(crate) enum CouncilCommand {
    /// Found the council, once for each cluster
    #[command(after_help = "Example:\n  mingle council init db-1 db-2 db-3")]
    Init {
        /// Names of 3 or 5 live members that run with --state, or of 1 for tests
        #[arg(required = true, value_name = "VOTER", value_delimiter = ',')]
        voters: Vec<String>,
        /// If there is a council, only show it, even if it has other voters
        #[arg(long)]
        if_missing: bool,
        #[command(flatten)]
        of: CouncilArgs,
    },
    /// Show the voters, holders, waiters and last runs; the exit code is 1 without a majority
    #[command(after_help = "Example:\n  mingle council status --json")]
    Status(CouncilArgs),
    /// Take a lock or a lead away from its holder
    ///
    /// The council refuses its next renewal, so `mingle lock` ends its command. The lock passes on when the
    /// holder has done that, or when its time to live is over.
    #[command(
        after_help = "Examples:\n  mingle council release backup\n  mingle council release --election scheduler"
    )]
    Release(ReleaseArgs),
    /// Forget a job of --once-per, to end its alerts or to change its time zone
    ///
    /// The next caller runs the job, even if it has succeeded in the present period.
    #[command(after_help = "Example:\n  mingle council forget backup")]
    Forget {
        /// Name of the job
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        job: String,
        #[command(flatten)]
        of: CouncilArgs,
    },
    /// Make a member a voter, or replace a voter that has lost its disk
    #[command(after_help = "Example:\n  mingle council add db-4")]
    Add(VoterArgs),
    /// Remove a voter, which need not be alive
    #[command(visible_aliases = ["rm", "del", "delete"])]
    #[command(after_help = "Example:\n  mingle council remove db-1")]
    Remove(VoterArgs),
    /// Replace a council whose majority is gone for good; this agent becomes the only voter
    ///
    /// Run it on a surviving voter, after you have made sure that the others stay off. Locks that this
    /// voter does not know are forgotten, so wait for the longest time to live first. Then add voters.
    #[command(after_help = "Example:\n  mingle council recover --accept-loss")]
    Recover {
        /// Accept that two holders can overlap
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        of: CouncilArgs,
    },
}

/// Arguments of all subcommands of `mingle council`.
#[derive(Args)]
pub(crate) struct CouncilArgs {
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) agent: AgentAddress,
}

/// Arguments of `mingle council release`.
#[derive(Args)]
pub(crate) struct ReleaseArgs {
    /// Name of the lock or election
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// Release the election with this name, instead of the lock
    #[arg(long)]
    pub(crate) election: bool,
    /// Use the election of the members with this tag
    #[arg(long, value_name = "KEY=VALUE", requires = "election")]
    pub(crate) among: Option<String>,
    #[command(flatten)]
    pub(crate) of: CouncilArgs,
}

/// Arguments for changing one voter.
#[derive(Args)]
pub(crate) struct VoterArgs {
    /// Name of the member
    #[arg(allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) of: CouncilArgs,
}

macro_rules! with_exit_codes {
    ($examples:literal) => {
        concat!(
            $examples,
            "

Exit codes, besides that of the command:
  2        invalid command line
  3        no agent answers
  69       the council refused or has no majority; the command did not run
  75       another process is the holder (--no-wait, --timeout); the command did not run
  76       the lease was lost, and the command was ended with all its descendants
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
pub(crate) struct LockArgs {
    #[command(flatten)]
    pub(crate) lease: LeaseArgs,
    /// Skip the command, with the exit code 0, if it has succeeded in this hour, day, week or month
    ///
    /// Use it for a job that cron starts on all machines. A duration such as 15m works too, and is counted in
    /// UTC from 1970. A caller may be early by an eighth of a period, but at most 150 s. Callers wait for a run
    /// that is in progress, and the next one repeats it if it fails or is lost. With --no-wait they skip it instead.
    #[arg(long, value_name = "PERIOD")]
    pub(crate) once_per: Option<String>,
    /// Time zone of --once-per, such as Europe/Berlin; that of this machine by default
    ///
    /// All callers of a job need the same one. To change it, run `mingle council forget`.
    #[arg(long, value_name = "ZONE", requires = "once_per")]
    pub(crate) time_zone: Option<String>,
    /// Program to run, and its arguments
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<OsString>,
    #[command(flatten)]
    pub(crate) agent: AgentAddress,
}

/// Arguments of `mingle elect`.
#[derive(Args)]
#[command(after_help = with_exit_codes!("\
Examples:
  mingle elect scheduler --value 10.0.0.1:8080 -- ./scheduler
  mingle elect primary --among dc=eu
  mingle elect scheduler --watch"))]
#[command(mut_arg("reconnect", |it| it.requires("watch")))]
pub(crate) struct ElectArgs {
    #[command(flatten)]
    pub(crate) lease: LeaseArgs,
    /// Use the election of the members with this tag
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) among: Option<String>,
    /// Print each new leader, instead of campaigning
    #[arg(long, conflicts_with_all = ["command", "value", "no_wait", "timeout"])]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) reconnect: ReconnectArgs,
    /// Program to run while this process leads; without one, it leads until Ctrl-C
    #[arg(last = true, conflicts_with = "json")]
    pub(crate) command: Vec<OsString>,
    #[command(flatten)]
    pub(crate) of: CouncilArgs,
}

/// The lease that `mingle lock` and `mingle elect` request.
#[derive(Args)]
pub(crate) struct LeaseArgs {
    /// Name of the lock or election
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// Time that others wait after this process has crashed, from 1s to 1h
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = ttl)]
    pub(crate) ttl: Duration,
    /// Text that others see with the holder, such as an address
    #[arg(long, value_name = "TEXT")]
    pub(crate) value: Option<String>,
    /// Give up at once if another process is the holder
    #[arg(long, conflicts_with = "timeout")]
    pub(crate) no_wait: bool,
    /// Give up after waiting for this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) timeout: Option<Duration>,
}

fn ttl(text: &str) -> Result<Duration, String> {
    let ttl = time(text)?;
    if TTL.contains(&ttl) { Ok(ttl) } else { Err(Error::Ttl(ttl).to_string()) }
}
