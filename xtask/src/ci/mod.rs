//! `cargo xtask ci` and `cargo xtask release-check`: run the steps, and report what each has cost.

mod inputs;
mod steps;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use crate::shell::{command, root, target_folder};
use crate::tools;
use steps::{FIRST, LANES, RELEASE, Step};

/// Options of `cargo xtask ci` and `cargo xtask release-check`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Skip these steps.
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    skip: Vec<String>,
    /// Run only these steps, even if their inputs have not changed.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', conflicts_with = "skip")]
    only: Vec<String>,
    /// List the steps, and why each would run.
    #[arg(long)]
    list: bool,
}

/// The extent of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Only the steps run whose inputs have changed since they passed.
    Change,
    Release,
}

/// Runs the selected steps.
///
/// # Errors
///
/// Fails if a step fails.
pub(crate) fn run(options: &Options, scope: Scope) -> Result<()> {
    let last = if scope == Scope::Release { RELEASE } else { &[] };
    let all = || FIRST.iter().chain(in_lanes()).chain(last);
    for name in options.skip.iter().chain(&options.only) {
        ensure!(
            all().any(|step| step.name == name),
            "there is no step {name:?}; --list shows them"
        );
    }
    let run = Run { options, scope, root: root(), passed: target_folder().join("passed") };
    if options.list {
        for step in all() {
            let (Plan::Run(why) | Plan::Skip(why)) = run.plan(step);
            println!("{:12} {}\n{:12} ({why})", step.name, step.command, "");
        }
        return Ok(());
    }
    tools::install(steps::TOOLS);
    let mut rows = run.each(FIRST, Lane::Alone)?;
    if rows.iter().all(|row| row.verdict != Verdict::Failed) {
        let lane =
            |niceness| if options.only.len() == 1 { Lane::Alone } else { Lane::Shared(niceness) };
        let lanes = thread::scope(|scope| {
            let run = &run;
            let lanes = LANES.map(|(nice, steps)| scope.spawn(move || run.each(steps, lane(nice))));
            lanes.map(|lane| lane.join().expect("it does not panic"))
        });
        for lane in lanes {
            rows.extend(lane?);
        }
        rows.extend(run.each(last, Lane::Alone)?);
    }
    report(&rows)
}

fn in_lanes() -> impl Iterator<Item = &'static Step> {
    LANES.into_iter().flat_map(|(_, steps)| steps)
}

fn report(rows: &[Row]) -> Result<()> {
    // The output of a long run is often cut, or too long to search.
    rows.iter().filter_map(|row| row.failure.as_ref()).for_each(|end| println!("\n{end}"));
    println!("\nstep         result  seconds  core s  why");
    rows.iter().for_each(|row| println!("{}", row.text));
    let count = |verdict| rows.iter().filter(|row| row.verdict == verdict).count();
    let [passed, failed, skipped] = [Verdict::Passed, Verdict::Failed, Verdict::Skipped].map(count);
    println!("{passed} passed, {failed} failed, {skipped} skipped");
    ensure!(failed == 0, "a step has failed; the report has the command that repeats it");
    Ok(())
}

struct Run<'a> {
    options: &'a Options,
    scope: Scope,
    root: &'a Path,
    /// The folder with a file for each step, which lists the inputs with which it has passed.
    passed: PathBuf,
}

/// Whether a step runs, and why.
enum Plan {
    Run(String),
    Skip(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Lane {
    Alone,
    /// The step has this niceness, and its output appears at its end.
    Shared(u8),
}

struct Row {
    verdict: Verdict,
    text: String,
    /// The end of the output, if the step has failed beside others.
    failure: Option<String>,
}

/// The number of lines of a failed step that the report repeats.
const REPEATED_LINES: usize = 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Passed,
    Failed,
    Skipped,
}

impl Run<'_> {
    fn plan(&self, step: &Step) -> Plan {
        let Options { skip, only, .. } = self.options;
        let is_in = |names: &[String]| names.iter().any(|name| name == step.name);
        if is_in(skip) || !(only.is_empty() || is_in(only)) {
            return Plan::Skip("left out on the command line".into());
        }
        if is_in(only) || self.scope == Scope::Release {
            return Plan::Run("requested".into());
        }
        if step.inputs.is_empty() {
            return Plan::Run("it always runs".into());
        }
        let before = fs::read_to_string(self.passed.join(step.name));
        let (Ok(before), Ok(now)) = (before, inputs::list(self.root, step)) else {
            return Plan::Run("it is not known to have passed here".into());
        };
        let same = format!("it has passed with the same {} inputs", now.lines().count());
        inputs::change(&before, &now).map_or(Plan::Skip(same), Plan::Run)
    }

    fn each(&self, steps: &[Step], lane: Lane) -> Result<Vec<Row>> {
        let row = |step| match self.plan(step) {
            Plan::Run(why) => self.perform(step, lane, why),
            Plan::Skip(why) => {
                let text = format!("{:12} {:24} {why}", step.name, "skipped");
                Ok(Row { verdict: Verdict::Skipped, text, failure: None })
            }
        };
        steps.iter().map(row).collect()
    }

    fn perform(&self, step: &Step, lane: Lane, why: String) -> Result<Row> {
        println!("== {}: {}", step.name, step.command);
        fs::create_dir_all(&self.passed)?;
        let (list, mut records) = (|step| inputs::list(self.root, step).ok(), Vec::new());
        for step in [step].into_iter().chain(step.includes) {
            let record = self.passed.join(step.name);
            if record.exists() {
                fs::remove_file(&record)?;
            }
            records.push((record, step, list(step)));
        }
        let began = Instant::now();
        let (verdict, core, output) = self.execute(step.command, lane)?;
        let (result, why) = if verdict == Verdict::Passed {
            for (record, step, before) in records {
                // After an edit during the step, it is unknown which version has passed.
                if let Some(inputs) = list(step).filter(|now| Some(now) == before.as_ref()) {
                    fs::write(record, inputs)?;
                }
            }
            ("passed", why)
        } else {
            ("FAILED", format!("{why}; repeat it with: {}", step.command))
        };
        let seconds = began.elapsed().as_secs();
        let text = format!("{:12} {result}  {seconds:7} {core:7.0}  {why}", step.name);
        println!("== {text}");
        let failure = (verdict == Verdict::Failed && !output.is_empty()).then(|| {
            let lines = Vec::from_iter(output.lines().filter(|line| !line.is_empty()));
            let end = lines[lines.len().saturating_sub(REPEATED_LINES)..].join("\n");
            format!("== the end of {}:\n{end}", step.name)
        });
        Ok(Row { verdict, text, failure })
    }

    /// Returns the verdict of a command, the core seconds of its processes, and the output that it
    /// has held back.
    fn execute(&self, line: &str, lane: Lane) -> Result<(Verdict, f64, String)> {
        let times = tempfile::NamedTempFile::new()?;
        // `cargo xtask` would wait for the build of another lane.
        let line = line.replace("cargo xtask", "\"$0\"");
        let script = format!("TIMEFORMAT='%0U %0S'; {{ time {{ {line}; }} 2>&1; }} 2> \"$1\"");
        let (niceness, output) = match lane {
            Lane::Alone => (0, Stdio::inherit()),
            Lane::Shared(niceness) => (niceness, Stdio::piped()),
        };
        let mut bash = command("nice");
        bash.args([&format!("-n{niceness}"), "bash", "-c", &script])
            .current_dir(self.root)
            .stdout(output);
        bash.arg(target_folder().join("debug/xtask")).arg(times.path());
        let ended = bash.output().context("can't start nice and bash")?;
        let output = String::from_utf8_lossy(&ended.stdout).into_owned();
        print!("{output}");
        let core = fs::read_to_string(times)?.split_whitespace().flat_map(str::parse::<f64>).sum();
        Ok((if ended.status.success() { Verdict::Passed } else { Verdict::Failed }, core, output))
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Failed, Passed, Skipped};
    use super::steps::step;
    use super::*;
    use crate::shell::output;

    /// Calls a test with a run in a new repository, and with a shell in that.
    fn in_repository(test: impl FnOnce(Run<'_>, &dyn Fn(&str))) {
        let (folder, options) = (tempfile::tempdir().unwrap(), &Options::default());
        let root = folder.path();
        let shell = |line: &str| {
            output(command("sh").args(["-ec", line]).current_dir(root)).unwrap();
        };
        shell("git init -q");
        test(Run { options, scope: Scope::Change, root, passed: root.join(".git/passed") }, &shell);
    }

    #[test]
    fn a_step_runs_unless_it_has_passed_with_the_same_inputs() {
        in_repository(|mut run, shell| {
            let steps = [step("check", "sh src/check", &[&["src"]])];
            for (change, verdict) in [
                ("mkdir src; echo true > src/check", Passed),
                ("touch other src/check; git add .", Skipped),
                ("touch src/new", Passed),
                ("chmod +x src/new", Passed),
                ("rm src/new", Passed),
                ("touch Cargo.lock", Passed),
                ("echo false > src/check", Failed),
                ("", Failed),
                ("echo 'touch src/meanwhile' > src/check", Passed),
                ("", Passed),
                ("", Skipped),
            ] {
                shell(change);
                let rows = run.each(&steps, Lane::Shared(0)).unwrap();
                assert_eq!(rows[0].verdict, verdict, "after {change:?}");
                assert_eq!(report(&rows).is_err(), verdict == Failed);
            }
            run.scope = Scope::Release;
            assert_eq!(run.each(&steps, Lane::Alone).unwrap()[0].verdict, Passed);
        });
    }

    #[test]
    fn the_report_repeats_the_end_of_a_failed_step() {
        in_repository(|run, _| {
            let steps = [step("good", "echo 1", &[]), step("bad", "seq 99 >&2; false", &[])];
            let rows = run.each(&steps, Lane::Shared(0)).unwrap();
            let end = rows[1].failure.as_ref().unwrap();
            assert!(end.starts_with("== the end of bad:\n70\n") && end.ends_with("99"), "{end}");
            assert_eq!(rows[0].failure, None);
        });
    }

    #[test]
    fn a_step_is_skipped_after_one_that_includes_it() {
        const PART: Step = step("part", "true", &[&["all", "part"]]);
        in_repository(|run, shell| {
            let steps =
                [Step { includes: Some(&PART), ..step("all", "sh all", &[&["all"]]) }, PART];
            for (change, verdicts) in [
                ("touch all part", [Passed, Skipped]),
                ("echo > part", [Skipped, Passed]),
                ("echo false > all", [Failed, Passed]),
            ] {
                shell(change);
                let rows = run.each(&steps, Lane::Alone).unwrap();
                assert_eq!([rows[0].verdict, rows[1].verdict], verdicts, "after {change:?}");
            }
        });
    }

    #[test]
    fn only_the_steps_that_a_file_cannot_break_ignore_it() {
        let files = [
            ("crates/proto/src/law.rs", "types"),
            ("crates/new/src/lib.rs", "types"),
            ("crates/mingle/src/lib.rs", "types worlds guard"),
            ("crates/agent/page/dom.js", "test worlds swarm guard downstream"),
            ("crates/sim/src/lib.rs", "types python clients api e2e swarm downstream"),
        ];
        in_repository(|run, shell| {
            for (file, _) in files {
                shell(&format!("mkdir -p $(dirname {file}); touch {file}"));
            }
            for step in in_lanes().filter(|step| !step.inputs.is_empty()) {
                let list = inputs::list(run.root, step).unwrap();
                for (file, ignoring) in files {
                    let is_input = ignoring.split(' ').all(|name| name != step.name);
                    assert_eq!(list.contains(file), is_input, "{file} for {}", step.name);
                }
            }
        });
    }

    #[test]
    fn the_paths_among_the_inputs_exist() {
        let inputs = in_lanes().flat_map(|step| step.inputs.concat());
        for path in inputs.filter(|input| !input.contains('*')) {
            assert!(root().join(path.trim_start_matches(":!")).exists(), "{path}");
        }
    }

    #[test]
    fn a_step_that_does_not_exist_cannot_be_skipped() {
        let options = Options { skip: vec!["tests".into()], list: true, ..Options::default() };
        let error = run(&options, Scope::Change).unwrap_err().to_string();
        assert!(error.contains("\"tests\""), "{error}");
    }
}
