//! `cargo xtask notices`: collects the licences of all third-party code that is
//! linked into the agent.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use serde_json::Value;

use crate::shell::{output, root, run as shell, target_folder};
use crate::tools;

/// Options of `cargo xtask notices`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The folder to write the files to.
    folder: PathBuf,
}

/// The files that [`write()`] creates.
pub(crate) const FILES: [&str; 2] = ["THIRD-PARTY.gz", "rust-library.html.gz"];

/// Writes the notices to the chosen folder.
///
/// # Errors
///
/// Fails like [`write()`].
pub(crate) fn run(options: &Options) -> Result<()> {
    write(&options.folder)
}

/// Writes the notices to a folder. One file has the licences of all crates and of musl, which
/// static binaries contain. The other is the toolchain's own file about Rust's standard library.
///
/// # Errors
///
/// Fails if a crate has no licence text, if `deploy/notices/about.toml` does not accept its
/// licence, or if cargo-about cannot be installed.
pub(crate) fn write(folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    let musl = fs::read_to_string(root().join("deploy/notices/musl.txt"))?;
    let crates = of_crates(&found()?)?;
    let files = FILES.map(|file| folder.join(file.trim_end_matches(".gz")));
    fs::write(&files[0], format!("{HEAD}\n{crates}{RULE}\nmusl, in static binaries\n\n{musl}"))?;
    let toolchain = output(Command::new("rustc").args(["--print", "sysroot"]))?;
    let library = Path::new(toolchain.trim()).join("share/doc/rust/COPYRIGHT-library.html");
    fs::copy(&library, &files[1]).with_context(|| format!("no {}", library.display()))?;
    shell(Command::new("gzip").args(["--best", "--no-name", "--force"]).args(files))
}

const HEAD: &str = "\
The program mingle contains third-party software. This file lists each component with the licence under which it is used.
The file rust-library.html in the same folder has the licences of Rust's standard library.
";

const RULE: &str =
    "--------------------------------------------------------------------------------";

/// Returns the licences of all crates, as cargo-about finds them.
fn found() -> Result<Value> {
    let tools = target_folder().join("tools");
    // Without this optimisation, comparing the licence texts would take minutes.
    let options = ["--features", "cli", "--config", "profile.dev.package.spdx.opt-level=3"];
    let about = tools::crate_installed(&tools, "cargo-about", "0.9.3", &options)?;
    let mut about = Command::new(about);
    about.args(["generate", "--locked", "--fail", "--format", "json", "--config"]);
    about.arg(root().join("deploy/notices/about.toml")).arg("--manifest-path");
    about.arg(root().join("crates/agent/Cargo.toml"));
    let found = about.output().context("can't start cargo-about")?;
    // cargo-about only warns if a text has another checksum than `about.toml` specifies, and then
    // leaves it out. Treat warnings as errors.
    let said = String::from_utf8_lossy(&found.stderr);
    ensure!(found.status.success() && said.is_empty(), "cargo-about, {}:\n{said}", found.status);
    Ok(serde_json::from_slice(&found.stdout)?)
}

/// Returns each licence text below the names of the crates that use it.
fn of_crates(found: &Value) -> Result<String> {
    let (mut text, mut listed, mut missing) = (String::new(), BTreeSet::new(), BTreeSet::new());
    for licence in items(&found["licenses"]) {
        let packages = || items(&licence["used_by"]).map(|user| &user["crate"]);
        let names: Vec<_> = packages().filter_map(foreign).collect();
        if names.is_empty() {
            continue;
        }
        let (mut name, mut words) = (string(&licence["name"]), string(&licence["text"]));
        // Without a file from the crate the text is a template, which names no copyright holder. Only
        // Apache's licence needs none.
        if !licence["source_path"].is_string() {
            let offers_apache = |it: &&Value| {
                // Old crates, such as winapi's, separate the choices with a slash.
                let choices = string(&it["license"]).replace('/', " OR ");
                choices.split(" OR ").any(|id| id == "Apache-2.0")
            };
            missing.extend(packages().filter(|it| !offers_apache(it)).filter_map(foreign));
            (name, words) = ("Apache License 2.0", include_str!("../../LICENSE-APACHE"));
        }
        writeln!(text, "{RULE}\n{}\n\n{name}\n\n{}\n", names.join(", "), words.trim_end())?;
        listed.extend(names);
    }
    for package in items(&found["crates"]).map(|one| &one["package"]) {
        missing.extend(foreign(package).filter(|name| !listed.contains(name)));
        if let Some(notice) = foreign(package).and(notice(package)) {
            writeln!(text, "{RULE}\n{}\n\n{}\n", string(&package["name"]), notice?.trim_end())?;
        }
    }
    ensure!(!listed.is_empty(), "cargo-about found no crates");
    ensure!(
        missing.is_empty(),
        "these crates have no licence text: {missing:?}; name the file in deploy/notices/about.toml"
    );
    Ok(text)
}

/// Only debug builds and the feature `count-allocations` link this crate, which Cargo cannot express.
const NOT_LINKED: &str = "stats_alloc";

/// Returns the name and version of a crate, or `None` if it is one of ours or not in the program.
fn foreign(package: &Value) -> Option<String> {
    let name = format!("{} {}", string(&package["name"]), string(&package["version"]));
    (package["source"].is_string() && package["name"] != NOT_LINKED).then_some(name)
}

/// Returns the `NOTICE` file of a crate, which must be distributed with its licence.
fn notice(package: &Value) -> Option<Result<String>> {
    let file = Path::new(string(&package["manifest_path"])).with_file_name("NOTICE");
    file.is_file().then(|| Ok(fs::read_to_string(file)?))
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn package(name: &str) -> Value {
        json!({ "name": name, "version": "1.0.0", "source": "registry", "manifest_path": "/none/Cargo.toml" })
    }

    fn found(source: &Value, users: &[&str], all: &[&str]) -> Value {
        let users: Vec<_> = users.iter().map(|name| json!({ "crate": package(name) })).collect();
        let all: Vec<_> = all.iter().map(|name| json!({ "package": package(name) })).collect();
        let licence = json!({ "name": "MIT", "text": "Copyright A\n", "source_path": source, "used_by": users });
        json!({ "licenses": [licence], "crates": all })
    }

    #[test]
    fn a_licence_follows_the_names_of_its_crates() {
        let text = of_crates(&found(&json!("LICENSE"), &["a", "b"], &["a", "b"])).unwrap();
        assert_eq!(text, format!("{RULE}\na 1.0.0, b 1.0.0\n\nMIT\n\nCopyright A\n\n"));
    }

    #[test]
    fn a_crate_without_a_licence_text_is_reported() {
        for (source, users) in [(json!(null), &["a", "b"][..]), (json!("LICENSE"), &["a"])] {
            let error = of_crates(&found(&source, users, &["a", "b"])).unwrap_err().to_string();
            assert!(error.contains("b 1.0.0"), "{error}");
        }
    }
}
