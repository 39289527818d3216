//! The stores of an agent, and the arguments of `mingle kv`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use mingle_store::MAX_KEY;

use crate::settings::arguments::AgentAddress;
use crate::settings::heading;
use crate::settings::reconnect::ReconnectArgs;
use crate::settings::size;
use crate::settings::timing::time;

/// The store that every agent has.
pub const DEFAULT_STORE: &str = "default";
/// The time after its start at which an agent trusts its own entries, although no peer has responded.
pub const PEER_SEARCH: Duration = Duration::from_secs(10);

/// The stores that an agent opens.
#[derive(Clone, Debug, Args)]
pub struct StoreArgs {
    /// Replicate this key-value store in addition to "default" (repeatable)
    ///
    /// Every member configured with a store holds all of its entries, and saves them in the state
    /// directory. A store causes no traffic until its first write. Access stores with "mingle kv".
    #[arg(
        long,
        value_name = "NAME",
        value_delimiter = ',',
        value_parser = name,
        env = "MINGLE_STORE",
        help_heading = heading::DATA,
        hide_short_help = true
    )]
    pub store: Vec<String>,
    /// Size limit of each store, beyond which writes fail
    ///
    /// The size includes keys, values and 256 bytes per entry. Use the same limit on all members.
    #[arg(
        long,
        value_name = "SIZE",
        default_value = "64MiB",
        value_parser = size::parse,
        env = "MINGLE_STORE_SIZE",
        help_heading = heading::DATA,
        hide_short_help = true
    )]
    pub store_size: u64,
}

fn name(text: &str) -> Result<String, String> {
    let name = text.trim();
    mingle_store::check_name(name).map(|()| name.to_owned()).map_err(|error| error.to_string())
}

fn key(text: &str) -> Result<String, String> {
    match text.len() {
        1..=MAX_KEY => Ok(text.to_owned()),
        length => Err(format!("the key has {length} bytes; use 1 to {MAX_KEY}")),
    }
}

/// The subcommands of `mingle kv`.
#[derive(Subcommand)]
#[command(after_help = "\
Examples:
  mingle kv put web/colour blue
  mingle kv get web/colour
  mingle kv watch web/")]
pub enum KvCommand {
    /// Print the value of a key; exit with 1 if the key does not exist
    ///
    /// Writes the exact bytes to a pipe or file, and escaped text to a terminal. Exits with 2 if
    /// the agent does not have the store, and with 3 if the key is missing during its first sync.
    #[command(after_help = "Example:\n  mingle kv get web/colour")]
    Get {
        /// Key to read
        #[arg(value_parser = key)]
        key: String,
        #[command(flatten)]
        of: KvArgs,
    },
    /// Set the value of a key
    #[command(
        visible_alias = "set",
        after_help = "\
Examples:
  mingle kv put web/colour blue --held-by 2
  mingle kv put web/banner - --ttl 1h < banner.html"
    )]
    Put {
        /// Key of at most 1024 bytes
        #[arg(value_parser = key)]
        key: String,
        /// Value of at most 1 MiB, or - to read it from stdin
        ///
        /// The value may begin with a dash. If it looks like one of the flags below, write --
        /// before the key.
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// Expire the entry after this duration
        #[arg(long, value_name = "TIME", value_parser = time)]
        ttl: Option<Duration>,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Remove a key, or all keys with a prefix
    #[command(visible_aliases = ["del", "delete", "remove"])]
    #[command(after_help = "Examples:\n  mingle kv rm web/colour\n  mingle kv rm --prefix web/")]
    Rm {
        /// Key to remove
        #[arg(required_unless_present_any = ["prefix", "all"], value_parser = key)]
        key: Option<String>,
        /// Remove all keys with this prefix
        #[arg(long, conflicts_with = "key", value_parser = NonEmptyStringValueParser::new())]
        prefix: Option<String>,
        /// Remove all keys of the store
        #[arg(long, conflicts_with_all = ["key", "prefix"])]
        all: bool,
        /// Only count the keys that --prefix or --all would remove
        #[arg(long, conflicts_with = "key")]
        dry_run: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// List entries, with the member that wrote each
    #[command(visible_alias = "ls", after_help = "Example:\n  mingle kv list web/")]
    List {
        /// List only keys with this prefix
        prefix: Option<String>,
        /// Print each entry using a template of JSON fields, such as '{key}={value}'
        #[arg(long, value_name = "TEMPLATE", conflicts_with = "json")]
        format: Option<String>,
        #[command(flatten)]
        of: KvArgs,
    },
    /// Show the size of a store by key prefix and by writer
    ///
    /// Sizes count as they do for --store-size: keys, values and 256 bytes per entry. A prefix ends
    /// at the next slash, or at the next of : . - _ if there is no slash. The tables show the 20
    /// largest of each, and --json shows all.
    #[command(visible_alias = "du")]
    #[command(after_help = "Examples:\n  mingle kv usage\n  mingle kv usage sessions/")]
    Usage {
        /// Break down only the keys with this prefix
        prefix: Option<String>,
        #[command(flatten)]
        of: KvArgs,
    },
    /// Print all entries, and then each change, until the agent stops
    #[command(after_help = "Example:\n  mingle kv watch web/ --json")]
    Watch {
        /// Watch only keys with this prefix
        prefix: Option<String>,
        #[command(flatten)]
        reconnect: ReconnectArgs,
        #[command(flatten)]
        of: KvArgs,
    },
    /// Mirror a key prefix to a directory, and run a command after each change
    ///
    /// The part of a key after the prefix becomes the file path. Each file is replaced atomically,
    /// once all new files are on disk. The directory must initially be empty. The mirror keeps
    /// running across agent restarts.
    #[command(after_help = "\
Examples:
  mingle kv mirror nginx/ /etc/nginx/shared -- nginx -s reload
  mingle kv mirror web/ settings --once")]
    Mirror(MirrorArgs),
    /// Export entries as JSON lines, preserving exact values and expiry times
    #[command(
        after_help = "Examples:\n  mingle kv export backup.jsonl\n  mingle kv export --prefix web/ | gzip > web.jsonl.gz"
    )]
    Export(ExportArgs),
    /// Import entries exported from mingle, Consul or etcd
    ///
    /// Reads the output of "mingle kv export", "consul kv export" or "etcdctl get --prefix '' -w
    /// json". Before writing, the command validates the whole file and checks that the entries fit.
    /// The imported values win over all earlier writes. Other keys stay, unless you add --delete.
    #[command(
        after_help = "Examples:\n  mingle kv import backup.jsonl --dry-run\n  mingle kv import backup.jsonl --prefix web/ --delete\n  consul kv export | mingle kv import -"
    )]
    Import(ImportArgs),
}

/// Arguments of `mingle kv mirror`.
#[derive(Args)]
pub struct MirrorArgs {
    /// Key prefix, up to a slash; '' for all keys
    pub prefix: String,
    /// Target directory, created if missing
    pub folder: PathBuf,
    /// Write the files and run the command once, then exit
    #[arg(long)]
    pub once: bool,
    #[command(flatten)]
    pub rights: super::rights::Rights,
    /// Program to run at startup and after each change, and its arguments
    #[arg(last = true)]
    pub command: Vec<OsString>,
    #[command(flatten)]
    pub of: KvArgs,
}

/// Arguments of `mingle kv export`.
#[derive(Args)]
pub struct ExportArgs {
    /// File to create or replace when the export is complete, or - for stdout
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// Export only keys with this prefix
    #[arg(long)]
    pub prefix: Option<String>,
    /// Only count the entries
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub of: KvArgs,
}

/// Arguments of `mingle kv import`.
#[derive(Args)]
pub struct ImportArgs {
    /// File to read, or - for stdin
    pub file: PathBuf,
    /// Import only keys with this prefix
    #[arg(long)]
    pub prefix: Option<String>,
    /// Afterwards, remove the keys with the --prefix that the file lacks; use --prefix '' for all keys
    #[arg(long, requires = "prefix")]
    pub delete: bool,
    /// Check the file and print what would change, but write nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Also accept an export of another store, an etcd export in which all values are empty, or
    /// --delete without any entry to import
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub write: WriteArgs,
}

/// Arguments of all subcommands of `mingle kv`.
#[derive(Args)]
pub struct KvArgs {
    /// Store name, matching a --store of the agent
    #[arg(long, value_name = "NAME", default_value = DEFAULT_STORE, value_parser = name)]
    pub store: String,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub agent: AgentAddress,
}

/// Arguments of the subcommands that change a store.
#[derive(Args)]
pub struct WriteArgs {
    /// Wait until this many members have the change, this agent included
    ///
    /// Members with --state confirm once the change is on disk. If too few confirm within 10 s, the
    /// command exits with 1, but the change is not rolled back and continues to replicate.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(..=64))]
    pub held_by: u8,
    #[command(flatten)]
    pub of: KvArgs,
}
