//! The checks of this repository. `cargo xtask ci` runs those that every change must pass.

#![cfg_attr(not(unix), expect(dead_code, reason = "some commands need Unix"))]

mod agent;
mod alerts;
#[cfg(unix)]
mod api;
mod bench;
mod book;
#[cfg(unix)]
mod ci;
mod clients;
mod deny;
mod downstream;
mod e2e;
mod features;
mod fuzz;
mod interop;
#[cfg(unix)]
mod mutate;
mod notices;
mod otel;
#[cfg(unix)]
mod package;
mod python;
mod separate;
mod shell;
mod systems;
mod tidy;
mod tools;
mod types;
mod wait;
mod windows;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::agent::isolated::Isolated;

#[derive(Debug, Parser)]
#[command(name = "cargo xtask", about = "The checks of this repository")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the checks that every change must pass, unless they have passed with the same inputs.
    #[cfg(unix)]
    Ci(ci::Options),
    /// Run all checks, also of packages and released versions, and the long forms. Takes hours,
    /// and resumes after an interruption.
    #[cfg(unix)]
    ReleaseCheck(ci::Options),
    /// Check the conventions that no compiler checks: dependencies, bans, file lengths,
    /// documentation, links.
    Tidy(tidy::Options),
    /// Test the agent in clusters with real Serf and memberlist nodes.
    Interop(interop::Options),
    /// Test the agent with real Serf and memberlist nodes on a network that
    /// drops packets; needs root.
    Chaos(interop::Options),
    /// Test services with HAProxy, nginx, Traefik, Prometheus, dnsmasq and Consul's clients, and compare
    /// answers with Consul's; needs root and micromamba.
    Clients(clients::Options),
    /// Check the Python client with ruff and mypy, and test it with real agents.
    Python,
    /// Check the locks of real processes that are killed, paused and cut off; needs root. `--release`
    /// compiles them with optimisations.
    Council(interop::Options),
    /// Use every feature of five agents in a loop, and fail if their memory, tasks, descriptors or
    /// files grow. `--count` runs the short form.
    Soak(interop::Options),
    /// Check that each feature of the library compiles alone.
    Features(features::Options),
    /// Lint the code for macOS and Windows, or run the library's tests on an emulated arm64.
    Systems(systems::Options),
    /// Test the Windows agent under Wine, in a cluster with Linux agents.
    Windows(windows::Options),
    /// Send an agent thousands of valid and invalid requests, and compare the responses with its
    /// OpenAPI document.
    #[cfg(unix)]
    Api(api::Options),
    /// Run benchmarks: comparisons with other systems, regressions, and delays under load.
    Bench(bench::Options),
    /// Test the web page of real agents in Chromium.
    E2e(e2e::Options),
    /// Check the types of the web page's JavaScript, and of Python programs.
    Types,
    /// Test the alert rules and the dashboard with real agents, induced faults
    /// and a real Prometheus.
    Alerts(Isolated),
    /// Test the export of metrics and traces to a real OpenTelemetry collector, which is stopped
    /// and restarted.
    Otel(Isolated),
    /// Build the pages in docs as a book and check its links. Installs mdbook if it is missing.
    Book(book::Options),
    /// Break the protocol on purpose, and check that the simulator detects it.
    #[cfg(unix)]
    Mutate(mutate::Options),
    /// Check dependencies for licences, sources and bans.
    Deny,
    /// Build and run the programs from the documentation outside of this workspace, with the newest
    /// and the oldest dependencies.
    Downstream,
    /// Lint the benchmarks that have a workspace of their own, and check all separate lock files.
    Separate,
    /// Write the licences of all third-party code that is linked into the agent. Installs
    /// cargo-about if it is missing.
    Notices(notices::Options),
    /// Build all packages for amd64 and arm64, and test them under systemd, with Podman and
    /// Kubernetes, and through power cuts. Needs root.
    #[cfg(unix)]
    Package(package::Options),
    /// Run each fuzz target for some minutes. Needs a nightly toolchain and cargo-fuzz.
    Fuzz(fuzz::Options),
    /// Run each fuzz target for twenty seconds.
    FuzzSmoke,
}

fn main() -> ExitCode {
    ignore_closed_output();
    perform(Arguments::parse().command).unwrap_or_else(|error| {
        eprintln!("xtask: {error:#}");
        ExitCode::FAILURE
    })
}

/// Hides the panic message when the reader of the output closes it, as `| head` does. The panic
/// still unwinds, so that child processes are cleaned up.
fn ignore_closed_output() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let is_closed = |text: &String| {
            text.starts_with("failed printing to stdout") && text.contains("Broken pipe")
        };
        if !panic.payload().downcast_ref().is_some_and(is_closed) {
            report(panic);
        }
    }));
}

fn perform(command: Command) -> Result<ExitCode> {
    match command {
        Command::Interop(options) => return options.scenarios(),
        Command::Chaos(options) => return options.chaos(),
        Command::Council(options) => return options.council(),
        Command::Soak(options) => return options.soak(),
        Command::Features(options) => features::check(&options),
        Command::Systems(options) => systems::check(&options),
        Command::Windows(options) => windows::run(&options),
        #[cfg(unix)]
        Command::Api(options) => api::run(&options),
        Command::Alerts(options) => alerts::run(&options),
        Command::Otel(options) => otel::run(&options),
        Command::Book(options) => book::run(&options),
        Command::E2e(options) => e2e::run(&options),
        Command::Types => types::check(),
        Command::Clients(options) => clients::run(&options),
        Command::Python => python::check(),
        Command::Bench(options) => bench::run(&options),
        #[cfg(unix)]
        Command::Ci(options) => ci::run(&options, ci::Scope::Change),
        #[cfg(unix)]
        Command::ReleaseCheck(options) => ci::run(&options, ci::Scope::Release),
        Command::Tidy(options) => tidy::run(options),
        #[cfg(unix)]
        Command::Mutate(options) => mutate::run(&options),
        Command::Notices(options) => notices::run(&options),
        #[cfg(unix)]
        Command::Package(options) => package::run(&options),
        Command::Deny => deny::run(),
        Command::Downstream => downstream::run(),
        Command::Separate => separate::lint(),
        Command::Fuzz(options) => fuzz::run(&options),
        Command::FuzzSmoke => fuzz::smoke(),
    }?;
    Ok(ExitCode::SUCCESS)
}
