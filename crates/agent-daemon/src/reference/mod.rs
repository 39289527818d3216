//! Generates the pages of `docs/reference` from the program, and checks that they are current.
//!
//! After a change of a setting, a metric or a route, write them again with
//! `WRITE_REFERENCE=1 cargo test -p mingle-agent-daemon reference`.

mod http;
mod metrics;
mod settings;

use std::fs;
use std::path::Path;

const NOTE: &str = "<!-- Generated. Change the source and run `WRITE_REFERENCE=1 cargo test -p mingle-agent-daemon reference`. -->\n\n";

/// Compares a page with the file, or writes it.
fn check(name: &str, text: &str) {
    let (title, rest) = text.split_once("\n\n").expect("a page begins with its title");
    let text = format!("{title}\n\n{NOTE}{}\n", rest.trim_end());
    check_file(&format!("docs/reference/{name}"), &text);
}

/// Compares a text with a file of the repository, or writes it.
fn check_file(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(name);
    if std::env::var_os("WRITE_REFERENCE").is_some() {
        fs::create_dir_all(path.parent().expect("it is in a folder"))
            .expect("the folder is writable");
        return fs::write(&path, text).expect("the page is writable");
    }
    let current = fs::read_to_string(&path).unwrap_or_default();
    let line = current.lines().zip(text.lines()).position(|(old, new)| old != new);
    let line = line.unwrap_or_else(|| current.lines().count().min(text.lines().count())) + 1;
    assert!(
        current == text,
        "{name} is out of date from line {line} on; write it again with \
         `WRITE_REFERENCE=1 cargo test -p mingle-agent-daemon reference`"
    );
}

/// Escapes text for a cell of a table.
fn cell(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

/// Escapes text outside of tables, in which nothing may look like an HTML tag.
fn prose(text: &str) -> String {
    text.trim().replace('<', "&lt;")
}
