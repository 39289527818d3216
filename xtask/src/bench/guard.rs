//! `cargo xtask bench guard`: counts the instructions, allocations and bytes of fixed workloads,
//! and compares them with the committed figures.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use serde_json::{Value, json};

use crate::shell::{cargo, output, root, run as shell, target_folder};
use crate::tools;

/// Options of `cargo xtask bench guard`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Replace the committed figures with the current ones.
    #[arg(long)]
    write: bool,
}

/// The largest relative difference that is allowed. It also applies to improvements, so that the
/// figures stay current.
const TOLERANCE: f64 = 0.02;
/// The file with the committed figures.
const FIGURES: &str = "bench/guard.json";
/// The quantities that are counted.
const COUNTS: [&str; 3] = ["instructions", "allocations", "bytes"];

/// The environment variable that restricts the C library to instructions of every x86-64 processor.
/// Otherwise its memory copies depend on the machine, which changes the count by up to 5 %.
const PLAIN_COPIES: (&str, &str) = (
    "GLIBC_TUNABLES",
    "glibc.cpu.hwcaps=-AVX2,-AVX512F,-AVX512VL,-ERMS,-FSRM,-AVX_Fast_Unaligned_Load",
);

/// The figures by workload, and then by quantity.
type Figures = BTreeMap<String, BTreeMap<String, u64>>;

/// Measures the workloads and compares or writes the figures.
///
/// # Errors
///
/// Fails if a figure differs from the committed one by more than [`TOLERANCE`],
/// or cannot be measured.
pub(crate) fn run(options: &Options) -> Result<()> {
    tools::require(&[("valgrind", "valgrind")])?;
    let mut build = cargo(["build", "--release", "-p", "mingle-bench", "--bin", "guard"]);
    // Full optimisation of the simulator would take most of this check's time.
    for setting in ["opt-level=1", "codegen-units=256", "incremental=true"] {
        build.arg(format!("--config=profile.release.package.mingle-sim.{setting}"));
    }
    shell(&mut build)?;
    let program = target_folder().join("release/guard");
    let now = taken(&program)?;
    let path = root().join(FIGURES);
    let compiler = output(Command::new("rustc").arg("--version"))?.trim().to_owned();
    if options.write {
        let text = serde_json::to_string_pretty(&json!({"compiler": compiler, "figures": now}))?;
        fs::write(&path, text + "\n").with_context(|| format!("writing {FIGURES}"))?;
        println!("{FIGURES} now has the current figures");
        return Ok(());
    }
    let (their_compiler, before) = read(&path)?;
    let is_same_compiler = their_compiler == compiler;
    if !is_same_compiler {
        println!(
            "{FIGURES} was measured with {their_compiler}, and this is {compiler}, so instructions are shown but not checked"
        );
    }
    let verdict = compared(&before, &now, is_same_compiler);
    print!("{}", verdict.table);
    ensure!(
        verdict.wrong.is_empty(),
        "{}; if this is intended, run cargo xtask bench guard --write and give the reason in the commit",
        verdict.wrong.join("; ")
    );
    Ok(())
}

fn read(path: &Path) -> Result<(String, Figures)> {
    let text = fs::read_to_string(path).with_context(|| {
        format!("reading {FIGURES}; create it with cargo xtask bench guard --write")
    })?;
    let mut all: Value =
        serde_json::from_str(&text).with_context(|| format!("reading {FIGURES}"))?;
    let compiler = all["compiler"].as_str().unwrap_or_default().to_owned();
    let figures = serde_json::from_value(all["figures"].take());
    Ok((compiler, figures.with_context(|| format!("the figures of {FIGURES}"))?))
}

/// Measures all workloads.
fn taken(program: &Path) -> Result<Figures> {
    let mut figures = Figures::new();
    for line in output(&mut Command::new(program))?.lines() {
        let result: Value =
            serde_json::from_str(line).with_context(|| format!("unexpected output {line:?}"))?;
        let name = result["name"].as_str().context("a workload has no name")?;
        let mut counts: BTreeMap<String, u64> = ["allocations", "bytes"]
            .into_iter()
            .filter_map(|what| Some((what.to_owned(), result[what].as_u64()?)))
            .collect();
        counts.insert("instructions".to_owned(), instructions(program, name)?);
        figures.insert(name.to_owned(), counts);
    }
    Ok(figures)
}

/// Counts the instructions of one workload with callgrind.
fn instructions(program: &Path, name: &str) -> Result<u64> {
    let folder = target_folder().join("bench");
    fs::create_dir_all(&folder)?;
    let out: PathBuf = folder.join("callgrind.out");
    let mut command = Command::new("valgrind");
    command
        .args(["--tool=callgrind", "--quiet", "--toggle-collect=guard::measured*"])
        .arg(format!("--callgrind-out-file={}", out.display()))
        .arg(program)
        .arg(name)
        .env(PLAIN_COPIES.0, PLAIN_COPIES.1);
    output(&mut command).context("counting instructions")?;
    let text = fs::read_to_string(&out)?;
    let total = text.lines().find_map(|line| line.strip_prefix("totals: "));
    let total = total.and_then(|total| total.trim().parse().ok()).filter(|&total| total > 0);
    total.with_context(|| {
        format!("callgrind counted no instructions of {name:?}; was guard::measured renamed?")
    })
}

struct Verdict {
    table: String,
    wrong: Vec<String>,
}

fn compared(before: &Figures, now: &Figures, instructions_count: bool) -> Verdict {
    let mut table = String::new();
    let mut wrong = Vec::new();
    for (name, counts) in now {
        for what in COUNTS {
            let figure = counts.get(what).copied().unwrap_or_default();
            let Some(&known) = before.get(name).and_then(|counts| counts.get(what)) else {
                wrong.push(format!("{name}: no {what} in {FIGURES}"));
                continue;
            };
            let change = change(known, figure);
            let _ = writeln!(
                table,
                "{name:15} {what:13} {known:>12} -> {figure:>12}  {:+.2} %",
                100.0 * change
            );
            if change.abs() > TOLERANCE && (instructions_count || what != "instructions") {
                wrong.push(format!("{name}: {what} {known} -> {figure}, {:+.1} %", 100.0 * change));
            }
        }
    }
    wrong.extend(
        before
            .keys()
            .filter(|name| !now.contains_key(*name))
            .map(|name| format!("{name} is no longer measured")),
    );
    Verdict { table, wrong }
}

/// Returns the relative change. A change from zero is infinite.
#[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
fn change(before: u64, now: u64) -> f64 {
    match (before, now) {
        (0, 0) => 0.0,
        (0, _) => f64::INFINITY,
        (before, now) => now as f64 / before as f64 - 1.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(instructions: u64, allocations: u64) -> Figures {
        let counts = [("instructions", instructions), ("allocations", allocations), ("bytes", 64)];
        let counts = counts.map(|(what, count)| (what.to_owned(), count));
        Figures::from([("ping".to_owned(), BTreeMap::from(counts))])
    }

    #[test]
    fn changes_above_two_percent_in_either_direction_are_reported() {
        let wrong = |now: &Figures| compared(&figures(1000, 0), now, true).wrong;
        assert!(wrong(&figures(1019, 0)).is_empty());
        assert_eq!(wrong(&figures(1021, 0)), ["ping: instructions 1000 -> 1021, +2.1 %"]);
        assert_eq!(wrong(&figures(979, 0)), ["ping: instructions 1000 -> 979, -2.1 %"]);
        assert_eq!(wrong(&figures(1000, 1)), ["ping: allocations 0 -> 1, +inf %"]);
    }

    #[test]
    fn instructions_are_not_checked_with_another_compiler() {
        let judged = |now: &Figures| compared(&figures(1000, 5), now, false).wrong;
        assert!(judged(&figures(2000, 5)).is_empty());
        assert_eq!(judged(&figures(2000, 6)).len(), 1);
    }

    #[test]
    fn new_and_missing_workloads_are_reported() {
        let nothing = Figures::new();
        assert_eq!(compared(&nothing, &figures(1, 1), true).wrong.len(), COUNTS.len());
        assert_eq!(compared(&figures(1, 1), &nothing, true).wrong, ["ping is no longer measured"]);
    }
}
