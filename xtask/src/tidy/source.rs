//! Checks for text that no file may contain. The searched words are built with `concat!`, so that
//! this file does not contain them.

use super::finding::Finding;
use super::rust::{code, product_code, test_modules};
use super::tree::{File, Tree};

/// Checks that no test is ignored.
pub(super) fn no_ignored_tests(tree: &Tree) -> Vec<Finding> {
    let ignores = [concat!("#[", "ignore]"), concat!("#[", "ignore ")];
    in_code(tree, &ignores, "run the test, or remove it")
}

/// Checks that no code has placeholders or debugging macros.
pub(super) fn no_placeholders(tree: &Tree) -> Vec<Finding> {
    let macros = [concat!("to", "do!("), concat!("unimple", "mented!("), concat!("d", "bg!(")];
    in_code(tree, &macros, "finish the code, or remove it")
}

/// Checks that debug assertions stand only in the crates for which the workspace's profile enables them.
pub(super) fn debug_assertions_run(tree: &Tree) -> Vec<Finding> {
    let profile = tree.get("Cargo.toml").map_or("", File::text).lines();
    let enabled = profile.filter(|line| line.contains("debug-assertions = true"));
    let packages = enabled.filter_map(|line| line.split(' ').next());
    let folders: Vec<_> =
        packages.map(|name| format!("crates/{}/", name.trim_start_matches("mingle-"))).collect();
    let macros = [concat!("debug_", "assert!("), concat!("debug_", "assert_")];
    let remedy = "it never runs; use a plain assertion, or enable debug-assertions in Cargo.toml";
    let mut findings = in_code(tree, &macros, remedy);
    findings.retain(|finding| !folders.iter().any(|folder| finding.path.starts_with(folder)));
    findings
}

fn in_code(tree: &Tree, words: &[&str], remedy: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in tree.find("", ".rs") {
        for (number, line) in code(file) {
            for word in words.iter().filter(|word| line.contains(**word)) {
                findings.push(Finding::new(&file.path, number, format!("{word} in code"), remedy));
            }
        }
    }
    findings
}

/// Checks that the pure crates do not use `unwrap`, because `expect` gives the
/// reason why it cannot fail.
pub(super) fn no_unwraps(tree: &Tree) -> Vec<Finding> {
    let unwraps =
        pure_code(tree).into_iter().filter(|(_, _, line)| line.contains(concat!(".unw", "rap()")));
    unwraps
        .map(|(file, number, _)| {
            let remedy = "handle the error, or use `expect` with the reason why it cannot happen";
            Finding::new(&file.path, number, "an unwrap", remedy)
        })
        .collect()
}

/// The folders of the pure crates.
const PURE: [&str; 8] = [
    "crates/catalogue/src/",
    "crates/leases/src/",
    "crates/wire/src/",
    "crates/proto/src/",
    "crates/serf-core/src/",
    "crates/messaging/src/",
    "crates/reconcile/src/",
    "crates/rumor/src/",
];

/// Returns the numbered lines of the pure crates outside of tests.
fn pure_code(tree: &Tree) -> Vec<(&File, usize, &str)> {
    code_in(tree, &PURE)
}

/// Returns the numbered lines in these folders outside of tests.
fn code_in<'a>(tree: &'a Tree, folders: &[&'a str]) -> Vec<(&'a File, usize, &'a str)> {
    let mut lines = Vec::new();
    for folder in folders {
        let for_tests: Vec<_> =
            tree.find(folder, ".rs").flat_map(|file| test_modules(file.text())).collect();
        for file in tree.find(folder, ".rs").filter(|file| !is_of(file, folder, &for_tests)) {
            lines.extend(product_code(file).map(|(number, line)| (file, number, line)));
        }
    }
    lines
}

fn is_of(file: &File, folder: &str, modules: &[&str]) -> bool {
    let path = file.path.trim_start_matches(folder).trim_end_matches(".rs");
    path.split('/').any(|part| modules.contains(&part))
}

/// Checks that the pure crates do not use the machine that they run on. Clippy bans the types and
/// calls that tests must not use either. This check is for those that only tests may use.
pub(super) fn pure_crates_touch_nothing(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, number, line) in pure_code(tree) {
        for word in MACHINE.iter().filter(|word| line.contains(**word)) {
            let remedy = "make it an input or an output of the crate";
            let what = format!("{word} in a pure crate");
            findings.push(Finding::new(&file.path, number, what, remedy));
        }
    }
    findings
}

const MACHINE: [&str; 12] = [
    "std::env",
    "std::fs",
    "std::io",
    "std::process",
    "std::thread",
    "ToSocketAddrs",
    "SystemTime",
    "std::time::Instant",
    "thread_local!",
    "async ",
    "print!(",
    "println!(",
];

/// Checks that the library reaches clocks, entropy, threads and files only through its module `host`,
/// so that `mingle-test` can replace them. It replaces the real transports as a whole.
pub(super) fn only_the_host_touches_the_machine(tree: &Tree) -> Vec<Finding> {
    let replaced = ["crates/core/src/host/", "crates/core/src/transport/"];
    let mut findings = Vec::new();
    for (file, number, line) in code_in(tree, &LIBRARY) {
        let imports_instant = line.starts_with("use std::time::") && line.contains("Instant");
        let word = OUTSIDE.into_iter().find(|word| line.contains(word));
        if let Some(word) = word.or(imports_instant.then_some("the Instant of std"))
            && !replaced.iter().any(|folder| file.path.starts_with(folder))
        {
            let remedy = "use mingle::host, or the Instant of tokio";
            findings.push(Finding::new(
                &file.path,
                number,
                format!("{word} bypasses the host"),
                remedy,
            ));
        }
    }
    findings
}

/// Checks that the library takes timers and tasks from its module `host`. tokio's own panic outside a
/// runtime, and its tasks lose the span that names the node.
pub(super) fn timers_and_tasks_work_anywhere(tree: &Tree) -> Vec<Finding> {
    let is_direct = |line: &str| {
        let from = |module: &str, items: &[&str]| {
            line.split_once(module)
                .is_some_and(|(_, it)| items.iter().any(|item| it.contains(item)))
        };
        line.contains("tokio::spawn")
            || from("tokio::time::", &["sleep", "timeout", "interval"])
            || from("tokio::task::", &["JoinSet"])
    };
    let lines = code_in(tree, &LIBRARY).into_iter();
    lines
        .filter(|(file, _, line)| is_direct(line) && !file.path.contains("/host/"))
        .map(|(file, number, _)| {
            Finding::new(
                &file.path,
                number,
                "a timer or task of tokio",
                "use mingle::host::runtime",
            )
        })
        .collect()
}

const LIBRARY: [&str; 4] =
    ["crates/core/src/", "crates/store/src/", "crates/council/src/", "crates/services/src/"];

const OUTSIDE: [&str; 26] = [
    "SystemTime::now",
    "Timestamp::now",
    "Zoned::now",
    "std::time::Instant::now",
    // Only the `elapsed` of a `SystemTime` returns a result.
    ".elapsed().ok",
    ".elapsed().is_ok",
    ".elapsed().unwrap",
    ".elapsed().map",
    ".elapsed()?",
    "getrandom",
    "HashMap",
    "HashSet",
    "spawn_blocking",
    "thread::spawn",
    "thread::Builder",
    "available_parallelism",
    "rustix::",
    "std::fs",
    "fs::",
    ".exists()",
    ".try_exists()",
    ".metadata()",
    ".symlink_metadata()",
    ".read_dir()",
    ".is_file()",
    ".is_dir()",
];

/// Checks that a node's beliefs about members only change in `claims.rs`, and in `leaving.rs` when
/// the node itself leaves.
pub(super) fn beliefs_change_in_one_place(tree: &Tree) -> Vec<Finding> {
    let places = ["crates/proto/src/node/claims.rs", "crates/proto/src/node/leaving.rs"];
    let changes = pure_code(tree).into_iter().filter(|(file, _, line)| {
        line.contains(".set_belief(") && !places.contains(&file.path.as_str())
    });
    changes
        .map(|(file, number, _)| {
            let remedy = format!("do it in {}", places[0]);
            Finding::new(&file.path, number, "this code changes a belief", remedy)
        })
        .collect()
}

/// Checks that there are no tabs and no trailing spaces, and that each file ends with a newline.
pub(super) fn no_stray_whitespace(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    let endings = [".rs", ".md", ".toml"];
    for file in tree.files().filter(|file| endings.iter().any(|end| file.path.ends_with(end))) {
        for (number, line) in file.lines() {
            if line.contains('\t') {
                findings.push(Finding::new(&file.path, number, "a tab", "use spaces"));
            }
            if line.ends_with(char::is_whitespace) {
                findings.push(Finding::new(&file.path, number, "trailing whitespace", "remove it"));
            }
        }
        if !file.text().is_empty() && !file.text().ends_with('\n') {
            let last = file.lines().count();
            findings.push(Finding::new(&file.path, last, "no newline at the end", "add it"));
        }
    }
    findings
}

/// Checks that no file contains a path that exists only on one machine.
pub(super) fn no_machine_paths(tree: &Tree) -> Vec<Finding> {
    let folders = [concat!("/wo", "rk/"), concat!("/ro", "ot/"), concat!("/ho", "me/")];
    let mut findings = Vec::new();
    for file in tree.files() {
        for (number, line) in file.lines() {
            for folder in folders.iter().filter(|folder| starts_in(line, folder)) {
                let what = format!("{folder} exists only on one machine");
                let remedy = "use a path relative to the root of the repository";
                findings.push(Finding::new(&file.path, number, what, remedy));
            }
        }
    }
    findings
}

fn starts_in(line: &str, folder: &str) -> bool {
    let is_part = |c: char| c.is_alphanumeric() || "._-~}".contains(c);
    line.match_indices(folder).any(|(at, _)| !line[..at].ends_with(is_part))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::finding::places;

    #[test]
    fn a_debug_assertion_that_never_runs_is_found() {
        let assertion = concat!("debug_", "assert!(true);");
        let tree = Tree::of(&[
            ("Cargo.toml", "mingle-wire = { debug-assertions = true }\nmingle-sim = {}"),
            ("crates/wire/src/lib.rs", assertion),
            ("crates/sim/src/lib.rs", assertion),
        ]);
        assert_eq!(places(&debug_assertions_run(&tree)), ["crates/sim/src/lib.rs:1"]);
    }

    #[test]
    fn a_way_around_the_host_is_found() {
        let text =
            "use std::time::{Duration, Instant};\nuse tokio::time::Instant;\nfs::read(path);\n";
        let tree =
            Tree::of(&[("crates/store/src/a.rs", text), ("crates/core/src/host/a.rs", text)]);
        let expected = ["crates/store/src/a.rs:1", "crates/store/src/a.rs:3"];
        assert_eq!(places(&only_the_host_touches_the_machine(&tree)), expected);
    }

    #[test]
    fn an_ignored_test_is_found() {
        let reason = concat!("#[", "ignore = \"slow\"]\n");
        let plain = concat!("// #[", "ignore]\n    #[", "ignore]\nfn ignore() {}\n");
        let tree = Tree::of(&[("a.rs", reason), ("b.rs", plain), ("c.md", plain)]);
        assert_eq!(places(&no_ignored_tests(&tree)), ["a.rs:1", "b.rs:2"]);
    }

    #[test]
    fn unfinished_code_is_found() {
        let text = concat!(
            "fn a() {\n    to",
            "do!()\n}\nfn b() { unimple",
            "mented!(\"x\") }\nd",
            "bg!(1);\n"
        );
        let tree = Tree::of(&[("a.rs", text)]);
        assert_eq!(places(&no_placeholders(&tree)), ["a.rs:2", "a.rs:4", "a.rs:5"]);
    }

    #[test]
    fn an_unwrap_outside_of_tests_is_found() {
        let unwrap = concat!("a.unw", "rap();\n");
        let tests = format!("{unwrap}/// {unwrap}#[cfg(test)]\nmod tests {{\n{unwrap}}}\n");
        let tree = Tree::of(&[
            ("crates/wire/src/lib.rs", "#[cfg(test)]\nmod samples;\nmod a;\n"),
            ("crates/wire/src/a.rs", &tests),
            ("crates/wire/src/samples.rs", unwrap),
            ("crates/wire/tests/a.rs", unwrap),
            ("crates/agent/src/a.rs", unwrap),
        ]);
        assert_eq!(places(&no_unwraps(&tree)), ["crates/wire/src/a.rs:1"]);
    }

    #[test]
    fn a_pure_crate_that_touches_the_machine_is_found() {
        let text = "use std::fs;\nfn a() { eprintln!(\"x\") }\n#[cfg(test)]\nmod tests {\nuse std::fs;\n}\n";
        let tree = Tree::of(&[("crates/proto/src/a.rs", text), ("crates/core/src/a.rs", text)]);
        let found = places(&pure_crates_touch_nothing(&tree));
        assert_eq!(found, ["crates/proto/src/a.rs:1", "crates/proto/src/a.rs:2"]);
    }

    #[test]
    fn a_belief_that_changes_elsewhere_is_found() {
        let text = "fn a() {\n    self.members.set_belief(key, belief);\n}\n";
        let [claims, gossip] =
            ["claims", "gossip"].map(|name| format!("crates/proto/src/node/{name}.rs"));
        let tree = Tree::of(&[(&claims, text), (&gossip, text)]);
        assert_eq!(places(&beliefs_change_in_one_place(&tree)), [format!("{gossip}:2")]);
    }

    #[test]
    fn stray_whitespace_is_found() {
        let tree = Tree::of(&[("a.rs", "good\n\tbad\nbad \n"), ("b.md", "bad"), ("c.go", "\t")]);
        assert_eq!(places(&no_stray_whitespace(&tree)), ["a.rs:2", "a.rs:3", "b.md:1"]);
    }

    #[test]
    fn a_path_that_exists_on_one_machine_is_found() {
        let bad = concat!("see /ho", "me/ann/x\n");
        let good = concat!("https://example.org/ro", "ot/x and target/wo", "rk/y\n");
        let tree = Tree::of(&[("a.sh", bad), ("b.md", good)]);
        assert_eq!(places(&no_machine_paths(&tree)), ["a.sh:1"]);
    }
}
