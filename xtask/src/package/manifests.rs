//! Checks the Kubernetes manifests and the Containerfile with tools from PyPI.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::{BUILD, LINK, container_file, engines, folder, fresh};
use crate::shell::{output, root, run as shell};

/// The oldest and the newest version of Kubernetes that are still maintained.
const VERSIONS: [&str; 2] = ["1.35", "1.37"];

/// Validates the manifests and lints the Containerfile. Both tools must also reject broken input.
///
/// # Errors
///
/// Fails if a check reports an error, or if a tool cannot be installed.
pub(super) fn check() -> Result<()> {
    let tools = tools()?;
    let built = build("mingle")?;
    check_policy_of_second_installation()?;
    let image = fs::read_to_string(container_file())?;
    check_first_stage(&image)?;
    let user = image.lines().find_map(|line| line.strip_prefix("USER ")).context("no USER")?;
    for (field, id) in ["runAsUser: ", "runAsGroup: "].into_iter().zip(user.split(':')) {
        let mut ids = built.lines().filter_map(|line| line.trim().strip_prefix(field)).peekable();
        ensure!(ids.peek().is_some() && ids.all(|it| it == id), "{field}differs from USER {user}");
    }
    for version in VERSIONS {
        let validate = |text: &str| {
            let file = folder().join("manifests.yaml");
            fs::write(&file, text)?;
            let mut validate = Command::new(tools.join("kubernetes-validate"));
            output(validate.args(["--strict", "--kubernetes-version", version]).arg(file))
        };
        let broken = built.replace("readOnlyRootFilesystem", "readOnlyRootFileSystem");
        ensure!(validate(&broken).is_err(), "an unknown field is valid in {version}");
        let passed = validate(&built)?.matches(" passed for ").count();
        ensure!(passed == built.matches("\nkind: ").count(), "{version} lacks a schema");
        println!("{passed} manifests are valid in Kubernetes {version}");
    }
    let broken = folder().join("Containerfile.broken");
    fs::write(&broken, "FROM scratch\nENTRYPOINT /usr/bin/mingle agent\n")?;
    let lint = |file| Command::new(tools.join("hadolint")).arg(file).output();
    ensure!(!lint(broken)?.status.success(), "hadolint accepts a broken Containerfile");
    shell(Command::new(tools.join("hadolint")).arg(container_file()))
}

/// Checks the commands in the first stage of the Containerfile, which the tests with Podman replace.
fn check_first_stage(text: &str) -> Result<()> {
    ensure!(
        text.contains(&format!("cargo {} ", BUILD.join(" "))) && text.contains(&LINK.join(" ")),
        "the Containerfile does not compile the agent as `cargo xtask package` does"
    );
    ensure!(
        text.contains("cargo run --locked -p xtask -- notices /out "),
        "the Containerfile does not create the licence notices"
    );
    Ok(())
}

/// Checks that an installation in another namespace shares no admission policy with the default one.
fn check_policy_of_second_installation() -> Result<()> {
    let built = build("our-staging")?;
    let is_renamed = built.matches(" our-staging-rollouts\n").count() == 3;
    ensure!(is_renamed && !built.contains("mingle-rollouts"), "the policy keeps its name");
    let selector = "kubernetes.io/metadata.name: our-staging\n";
    ensure!(built.contains(selector), "the policy selects another namespace");
    Ok(())
}

/// Returns all manifests as kustomize builds them for a namespace, with made-up secrets.
fn build(namespace: &str) -> Result<String> {
    let copy = fresh("manifests")?;
    shell(
        Command::new("cp").arg("--recursive").arg(root().join("deploy/kubernetes/.")).arg(&copy),
    )?;
    for secret in ["agents/keys.json", "http/token"] {
        fs::write(copy.join(secret), "made up")?;
    }
    for layer in ["agents", "http", "nodes"] {
        let file = copy.join(layer).join("kustomization.yaml");
        let line = format!("\nnamespace: {namespace}\n");
        fs::write(&file, fs::read_to_string(&file)?.replace("\nnamespace: mingle\n", &line))?;
    }
    output(
        Command::new(engines::kubernetes()?.join("kubectl"))
            .arg("kustomize")
            .arg(copy.join("nodes")),
    )
}

/// Returns the folder of the tools. Installs them first if their versions are missing.
pub(super) fn tools() -> Result<PathBuf> {
    crate::python::environment(&folder().join("python"), REQUIREMENTS)
}

const REQUIREMENTS: &str = include_str!("requirements.txt");
