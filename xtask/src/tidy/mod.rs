//! `cargo xtask tidy`: checks the conventions that no compiler checks.
//!
//! Each check is a function of the files or of the manifests. Its own test gives it a broken
//! sample, which it must report.

mod alerts;
mod deps;
mod examples;
mod finding;
mod floors;
mod imports;
mod length;
mod links;
mod manifests;
mod manual;
mod packages;
mod prose;
mod rust;
mod source;
mod tokens;
mod tree;
mod vectors;

use anyhow::{Result, bail};
use clap::Args;

use crate::shell::root;
use finding::Finding;
pub(crate) use links::{join, targets};
use packages::Workspace;
use tree::Tree;

/// Options of `cargo xtask tidy`.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Options {
    /// Lower the recorded limits of long files that have become shorter.
    #[arg(long)]
    bless: bool,
}

/// Runs the checks. With `--bless` it lowers the limits on long files first.
///
/// # Errors
///
/// Fails if a check reports something.
pub(crate) fn run(options: Options) -> Result<()> {
    if options.bless {
        length::bless(root())?;
    }
    check()
}

/// Runs the checks and prints all findings.
///
/// # Errors
///
/// Fails if there are any.
pub(crate) fn check() -> Result<()> {
    let findings = findings(&Tree::read(root())?, &Workspace::read()?);
    for finding in &findings {
        println!("{finding}");
    }
    match findings.len() {
        0 => Ok(()),
        1 => bail!("tidy found 1 problem"),
        count => bail!("tidy found {count} problems"),
    }
}

fn findings(tree: &Tree, workspace: &Workspace) -> Vec<Finding> {
    let mut findings = [
        deps::direction(&workspace.packages),
        deps::pure_and_few(&workspace.packages),
        deps::errors_are_typed(&workspace.packages),
        deps::purity(&workspace.reached),
        floors::hold(tree),
        manifests::inherits(tree, &workspace.packages),
        manifests::can_be_published(tree, &workspace.packages),
        manifests::reasons(tree),
        manifests::pure_bans_agree(tree),
        length::ratchet(tree),
        vectors::every_kind_is_captured(tree),
        alerts::metrics_are_explained(tree),
        alerts::runbooks_resolve(tree),
        examples::listed_and_run(tree),
        links::resolve(tree),
        manual::is_short_and_linked(tree),
        prose::plain_english(tree),
        source::no_ignored_tests(tree),
        source::no_placeholders(tree),
        source::no_unwraps(tree),
        source::debug_assertions_run(tree),
        source::pure_crates_touch_nothing(tree),
        source::only_the_host_touches_the_machine(tree),
        source::timers_and_tasks_work_anywhere(tree),
        source::beliefs_change_in_one_place(tree),
        source::no_stray_whitespace(tree),
        source::no_machine_paths(tree),
    ]
    .concat();
    findings.sort();
    findings
}
