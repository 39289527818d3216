//! Checks that the pages of the manual stay short, and that the README leads to each of them.

use super::finding::Finding;
use super::links::targets;
use super::tree::Tree;

const MAX_WORDS: usize = 2000;
const MAX_README_LINES: usize = 120;

/// Checks the pages in the folders of `docs`. Those directly in it only point to others.
pub(super) fn is_short_and_linked(tree: &Tree) -> Vec<Finding> {
    let readme = tree.get("README.md").map(|readme| readme.text()).unwrap_or_default();
    let linked = targets(readme);
    let mut findings = Vec::new();
    let mut report = |path: &str, what: String, remedy| {
        findings.push(Finding::new(path, 1, what, remedy));
    };
    if readme.lines().count() > MAX_README_LINES {
        report("README.md", format!("over {MAX_README_LINES} lines"), "move a part to the manual");
    }
    for page in tree.find("docs/", ".md").filter(|page| page.path.matches('/').count() > 1) {
        let words = page.text().split_whitespace().filter(|it| it.contains(char::is_alphanumeric));
        if words.count() > MAX_WORDS {
            report(&page.path, format!("over {MAX_WORDS} words"), "give each topic its own page");
        }
        if !linked.iter().any(|(_, target)| target.split('#').next() == Some(&page.path)) {
            report(&page.path, "the README does not link to it".to_owned(), "add it to its table");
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
        let readme = "[a](docs/start/full.md#top) [b](docs/start/long.md)\n".repeat(121);
        let (full, long) = ("word | ".repeat(MAX_WORDS), "word ".repeat(MAX_WORDS + 1));
        let tree = Tree::of(&[
            ("README.md", &readme),
            ("docs/pointer.md", ""),
            ("docs/start/full.md", &full),
            ("docs/start/hidden.md", ""),
            ("docs/start/long.md", &long),
        ]);
        let expected = ["README.md:1", "docs/start/hidden.md:1", "docs/start/long.md:1"];
        assert_eq!(places(&is_short_and_linked(&tree)), expected);
    }
}
