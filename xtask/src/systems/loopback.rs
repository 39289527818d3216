//! Finds code that assumes a loopback address which only Linux has. macOS has only 127.0.0.1.

use std::fs;

use anyhow::{Result, ensure};

use crate::shell::{command, output, root};

/// Git's pathspecs for the files that are checked.
const FILES: [&str; 9] = [
    "crates/*.rs",
    // These modules are compiled only for Linux.
    ":!crates/agent/tests/cli/services",
    ":!crates/agent/tests/docs",
    ":!crates/agent/tests/namespaces",
    // These never bind or dial their addresses.
    ":!crates/agent-base/src/settings/endpoint.rs",
    ":!crates/agent-daemon/src/http/guard.rs",
    ":!crates/core/src/driver/seeds.rs",
    ":!crates/proto",
    ":!crates/reconcile",
];

const GATE: &str = r#"target_os = "linux""#;

/// Fails if such an address appears outside of code for Linux.
pub(super) fn check() -> Result<()> {
    let mut list = command("git");
    list.args(["ls-files", "--cached", "--others", "--exclude-standard", "--"]).args(FILES);
    let mut places = Vec::new();
    for file in output(&mut list)?.lines() {
        // Git still lists a file that has been deleted since the last commit.
        let source = fs::read_to_string(root().join(file)).unwrap_or_default();
        places.extend(ungated(&source).into_iter().map(|line| format!("{file}:{line}")));
    }
    ensure!(
        places.is_empty(),
        "macOS has no loopback address but 127.0.0.1; use that, or gate with cfg({GATE}):\n{}",
        places.join("\n")
    );
    Ok(())
}

/// Returns the numbers of the lines with such an address, unless the line or its item has the gate.
/// It relies on rustfmt, which ends an item at the indentation of its attributes.
fn ungated(source: &str) -> Vec<usize> {
    let (mut numbers, mut gated_at) = (Vec::new(), None);
    let (attribute, condition) = (format!("#[cfg({GATE})]"), format!("cfg!({GATE})"));
    for (number, line) in (1..).zip(source.lines()) {
        let code = line.trim_start();
        let indentation = line.len() - code.len();
        if code.starts_with("//") {
            continue;
        }
        match gated_at {
            Some(at) if at == indentation && code.ends_with(['}', ';', ',']) => gated_at = None,
            Some(_) => {}
            None if code == attribute => gated_at = Some(indentation),
            None if has_other_loopback(code) && !code.contains(&condition) => numbers.push(number),
            None => {}
        }
    }
    numbers
}

/// Recognises `127.0.0.2`, `[127, 0, 0, 2]`, and both forms with a variable instead of a number.
fn has_other_loopback(code: &str) -> bool {
    let is_part = |it: char| it.is_alphanumeric() || "._{}/".contains(it);
    let dotted = code.replace("//", " ").replace(", ", ".");
    dotted.match_indices("127.").any(|(start, _)| {
        let rest = &dotted[start..];
        let word = rest.split(|it| !is_part(it)).next().unwrap_or(rest);
        let (address, suffix) = word.split_once('/').unwrap_or((word, ""));
        let is_network = suffix.parse::<u8>().is_ok();
        let is_portable =
            address.strip_prefix("127.0.0.1").is_some_and(|it| !it.starts_with(char::is_numeric));
        address.split('.').count() >= 4 && !is_network && !is_portable
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_loopback_addresses_are_found_in_every_form() {
        for code in ["\"127.0.0.10:0\"", "http://127.0.1.1/v1", "[127, 0, net, n]", "127.0.0.{n}"] {
            assert!(has_other_loopback(code), "{code}");
        }
        for code in ["127.0.0.1:80", "127.0.0.1{path}", "(127, 0, 0, 1)", "127.0.0.0/8", "[127, 8]"]
        {
            assert!(!has_other_loopback(code), "{code}");
        }
    }

    #[test]
    fn a_gate_ends_with_its_item() {
        let source = r#"#[cfg(target_os = "linux")]
#[test]
fn gated() {
    first();
    bind("127.0.0.2");
}

fn portable() {
    let ip = if cfg!(target_os = "linux") { "127.0.0.2" } else { "127.0.0.1" };
    bind("127.0.0.2");
}"#;
        assert_eq!(ungated(source), [10]);
    }
}
