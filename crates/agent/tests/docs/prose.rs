//! Checks the commands in running text and the blocks of Rust.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use crate::page::{pages, root};

/// Checks the command and the flags of each code span that begins with `mingle`.
#[test]
fn commands_and_flags_in_running_text_exist() {
    let mut helps = BTreeMap::new();
    let mut wrong = Vec::new();
    let mut count = 0;
    for page in pages() {
        for (line, span) in page.spans() {
            let Some(rest) = span.strip_prefix("mingle ") else { continue };
            count += 1;
            let rest = rest.replace("\\|", "|");
            let mut words =
                rest.split([' ', '|', '[', ']', ',', '=']).filter(|word| !word.is_empty());
            let command = words.next().unwrap_or_default().to_owned();
            let second = words.clone().next().filter(|word| !word.starts_with('-'));
            let nested = second.map(|word| format!("{command} {word}"));
            let mut help_of =
                |line| helps.entry(line).or_insert_with_key(|line: &String| help(line)).clone();
            let of_nested = nested.and_then(&mut help_of).unwrap_or_default();
            let Some(help) = help_of(command.clone()) else {
                wrong.push(format!("{}:{line}: `{span}`: no command {command}", page.path));
                continue;
            };
            for flag in words.filter(|word| word.starts_with("--")) {
                if !help.contains(flag) && !of_nested.contains(flag) {
                    wrong.push(format!("{}:{line}: `{span}`: no flag {flag}", page.path));
                }
            }
        }
    }
    assert!(count > 50, "found only {count} commands in running text");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Returns the help of a command, or `None` if the command does not exist.
fn help(command: &str) -> Option<String> {
    let arguments =
        (!command.starts_with('-')).then_some("help").into_iter().chain(command.split(' '));
    let output = Command::new(env!("CARGO_BIN_EXE_mingle")).args(arguments).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    output.status.success().then_some(text)
}

/// Checks that each block of Rust is copied from an example or from the first page of the library's
/// documentation. Other tests run both.
#[test]
fn rust_blocks_are_copied_from_tested_code() {
    let examples = fs::read_dir(root().join("crates"))
        .unwrap()
        .flat_map(|package| fs::read_dir(package.unwrap().path().join("examples")))
        .flatten();
    let files = examples.map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    let mut sources: Vec<_> = files.map(|path| fs::read_to_string(path).unwrap()).collect();
    let library = fs::read_to_string(root().join("crates/mingle/src/lib.rs")).unwrap();
    let first_page = library.lines().filter_map(|line| line.strip_prefix("//!"));
    sources.push(first_page.collect::<Vec<_>>().join("\n"));
    for file in ["crates/test/tests/world/fence.rs", "crates/services/tests/downstream/tonic.rs"] {
        sources.push(fs::read_to_string(root().join(file)).unwrap());
    }
    let sources: Vec<_> = sources.iter().map(|source| without_indents(source)).collect();
    for page in pages() {
        for block in page.blocks().unwrap_or_else(|error| panic!("{error}")) {
            let text = without_indents(&block.text);
            let tested =
                block.language != "rust" || sources.iter().any(|source| source.contains(&text));
            assert!(tested, "{}:{}: not in any example:\n{}", page.path, block.line, block.text);
        }
    }
}

fn without_indents(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}
