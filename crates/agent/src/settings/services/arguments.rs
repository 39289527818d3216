//! The arguments of `mingle services`.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};

use super::{Definition, name};
use crate::settings::arguments::AgentAddress;
use crate::settings::reconnect::ReconnectArgs;

/// Arguments of `mingle services`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
#[command(after_help = "\
Examples:
  mingle services
  mingle services web --healthy
  mingle services web --watch --json
  mingle services add web:8080,http=/healthz")]
pub(crate) struct ServicesArgs {
    #[command(subcommand)]
    pub(crate) command: Option<ServicesCommand>,
    /// List the instances of this service [default: all services with their numbers]
    #[arg(value_parser = name)]
    pub(crate) name: Option<String>,
    /// Only instances that should get traffic: the passing ones, or else those with a warning
    #[arg(long, requires = "name")]
    pub(crate) healthy: bool,
    /// Only instances with this tag
    #[arg(long, requires = "name", value_name = "WORD")]
    pub(crate) tag: Option<String>,
    /// Print a line for each service or instance, with the fields of --json in braces, such as '{ip} {port}'
    #[arg(long, value_name = "TEMPLATE", conflicts_with_all = ["watch", "json"])]
    pub(crate) format: Option<String>,
    /// Print the list again after each change
    #[arg(long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) reconnect: ReconnectArgs,
    #[command(flatten)]
    pub(crate) of: OfferArgs,
}

/// Arguments of `mingle owner`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle owner cache user:17
  mingle owner cache user:17 --count 2 --format '{address} {zone}'")]
pub(crate) struct OwnerArgs {
    /// Name of the service
    #[arg(value_parser = name)]
    pub(crate) service: String,
    /// A text that is not empty, such as the key of a cache or the name of a tenant
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) key: String,
    /// Number of owners
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) count: u16,
    /// Print a line for each owner, with the fields of --json in braces, such as '{ip} {port}'
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "json")]
    pub(crate) format: Option<String>,
    #[command(flatten)]
    pub(crate) of: OfferArgs,
}

/// The subcommands of `mingle services`, which concern the agent's own services.
#[derive(Subcommand)]
pub(crate) enum ServicesCommand {
    /// List the services of this agent, with the results of their checks
    #[command(after_help = "Example:\n  mingle services own")]
    Own(OfferArgs),
    /// Offer a service, instead of one with the same id
    ///
    /// An agent with --state has it again after a restart. Only the agent's settings can have a command
    /// as a check.
    #[command(after_help = "Example:\n  mingle services add web:8080,http=/healthz,tag=canary")]
    Add {
        /// The service, as for --service of the agent
        #[arg(value_name = "NAME:PORT", value_parser = |text: &str| text.parse::<Definition>().map(Box::new))]
        service: Box<Definition>,
        #[command(flatten)]
        of: OfferArgs,
    },
    /// Remove a service that was added while the agent ran
    #[command(visible_aliases = ["rm", "del", "delete"])]
    #[command(after_help = "Example:\n  mingle services remove web")]
    Remove(IdArgs),
    /// Take a service out of the traffic, before you stop it
    #[command(after_help = "Example:\n  mingle services drain web")]
    Drain(IdArgs),
    /// Let a drained service have traffic again, once its checks pass
    #[command(after_help = "Example:\n  mingle services resume web")]
    Resume(IdArgs),
    /// Report the health of a service whose check is ttl=TIME
    #[command(
        after_help = "Examples:\n  mingle services report worker\n  mingle services report worker critical --output full"
    )]
    Report {
        #[command(flatten)]
        service: IdArgs,
        /// Its health
        #[arg(default_value = "passing")]
        status: Health,
        /// The reason, for "mingle why"
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        output: String,
    },
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Health {
    Passing,
    Warning,
    Critical,
}

/// Arguments for changing one service.
#[derive(Args)]
pub(crate) struct IdArgs {
    /// Id of the service, which is its name unless it was given another
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) of: OfferArgs,
}

/// Arguments of all forms of `mingle services`.
#[derive(Args)]
pub(crate) struct OfferArgs {
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) agent: AgentAddress,
}
