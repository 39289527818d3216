//! Checks the dependencies between our packages and those of the pure ones.
//! `ARCHITECTURE.md` shows the layers.

use std::collections::BTreeMap;

use super::finding::Finding;
use super::packages::{Kind, Package};

/// The packages that use no clock, entropy or I/O.
pub(super) const PURE: [&str; 9] = [
    "mingle-catalogue",
    "mingle-leases",
    "mingle-wire",
    "mingle-proto",
    "mingle-serf",
    "mingle-serf-core",
    "mingle-messaging",
    "mingle-reconcile",
    "mingle-rumor",
];

const BASE: &str = "mingle-agent-base";
const CLI: &str = "mingle-agent-cli";
const CORE: &str = "mingle-agent-core";
const DAEMON: &str = "mingle-agent-daemon";

/// The packages of the workspace, each with those that it may depend on.
const ALLOWED: [(&str, &[&str]); 25] = [
    ("mingle-wire", &[]),
    ("mingle-proto", &["mingle-wire"]),
    ("mingle-serf-core", &["mingle-wire", "mingle-proto"]),
    ("mingle-serf", &["mingle-serf-core"]),
    ("mingle-messaging", &["mingle-wire", "mingle-proto"]),
    ("mingle-reconcile", &["mingle-proto"]),
    ("mingle-rumor", &["mingle-proto", "mingle-reconcile"]),
    ("mingle-leases", &[]),
    ("mingle-council", &["mingle-core", "mingle", "mingle-leases", "mingle-test"]),
    ("mingle-store", &["mingle-core", "mingle", "mingle-test"]),
    ("mingle-catalogue", &[]),
    ("mingle-services", &["mingle-core", "mingle", "mingle-catalogue", "mingle-test"]),
    // Its swarm tests the crates on top of the library, and their tests use it in turn.
    (
        "mingle-test",
        &["mingle", "mingle-store", "mingle-council", "mingle-services", "mingle-wire"],
    ),
    ("mingle", &["mingle-core", "mingle-wire", "mingle-proto", "mingle-test"]),
    // The examples in its documentation use the name `mingle`.
    (
        "mingle-core",
        &[
            "mingle-wire",
            "mingle-proto",
            "mingle-serf-core",
            "mingle-messaging",
            "mingle-reconcile",
            "mingle-rumor",
            "mingle",
        ],
    ),
    // The simulator is only for tests, which replay an agent's recordings.
    (
        "mingle-agent",
        &[
            "mingle",
            "mingle-store",
            "mingle-council",
            "mingle-services",
            "mingle-sim",
            BASE,
            CLI,
            CORE,
            DAEMON,
        ],
    ),
    (BASE, &["mingle", "mingle-store", "mingle-council", "mingle-services"]),
    // The commands are a client of the HTTP interface, so they must not use the core.
    (CLI, &["mingle", "mingle-wire", "mingle-store", "mingle-council", "mingle-services", BASE]),
    // A test prints the core's answer as a command does, and another one simulates a restart.
    (
        CORE,
        &["mingle", "mingle-store", "mingle-council", "mingle-services", "mingle-test", BASE, CLI],
    ),
    (DAEMON, &["mingle", "mingle-store", "mingle-council", "mingle-services", BASE, CORE]),
    (
        "mingle-sim",
        &[
            "mingle-wire",
            "mingle-proto",
            "mingle-messaging",
            "mingle-leases",
            "mingle-catalogue",
            "mingle-serf",
            "mingle-reconcile",
            "mingle-rumor",
        ],
    ),
    // The simulator has the checker for histories of locks.
    ("mingle-interop", &["mingle", "mingle-council", "mingle-sim"]),
    ("mingle-bench", &["mingle-wire", "mingle-proto", "mingle-catalogue", "mingle", "mingle-sim"]),
    ("mingle-fuzz-targets", &["mingle-wire", "mingle-proto", "mingle-serf", "mingle-messaging"]),
    ("xtask", &[]),
];

/// Checks that our packages, including their tests, only depend on the packages
/// that [`ALLOWED`] lists.
pub(super) fn direction(packages: &[Package]) -> Vec<Finding> {
    let allowed_by_package = BTreeMap::from(ALLOWED);
    let ours = |name: &str| packages.iter().any(|package| package.name == name);
    let mut findings = Vec::new();
    for package in packages {
        let Some(allowed) = allowed_by_package.get(package.name.as_str()) else {
            let what = format!("{} has no entry in ALLOWED", package.name);
            findings.push(at(
                package,
                what,
                "list in xtask/src/tidy/deps.rs what it may depend on",
            ));
            continue;
        };
        for dependency in &package.dependencies {
            if ours(&dependency.name) && !allowed.contains(&dependency.name.as_str()) {
                let what = format!("{} must not depend on {}", package.name, dependency.name);
                findings.push(at(package, what, "use a package that it may depend on"));
            }
        }
    }
    findings
}

/// The packages that the pure ones may depend on outside of tests.
const TRUSTED: [&str; 17] = [
    "aes-gcm",
    "bytes",
    "crc32fast",
    "foldhash",
    "hashbrown",
    "hkdf",
    "libm",
    "mingle-proto",
    "mingle-reconcile",
    "mingle-serf-core",
    "mingle-wire",
    "postcard",
    "regex",
    "serde",
    "sha2",
    "thiserror",
    "zeroize",
];

const MOST_DEPENDENCIES: usize = 7;

/// Checks that the pure packages have few dependencies, and only those that are known to be pure.
pub(super) fn pure_and_few(packages: &[Package]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for package in packages.iter().filter(|package| PURE.contains(&package.name.as_str())) {
        let names = normal(package);
        for name in names.iter().filter(|name| !TRUSTED.contains(name)) {
            let what = format!("{} depends on {name}, which is not known to be pure", package.name);
            findings.push(at(
                package,
                what,
                "remove it, or add it to TRUSTED in xtask/src/tidy/deps.rs",
            ));
        }
        if names.len() > MOST_DEPENDENCIES {
            let what = format!("{} has {} dependencies", package.name, names.len());
            findings.push(at(package, what, format!("the limit is {MOST_DEPENDENCIES}")));
        }
    }
    findings
}

/// Checks that libraries have typed errors, not `anyhow`.
pub(super) fn errors_are_typed(packages: &[Package]) -> Vec<Finding> {
    let has_anyhow = |package: &&Package| normal(package).contains(&"anyhow");
    packages
        .iter()
        .filter(|package| package.publish && package.name != "mingle-agent")
        .filter(has_anyhow)
        .map(|package| {
            at(package, "a library depends on anyhow", "define an error enum with thiserror")
        })
        .collect()
}

/// Packages that read clocks or entropy, or do I/O. No pure package may be compiled with them.
const IMPURE: [&str; 14] = [
    "async-io",
    "chrono",
    "futures-timer",
    "getrandom",
    "mio",
    "parking_lot",
    "polling",
    "rand",
    "rustix",
    "smol",
    "socket2",
    "time",
    "tokio",
    "web-time",
];

/// Checks that no direct or indirect dependency of a pure package is [`IMPURE`].
pub(super) fn purity(reached: &BTreeMap<String, Vec<String>>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (package, names) in reached {
        for impure in IMPURE.iter().filter(|impure| names.iter().any(|name| name == *impure)) {
            let remedy = format!(
                "find out which dependency needs it: cargo tree -p {package} -e normal -i {impure}"
            );
            let what = format!("{package} is compiled with {impure}");
            findings.push(Finding::new("Cargo.lock", 1, what, remedy));
        }
    }
    findings
}

fn normal(package: &Package) -> Vec<&str> {
    let dependencies = package.dependencies.iter();
    dependencies.filter(|d| d.kind == Kind::Normal).map(|d| d.name.as_str()).collect()
}

fn at(package: &Package, what: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding::new(&package.manifest, 1, what, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::finding::places;
    use crate::tidy::packages::Dependency;

    fn package(name: &str, dependencies: &[(&str, Kind)]) -> Package {
        let dependency = |&(name, kind): &(&str, Kind)| Dependency { name: name.to_owned(), kind };
        Package {
            name: name.to_owned(),
            manifest: format!("{name}/Cargo.toml"),
            publish: true,
            dependencies: dependencies.iter().map(dependency).collect(),
        }
    }

    #[test]
    fn a_forbidden_dependency_between_our_packages_is_found() {
        let packages = [
            package("mingle-wire", &[("mingle-proto", Kind::Dev)]),
            package("mingle-proto", &[("mingle-wire", Kind::Normal), ("serde", Kind::Normal)]),
            package("mingle-interop", &[("mingle-agent", Kind::Normal)]),
            package("mingle-agent", &[]),
        ];
        let found = places(&direction(&packages));
        assert_eq!(found, ["mingle-wire/Cargo.toml:1", "mingle-interop/Cargo.toml:1"]);
    }

    #[test]
    fn a_package_without_an_entry_is_found() {
        let found = places(&direction(&[package("mingle-new", &[])]));
        assert_eq!(found, ["mingle-new/Cargo.toml:1"]);
    }

    #[test]
    fn an_unknown_dependency_of_a_pure_package_is_found() {
        let packages = [
            package("mingle-wire", &[("serde", Kind::Normal), ("proptest", Kind::Dev)]),
            package("mingle-proto", &[("log", Kind::Normal)]),
            package("mingle", &[("tokio", Kind::Normal)]),
        ];
        assert_eq!(places(&pure_and_few(&packages)), ["mingle-proto/Cargo.toml:1"]);
    }

    #[test]
    fn an_eighth_dependency_of_a_pure_package_is_found() {
        let names: Vec<_> = TRUSTED.iter().take(8).map(|name| (*name, Kind::Normal)).collect();
        assert_eq!(pure_and_few(&[package("mingle-wire", &names[..7])]), []);
        let found = places(&pure_and_few(&[package("mingle-wire", &names)]));
        assert_eq!(found, ["mingle-wire/Cargo.toml:1"]);
    }

    #[test]
    fn a_library_that_depends_on_anyhow_is_found() {
        let packages = [
            package("mingle", &[("anyhow", Kind::Normal)]),
            package("mingle-proto", &[("anyhow", Kind::Dev)]),
            package("mingle-agent", &[("anyhow", Kind::Normal)]),
        ];
        assert_eq!(places(&errors_are_typed(&packages)), ["mingle/Cargo.toml:1"]);
    }

    #[test]
    fn an_indirect_dependency_on_entropy_is_found() {
        let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        let reached = BTreeMap::from([
            ("mingle-wire".to_owned(), names(&["mingle-wire", "aes-gcm", "getrandom"])),
            ("mingle-proto".to_owned(), names(&["mingle-proto", "serde"])),
        ]);
        let findings = purity(&reached);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].to_string().contains("mingle-wire is compiled with getrandom"));
    }
}
