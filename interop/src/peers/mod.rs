//! The peer programs: installing, finding and running them.

mod debian;
mod golang;
mod gopeer;
mod install;
mod key;
mod memberlist;
mod metrics;
mod mingle;
mod node;
mod ports;
mod process;
mod released;
mod serf;
mod transport;

use std::env;
use std::fmt;
use std::path::{self, Path, PathBuf};

use anyhow::{Result, ensure};

pub(crate) use self::mingle::mingle_program;
pub(crate) use self::mingle::{MingleAgent, MingleOptions};
pub(crate) use gopeer::{DelegateVersions, GoEvent, GoPeer, GoPeerOptions};
pub(crate) use install::install;
pub(crate) use key::Key;
pub(crate) use memberlist::crowds;
pub(crate) use node::{Ack, MingleNode, NodeMessage, NodeOptions, UserState, Way};
pub(crate) use ports::{free_address, loopback_v4, loopback_v6};
pub(crate) use process::Process;
pub(crate) use process::run_to_end;
pub(crate) use released::{Release, install_released, last_release};
pub(crate) use serf::{SerfAgent, SerfOptions};
pub(crate) use transport::Transport;

/// The directory in which the peers are, or will be, installed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Peers {
    root: PathBuf,
}

impl Peers {
    /// Returns the directory that the environment variable `MINGLE_PEERS` names, or by default
    /// `target/interop/peers` of this workspace.
    pub(crate) fn from_env() -> Self {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let default = || here.parent().unwrap_or(here).join("target/interop/peers");
        Self::at(&env::var_os("MINGLE_PEERS").map_or_else(default, PathBuf::from))
    }

    /// Returns the peers in `root`.
    pub(crate) fn at(root: &Path) -> Self {
        Self { root: path::absolute(root).unwrap_or_else(|_| root.to_owned()) }
    }

    /// Returns the directory itself.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the path of that Serf release's program.
    pub(crate) fn serf(&self, version: SerfVersion) -> PathBuf {
        self.serf_folder(version).join("usr/bin/serf")
    }

    /// Returns the path of gopeer, our small program on memberlist.
    pub(crate) fn gopeer(&self) -> PathBuf {
        self.gopeer_folder().join("gopeer")
    }

    /// Returns the path of a released mingle agent.
    pub(crate) fn released_agent(&self, release: Release) -> PathBuf {
        self.released_folder(release).join("target/release/mingle")
    }

    /// Returns the path of a program with a node of a released mingle library. It accepts the
    /// commands of [`Self::gopeer`].
    pub(crate) fn released_node(&self, release: Release) -> PathBuf {
        self.released_folder(release).join("target/release/peer")
    }

    /// Checks that all peers are installed.
    ///
    /// # Errors
    ///
    /// Names the first missing peer, and how to install it.
    pub(crate) fn require_all(&self) -> Result<()> {
        let serfs = SerfVersion::ALL.map(|version| (format!("serf {version}"), self.serf(version)));
        for (peer, path) in serfs.into_iter().chain([("gopeer".to_owned(), self.gopeer())]) {
            ensure!(
                path.is_file(),
                "the peer {peer} is missing: there is no {}. Run `cargo run -p mingle-interop -- install` first, \
                 or set MINGLE_PEERS to the folder of an earlier install",
                path.display()
            );
        }
        Ok(())
    }

    fn serf_folder(&self, version: SerfVersion) -> PathBuf {
        self.root.join(format!("serf-{version}"))
    }

    fn released_folder(&self, release: Release) -> PathBuf {
        self.root.join(format!("mingle-{:.7}", release.commit()))
    }

    fn go_folder(&self) -> PathBuf {
        self.root.join("go")
    }

    fn gopeer_folder(&self) -> PathBuf {
        self.root.join("gopeer")
    }
}

/// A release of Serf that Debian has packaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SerfVersion {
    /// 0.9.4, released in 2020, from Debian 12, with memberlist 0.2.2.
    V0_9_4,
    /// 0.10.1, released in 2022, from Debian 13, with memberlist 0.5.0.
    V0_10_1,
}

impl SerfVersion {
    /// Both releases.
    pub(crate) const ALL: [Self; 2] = [Self::V0_9_4, Self::V0_10_1];

    fn suite(self) -> &'static str {
        match self {
            Self::V0_9_4 => "bookworm",
            Self::V0_10_1 => "trixie",
        }
    }
}

impl fmt::Display for SerfVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V0_9_4 => "0.9.4",
            Self::V0_10_1 => "0.10.1",
        })
    }
}

/// The timing of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Profile {
    /// For hosts in one local network.
    Lan,
    /// For one host. This is the fastest, and the default of the tests.
    #[default]
    Local,
}

impl Profile {
    fn flag(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Local => "local",
        }
    }
}

/// Selects whether a peer compresses its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Compression {
    /// Messages are compressed, which is the default of the Go programs.
    #[default]
    On,
    /// Messages are not compressed.
    Off,
}
