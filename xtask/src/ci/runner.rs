//! Runs the parts of a step that have not passed with its current inputs.

use std::fs::{self, File};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use super::record::{Cost, Record};
use super::report::{Row, Verdict, excerpt};
use super::steps::Step;
use super::{Options, Scope, inputs};
use crate::shell::{command, output};

/// After this many failed parts, the others would probably fail for the same reason.
const MOST_FAILURES: usize = 8;

pub(super) struct Runner<'a> {
    pub(super) options: &'a Options,
    pub(super) scope: Scope,
    pub(super) root: &'a Path,
    /// Cargo's target directory, which also holds the records and the logs.
    pub(super) target: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    Alone,
    /// The step has this niceness, and writes its output to a log.
    Shared(u8),
}

/// What a step has achieved, and what remains.
pub(super) struct Progress<'a> {
    pub(super) row: Row<'a>,
    record: Record,
    /// The parts that have not started, with their numbers. The last one is next.
    waiting: Vec<(usize, String)>,
    total: usize,
}

impl Runner<'_> {
    fn records(&self) -> PathBuf {
        self.target.join("passed")
    }

    pub(super) fn plan<'s>(&self, step: &'s Step) -> Result<Progress<'s>> {
        let Options { skip, only, .. } = self.options;
        let is_in = |names: &[String]| names.iter().any(|name| name == step.name);
        let row = |verdict, costs, why| Row { step, verdict, costs, why, failures: Vec::new() };
        if is_in(skip) || !(only.is_empty() || is_in(only)) {
            let row = row(Verdict::Skipped, Vec::new(), "left out on the command line".into());
            return Ok(Progress { row, record: Record::default(), waiting: Vec::new(), total: 0 });
        }
        let (inputs, parts) = (inputs::list(self.root, step)?, self.parts(step)?);
        let mut record = Record::read(&self.records(), step.name);
        let restart = if step.inputs.is_empty() {
            Some("it always runs".into())
        } else if is_in(only) && self.scope == Scope::Change {
            Some("requested".into())
        } else if record.parts.is_empty() {
            Some("it is not known to have passed here".into())
        } else {
            inputs::change(self.root, &record.inputs, &inputs)
        };
        record.parts.retain(|part, _| restart.is_none() && parts.contains(part));
        record.inputs = inputs;
        let (passed, total) = (record.parts.len(), parts.len());
        let mut waiting = Vec::from_iter(parts.into_iter().enumerate().rev());
        waiting.retain(|(_, part)| !record.parts.contains_key(part));
        let (verdict, why) = match restart {
            Some(why) => (Verdict::Passed, why),
            None if waiting.is_empty() => (Verdict::Cached, "it passed with these inputs".into()),
            None => (Verdict::Passed, format!("{passed} of {total} parts passed earlier")),
        };
        let row = row(verdict, record.parts.values().copied().collect(), why);
        Ok(Progress { row, record, waiting, total })
    }

    /// A step that is not divided has a single part with an empty name.
    fn parts(&self, step: &Step) -> Result<Vec<String>> {
        let Some(line) = step.parts else { return Ok(vec![String::new()]) };
        let parts = output(command("bash").args(["-ec", line]).current_dir(self.root))?;
        ensure!(!parts.is_empty(), "the step {} has no parts", step.name);
        Ok(parts.lines().map(str::to_owned).collect())
    }

    pub(super) fn each<'s>(&self, steps: &'s [Step], lane: Lane) -> Result<Vec<Row<'s>>> {
        steps.iter().map(|step| self.perform(step, lane)).collect()
    }

    fn perform<'s>(&self, step: &'s Step, lane: Lane) -> Result<Row<'s>> {
        let progress = self.plan(step)?;
        if progress.waiting.is_empty() {
            return Ok(progress.row);
        }
        println!("== {}: {}", step.name, step.command);
        // If a repetition fails, the earlier success must no longer count.
        progress.record.write(&self.records(), step.name)?;
        let mut included = None;
        if let Some(other) = step.includes {
            Record::default().write(&self.records(), other.name)?;
            included = Some((other, inputs::list(self.root, other)?));
        }
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let (progress, workers) = (Mutex::new(progress), if step.is_parallel { cores } else { 1 });
        let lane = if lane == Lane::Alone && step.parts.is_some() { Lane::Shared(0) } else { lane };
        thread::scope(|scope| {
            let start = |_| scope.spawn(|| self.work(step, lane, &progress));
            let workers = Vec::from_iter((0..workers).map(start));
            workers.into_iter().try_for_each(|worker| worker.join().expect("it does not panic"))
        })?;
        let row = progress.into_inner().expect("no worker panics").row;
        if let Some((other, inputs)) = included
            && row.verdict == Verdict::Passed
            && inputs == inputs::list(self.root, other)?
        {
            let parts = [(String::new(), Cost::default())].into();
            Record { inputs, parts }.write(&self.records(), other.name)?;
        }
        println!("== {row}");
        Ok(row)
    }

    /// Runs waiting parts until none is left, and records each one as soon as it has passed.
    fn work(&self, step: &Step, lane: Lane, progress: &Mutex<Progress<'_>>) -> Result<()> {
        let lock = || progress.lock().expect("no worker panics");
        let next = || lock().waiting.pop();
        while let Some((number, part)) = next() {
            let (cost, failure) = self.execute(step, number, &part, lane)?;
            let inputs = inputs::list(self.root, step)?;
            let Progress { row, record, waiting, total } = &mut *lock();
            row.costs.push(cost);
            // After an edit, it is unknown which version has passed.
            let is_edited = inputs != record.inputs;
            if let Some(failure) = failure {
                row.verdict = Verdict::Failed;
                row.failures.push(failure);
            } else if !is_edited {
                record.parts.insert(part, cost);
                record.write(&self.records(), step.name)?;
            }
            let (passed, failed) = (record.parts.len(), row.failures.len());
            if is_edited || failed >= MOST_FAILURES {
                waiting.clear();
            }
            if step.parts.is_some() {
                println!("== {}: {passed} of {total} parts passed, {failed} failed", step.name);
            }
        }
        Ok(())
    }

    /// Marks a step whose result does not hold for the files as they are now.
    pub(super) fn confirm(&self, row: &mut Row<'_>) -> Result<()> {
        if matches!(row.verdict, Verdict::Passed | Verdict::Cached) && !row.step.inputs.is_empty() {
            let now = self.plan(row.step)?;
            if !now.waiting.is_empty() {
                (row.verdict, row.why) = (Verdict::Stale, now.row.why);
            }
        }
        Ok(())
    }

    /// Returns the cost of a part, and a description of its failure if it fails.
    fn execute(
        &self,
        step: &Step,
        number: usize,
        part: &str,
        lane: Lane,
    ) -> Result<(Cost, Option<String>)> {
        let line = step.command.replace("PART", part.split(' ').next_back().unwrap_or_default());
        // `cargo xtask` would wait for the build of another lane.
        let direct = line.replace("cargo xtask", "\"$0\"");
        let script = format!("TIMEFORMAT='%1U %1S'; {{ time {{ {direct}; }} 2>&1; }} 2> \"$1\"");
        let (times, logs) = (tempfile::NamedTempFile::new()?, self.target.join("logs"));
        let log = logs.join(format!("{}-{number}.log", step.name));
        let mut bash = command("nice");
        match lane {
            Lane::Alone => bash.arg("-n0"),
            Lane::Shared(niceness) => {
                fs::create_dir_all(logs)?;
                bash.arg(format!("-n{niceness}")).stdout(File::create(&log)?)
            }
        };
        bash.args(["bash", "-c", &script]).arg(self.target.join("debug/xtask")).arg(times.path());
        let began = Instant::now();
        bash.current_dir(self.root).stdin(Stdio::null());
        let has_passed = bash.status().context("can't start nice and bash")?.success();
        let core = fs::read_to_string(times)?.split_whitespace().flat_map(str::parse::<f64>).sum();
        let printed = if lane == Lane::Alone { Vec::new() } else { fs::read(log)? };
        let printed = String::from_utf8_lossy(&printed);
        if step.parts.is_none() || !has_passed {
            print!("{printed}");
        }
        let failure = (!has_passed).then(|| {
            format!("== {} failed; repeat it with: {line}\n{}", step.name, excerpt(&printed))
        });
        Ok(([began.elapsed().as_secs_f64(), core], failure))
    }
}
