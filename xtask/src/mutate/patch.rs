use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::shell::{output, root};

/// One deliberate fault.
#[derive(Debug)]
pub(super) struct Patch {
    /// The name of its file without the extension.
    pub(super) name: String,
    /// A sentence that says what the mutation breaks.
    pub(super) breaks: String,
    /// The command of the simulator that must notice it.
    pub(super) search: Search,
    path: PathBuf,
    files: Vec<String>,
}

/// A command of the simulator that runs random worlds until something goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Search {
    /// Worlds with the membership protocol.
    Swarm,
    /// Worlds with typed messages.
    Messages,
    /// Worlds with stores and kept messages.
    Replicas,
    /// Worlds with services.
    Services,
    /// Worlds with events and keys.
    Serf,
}

impl Search {
    /// Returns the arguments of the command, and the number of seeds for each one of the swarm. Worlds
    /// with messages are small, so more of them run in the same time.
    pub(super) const fn arguments(self) -> (&'static [&'static str], u64) {
        match self {
            Self::Swarm => (&["swarm", "--shrink", "0"], 1),
            Self::Messages => (&["messages"], 20),
            Self::Replicas => (&["replicas"], 200),
            Self::Services => (&["services"], 1),
            Self::Serf => (&["serf"], 5),
        }
    }
}

/// Returns the folder of the mutations.
pub(super) fn folder() -> PathBuf {
    root().join("crates/sim/mutations")
}

impl Patch {
    /// Reads all patches, sorted by number.
    pub(super) fn all() -> Result<Vec<Self>> {
        let folder = folder();
        let mut patches = Vec::new();
        let entries =
            fs::read_dir(&folder).with_context(|| format!("reading {}", folder.display()))?;
        for entry in entries {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "patch") {
                let text = fs::read_to_string(&path)?;
                let patch = Self::parse(path.clone(), &text);
                patches.push(patch.with_context(|| path.display().to_string())?);
            }
        }
        patches.sort_by(|a, b| (a.number(), &a.name).cmp(&(b.number(), &b.name)));
        Ok(patches)
    }

    fn number(&self) -> Option<u32> {
        self.name.split_once('-').and_then(|(number, _)| number.parse().ok())
    }

    /// Parses a patch: a header of two sentences, an empty line, and a unified diff of
    /// a pure crate.
    fn parse(path: PathBuf, text: &str) -> Result<Self> {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let numbered =
            name.split_once('-').is_some_and(|(number, _)| number.parse::<u32>().is_ok());
        ensure!(numbered, "the name must be NN-what.patch");
        let mut lines = text.lines();
        let mut header = |start: &str| {
            let rest = lines.next().and_then(|line| line.strip_prefix(start));
            let sentence = rest.map(str::trim).filter(|rest| rest.len() > 9 && rest.ends_with('.'));
            sentence.map(str::to_owned).with_context(|| format!("needs a line `{start} sentence.`"))
        };
        let breaks = header("Breaks:")?;
        header("Noticed by:")?;
        ensure!(lines.next() == Some(""), "needs an empty line between its header and the diff");
        let files: Vec<String> =
            lines.filter_map(|line| line.strip_prefix("+++ b/")).map(str::to_owned).collect();
        ensure!(!files.is_empty(), "changes no file");
        let mut search = Search::Serf;
        for file in &files {
            let known = FOLDERS.iter().find(|(folder, _)| file.starts_with(folder));
            let unknown = || format!("changes {file}, which is not part of the protocol");
            search = search.min(known.with_context(unknown)?.1);
        }
        Ok(Self { name, breaks, search, path, files })
    }

    /// Checks that the patch applies to the sources in this folder.
    pub(super) fn check(&self, tree: &Path) -> Result<()> {
        for file in &self.files {
            ensure!(
                tree.join(file).is_file(),
                "{} changes {file}, which does not exist",
                self.name
            );
        }
        self.git(tree, &["--check"])
    }

    /// Applies the patch to the sources in this folder.
    pub(super) fn apply(&self, tree: &Path) -> Result<()> {
        self.git(tree, &[])
    }

    /// Reverts the patch.
    pub(super) fn revert(&self, tree: &Path) -> Result<()> {
        self.git(tree, &["--reverse"])
    }

    /// Runs `git apply`. Git must treat the folder as a plain one, even if it
    /// is inside a repository.
    fn git(&self, tree: &Path, arguments: &[&str]) -> Result<()> {
        let mut git = Command::new("git");
        git.arg("apply").args(arguments).arg(&self.path).current_dir(tree);
        git.env("GIT_CEILING_DIRECTORIES", tree.parent().unwrap_or(tree));
        output(&mut git).with_context(|| format!("{} does not apply", self.name)).map(drop)
    }
}

/// The sources that a mutation may change, each with the command that must notice it.
const FOLDERS: [(&str, Search); 7] = [
    ("crates/serf-core/src/", Search::Serf),
    ("crates/catalogue/src/", Search::Services),
    ("crates/proto/src/", Search::Swarm),
    ("crates/wire/src/", Search::Swarm),
    ("crates/messaging/src/", Search::Messages),
    ("crates/reconcile/src/", Search::Replicas),
    ("crates/rumor/src/", Search::Replicas),
];

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "Breaks: the law is ignored.\nNoticed by: the law itself.\n\n\
                        --- a/crates/proto/src/law.rs\n+++ b/crates/proto/src/law.rs\n";

    fn parse(name: &str, text: &str) -> Result<Patch> {
        Patch::parse(name.into(), text)
    }

    #[test]
    fn the_header_and_the_files_of_a_patch_are_read() {
        let patch = parse("01-law.patch", GOOD).unwrap();
        assert_eq!((patch.name.as_str(), patch.breaks.as_str()), ("01-law", "the law is ignored."));
        assert_eq!(patch.files, ["crates/proto/src/law.rs"]);
        assert_eq!(patch.search, Search::Swarm);
        let messaging = GOOD.replace("crates/proto/", "crates/messaging/");
        assert_eq!(parse("01-law.patch", &messaging).unwrap().search, Search::Messages);
    }

    #[test]
    fn a_patch_without_a_header_or_outside_of_the_protocol_is_refused() {
        assert!(parse("law.patch", GOOD).is_err());
        for (from, to) in [
            ("Breaks: the law is ignored.", "Breaks: it."),
            ("Noticed by", "By"),
            ("\n\n", "\n"),
            ("crates/proto/src", "crates/sim/src"),
            ("+++", "---"),
        ] {
            assert!(parse("01-law.patch", &GOOD.replace(from, to)).is_err(), "{from}");
        }
    }

    #[test]
    fn every_mutation_changes_existing_files_and_has_a_unique_number() {
        let patches = Patch::all().unwrap();
        for (i, patch) in patches.iter().enumerate() {
            for file in &patch.files {
                assert!(root().join(file).is_file(), "{}: {file}", patch.name);
            }
            let twin = patches.iter().skip(i + 1).find(|other| other.number() == patch.number());
            assert!(twin.is_none(), "{} and {twin:?}", patch.name);
        }
    }
}
