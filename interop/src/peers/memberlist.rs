//! Go memberlist: the releases that our Go programs are compiled with, and those programs.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;

use super::Peers;
use super::golang::{GoProgram, Toolchain};
use super::install::{Installer, installing, package_version};
use super::process::run_to_end;

/// The crowd program for one release of Go memberlist. It runs many nodes in one process, for
/// benchmarks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Crowd {
    /// The name of the system.
    pub(crate) system: &'static str,
    /// The version of Debian's package, or memberlist's own version if the package is not
    /// available.
    pub(crate) version: String,
    /// The program, or the reason why it is missing.
    #[serde(flatten)]
    pub(crate) program: CrowdProgram,
}

/// The path of a crowd program, or the reason why it is missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CrowdProgram {
    /// The executable.
    Path(PathBuf),
    /// The reason why the program could not be compiled or run.
    Error(String),
}

/// Compiles the crowd program with each release of Go memberlist, and downloads what that needs.
/// Programs that are up to date are not compiled again.
///
/// # Errors
///
/// Fails if the peers' directory cannot be used. A failure with one crowd is returned in its
/// [`Crowd`].
pub(crate) fn crowds(peers: &Peers) -> Result<Vec<Crowd>> {
    installing(peers, |installer| Ok(MemberlistVersion::ALL.map(|v| installer.crowd(v)).into()))
}

/// A release of memberlist that Debian has packaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MemberlistVersion {
    /// Released in 2020, from Debian 12.
    V0_2_2,
    /// Released in 2022, from Debian 13, which also provides the toolchain.
    V0_5_0,
}

impl MemberlistVersion {
    const ALL: [Self; 2] = [Self::V0_5_0, Self::V0_2_2];

    fn number(self) -> &'static str {
        match self {
            Self::V0_2_2 => "0.2.2",
            Self::V0_5_0 => "0.5.0",
        }
    }

    fn suite(self) -> &'static str {
        match self {
            Self::V0_2_2 => "bookworm",
            Self::V0_5_0 => GO_SUITE,
        }
    }

    /// Returns the directory with the package and its dependencies.
    fn folder(self, peers: &Peers) -> PathBuf {
        match self {
            Self::V0_2_2 => peers.root().join("memberlist-0.2.2"),
            Self::V0_5_0 => peers.go_folder(),
        }
    }
}

impl Installer<'_> {
    /// Compiles gopeer, and returns a line with the versions that it was compiled with.
    pub(super) fn gopeer(&mut self) -> Result<String> {
        let toolchain = self.toolchain()?;
        let libraries = self.memberlist(MemberlistVersion::V0_5_0)?;
        let program = GoProgram {
            name: "gopeer",
            folder: self.peers.gopeer_folder(),
            source: &GOPEER_SOURCE,
            libraries: libraries.path,
            linker_flags: String::new(),
        };
        program.build(&toolchain)?;
        run_to_end(Command::new(program.path()).arg("-help"), RUN_TIMEOUT)
            .context("running gopeer -help")?;
        let (memberlist, go) = (libraries.package, toolchain.version()?);
        Ok(format!("gopeer: memberlist package {memberlist}, compiled by \"{go}\""))
    }

    fn crowd(&mut self, version: MemberlistVersion) -> Crowd {
        let libraries = self.memberlist(version);
        let shown = libraries.as_ref().map_or(version.number(), |found| &found.package).to_owned();
        let program = match libraries.and_then(|found| self.crowd_program(version, found)) {
            Ok(path) => CrowdProgram::Path(path),
            Err(error) => CrowdProgram::Error(format!("{error:#}")),
        };
        Crowd { system: "memberlist-go", version: shown, program }
    }

    fn crowd_program(
        &mut self,
        version: MemberlistVersion,
        libraries: Libraries,
    ) -> Result<PathBuf> {
        let program = GoProgram {
            name: "crowd",
            folder: self.peers.root().join(format!("crowd-{}", version.number())),
            source: &CROWD_SOURCE,
            libraries: libraries.path,
            linker_flags: format!("-X main.memberlistVersion={}", libraries.package),
        };
        program.build(&self.toolchain()?)?;
        run_to_end(&mut Command::new(program.path()), RUN_TIMEOUT)
            .context("running the crowd without commands")?;
        Ok(program.path())
    }

    /// Returns the toolchain, and downloads it first if it is missing.
    fn toolchain(&mut self) -> Result<Toolchain> {
        self.go().context("installing Go and memberlist")?;
        Ok(Toolchain {
            root: self.peers.go_folder().join(GO_ROOT),
            cache: self.peers.root().join("go-cache"),
        })
    }

    /// Returns memberlist with its dependencies, and downloads them first if they are missing.
    fn memberlist(&mut self, version: MemberlistVersion) -> Result<Libraries> {
        match version {
            MemberlistVersion::V0_5_0 => self.go(),
            MemberlistVersion::V0_2_2 => self.libraries(version),
        }
        .with_context(|| format!("installing memberlist {}", version.number()))?;
        let folder = version.folder(self.peers);
        let package = package_version(&folder, MEMBERLIST_PACKAGE)?;
        ensure!(
            package.starts_with(&format!("{}-", version.number())),
            "Debian {} now has memberlist {package}, but {} was expected",
            version.suite(),
            version.number()
        );
        Ok(Libraries { path: folder.join("usr/share/gocode"), package })
    }

    /// Unpacks Debian 13's toolchain and libraries into a shared directory.
    fn go(&mut self) -> Result<()> {
        self.unpack_once(GO_SUITE, "Go and memberlist", &self.peers.go_folder(), |suite| {
            let mut packages = suite.closure(GO_PACKAGE, is_toolchain)?;
            packages.extend(suite.closure(MEMBERLIST_PACKAGE, is_needed_library)?);
            Ok(packages)
        })
    }

    fn libraries(&mut self, version: MemberlistVersion) -> Result<()> {
        let what = format!("memberlist {}", version.number());
        self.unpack_once(version.suite(), &what, &version.folder(self.peers), |suite| {
            suite.closure(MEMBERLIST_PACKAGE, is_needed_library)
        })
    }
}

/// A `GOPATH` that contains memberlist.
#[derive(Debug)]
struct Libraries {
    path: PathBuf,
    /// The version of the memberlist package.
    package: String,
}

const RUN_TIMEOUT: Duration = Duration::from_secs(20);

const GO_SUITE: &str = "trixie";
const GO_PACKAGE: &str = "golang-1.24-go";
const GO_ROOT: &str = "usr/lib/go-1.24";
const MEMBERLIST_PACKAGE: &str = "golang-github-hashicorp-memberlist-dev";

fn is_toolchain(package: &str) -> bool {
    package.starts_with("golang-1.24-")
}

fn is_needed_library(package: &str) -> bool {
    package.starts_with("golang-")
        && package.ends_with("-dev")
        && !UNUSED_LIBRARIES.contains(&package)
}

/// Dependencies that memberlist does not import: sinks of go-metrics and what tests of go-msgpack
/// use. They would add a hundred megabytes.
const UNUSED_LIBRARIES: [&str; 7] = [
    "golang-github-circonus-labs-circonus-gometrics-dev",
    "golang-github-datadog-datadog-go-dev",
    "golang-github-golang-protobuf-1-5-dev",
    "golang-github-prometheus-client-golang-dev",
    "golang-github-prometheus-client-model-dev",
    "golang-github-prometheus-common-dev",
    "golang-gopkg-vmihailenco-msgpack.v2-dev",
];

const GOPEER_SOURCE: [(&str, &str); 3] = [
    ("main.go", include_str!("../../gopeer/main.go")),
    ("delegate.go", include_str!("../../gopeer/delegate.go")),
    ("private.go", include_str!("../../gopeer/private.go")),
];

const CROWD_SOURCE: [(&str, &str); 8] = [
    ("board.go", include_str!("../../../bench/peers/go/board.go")),
    ("clock.go", include_str!("../../../bench/peers/go/clock.go")),
    ("crowd.go", include_str!("../../../bench/peers/go/crowd.go")),
    ("main.go", include_str!("../../../bench/peers/go/main.go")),
    ("node.go", include_str!("../../../bench/peers/go/node.go")),
    ("pour.go", include_str!("../../../bench/peers/go/pour.go")),
    ("settings.go", include_str!("../../../bench/peers/go/settings.go")),
    ("spread.go", include_str!("../../../bench/peers/go/spread.go")),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn line(program: CrowdProgram) -> String {
        let crowd = Crowd { system: "memberlist-go", version: "0.5.0-1".to_owned(), program };
        serde_json::to_string(&crowd).expect("JSON")
    }

    #[test]
    fn a_crowd_has_a_path_or_an_error() {
        assert_eq!(
            line(CrowdProgram::Path("/peers/crowd".into())),
            r#"{"system":"memberlist-go","version":"0.5.0-1","path":"/peers/crowd"}"#
        );
        assert_eq!(
            line(CrowdProgram::Error("no mirror".to_owned())),
            r#"{"system":"memberlist-go","version":"0.5.0-1","error":"no mirror"}"#
        );
    }
}
