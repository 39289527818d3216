//! The settings for clusters that come from Serf.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use mingle::serf::Snapshot;

use super::saving::{self, Saved};
use crate::exit::Failure;
use crate::output;
use crate::settings::access::Access;
use crate::settings::secret_files::{self, shown};
use crate::settings::{endpoint, heading};

pub(crate) const RPC_PORT: u16 = 7373;

/// Flags of `mingle agent` that Serf's settings and tools need.
#[derive(Args, Clone, Default)]
pub struct SerfArgs {
    /// Read a Serf configuration from this JSON file or directory (repeatable)
    ///
    /// The agent takes over the Serf agent's name, ports, keys, tags, handlers and snapshot, and
    /// warns about unsupported settings. --config files, environment variables and flags override
    /// these settings. `mingle config import` converts them to TOML.
    #[arg(long, value_name = "PATH", hide_short_help = true, help_heading = heading::SERF)]
    pub(crate) from_serf_config: Vec<PathBuf>,
    /// Serve Serf's RPC protocol on this address, for the `serf` command and other clients
    ///
    /// A port alone means the loopback address; Serf uses 7373. An address that other machines can
    /// reach requires --serf-rpc-auth or --http-token-file. RPC never uses TLS.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_SERF_RPC",
        value_parser = |text: &str| endpoint::beside(text, RPC_PORT),
        hide_short_help = true,
        help_heading = heading::SERF
    )]
    pub serf_rpc: Option<SocketAddr>,
    /// Authentication key for --serf-rpc, which grants full access
    ///
    /// A token from --http-token-file also works, within its scope. Other local users can see
    /// command lines, so prefer the environment variable or a configuration file.
    #[arg(
        long,
        value_name = "KEY",
        env = "MINGLE_SERF_RPC_AUTH",
        hide_env_values = true,
        value_parser = clap::builder::NonEmptyStringValueParser::new(),
        hide_short_help = true,
        help_heading = heading::SERF
    )]
    pub serf_rpc_auth: Option<String>,
    /// Resume from the snapshot of the Serf agent being replaced
    ///
    /// The agent joins the members in the snapshot, and handles the events that Serf has not
    /// handled. The snapshot is never modified, so the agent needs --state to save its progress.
    #[arg(long, value_name = "FILE", env = "MINGLE_SERF_SNAPSHOT", hide_short_help = true, help_heading = heading::SERF)]
    pub(crate) serf_snapshot: Option<PathBuf>,
    /// Store the tags in this JSON file, so that changes by `mingle tags` survive a restart
    ///
    /// The file contains one object of strings, as in Serf, and may be missing at first. Conflicts
    /// with --tag.
    #[arg(long, value_name = "FILE", env = "MINGLE_TAGS_FILE", hide_short_help = true, help_heading = heading::MEMBER)]
    pub tags_file: Option<PathBuf>,
    /// Find and join the agents with this cluster name on the local network, using mDNS
    ///
    /// Discovery finds Serf agents with the same -discover too, and uses IPv4. Any host on that
    /// network can announce itself, so enable encryption.
    #[arg(
        long,
        value_name = "NAME",
        env = "MINGLE_DISCOVER",
        value_parser = cluster_name,
        hide_short_help = true,
        help_heading = heading::GOSSIP
    )]
    pub discover: Option<String>,
}

fn cluster_name(text: &str) -> Result<String, String> {
    /// A label of DNS has 63 bytes, and begins with `_serf_` here.
    const LONGEST: usize = 57;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if text.len() <= LONGEST
        && text.split('.').all(|part| !part.is_empty())
        && text.bytes().all(is_plain)
    {
        return Ok(text.to_owned());
    }
    Err(format!("use 1 to {LONGEST} letters, digits, dashes, underscores and dots between them"))
}

impl SerfArgs {
    /// Refuses an RPC port that other machines could use without a secret.
    pub(super) fn check_exposure(&self, access: &Access) -> Result<(), Failure> {
        let open = self.serf_rpc.filter(|it| !it.ip().to_canonical().is_loopback());
        match open.filter(|_| self.serf_rpc_auth.is_none() && access.token().is_none()) {
            Some(address) => Err(Failure::Invalid(format!(
                "Serf's RPC on {address} can be reached from other machines; give it --serf-rpc-auth, or \
                 use --serf-rpc {}",
                address.port()
            ))),
            None => Ok(()),
        }
    }

    /// Returns a sentence if a flag does less than it seems to.
    pub(super) fn warning(&self, is_loopback: bool) -> Option<String> {
        let lonely = (self.discover.is_some() && is_loopback).then_some(
            "--discover can't find other machines from a loopback address; set --bind to this \
             machine's network address",
        );
        lonely.map(str::to_owned)
    }

    pub(super) fn snapshot(
        &self,
        has_state: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Snapshot, Failure> {
        let Some(path) = &self.serf_snapshot else { return Ok(Snapshot::default()) };
        if !has_state {
            let sentence =
                "--serf-snapshot needs --state, because each start would repeat events; add that";
            return Err(Failure::Invalid(sentence.to_owned()));
        }
        let snapshot = Snapshot::parse(&read("snapshot", path)?.unwrap_or_default());
        if snapshot.damaged_lines > 0 {
            let (count, name) = (snapshot.damaged_lines, shown(path));
            warnings.push(format!("skipped the corrupt lines of the snapshot {name}: {count}"));
        }
        Ok(snapshot)
    }
}

/// Returns `None` for a file that Serf would create.
fn read(what: &str, path: &Path) -> Result<Option<Vec<u8>>, Failure> {
    match path.metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        _ => secret_files::plain(what, path).map(Some),
    }
}

pub(super) fn read_tags(path: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let Some(content) = read("tags", path)? else { return Ok(BTreeMap::new()) };
    let text = secret_files::text("tags", path, &content)?;
    let tags: Option<_> = serde_json::from_str(if text.trim().is_empty() { "null" } else { text })
        .map_err(|error| {
            let (name, why) = (shown(path), output::printable(&error.to_string()));
            Failure::Invalid(format!(
                "the tags file {name} is invalid: {why}; write it as {{\"role\": \"web\"}}"
            ))
        })?;
    Ok(tags.unwrap_or_default())
}

pub fn write_tags(path: &Path, tags: &BTreeMap<String, String>) -> Result<Saved, Failure> {
    saving::replace("tags", path, &output::json(tags))
}
