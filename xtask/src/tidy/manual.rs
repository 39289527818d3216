//! Checks that the pages of the manual stay short, and that its table of contents lists them all.

use super::finding::Finding;
use super::links::{join, targets};
use super::tree::Tree;

const CONTENTS: &str = "docs/SUMMARY.md";
const MAX_WORDS: usize = 2000;
const MAX_README_LINES: usize = 120;

/// Checks the pages in the folders of `docs`. Those directly in it only point to others.
pub(super) fn is_short_and_linked(tree: &Tree) -> Vec<Finding> {
    let text = |path| tree.get(path).map(|page| page.text()).unwrap_or_default();
    let links = targets(text(CONTENTS));
    let listed: Vec<_> = links.iter().filter_map(|(_, target)| join(CONTENTS, target)).collect();
    let mut findings = Vec::new();
    let mut report = |path: &str, what: String, remedy| {
        findings.push(Finding::new(path, 1, what, remedy));
    };
    if text("README.md").lines().count() > MAX_README_LINES {
        report("README.md", format!("over {MAX_README_LINES} lines"), "move a part to the manual");
    }
    for page in tree.find("docs/", ".md").filter(|page| page.path.matches('/').count() > 1) {
        let words = page.text().split_whitespace().filter(|it| it.contains(char::is_alphanumeric));
        if words.count() > MAX_WORDS {
            report(&page.path, format!("over {MAX_WORDS} words"), "give each topic its own page");
        }
        if !listed.contains(&page.path) {
            report(&page.path, format!("{CONTENTS} does not list it"), "add it there");
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::finding::places;

    #[test]
    fn long_and_unlinked_pages_are_reported() {
        let readme = "line\n".repeat(MAX_README_LINES + 1);
        let (full, long) = ("word | ".repeat(MAX_WORDS), "word ".repeat(MAX_WORDS + 1));
        let tree = Tree::of(&[
            ("README.md", &readme),
            (CONTENTS, "[a](start/full.md) [b](start/long.md)"),
            ("docs/pointer.md", ""),
            ("docs/start/full.md", &full),
            ("docs/start/hidden.md", ""),
            ("docs/start/long.md", &long),
        ]);
        let expected = ["README.md:1", "docs/start/hidden.md:1", "docs/start/long.md:1"];
        assert_eq!(places(&is_short_and_linked(&tree)), expected);
    }
}
