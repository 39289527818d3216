//! The arguments of `mingle init` and `mingle invite`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::settings::choices::Profile;
use crate::settings::ciphers::CipherName;
use crate::settings::http::metrics_address;
use crate::settings::timing::time;

/// Arguments of `mingle init`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle init
  mingle init --invitation-file invitation.txt --metrics 0.0.0.0
  mingle init - < invitation.txt")]
pub struct InitArgs {
    /// Invitation from `mingle invite`, or - to read it from stdin
    ///
    /// Without an invitation, the machine starts a new cluster. The variable MINGLE_INVITATION can
    /// also hold the invitation. Other local users can see command lines, so prefer stdin, a file
    /// or the variable on a shared machine.
    pub invitation: Option<String>,
    /// Read the invitation from this file
    #[arg(long, value_name = "FILE", conflicts_with = "invitation")]
    pub invitation_file: Option<PathBuf>,
    /// Member name, unique in the cluster [default: the hostname]
    #[arg(long)]
    pub name: Option<String>,
    /// Zone of this member, such as its rack or availability zone
    #[arg(long, value_name = "NAME")]
    pub zone: Option<String>,
    /// Listen for gossip on this address [default: 0.0.0.0:7946]
    #[arg(long, value_name = "ADDR")]
    pub bind: Option<String>,
    /// Address that other members use to reach this machine, for example behind NAT
    #[arg(long, value_name = "ADDR")]
    pub advertise: Option<String>,
    /// Serve applications and the web UI on this loopback address [default: 127.0.0.1:7374]
    #[arg(long, value_name = "ADDR")]
    pub http: Option<String>,
    /// Serve metrics without a token on this address, such as 0.0.0.0:9374
    #[arg(long, value_name = "ADDR", value_parser = metrics_address)]
    pub metrics: Option<SocketAddr>,
    /// Cipher of a new cluster; use aes-gcm to include Serf agents [default: xchacha20-poly1305]
    #[arg(long, value_enum, value_name = "NAME")]
    pub cipher: Option<CipherName>,
    /// Label of a new cluster, which separates it from others on the same network
    #[arg(long)]
    pub label: Option<String>,
    /// Timing profile of a new cluster [default: lan]
    #[arg(long, value_enum)]
    pub profile: Option<Profile>,
    /// Use this user's home directory, even as root on a machine with the systemd service
    #[arg(long)]
    pub user: bool,
    /// How long to wait for a member of the cluster, and then for the service
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
    pub timeout: Duration,
    /// Print the result as JSON, without the invitation
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `mingle invite`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  mingle invite
  mingle invite | ssh web-2 sudo mingle init -")]
pub struct InviteArgs {
    /// Configuration file of the agent [default: the file from mingle init]
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Print the invitation and its seeds as JSON
    #[arg(long)]
    pub json: bool,
}
