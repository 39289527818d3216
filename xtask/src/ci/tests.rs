use std::fs;

use super::Verdict::{Cached, Failed, Passed, Stale};
use super::steps::step;
use super::*;
use crate::shell::{command, output};

/// Calls a test with a run in a new repository, and with a shell in that.
fn in_repository(test: impl FnOnce(Runner<'_>, &dyn Fn(&str))) {
    let (folder, options) = (tempfile::tempdir().unwrap(), &Options::default());
    let root = folder.path();
    let shell = |line: &str| {
        output(command("sh").args(["-ec", line]).current_dir(root)).unwrap();
    };
    shell("git init -q");
    test(Runner { options, scope: Scope::Change, root, target: root.join(".git") }, &shell);
}

#[test]
fn a_step_runs_unless_it_has_passed_with_the_same_inputs() {
    in_repository(|run, shell| {
        let steps = [step("check", "sh src/check", &[&["src"]])];
        for (change, verdict) in [
            ("mkdir src; echo true > src/check", Passed),
            ("touch other src/check; git add .", Cached),
            ("touch src/new", Passed),
            ("chmod +x src/new", Passed),
            ("rm src/new", Passed),
            ("touch Cargo.lock", Passed),
            ("echo false > src/check", Failed),
            ("", Failed),
            ("echo 'touch src/meanwhile' > src/check", Passed),
            ("", Passed),
            ("", Cached),
        ] {
            shell(change);
            let rows = run.each(&steps, Lane::Shared(0)).unwrap();
            assert_eq!(rows[0].verdict, verdict, "after {change:?}");
            assert_eq!(report(&rows).is_err(), verdict == Failed);
        }
        let changed = [step("check", "false", &[&["src"]])];
        assert_eq!(run.each(&changed, Lane::Alone).unwrap()[0].why, "the command has changed");
    });
}

#[test]
fn more_inputs_repeat_a_step_but_fewer_do_not() {
    const NARROW: Step = step("check", "true", &[&["src"]]);
    const WIDE: Step = step("check", "true", &[&["src", "other"]]);
    in_repository(|run, shell| {
        for (change, step, verdict) in [
            ("touch src other", NARROW, Passed),
            ("", WIDE, Passed),
            ("echo > other", NARROW, Cached),
            ("", WIDE, Passed),
            ("echo > src", NARROW, Passed),
        ] {
            shell(change);
            assert_eq!(resume(&run, &step).0.verdict, verdict, "after {change:?}");
        }
    });
}

/// Runs the scripts `parts/*`, and notes their names.
const LONG: Step =
    step("long", "printf PART >> ran; . parts/PART", &[&["src"]]).in_parts("cd parts; cksum *");

/// Returns the row of a step like [`LONG`], and the parts that have run.
fn resume<'a>(run: &Runner<'_>, step: &'a Step) -> (Row<'a>, String) {
    fs::write(run.root.join("ran"), "").unwrap();
    let row = run.each(std::slice::from_ref(step), Lane::Shared(0)).unwrap().remove(0);
    (row, fs::read_to_string(run.root.join("ran")).unwrap())
}

#[test]
fn a_long_step_repeats_only_the_parts_that_have_not_passed_with_its_inputs() {
    in_repository(|run, shell| {
        shell("mkdir parts; touch src parts/a parts/c; echo 'test -e fixed' > parts/b");
        for (change, verdict, parts) in [
            ("", Failed, "abc"),
            ("", Failed, "b"),
            ("touch fixed", Passed, "b"),
            ("git add .", Cached, ""),
            ("echo true > parts/c; touch parts/d", Passed, "cd"),
            ("echo > src", Passed, "abcd"),
            ("truncate --size=-1 .git/passed/long", Passed, "abcd"),
        ] {
            shell(change);
            let (row, ran) = resume(&run, &LONG);
            assert_eq!((row.verdict, &*ran), (verdict, parts), "after {change:?}");
        }
    });
}

#[test]
fn a_killed_run_keeps_its_finished_parts_and_their_times() {
    in_repository(|run, shell| {
        // The copy is what a kill during the second part would leave behind.
        shell("mkdir parts; touch parts/a parts/c; echo 'cp .git/passed/long copy' > parts/b");
        let (first, _) = resume(&run, &LONG);
        shell("cp copy .git/passed/long");
        let (second, ran) = resume(&run, &LONG);
        assert_eq!((&*ran, &*second.why), ("bc", "1 of 3 parts passed earlier"));
        assert!((second.costs[0][0] - first.costs[0][0]).abs() < 1e-9);
        assert_eq!(resume(&run, &LONG).0.costs.len(), 3);
    });
}

#[test]
fn parallel_parts_run_once_each() {
    in_repository(|run, shell| {
        shell("mkdir parts; cd parts; touch a b c d e");
        let parallel = Step { is_parallel: true, ..LONG };
        let mut ran = resume(&run, &parallel).1.into_bytes();
        ran.sort_unstable();
        assert_eq!(ran, b"abcde");
        assert_eq!(resume(&run, &parallel).0.verdict, Cached);
    });
}

#[test]
fn an_edit_during_a_release_check_fails_it() {
    in_repository(|run, shell| {
        shell("mkdir parts; touch parts/a parts/c; echo 'test -e calm || touch src' > parts/b");
        let (mut row, ran) = resume(&run, &LONG);
        shell("rm src; touch calm");
        run.confirm(&mut row).unwrap();
        assert_eq!((row.verdict, &*ran), (Stale, "ab"));
        assert!(report(&[row]).is_err());

        let (mut row, ran) = resume(&run, &LONG);
        run.confirm(&mut row).unwrap();
        assert_eq!((row.verdict, &*ran), (Passed, "bc"));
        shell("touch src");
        run.confirm(&mut row).unwrap();
        assert_eq!((row.verdict, &*row.why), (Stale, "src has changed"));
    });
}

#[test]
fn a_named_step_resumes_in_a_release_check_and_repeats_in_ci() {
    in_repository(|run, shell| {
        let options = &Options { only: vec!["long".into()], ..Options::default() };
        let mut run = Runner { options, ..run };
        shell("mkdir parts; touch good; echo 'rm good' > parts/a");
        for (scope, verdict) in [
            (Scope::Release, Passed),
            (Scope::Release, Cached),
            (Scope::Change, Failed),
            (Scope::Release, Failed),
        ] {
            run.scope = scope;
            assert_eq!(resume(&run, &LONG).0.verdict, verdict);
        }
    });
}

#[test]
fn a_command_of_xtask_depends_only_on_its_own_and_on_shared_modules() {
    let list = inputs::list(root(), &step("otel", "cargo xtask otel", &[])).unwrap();
    let files = ["otel/mod.rs", "shell.rs", "alerts/mod.rs", "book.rs"];
    assert_eq!(files.map(|file| list.contains(file)), [true, true, false, false]);
    for name in inputs::COMMANDS {
        let mut grep = command("git");
        grep.args(["grep", "-E", &format!(r"crate::(\{{(.* )?)?{name}\b"), "--", "xtask/src"]);
        let imports = grep.arg(format!(":!xtask/src/{name}")).output().unwrap().stdout;
        assert_eq!(String::from_utf8_lossy(&imports), "", "other commands use {name}");
    }
}

#[test]
fn the_report_repeats_the_end_of_a_failed_step() {
    in_repository(|run, _| {
        let steps = [step("good", "echo 1", &[]), step("bad", "seq 99 >&2; false", &[])];
        let rows = run.each(&steps, Lane::Shared(0)).unwrap();
        let end = &rows[1].failures[0];
        assert!(
            end.starts_with("== bad failed; repeat it with: seq 99 >&2; false\n70\n")
                && end.ends_with("99"),
            "{end}"
        );
        assert!(rows[0].failures.is_empty());
    });
}

#[test]
fn the_report_repeats_a_panic_from_before_the_end() {
    let panic = "thread 'sums' panicked at sums.rs:1:1:\nnot equal\nleft: 1\nright: 2\n";
    let excerpt = report::excerpt(&format!("first\n{panic}{}", "ok\n".repeat(99)));
    assert_eq!(excerpt.strip_prefix(panic).map(|end| end.lines().count()), Some(30), "{excerpt}");
}

#[test]
fn a_step_is_skipped_after_one_that_includes_it() {
    const PART: Step = step("part", "true", &[&["all", "part"]]);
    in_repository(|run, shell| {
        let steps = [Step { includes: Some(&PART), ..step("all", "sh all", &[&["all"]]) }, PART];
        for (change, verdicts) in [
            ("touch all part", [Passed, Cached]),
            ("echo > part", [Cached, Passed]),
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
        ("crates/proto/src/law.rs", "features types"),
        ("crates/new/src/lib.rs", "features types"),
        ("crates/core/src/lib.rs", "types worlds guard"),
        ("crates/agent-daemon/page/dom.js", "features test worlds swarm guard downstream"),
        ("crates/sim/src/lib.rs", "features types python clients api e2e swarm downstream"),
    ];
    in_repository(|run, shell| {
        for (file, _) in files {
            shell(&format!("mkdir -p $(dirname {file}); touch {file}"));
        }
        // The step `windows` runs only when its own files change.
        let is_general = |step: &&Step| !step.inputs.is_empty() && step.name != "windows";
        for step in all(Scope::Change).filter(is_general) {
            let list = inputs::list(run.root, step).unwrap();
            for (file, ignoring) in files {
                let has_own_files = steps::LAST.iter().any(|last| last.name == step.name);
                let is_input = !has_own_files && ignoring.split(' ').all(|name| name != step.name);
                assert_eq!(list.contains(file), is_input, "{file} for {}", step.name);
            }
        }
    });
}

#[test]
fn the_paths_among_the_inputs_exist() {
    let inputs = all(Scope::Release).flat_map(|step| step.inputs.concat());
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
