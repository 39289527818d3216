//! Checks the metric names and the runbook links in the alert rules and the dashboard.

use std::collections::BTreeSet;

use super::finding::Finding;
use super::links::follow;
use super::tree::{File, Tree};

/// The generated pages of all metrics.
const METRICS: &str = "docs/reference/metrics.md";
const COUNTERS: &str = "docs/reference/counters.md";

/// Checks that each of our metrics that a rule or the dashboard uses exists.
pub(super) fn metrics_are_explained(tree: &Tree) -> Vec<Finding> {
    let pages = [METRICS, COUNTERS].into_iter().filter_map(|page| tree.get(page));
    let guide: BTreeSet<_> = pages.flat_map(|page| code_words(page.text())).collect();
    let mut findings = Vec::new();
    for file in deployed(tree) {
        for (line, text) in file.lines() {
            let unknown = metrics(text).filter(|name| !is_explained(name, &guide));
            findings.extend(unknown.map(|name| {
                let what = format!(
                    "the agent has no metric mingle_{name}: the reference does not list it"
                );
                Finding::new(&file.path, line, what, "correct the name")
            }));
        }
    }
    findings
}

/// Checks that the runbook link of each alert leads to a heading that exists.
pub(super) fn runbooks_resolve(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in deployed(tree) {
        for (line, text) in file.lines() {
            let Some(link) = text.trim().strip_prefix("runbook_url: ") else { continue };
            if let Err(what) = follow(tree, "README.md", link) {
                findings.push(Finding::new(&file.path, line, what, "correct the link"));
            }
        }
    }
    findings
}

fn deployed(tree: &Tree) -> impl Iterator<Item = &File> {
    tree.find("deploy/prometheus/", ".yml").chain(tree.find("deploy/grafana/", ".json"))
}

/// Returns the names of our metrics in a line, without the prefix. Names with colons belong to
/// recording rules, so they are skipped.
fn metrics(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':')
        .filter_map(|word| word.strip_prefix("mingle_"))
}

fn is_explained(name: &str, guide: &BTreeSet<&str>) -> bool {
    let endings = ["", "_bucket", "_sum", "_count"];
    let listed = |name: &str| guide.contains(format!("mingle_{name}").as_str());
    endings.iter().any(|end| name.strip_suffix(end).is_some_and(listed))
}

/// Returns the words in code spans and code blocks.
fn code_words(markdown: &str) -> impl Iterator<Item = &str> {
    markdown
        .split('`')
        .skip(1)
        .step_by(2)
        .flat_map(|span| span.split(|c: char| !c.is_alphanumeric() && c != '_'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::finding::places;

    const RULES: &str = "deploy/prometheus/a.rules.yml";
    const BOARD: &str = "deploy/grafana/a.json";

    #[test]
    fn an_undocumented_metric_is_found() {
        let rules = "expr: rate(mingle_acks_total[5m])\nexpr: mingle_asks > key:mingle_x:sum\n";
        let board = "{\n\"expr\": \"mingle_rtt_bucket / mingle_members{state=\\\"a\\\"}\",\n\"expr\": \"mingle_member\"\n}";
        let guide = "| `mingle_acks_total` | a |\n| `mingle_rtt` | b |\n| `mingle_members` | c |\n";
        let tree = Tree::of(&[(RULES, rules), (BOARD, board), (METRICS, guide)]);
        let wanted = [format!("{RULES}:2"), format!("{BOARD}:3")];
        assert_eq!(places(&metrics_are_explained(&tree)), wanted);
    }

    #[test]
    fn a_broken_runbook_link_is_found() {
        let rules = "runbook_url: docs/troubleshooting.md#keys\n  runbook_url: docs/troubleshooting.md#locks\n\
             runbook_url: https://example.org/docs/troubleshooting.md#keys\n";
        let tree = Tree::of(&[(RULES, rules), ("docs/troubleshooting.md", "## Keys\n")]);
        let wanted = [format!("{RULES}:2"), format!("{RULES}:3")];
        assert_eq!(places(&runbooks_resolve(&tree)), wanted);
    }
}
