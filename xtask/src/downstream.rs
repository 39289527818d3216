//! `cargo xtask downstream`: builds the programs from the documentation as separate crates, outside
//! of this workspace.
//!
//! This workspace has a lock file, and enables every feature of a dependency that any member needs.
//! A user's program has neither, so it can fail to build or to link even if every test in the
//! workspace passes.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::shell::{cargo, command, packages, root, run as shell, target_folder};

/// Builds and runs each program with the newest versions of its dependencies, and again with the
/// oldest versions that the library allows. Then builds the load-balancing programs, and runs the
/// tests of the guide to `mingle-test`.
///
/// # Errors
///
/// Returns the error of the first program that does not build or run.
pub(crate) fn run() -> Result<()> {
    let oldest = oldest_versions()?;
    let state =
        explained("docs/guides/library/embedding.md", "crates/mingle/examples/member_state.rs")?;
    let programs = [first_program()?, embedding()?, state];
    for (which, versions) in [("newest", ""), ("oldest", &oldest)] {
        for program in &programs {
            println!("{} with the {which} versions of its dependencies", program.page);
            program
                .run("run", versions)
                .with_context(|| format!("{} with the {which} versions", program.page))?;
        }
    }
    for (command, file) in [
        ("build", "crates/services/examples/balance.rs"),
        ("run", "crates/services/tests/downstream/tonic.rs"),
    ] {
        println!("{file} with the newest versions of its dependencies");
        let program = explained("docs/guides/library/tower.md", file)?;
        program.run(command, "").context(file)?;
    }
    lean().context("the lean build")?;
    let guide = testing()?;
    println!("{} without exact replay", guide.page);
    guide.run("test", "").context(guide.page)
}

/// Runs a node without optional parts in a cluster with a full one. In the workspace, other packages
/// enable those parts.
fn lean() -> Result<()> {
    println!("a program with mingle-core and a peer with mingle");
    let (target, folder) = (target_folder().join("downstream"), tempfile::tempdir()?);
    let built = target.join(format!("debug/downstream{}", std::env::consts::EXE_SUFFIX));
    let lean =
        explained("docs/guides/library/features.md", "crates/core/tests/downstream/lean.rs")?;
    lean.run("build", "")?;
    fs::copy(&built, folder.path().join("lean"))?;
    let full = explained("docs/start/library.md", "crates/core/tests/downstream/full.rs")?;
    full.run("build", "")?;
    shell(command(built).arg(folder.path().join("lean")))?;
    let filters = ["test", "--quiet", "-p", "mingle-serf-core", "--lib", "filter::tests"];
    shell(cargo(filters).env("CARGO_TARGET_DIR", target))
}

struct Program {
    /// The page that shows the dependencies.
    page: &'static str,
    /// The section `[dependencies]` of the page, with the path of this repository.
    dependencies: String,
    source: String,
}

/// Returns the first program of the manual, wrapped in a `main` function.
fn first_program() -> Result<Program> {
    let page = "docs/start/library.md";
    let text = fs::read_to_string(root().join(page))?;
    let example =
        block(&text, "rust", "use mingle").with_context(|| format!("{page} has no example"))?;
    let main = "#[tokio::main(flavor = \"current_thread\")]\n\
                async fn main() -> Result<(), Box<dyn std::error::Error>> {";
    let source = format!("{main}\n{example}\nOk(())\n}}\n");
    Ok(Program { page, dependencies: dependencies(page, &text)?, source })
}

fn embedding() -> Result<Program> {
    explained("docs/guides/library/embedding.md", "crates/mingle/examples/embedding.rs")
}

fn testing() -> Result<Program> {
    explained("docs/guides/library/testing.md", "crates/test/tests/world/fence.rs")
}

/// Returns the program in a file, with the dependencies from the page that explains it.
fn explained(page: &'static str, file: &str) -> Result<Program> {
    let text = fs::read_to_string(root().join(page))?;
    let source = fs::read_to_string(root().join(file))?;
    Ok(Program { page, dependencies: dependencies(page, &text)?, source })
}

/// Returns the dependencies that a page lists. Their paths lead to this repository instead of the
/// reader's clone.
fn dependencies(page: &str, text: &str) -> Result<String> {
    let block = block(text, "toml", "[dependencies]")
        .with_context(|| format!("{page} does not list the dependencies"))?;
    let clone = "\"../mingle/";
    ensure!(
        block.contains(clone),
        "the dependencies of {page} have no path that begins with {clone}"
    );
    Ok(block.replace(clone, &format!("\"{}/", root().display())))
}

/// Returns the first code block in this language that contains `mark`.
fn block<'a>(page: &'a str, language: &str, mark: &str) -> Option<&'a str> {
    let fence = format!("\n```{language}\n");
    let mut blocks = page.split(&fence).skip(1).filter_map(|rest| rest.split("\n```").next());
    blocks.find(|block| block.contains(mark))
}

impl Program {
    fn run(&self, command: &str, versions: &str) -> Result<()> {
        let folder = tempfile::tempdir()?;
        write_crate(folder.path(), self, versions)?;
        let mut run = cargo([command, "--quiet"]);
        run.current_dir(folder.path()).env("CARGO_TARGET_DIR", target_folder().join("downstream"));
        shell(run.env("CARGO_PROFILE_DEV_DEBUG", "0"))
    }
}

/// Writes the crate. The pinned versions are development dependencies, because those fix versions
/// without being compiled or enabling features.
fn write_crate(folder: &Path, program: &Program, versions: &str) -> Result<()> {
    let Program { dependencies, source, .. } = program;
    let package = "[package]\nname = \"downstream\"\nedition = \"2024\"";
    let heading = if versions.is_empty() { "" } else { "[dev-dependencies]" };
    let manifest = format!("{package}\n\n{dependencies}\n\n{heading}\n{versions}");
    fs::write(folder.join("Cargo.toml"), manifest)?;
    fs::create_dir(folder.join("src"))?;
    if source.contains("#[test]") {
        fs::write(folder.join("src/lib.rs"), "")?;
        fs::create_dir(folder.join("tests"))?;
        fs::write(folder.join("tests/guide.rs"), source)?;
    } else {
        fs::write(folder.join("src/main.rs"), source)?;
    }
    Ok(())
}

/// Returns manifest lines that pin every dependency of the library to the lowest allowed version.
fn oldest_versions() -> Result<String> {
    let mut pins = BTreeSet::new();
    for package in packages()? {
        if LIBRARY.iter().any(|name| package["name"] == *name) {
            let dependencies = package["dependencies"].as_array().context("no dependencies")?;
            pins.extend(dependencies.iter().filter_map(pin));
        }
    }
    ensure!(!pins.is_empty(), "the library has no dependencies");
    Ok(pins.into_iter().collect())
}

/// The packages of the library.
const LIBRARY: [&str; 4] = ["mingle-core", "mingle-proto", "mingle-serf-core", "mingle-wire"];

/// Returns the manifest line that pins a dependency to its lowest version. Returns `None` for
/// development dependencies, for optional ones, which these programs do not use, and for our own
/// packages.
fn pin(dependency: &Value) -> Option<String> {
    let in_mingle = ["hickory-resolver", "once_cell", "regex"].map(Value::from);
    let is_optional = dependency["optional"] == true && !in_mingle.contains(&dependency["name"]);
    if !dependency["kind"].is_null() || dependency["source"].is_null() || is_optional {
        return None;
    }
    let (name, wanted) = (dependency["name"].as_str()?, dependency["req"].as_str()?);
    let lowest = wanted.trim_start_matches('^');
    let rest = ["", ".0", ".0.0"][2 - lowest.matches('.').count().min(2)];
    Some(format!("{name} = {{ version = \"={lowest}{rest}\", default-features = false }}\n"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_dependency_is_pinned_to_the_lowest_version_that_its_requirement_allows() {
        let pinned = |req| pin(&json!({ "name": "a", "req": req, "kind": null, "source": "x" }));
        let line = |version| {
            Some(format!("a = {{ version = \"={version}\", default-features = false }}\n"))
        };
        assert_eq!(pinned("^1"), line("1.0.0"));
        assert_eq!(pinned("^0.4"), line("0.4.0"));
        assert_eq!(pinned("^1.2.3"), line("1.2.3"));
    }

    #[test]
    fn development_dependencies_and_our_own_packages_are_not_pinned() {
        assert_eq!(pin(&json!({ "name": "a", "req": "^1", "kind": "dev", "source": "x" })), None);
        assert_eq!(pin(&json!({ "name": "a", "req": "^1", "kind": null, "source": null })), None);
    }

    #[test]
    fn the_pages_contain_the_dependencies_and_the_programs() {
        for program in [first_program().unwrap(), embedding().unwrap()] {
            assert!(program.dependencies.contains("tokio"), "{}", program.dependencies);
            assert!(program.source.contains("async fn main()"), "{}", program.source);
        }
    }
}
