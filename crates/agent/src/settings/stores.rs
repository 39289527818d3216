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
pub(crate) const DEFAULT_STORE: &str = "default";

/// The stores that an agent opens.
#[derive(Clone, Debug, Args)]
pub(crate) struct StoreArgs {
    /// Keep a copy of this store too, besides "default" (repeatable)
    ///
    /// A store is a replicated map for "mingle kv". All members with the same store have all of its
    /// entries, and save them in the folder of --state. A store causes no traffic until its first
    /// write.
    #[arg(
        long,
        value_name = "NAME",
        value_delimiter = ',',
        value_parser = name,
        env = "MINGLE_STORE",
        help_heading = heading::DATA,
        hide_short_help = true
    )]
    pub(crate) store: Vec<String>,
    /// Size of each store at which writes fail
    ///
    /// It counts keys and values, and 256 bytes for each entry. Give all members the same size.
    #[arg(
        long,
        value_name = "SIZE",
        default_value = "64MiB",
        value_parser = size::parse,
        env = "MINGLE_STORE_SIZE",
        help_heading = heading::DATA,
        hide_short_help = true
    )]
    pub(crate) store_size: u64,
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
pub(crate) enum KvCommand {
    /// Print the value of a key; the exit code is 1 if it does not exist
    ///
    /// A pipe or a file gets exactly the bytes of the value. A terminal gets escaped text. The exit
    /// code is 2 if the agent does not have the store.
    #[command(after_help = "Example:\n  mingle kv get web/colour")]
    Get {
        /// Key of the entry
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
        /// It may begin with a dash. If it could be one of the flags below, write -- before the key.
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// Remove the entry after this time
        #[arg(long, value_name = "TIME", value_parser = time)]
        ttl: Option<Duration>,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Remove a key, or all keys with a prefix
    #[command(visible_aliases = ["del", "delete", "remove"])]
    #[command(after_help = "Examples:\n  mingle kv rm web/colour\n  mingle kv rm --prefix web/")]
    Rm {
        /// Key of the entry
        #[arg(required_unless_present_any = ["prefix", "all"], value_parser = key)]
        key: Option<String>,
        /// Remove all keys that start with this text
        #[arg(long, conflicts_with = "key", value_parser = NonEmptyStringValueParser::new())]
        prefix: Option<String>,
        /// Remove all keys of the store
        #[arg(long, conflicts_with_all = ["key", "prefix"])]
        all: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// List entries, with the member that wrote each
    #[command(visible_alias = "ls", after_help = "Example:\n  mingle kv list web/")]
    List {
        /// List only keys that start with this text
        prefix: Option<String>,
        /// Print a line for each entry, with the fields of --json in braces, such as '{key}={value}'
        #[arg(long, value_name = "TEMPLATE", conflicts_with = "json")]
        format: Option<String>,
        #[command(flatten)]
        of: KvArgs,
    },
    /// Print all entries, and then each change, until the agent stops
    #[command(after_help = "Example:\n  mingle kv watch web/ --json")]
    Watch {
        /// Follow only keys that start with this text
        prefix: Option<String>,
        #[command(flatten)]
        reconnect: ReconnectArgs,
        #[command(flatten)]
        of: KvArgs,
    },
    /// Keep a folder of files equal to the entries with a prefix, and run a command after each change
    ///
    /// The rest of a key is the path of its file. Each file is replaced atomically, once all new ones are on
    /// the disk. The folder must be empty at first. The mirror goes on while the agent restarts.
    #[command(after_help = "\
Examples:
  mingle kv mirror nginx/ /etc/nginx/shared -- nginx -s reload
  mingle kv mirror web/ settings --once")]
    Mirror(MirrorArgs),
    /// Save entries as lines of JSON, with their exact bytes and their expiry
    #[command(
        after_help = "Examples:\n  mingle kv export backup.jsonl\n  mingle kv export --prefix web/ | gzip > web.jsonl.gz"
    )]
    Export(ExportArgs),
    /// Write the entries of an export of mingle, Consul or etcd
    ///
    /// It reads the output of "mingle kv export", "consul kv export" and "etcdctl get --prefix '' -w json". It
    /// checks the whole file, and that it fits, before it writes. Other keys of the store stay.
    #[command(
        after_help = "Examples:\n  mingle kv import backup.jsonl --dry-run\n  consul kv export | mingle kv import -"
    )]
    Import(ImportArgs),
}

/// Arguments of `mingle kv mirror`.
#[derive(Args)]
pub(crate) struct MirrorArgs {
    /// Beginning of the keys, up to a slash; '' for all keys
    pub(crate) prefix: String,
    /// Folder for the files, which is created if it is missing
    pub(crate) folder: PathBuf,
    /// Write the files and run the command once, and then end
    #[arg(long)]
    pub(crate) once: bool,
    #[command(flatten)]
    pub(crate) rights: super::rights::Rights,
    /// Program to run at the start and after each change, and its arguments
    #[arg(last = true)]
    pub(crate) command: Vec<OsString>,
    #[command(flatten)]
    pub(crate) of: KvArgs,
}

/// Arguments of `mingle kv export`.
#[derive(Args)]
pub(crate) struct ExportArgs {
    /// File to create or replace when the export is complete, or - for stdout
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// Export only keys that start with this text
    #[arg(long)]
    pub(crate) prefix: Option<String>,
    /// Only count the entries
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) of: KvArgs,
}

/// Arguments of `mingle kv import`.
#[derive(Args)]
pub(crate) struct ImportArgs {
    /// File to read, or - for stdin
    pub(crate) file: PathBuf,
    /// Import only keys that start with this text
    #[arg(long)]
    pub(crate) prefix: Option<String>,
    /// Check the file and print what would change, but write nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Also accept an export of another store, or one of etcd in which all values are empty
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) write: WriteArgs,
}

/// Arguments of all subcommands of `mingle kv`.
#[derive(Args)]
pub(crate) struct KvArgs {
    /// Name of the store; the agent needs the same --store
    #[arg(long, value_name = "NAME", default_value = DEFAULT_STORE, value_parser = name)]
    pub(crate) store: String,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) agent: AgentAddress,
}

/// Arguments of the subcommands that change a store.
#[derive(Args)]
pub(crate) struct WriteArgs {
    /// Wait until this many members have the change, this agent included
    ///
    /// Members with --state confirm it when it is on their disk. If too few do so within 10 s, the
    /// exit code is 1, but the change stays and continues to spread.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(..=64))]
    pub(crate) held_by: u8,
    #[command(flatten)]
    pub(crate) of: KvArgs,
}
