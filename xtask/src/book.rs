//! `cargo xtask book`: builds the repository's pages as a book with mdbook.
//!
//! The pages link to files of the repository. The book has the chapters of `docs/SUMMARY.md` at the
//! same paths, so that links between them keep working. It also has a copy of each other file that
//! they link to. A warning of mdbook or a broken link in the finished book is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use crate::shell::{root, run as shell, target_folder};
use crate::tidy::{join, targets};
use crate::tools;

/// Options of `cargo xtask book`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Open the book in a browser.
    #[arg(long)]
    open: bool,
}

const SUMMARY: &str = "docs/SUMMARY.md";
const SETTINGS: &str = "docs/book.toml";

/// Builds the book in the target folder. Installs mdbook there first if it is missing.
///
/// # Errors
///
/// Fails if mdbook cannot be installed, fails or warns, or if a link is broken.
pub(crate) fn run(options: &Options) -> Result<()> {
    let target = target_folder();
    let program = tools::conda("mdbook", &[MDBOOK])?.join("bin/mdbook");
    let (source, book) = (target.join("book-source"), target.join("book"));
    lay_out(root(), &source)?;
    build(&program, &source, &book)?;
    let broken = broken_links(&read_pages(&book)?);
    for link in &broken {
        println!("{link}");
    }
    ensure!(broken.is_empty(), "{} links in the book are broken", broken.len());
    println!("the book is {}", book.join("index.html").display());
    if options.open {
        shell(Command::new("xdg-open").arg(book.join("index.html")))?;
    }
    Ok(())
}

/// The version of mdbook. It is fixed, because each version generates different pages.
const MDBOOK: &str = "mdbook=0.5.2";

/// Copies the chapters and the files that they link to into mdbook's source folder.
fn lay_out(root: &Path, source: &Path) -> Result<()> {
    if source.exists() {
        fs::remove_dir_all(source)?;
    }
    let read =
        |path: &str| fs::read_to_string(root.join(path)).with_context(|| format!("reading {path}"));
    let summary = read(SUMMARY)?;
    let chapters = linked_files(SUMMARY, &summary);
    ensure!(!chapters.is_empty(), "{SUMMARY} has no chapters");
    for path in &chapters {
        let text = read(path)?;
        write(&source.join("src").join(place(path)), chapter(&text).as_bytes())?;
        for file in linked_files(path, &text).difference(&chapters) {
            let bytes =
                fs::read(root.join(file)).with_context(|| format!("{path} links to {file}"))?;
            write(&source.join("src").join(file), &bytes)?;
        }
    }
    let moved = relinked(&summary, |target| Some(place(&join(SUMMARY, target)?)));
    write(&source.join("src/SUMMARY.md"), moved.as_bytes())?;
    write(&source.join("book.toml"), read(SETTINGS)?.as_bytes())
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let folder = path.parent().context("a file is in a folder")?;
    fs::create_dir_all(folder)?;
    fs::write(path, bytes).with_context(|| format!("writing {}", path.display()))
}

/// Returns the paths of the files that a page links to, relative to the root.
fn linked_files(path: &str, text: &str) -> BTreeSet<String> {
    let files = targets(text).into_iter().filter_map(|(_, target)| target.split('#').next());
    files.filter(|file| !file.is_empty()).filter_map(|file| join(path, file)).collect()
}

/// Returns the path of a chapter in the book. mdbook turns a README into the index, but does not
/// change the links to it.
fn place(path: &str) -> String {
    path.replace("README.md", "index.md")
}

/// Converts a page for the book.
fn chapter(text: &str) -> String {
    plain_headings(&relinked(text, |target| Some(place(target))))
}

/// Escapes braces at the end of headings, because mdbook would parse them as attributes.
fn plain_headings(text: &str) -> String {
    let plain = |line: &str| match line.strip_suffix('}') {
        Some(start) if line.starts_with('#') => format!("{start}&#125;"),
        _ => line.to_owned(),
    };
    text.lines().map(plain).collect::<Vec<_>>().join("\n") + "\n"
}

/// Replaces the targets of links. A link stays as it is if `other` returns `None`.
fn relinked(text: &str, mut other: impl FnMut(&str) -> Option<String>) -> String {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    for (number, target) in targets(text) {
        if let Some(other) = other(target) {
            let line = &mut lines[number - 1];
            for (start, end) in [("](", ")"), ("]: ", "")] {
                *line =
                    line.replace(&format!("{start}{target}{end}"), &format!("{start}{other}{end}"));
            }
        }
    }
    lines.join("\n") + "\n"
}

/// Runs mdbook, and fails if it warns.
fn build(program: &Path, source: &Path, book: &Path) -> Result<()> {
    let mut command = Command::new(program);
    command.arg("build").arg(source).arg("--dest-dir").arg(book);
    let result = command.output().context("running mdbook")?;
    let output = String::from_utf8_lossy(&[result.stdout, result.stderr].concat()).into_owned();
    print!("{output}");
    ensure!(result.status.success(), "mdbook ended with {}", result.status);
    ensure!(!warns(&output), "mdbook warns; see its output above");
    Ok(())
}

fn warns(output: &str) -> bool {
    output
        .lines()
        .any(|line| line.split_whitespace().take(3).any(|word| ["WARN", "ERROR"].contains(&word)))
}

/// The anchors and the links of a page of the finished book.
#[derive(Debug, Default)]
struct Html {
    ids: BTreeSet<String>,
    links: BTreeSet<String>,
}

/// Generated pages that are not checked: the print version, the error page and
/// the table of contents.
const NOT_READ: [&str; 3] = ["print.html", "404.html", "toc.html"];

fn read_pages(book: &Path) -> Result<BTreeMap<String, Html>> {
    let mut pages = BTreeMap::new();
    let mut folders = vec![book.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            let name = path.strip_prefix(book)?.to_string_lossy().replace('\\', "/");
            if path.is_dir() {
                folders.push(path);
            } else if name.ends_with(".html") && !NOT_READ.contains(&name.as_str()) {
                pages.insert(name, html(&fs::read_to_string(&path)?));
            } else {
                pages.insert(name, Html::default());
            }
        }
    }
    Ok(pages)
}

fn html(text: &str) -> Html {
    let values = |name: &str| -> BTreeSet<String> {
        let quoted = format!(" {name}=\"");
        let values = text.split(&*quoted).skip(1).filter_map(|rest| rest.split('"').next());
        values.map(|value| value.replace("&amp;", "&")).collect()
    };
    let mut links = values("href");
    links.extend(values("src"));
    links.retain(|link| !link.contains(':') && !link.is_empty());
    Html { ids: values("id"), links }
}

/// Returns the links to missing pages or missing anchors.
fn broken_links(pages: &BTreeMap<String, Html>) -> Vec<String> {
    let mut broken = Vec::new();
    for (path, page) in pages {
        for link in &page.links {
            let (file, place) = link.split_once('#').unwrap_or((link, ""));
            let file = file.split('?').next().unwrap_or_default();
            let to = if file.is_empty() { Some(path.clone()) } else { join(path, file) };
            let found = to.and_then(|to| pages.get(&to));
            if found.is_none_or(|page| !place.is_empty() && !page.ids.contains(place)) {
                broken.push(format!("{path}: {link} is broken"));
            }
        }
    }
    broken
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str =
        "# x/{name}\n[1](b.md#x) [2](#y) [3](../README.md#z) [4](../x.rs#L1) ![p](p.png)\n";

    #[test]
    fn links_are_resolved_from_the_folder_of_their_page() {
        let files: Vec<_> = linked_files("docs/a.md", PAGE).into_iter().collect();
        assert_eq!(files, ["README.md", "docs/b.md", "docs/p.png", "x.rs"]);
    }

    #[test]
    fn a_chapter_links_to_the_index_and_escapes_braces() {
        let expected = PAGE.replace('}', "&#125;").replace("../README.md#z", "../index.md#z");
        assert_eq!(chapter(PAGE), expected);
    }

    #[test]
    fn broken_links_are_found() {
        let pages = BTreeMap::from([
            (
                "a.html".to_owned(),
                html(r##"<a href="b.html#x">, <a href="b.html#gone">, <a href="#here">"##),
            ),
            (
                "b.html".to_owned(),
                html(r#"<h1 id="x">, <a href="c.html">, <a href="https://example.org">"#),
            ),
        ]);
        let expected = [
            "a.html: #here is broken",
            "a.html: b.html#gone is broken",
            "b.html: c.html is broken",
        ];
        assert_eq!(broken_links(&pages), expected);
    }

    #[test]
    fn warnings_are_recognised_by_their_position() {
        assert!(warns(" INFO Book building\n WARN something\n"));
        assert!(warns("[2026-11-22T08:00:00Z ERROR mdbook] x\n") || warns("ERROR x"));
        assert!(!warns(" INFO Book building has started\n INFO it would be good to WARN\n"));
    }
}
