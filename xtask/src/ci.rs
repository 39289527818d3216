//! `cargo xtask ci`: runs the checks in order and stops at the first failure.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use clap::Args;

use crate::meanwhile::Meanwhile;
use crate::shell::{cargo, run as shell, target_folder, turn_of_commit};
use crate::{
    bench, chaos, council, deny, downstream, e2e, features, interop, mutate, separate, soak, tidy,
    tools,
};

/// Options of `cargo xtask ci`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Skip these steps.
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    skip: Vec<String>,
    /// Run only this step.
    #[arg(long, value_name = "STEP", conflicts_with = "skip")]
    only: Option<String>,
    /// For slow machines: run only one of five long steps, which the commit chooses. The report names
    /// the others.
    #[arg(long, conflicts_with = "only")]
    brief: bool,
    /// List the steps without running them.
    #[arg(long)]
    list: bool,
}

struct Step {
    name: &'static str,
    /// The command that runs only this step.
    command: &'static str,
    work: fn() -> Result<()>,
}

const STEPS: [Step; 20] = [
    Step {
        name: "fmt",
        command: "cargo fmt --all --check",
        work: || shell(&mut cargo(["fmt", "--all", "--check"])),
    },
    Step {
        name: "clippy",
        command: "cargo clippy --workspace --all-targets --all-features --test docs --test namespaces --test proxies -- -D warnings",
        work: || {
            let mut clippy = cargo(["clippy", "--workspace", "--all-targets", "--all-features"]);
            shell(clippy.args(SYSTEM_TESTS).args(["--", "-D", "warnings"]))
        },
    },
    Step {
        name: "features",
        command: "cargo xtask features",
        work: || features::check(&features::Options::default()),
    },
    Step {
        name: "test",
        command: "MINGLE_TESTS=full cargo test --workspace",
        work: || shell(cargo(["test", "--workspace"]).env("MINGLE_TESTS", "full")),
    },
    Step {
        name: "system",
        command: "cargo test --workspace --test docs --test namespaces --test proxies",
        work: || {
            tools::install(&FOR_SYSTEM_TESTS);
            shell(cargo(["test", "--workspace"]).args(SYSTEM_TESTS))
        },
    },
    Step {
        name: "doc",
        command: "RUSTDOCFLAGS=\"-D warnings\" cargo doc --workspace --no-deps",
        work: || {
            let mut doc = cargo(["doc", "--workspace", "--no-deps"]);
            shell(doc.env("RUSTDOCFLAGS", "-D warnings"))
        },
    },
    Step { name: "tidy", command: "cargo xtask tidy", work: tidy::check },
    Step { name: "types", command: "cargo xtask types", work: crate::types::check },
    Step { name: "python", command: "cargo xtask python", work: crate::python::check },
    Step { name: "mutate", command: "cargo xtask mutate --some 1", work: mutate::run_some },
    Step {
        name: "interop",
        command: "cargo xtask interop",
        work: || interop::run(&interop::Options::default()),
    },
    Step { name: "chaos", command: "cargo xtask chaos", work: chaos::run_short },
    Step { name: "clients", command: "cargo xtask clients", work: crate::clients::run },
    Step { name: "council", command: "cargo xtask council", work: council::run_short },
    Step { name: "soak", command: "cargo xtask soak --count", work: soak::run_short },
    Step { name: "e2e", command: "cargo xtask e2e", work: || e2e::run(&e2e::Options::default()) },
    Step { name: "guard", command: "cargo xtask bench guard", work: bench::guard::check },
    Step { name: "downstream", command: "cargo xtask downstream", work: downstream::run },
    Step { name: "separate", command: "cargo xtask separate", work: separate::lint },
    Step { name: "deny", command: "cargo xtask deny", work: deny::run },
];

/// The steps that run beside the others, which often wait. They measure no time.
const MEANWHILE: [&str; 7] =
    ["clippy", "features", "doc", "guard", "downstream", "separate", "deny"];

/// The steps that take turns with `--brief`.
const IN_TURN: [&str; 5] = ["features", "mutate", "soak", "guard", "downstream"];

/// Selects the tests that need more than Rust and a C compiler, which `cargo test` leaves out.
const SYSTEM_TESTS: [&str; 3] = ["--test=docs", "--test=namespaces", "--test=proxies"];

/// The programs that those tests use, and the Debian packages that contain them.
const FOR_SYSTEM_TESTS: [(&str, &str); 9] = [
    ("faketime", "faketime"),
    ("dig", "bind9-dnsutils"),
    ("ip", "iproute2"),
    ("unshare", "util-linux"),
    ("curl", "curl"),
    ("openssl", "openssl"),
    ("pkill", "procps"),
    ("nginx", "nginx"),
    ("haproxy", "haproxy"),
];

/// Runs the selected steps.
///
/// # Errors
///
/// Returns the error of the first step that fails, with the command that repeats the step.
pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(name) = &options.only {
        return (named(&STEPS, name)?.work)();
    }
    let (mut steps, mut left_out) = (wanted(&STEPS, &options.skip)?, Vec::new());
    if options.brief {
        // The low bits choose the mutation.
        (steps, left_out) = brief(steps, turn_of_commit()? >> 32);
    }
    if options.list {
        for step in steps {
            println!("{:10} {}", step.name, step.command);
        }
        return Ok(());
    }
    let (beside, steps): (Vec<_>, Vec<_>) =
        steps.into_iter().partition(|step| MEANWHILE.contains(&step.name));
    // apt refuses to run twice at once.
    tools::install(&[&[bench::guard::VALGRIND][..], &separate::PROTOC].concat());
    let meanwhile = Meanwhile::start(beside.iter().map(|step| alone(step)).collect());
    let mut report = Report::default();
    let result = perform(&steps, &beside, &meanwhile, &mut report);
    for step in left_out {
        report.lines.push(format!("{:10} left out; run it with: {}", step.name, step.command));
    }
    println!("{}", report.text(steps.len() + beside.len()));
    result
}

fn named<'a>(steps: &'a [Step], name: &str) -> Result<&'a Step> {
    let step = steps.iter().find(|step| step.name == name);
    step.ok_or_else(|| anyhow!("there is no step {name:?}; `cargo xtask ci --list` shows them"))
}

fn wanted<'a>(steps: &'a [Step], skip: &[String]) -> Result<Vec<&'a Step>> {
    skip.iter().try_for_each(|name| named(steps, name).map(drop))?;
    Ok(steps.iter().filter(|step| !skip.iter().any(|name| name == step.name)).collect())
}

/// Returns the steps to run in this turn, and those that are left out.
fn brief(steps: Vec<&Step>, turn: u64) -> (Vec<&Step>, Vec<&Step>) {
    let chosen =
        IN_TURN[usize::try_from(turn % IN_TURN.len() as u64).expect("it is below a length")];
    steps.into_iter().partition(|step| step.name == chosen || !IN_TURN.contains(&step.name))
}

/// Returns the command that runs a step at the lowest priority. It has a target folder of its own,
/// because Cargo locks that during a build.
fn alone(step: &Step) -> Command {
    let mut command = Command::new("nice");
    command.arg("-n19").arg(target_folder().join("debug/xtask")).args(["ci", "--only", step.name]);
    command.env("CARGO_TARGET_DIR", target_folder().join("meanwhile"));
    command
}

/// Runs `steps`, and collects the results of those that run `beside` them.
fn perform(
    steps: &[&Step],
    beside: &[&Step],
    meanwhile: &Meanwhile,
    report: &mut Report,
) -> Result<()> {
    let mut beside = beside.iter().peekable();
    for step in steps {
        report.run(step, || {
            let began = Instant::now();
            ((step.work)(), began.elapsed())
        })?;
        while let Some((step, ended)) = beside.peek().copied().zip(meanwhile.ended()) {
            beside.next();
            report.run(step, || ended.print())?;
        }
    }
    beside.try_for_each(|step| report.run(step, || meanwhile.wait().print()))
}

#[derive(Default)]
struct Report {
    lines: Vec<String>,
    passed: usize,
    failed: usize,
}

impl Report {
    fn run(&mut self, step: &Step, work: impl FnOnce() -> (Result<()>, Duration)) -> Result<()> {
        println!("== {}: {}", step.name, step.command);
        let (result, took) = work();
        self.note(step.name, took, result.is_ok());
        result.map_err(|error| {
            anyhow!("{error:#}\n{} failed; repeat it with: {}", step.name, step.command)
        })
    }

    fn note(&mut self, name: &str, took: Duration, passed: bool) {
        let verdict = if passed { "passed" } else { "FAILED" };
        let line = format!("{name:10} {verdict} after {:.1} s", took.as_secs_f64());
        println!("== {line}");
        self.lines.push(line);
        if passed { self.passed += 1 } else { self.failed += 1 }
    }

    /// Returns the results of all steps, and the totals in the last line.
    fn text(&self, wanted: usize) -> String {
        let mut text = format!("\n{}\n", self.lines.join("\n"));
        let left = wanted - self.passed - self.failed;
        if left > 0 {
            text += &format!("{left} not run\n");
        }
        text + &format!("{} passed, {} failed", self.passed, self.failed)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    fn names(steps: &[&Step]) -> Vec<&'static str> {
        steps.iter().map(|step| step.name).collect()
    }

    #[test]
    fn skipped_steps_are_left_out() {
        let all = names(&wanted(&STEPS, &[]).unwrap());
        let left = names(&wanted(&STEPS, &["interop".to_owned(), "deny".to_owned()]).unwrap());
        assert_eq!(left.len(), all.len() - 2);
        assert!(left.iter().all(|name| all.contains(name) && !["interop", "deny"].contains(name)));
    }

    #[test]
    fn successive_brief_runs_cover_all_steps() {
        let mut missing = Vec::from_iter(STEPS.iter().map(|step| step.name));
        for turn in 7..12 {
            let (steps, left_out) = brief(STEPS.iter().collect(), turn);
            assert_eq!((steps.len(), left_out.len()), (STEPS.len() - 4, 4));
            missing.retain(|name| !names(&steps).contains(name));
        }
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn a_step_that_does_not_exist_cannot_be_skipped() {
        let error = wanted(&STEPS, &["tests".to_owned()]).err().unwrap().to_string();
        assert!(error.contains("\"tests\""), "{error}");
    }

    #[test]
    fn the_first_failure_ends_the_run_and_names_the_command_that_repeats_it() {
        let good = Step { name: "good", command: "true", work: || Ok(()) };
        let bad = Step { name: "bad", command: "false --again", work: || bail!("broken") };
        let unreached = Step { name: "late", command: "late", work: || panic!("must not run") };
        let (meanwhile, report) = (Meanwhile::start(Vec::new()), &mut Report::default());
        let error = perform(&[&good, &bad, &unreached], &[], &meanwhile, report).unwrap_err();
        assert_eq!(error.to_string(), "broken\nbad failed; repeat it with: false --again");
    }

    #[cfg(unix)]
    #[test]
    fn a_step_that_runs_beside_the_others_can_fail_the_run() {
        let step = |name| Step { name, command: name, work: || Ok(()) };
        let meanwhile = Meanwhile::start(["true", "false"].map(Command::new).into());
        let (beside, report) = ([&step("good"), &step("bad")], &mut Report::default());
        let error = perform(&[&step("first")], &beside, &meanwhile, report).unwrap_err();
        assert!(error.to_string().ends_with("bad failed; repeat it with: bad"), "{error}");
        assert_eq!((report.passed, report.failed), (2, 1));
    }

    #[test]
    fn the_report_ends_with_the_totals() {
        let mut report = Report::default();
        report.note("one", Duration::from_secs(1), true);
        report.note("two", Duration::from_secs(2), false);
        let text = report.text(5);
        assert!(text.ends_with("\n3 not run\n1 passed, 1 failed"), "{text}");
    }
}
