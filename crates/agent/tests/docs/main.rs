//! Runs the commands in the README and in the pages of the book, and compares their output.
//!
//! Each page runs from top to bottom. A block of `sh` is one script. In a block of `console`, each
//! command runs on its own. Commands must succeed, unless the page shows a line that begins with
//! `error: `. Their output must match the page, apart from text that differs from run to run. A
//! block of `json` must have the same keys as the output of the `sh` block before it. Agents run in
//! the background, on the ports that the page gives them.
//!
//! Blocks marked `by-hand` do not run, and [`BY_HAND`] gives the reason for each. Only the
//! arguments of `mingle` and `mingle-sim` are checked in them.

#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod compare;
mod page;
mod prose;
mod world;

use std::path::PathBuf;
use std::process::Command;
use std::thread;

use page::{Page, pages};

/// The page whose blocks all need a booted system, in which `cargo xtask package` runs them.
const RECIPES: &str = "docs/operating/systemd-recipes.md";

/// The other blocks that no test runs: the page, the first command and the reason.
const BY_HAND: &[(&str, &str, &str)] = &[
    ("README.md", "cargo test --workspace", "would run this test again"),
    (
        "docs/internals/benchmarks/method.md",
        "cargo build --release -p mingle-sim",
        "takes more than an hour, and builds the other systems",
    ),
    (
        "docs/operating/systemd.md",
        "apt install ./mingle_0.6.0-1_amd64.deb",
        "changes the machine; `cargo xtask package` installs the package in a separate root folder",
    ),
    (
        "docs/operating/containers.md",
        "podman build --format docker -f deploy/container/Containerfile -t mingle .",
        "needs a container engine; `cargo xtask package` runs it with Podman",
    ),
    (
        "docs/operating/containers.md",
        "podman-compose -f deploy/compose/compose.yaml up -d",
        "needs a container engine; `cargo xtask package` runs it with Podman",
    ),
    ("docs/operating/kubernetes.md", "cd deploy/kubernetes", "needs a Kubernetes cluster"),
    (
        "docs/operating/kubernetes.md",
        "kubectl label namespace shop uses-mingle=true",
        "needs a Kubernetes cluster; `cargo xtask package` tests the label",
    ),
    (
        "docs/operating/http-access.md",
        "export MINGLE_HTTP=https://web-1,https://web-2",
        "needs hostnames; the `namespaces` tests fail over between some",
    ),
    (
        "docs/operating/monitoring.md",
        "cargo build --release -p mingle-agent --features otel",
        "builds another agent; `cargo xtask otel` tests it with a collector",
    ),
    (
        "docs/operating/production.md",
        "mingle init --zone rack-1 --metrics 0.0.0.0",
        "needs systemd; `cargo xtask package` runs it in a booted system",
    ),
    (
        "docs/operating/production.md",
        "mingle init INVITATION --zone rack-2 --metrics 0.0.0.0",
        "needs systemd; `cargo xtask package` runs it in a booted system",
    ),
    ("docs/operating/why.md", "mingle why c", "the agent that suspects first is random"),
];

#[test]
fn documented_commands_work_as_shown() {
    let pages = pages();
    if let Some((path, world)) = world::inside() {
        let page = pages.iter().find(|page| page.path == path).unwrap();
        return world::run_page(page, &world).unwrap_or_else(|error| panic!("{error}"));
    }
    let simulator = simulator();
    let failures: Vec<String> = thread::scope(|scope| {
        let enter = |page| {
            let simulator = &simulator;
            let test = "documented_commands_work_as_shown";
            scope.spawn(move || world::enter(page, test, simulator))
        };
        let with_commands = pages.iter().filter(|page| has_commands(page));
        let threads: Vec<_> = with_commands.map(enter).collect();
        threads.into_iter().filter_map(|thread| thread.join().unwrap().err()).collect()
    });
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

fn has_commands(page: &Page) -> bool {
    page.blocks().unwrap_or_else(|error| panic!("{error}")).iter().any(page::Block::is_run)
}

#[test]
fn blocks_marked_by_hand_are_listed_with_a_reason() {
    let pages = pages();
    let mut marked = Vec::new();
    for page in pages.iter().filter(|page| page.path != RECIPES) {
        for block in page.blocks().unwrap_or_else(|error| panic!("{error}")) {
            if block.by_hand {
                assert!(block.is_run(), "{}:{}: has no commands", page.path, block.line);
                marked.push((page.path.clone(), block.first().to_owned()));
            }
        }
    }
    let mut listed: Vec<_> =
        BY_HAND.iter().map(|(page, first, _)| ((*page).to_owned(), (*first).to_owned())).collect();
    marked.sort();
    listed.sort();
    assert_eq!(marked, listed, "left: the blocks marked by-hand in the pages, right: BY_HAND");
}

/// Returns the path of the simulator. Builds it if it is missing, as when this test runs alone.
fn simulator() -> PathBuf {
    let path = PathBuf::from(env!("CARGO_BIN_EXE_mingle")).with_file_name("mingle-sim");
    if !path.exists() {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["build", "--quiet", "--profile", "test", "--package", "mingle-sim"]);
        assert!(cargo.status().unwrap().success(), "cannot build the simulator");
    }
    path
}
