//! Checks the manifests: inherited fields, reasons for dependencies, and the
//! bans of the pure crates.

use super::finding::Finding;
use super::packages::{Kind, Package};
use super::tree::{File, Tree};

/// Checks that each package inherits the workspace's lints and fields.
pub(super) fn inherits(tree: &Tree, packages: &[Package]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for package in packages {
        let text = tree.get(&package.manifest).map_or("", File::text);
        let fields = FIELDS.iter().map(|field| ("package", *field));
        let published = PUBLISHED.iter().map(|field| ("package", *field));
        let wanted = fields.chain(published.filter(|_| package.publish));
        for (section, field) in wanted.chain([("lints", "workspace")]) {
            if !is_inherited(text, section, field) {
                let what = format!("[{section}] does not inherit {field}");
                findings.push(Finding::new(&package.manifest, 1, what, remedy(section, field)));
            }
        }
    }
    findings
}

const FIELDS: [&str; 3] = ["version", "edition", "license"];
const PUBLISHED: [&str; 2] = ["keywords", "categories"];

fn is_inherited(manifest: &str, section: &str, field: &str) -> bool {
    sections(manifest).any(|(_, current, line)| {
        let (key, value) = line.split_once('=').unwrap_or_default();
        let key = key.trim().strip_suffix(".workspace").unwrap_or(key.trim());
        current == section && key == field && value.contains("true")
    })
}

fn remedy(section: &str, field: &str) -> String {
    if section == "lints" {
        return "add [lints] with workspace = true".to_owned();
    }
    format!("write {field}.workspace = true")
}

/// Checks that each published package has a README and licences, and that no package that only
/// tests use has a version. With a version it would have to be published first.
pub(super) fn can_be_published(tree: &Tree, packages: &[Package]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let published = || packages.iter().filter(|package| package.publish);
    for package in published() {
        for file in ["README.md", "LICENSE-MIT", "LICENSE-APACHE"] {
            let path = package.manifest.replace("Cargo.toml", file);
            if tree.get(&path).is_none() {
                let what = format!("{} has no {file}", package.name);
                findings.push(Finding::new(&package.manifest, 1, what, format!("add {path}")));
            }
        }
    }
    let used = |name: &str, kinds: &[Kind]| {
        let mut dependencies = published().flat_map(|package| &package.dependencies);
        dependencies.any(|dependency| dependency.name == name && kinds.contains(&dependency.kind))
    };
    let root = tree.get("Cargo.toml").map_or("", File::text);
    for (number, section, line) in sections(root) {
        let name = line.split([' ', '=']).next().unwrap_or_default();
        let in_tests_alone = used(name, &[Kind::Dev]) && !used(name, &[Kind::Normal, Kind::Build]);
        let is_ours = packages.iter().any(|package| package.name == name);
        let has_version = section == "workspace.dependencies" && line.contains("version =");
        if is_ours && in_tests_alone && has_version {
            let what = format!(
                "only tests use {name}, but with a version it would have to be published first"
            );
            let remedy = "remove the version";
            findings.push(Finding::new("Cargo.toml", number, what, remedy));
        }
    }
    findings
}

/// Checks that each dependency has its reason in a comment on the same line.
pub(super) fn reasons(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in tree.find("", "Cargo.toml") {
        for (number, section, line) in sections(file.text()) {
            if section.ends_with("dependencies") && is_choice(line) && !has_comment(line) {
                let name = line.split(['=', '.']).next().unwrap_or_default().trim();
                let what = format!("the dependency {name} has no reason");
                let remedy = "explain the choice at the end of the line: # ...";
                findings.push(Finding::new(&file.path, number, what, remedy));
            }
        }
    }
    findings
}

/// Returns `true` if a line chooses a dependency, instead of inheriting one or naming one of our
/// packages.
fn is_choice(line: &str) -> bool {
    line.contains('=') && !line.contains("workspace") && !line.contains("path =")
}

fn has_comment(line: &str) -> bool {
    line.rsplit_once("# ").is_some_and(|(_, comment)| comment.trim().len() > 3)
}

/// Checks that the pure crates ban the same things. Each has its own copy of the list, because
/// Clippy only reads the nearest file.
pub(super) fn pure_bans_agree(tree: &Tree) -> Vec<Finding> {
    let text = |path| tree.get(path).map_or("", File::text);
    let [wire, others @ ..] = BANS;
    let right = text(wire);
    let mut findings = Vec::new();
    for other in others {
        let bans = text(other);
        if right == bans && right.contains("disallowed-types") {
            continue;
        }
        let line = 1 + right.lines().zip(bans.lines()).take_while(|(a, b)| a == b).count();
        let what = format!("{wire} and {other} differ, or ban nothing");
        findings.push(Finding::new(other, line, what, "copy the correct one over the other"));
    }
    findings
}

const BANS: [&str; 7] = [
    "crates/leases/clippy.toml",
    "crates/wire/clippy.toml",
    "crates/proto/clippy.toml",
    "crates/serf-core/clippy.toml",
    "crates/messaging/clippy.toml",
    "crates/reconcile/clippy.toml",
    "crates/rumor/clippy.toml",
];

/// Returns the numbered lines of each `[section]`, without empty lines and comment lines.
fn sections(manifest: &str) -> impl Iterator<Item = (usize, &str, &str)> {
    let mut section = "";
    (1..).zip(manifest.lines()).filter_map(move |(number, line)| {
        if let Some(name) = line.strip_prefix('[') {
            section = name.split(']').next().unwrap_or_default();
            return None;
        }
        (!line.trim().is_empty() && !line.starts_with('#')).then_some((number, section, line))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::finding::places;
    use crate::tidy::packages::Dependency;

    fn package(name: &str, publish: bool) -> Package {
        let manifest = format!("{name}/Cargo.toml");
        Package { name: name.to_owned(), manifest, publish, dependencies: Vec::new() }
    }

    const GOOD: &str = "[package]\nversion.workspace = true\nedition.workspace = true\n\
                        license.workspace = true\n\n[lints]\nworkspace = true\n";

    #[test]
    fn a_manifest_that_does_not_inherit_is_found() {
        let own_edition = GOOD.replace("edition.workspace = true", "edition = \"2021\"");
        let no_lints = GOOD.replace("[lints]", "[features]");
        let tree = Tree::of(&[
            ("a/Cargo.toml", GOOD),
            ("b/Cargo.toml", &own_edition),
            ("c/Cargo.toml", &no_lints),
        ]);
        let packages = [package("a", false), package("b", false), package("c", false)];
        let found: Vec<_> = inherits(&tree, &packages).iter().map(Finding::to_string).collect();
        assert_eq!(
            found,
            [
                "b/Cargo.toml:1: [package] does not inherit edition; write edition.workspace = true",
                "c/Cargo.toml:1: [lints] does not inherit workspace; add [lints] with workspace = true",
            ]
        );
    }

    #[test]
    fn a_published_package_must_inherit_more_fields() {
        let tree = Tree::of(&[("a/Cargo.toml", GOOD)]);
        assert_eq!(inherits(&tree, &[package("a", true)]).len(), PUBLISHED.len());
    }

    #[test]
    fn obstacles_to_publishing_are_found() {
        let dependency = Dependency { name: "sim".to_owned(), kind: Kind::Dev };
        let agent = Package { dependencies: vec![dependency], ..package("agent", true) };
        let packages = [agent, package("sim", false)];
        let root = "[workspace.dependencies]\nsim = { path = \"sim\", version = \"1\" }\n";
        let tree = Tree::of(&[
            ("Cargo.toml", root),
            ("agent/Cargo.toml", GOOD),
            ("agent/README.md", "# agent"),
            ("agent/LICENSE-MIT", ""),
        ]);
        let found: Vec<_> =
            can_be_published(&tree, &packages).iter().map(Finding::to_string).collect();
        assert_eq!(
            found,
            [
                "agent/Cargo.toml:1: agent has no LICENSE-APACHE; add agent/LICENSE-APACHE",
                "Cargo.toml:2: only tests use sim, but with a version it would have to be published first; remove the version",
            ]
        );
    }

    #[test]
    fn a_ban_in_one_pure_crate_only_is_found() {
        let bans = "a = 1\ndisallowed-types = []\n";
        assert_eq!(pure_bans_agree(&Tree::of(&BANS.map(|path| (path, bans)))), []);
        let one = |path| (path, if path == BANS[1] { "a = 1\n" } else { bans });
        let tree = Tree::of(&BANS.map(one));
        assert_eq!(places(&pure_bans_agree(&tree)), [format!("{}:2", BANS[1])]);
        assert_eq!(pure_bans_agree(&Tree::default()).len(), BANS.len() - 1);
    }

    #[test]
    fn a_dependency_without_a_reason_is_found() {
        let text = "[workspace.dependencies]\nours = { path = \"x\" }\nserde = \"1\" # derives\n\
                    tokio = { version = \"1\" }\n[profile.release]\ndebug = \"none\"\n";
        let member = "[dependencies]\nserde = { workspace = true }\nserde_json.workspace = true\n\
                      [dev-dependencies]\nrand = \"1\"\n";
        let tree = Tree::of(&[("Cargo.toml", text), ("a/Cargo.toml", member)]);
        assert_eq!(places(&reasons(&tree)), ["Cargo.toml:4", "a/Cargo.toml:5"]);
    }
}
