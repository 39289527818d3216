//! `cargo xtask mutate`: breaks the protocol on purpose and checks that the simulator detects it.
//!
//! Each file of `crates/sim/mutations` is a fault that one of the simulator's checkers must detect.
//! It is applied to a copy of the sources. The simulator then runs one seed after another until a
//! checker reports something.

mod outcome;
mod patch;
mod scratch;

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;

use crate::shell::root;
use outcome::{Outcome, Verdict};
use patch::{Patch, Search};
use scratch::{Scratch, Swarm};

/// Options of `cargo xtask mutate`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Run the mutations whose names contain one of these words.
    #[arg(value_name = "NAME", conflicts_with = "all")]
    names: Vec<String>,
    /// Run all mutations.
    #[arg(long)]
    all: bool,
    /// The number of seeds after which a mutation counts as undetected. Worlds with typed messages are
    /// small, so 20 times as many run.
    #[arg(long, value_name = "N", default_value_t = SEEDS)]
    seeds: u64,
    /// Only check that all mutations apply to the sources.
    #[arg(long, conflicts_with_all = ["names", "all"])]
    check: bool,
    /// Only check that the same seeds pass without a mutation.
    #[arg(long, conflicts_with_all = ["names", "all", "check"])]
    baseline: bool,
    /// Leave that check out.
    #[arg(long, conflicts_with = "baseline")]
    no_baseline: bool,
    /// Print the result of each mutation as a line of JSON.
    #[arg(long)]
    json: bool,
}

const SEEDS: u64 = 300;

/// Runs the selected mutations.
///
/// # Errors
///
/// Fails if a mutation does not apply or is not detected, if the swarm reports an error without a
/// mutation, or if no mutation has a given name.
pub(crate) fn run(options: &Options) -> Result<()> {
    let patches = applicable()?;
    if options.check {
        println!("{} mutations apply", patches.len());
        return Ok(());
    }
    let chosen = choose(&patches, options)?;
    let scratch = Scratch::make()?;
    let searches: BTreeSet<Search> = chosen.iter().map(|patch| patch.search).collect();
    if !options.no_baseline {
        verify(&scratch, &searches, options.seeds)?;
    }
    if options.baseline {
        return Ok(());
    }
    let mut missed = Vec::new();
    for patch in &chosen {
        let outcome = try_out(&scratch, patch, options.seeds)?;
        eprintln!("{outcome}");
        if options.json {
            println!("{}", outcome.json());
        }
        if !outcome.is_caught() {
            missed.push(patch.name.as_str());
        }
    }
    let all = chosen.len();
    ensure!(
        missed.is_empty(),
        "{} of {all} mutations were not detected: {}",
        missed.len(),
        missed.join(", ")
    );
    eprintln!("all {all} mutations were detected");
    Ok(())
}

/// Reads all mutations. Fails if one does not apply to the sources.
fn applicable() -> Result<Vec<Patch>> {
    let patches = Patch::all()?;
    let mut stale = Vec::new();
    for patch in &patches {
        if let Err(error) = patch.check(root()) {
            eprintln!("{error:#}");
            stale.push(patch.name.as_str());
        }
    }
    ensure!(
        stale.is_empty(),
        "these mutations no longer apply: {}; adapt them to the current code",
        stale.join(", ")
    );
    Ok(patches)
}

fn choose<'p>(patches: &'p [Patch], options: &Options) -> Result<Vec<&'p Patch>> {
    if options.all || options.baseline {
        return Ok(patches.iter().collect());
    }
    ensure!(!options.names.is_empty(), "name some mutations, or use --all or --check");
    for name in &options.names {
        if !patches.iter().any(|patch| patch.name.contains(name.as_str())) {
            bail!("there is no mutation {name:?}; crates/sim/mutations contains all of them");
        }
    }
    let is_named = |patch: &&Patch| options.names.iter().any(|n| patch.name.contains(n.as_str()));
    Ok(patches.iter().filter(is_named).collect())
}

/// Fails if the simulator reports an error without a mutation.
fn verify(scratch: &Scratch, searches: &BTreeSet<Search>, seeds: u64) -> Result<()> {
    eprintln!("without mutations: compiling ...");
    scratch.build().context("compiling without mutations")?;
    for &search in searches {
        eprintln!("without mutations: running random worlds ...");
        if let Swarm::Found { checker, what, seed } = scratch.swarm(search, seeds)? {
            bail!("{checker} fails at seed {seed} without a mutation: {what}");
        }
    }
    Ok(())
}

fn try_out(scratch: &Scratch, patch: &Patch, seeds: u64) -> Result<Outcome> {
    eprintln!("{}: {}", patch.name, patch.breaks);
    let began = Instant::now();
    scratch.apply(patch)?;
    let verdict = match scratch.build() {
        Err(error) => Verdict::Broken(format!("{error:#}")),
        Ok(()) => match scratch.swarm(patch.search, seeds)? {
            Swarm::Clean => Verdict::Unnoticed,
            Swarm::Found { checker, what, seed } => Verdict::Caught { checker, what, seeds: seed },
        },
    };
    scratch.restore(patch)?;
    Ok(Outcome::new(patch, verdict, began.elapsed()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutation_applies() {
        let patches = applicable().unwrap();
        assert!(patches.len() >= 40);
    }
}
