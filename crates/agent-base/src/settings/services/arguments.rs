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
pub struct ServicesArgs {
    #[command(subcommand)]
    pub command: Option<ServicesCommand>,
    /// List the instances of this service [default: all services with instance counts]
    #[arg(value_parser = name)]
    pub name: Option<String>,
    /// Only passing instances or, if there are none, those with a warning
    #[arg(long, requires = "name")]
    pub healthy: bool,
    /// Only instances with this tag
    #[arg(long, requires = "name", value_name = "WORD")]
    pub tag: Option<String>,
    /// Print each service or instance using a template of JSON fields, such as '{ip} {port}'
    #[arg(long, value_name = "TEMPLATE", conflicts_with_all = ["watch", "json"])]
    pub format: Option<String>,
    /// Print the list again after each change
    #[arg(long)]
    pub watch: bool,
    #[command(flatten)]
    pub reconnect: ReconnectArgs,
    #[command(flatten)]
    pub of: OfferArgs,
}

/// Arguments of `mingle owner`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle owner cache user:17
  mingle owner cache user:17 --count 2 --format '{address} {zone}'")]
pub struct OwnerArgs {
    /// Service name
    #[arg(value_parser = name)]
    pub service: String,
    /// Any non-empty string, such as a cache key or tenant name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub key: String,
    /// Number of owners
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub count: u16,
    /// Print each owner using a template of JSON fields, such as '{ip} {port}'
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "json")]
    pub format: Option<String>,
    #[command(flatten)]
    pub of: OfferArgs,
}

/// The subcommands of `mingle services`, which concern the agent's own services.
#[derive(Subcommand)]
pub enum ServicesCommand {
    /// List this agent's services and their health check results
    #[command(after_help = "Example:\n  mingle services own")]
    Own(OfferArgs),
    /// Register a service, replacing any with the same ID
    ///
    /// With --state, the registration survives restarts. Command checks are allowed only in the
    /// agent's configuration.
    #[command(after_help = "Example:\n  mingle services add web:8080,http=/healthz,tag=canary")]
    #[command(visible_alias = "register")]
    Add {
        /// Service definition, in the format of the agent's --service
        #[arg(value_name = "NAME:PORT", value_parser = |text: &str| text.parse::<Definition>().map(Box::new))]
        service: Box<Definition>,
        #[command(flatten)]
        of: OfferArgs,
    },
    /// Deregister a service that was registered at runtime
    #[command(visible_aliases = ["deregister", "rm", "del", "delete"])]
    #[command(after_help = "Example:\n  mingle services remove web")]
    Remove(IdArgs),
    /// Stop sending traffic to a service (maintenance mode)
    #[command(after_help = "Example:\n  mingle services drain web")]
    Drain(IdArgs),
    /// Send traffic to a drained service again, once its checks pass
    #[command(after_help = "Example:\n  mingle services resume web")]
    Resume(IdArgs),
    /// Update a service's TTL check
    #[command(
        after_help = "Examples:\n  mingle services report worker\n  mingle services report worker critical --output full"
    )]
    Report {
        #[command(flatten)]
        service: IdArgs,
        /// Health status
        #[arg(default_value = "passing")]
        status: Health,
        /// Check output, shown by "mingle why"
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        output: String,
    },
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Health {
    Passing,
    Warning,
    Critical,
}

/// Arguments for changing one service.
#[derive(Args)]
pub struct IdArgs {
    /// Service ID, which defaults to the service name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub id: String,
    #[command(flatten)]
    pub of: OfferArgs,
}

/// Arguments of all forms of `mingle services`.
#[derive(Args)]
pub struct OfferArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
}
