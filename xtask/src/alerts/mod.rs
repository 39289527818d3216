//! `cargo xtask alerts`: tests the alert rules and the dashboard with real agents, induced faults
//! and a real Prometheus.

mod faults;
mod prometheus;
mod syntax;
mod trial;

use anyhow::Result;

use crate::agent::isolated::Isolated;
use crate::shell::{command, run as shell};
use crate::{agent, tools};

/// The alert rules.
const RULES: &str = "deploy/prometheus/mingle.rules.yml";
/// Unit tests for the rules that need hours to fire.
const TESTS: &str = "deploy/prometheus/mingle.tests.yml";
/// The Grafana dashboard.
const BOARD: &str = "deploy/grafana/mingle.json";

/// The required programs, and the Debian packages that contain them.
const TOOLS: [(&str, &str); 3] =
    [("prometheus", "prometheus"), ("promtool", "prometheus"), ("nft", "nftables")];

/// Checks the rules with promtool, and then induces the fault of each alert.
///
/// # Errors
///
/// Fails if a tool is missing, if the rules or the dashboard have errors, if an alert does not fire
/// with its fault, or if one fires without a fault.
pub(crate) fn run(options: &Isolated) -> Result<()> {
    let check_rules = || {
        tools::require(&TOOLS)?;
        shell(command("promtool").args(["check", "rules", RULES]))?;
        shell(command("promtool").args(["test", "rules", TESTS]))
    };
    options.run(check_rules, agent::for_release, trial::run)
}
