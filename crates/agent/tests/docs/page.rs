//! Finds the code blocks and code spans of a page.

use std::fs;
use std::path::{Path, PathBuf};

/// One page of the documentation.
pub(crate) struct Page {
    /// The path from the root of the repository.
    pub(crate) path: String,
    pub(crate) text: String,
}

/// A fenced code block.
#[derive(Debug, PartialEq)]
pub(crate) struct Block {
    /// The line number of the opening fence, from 1.
    pub(crate) line: usize,
    pub(crate) language: String,
    /// `true` if the block is marked `by-hand`, so that no test runs it.
    pub(crate) by_hand: bool,
    pub(crate) text: String,
}

/// The word after the language of a block that no test runs.
const BY_HAND: &str = "by-hand";

/// The allowed languages. Only `sh` and `console` contain commands. The client's tests run `python`.
const LANGUAGES: [&str; 11] =
    ["sh", "console", "json", "text", "toml", "ini", "yaml", "rust", "python", "mermaid", "promql"];

/// Returns the root of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

/// Reads the README and all pages in `docs`, except those that are generated from the program.
pub(crate) fn pages() -> Vec<Page> {
    let mut paths = markdown_files("docs");
    paths.push("README.md".to_owned());
    paths.sort();
    let read = |path: String| Page { text: fs::read_to_string(root().join(&path)).unwrap(), path };
    paths.into_iter().map(read).filter(|page| !page.text.contains("<!-- Generated.")).collect()
}

/// Returns the paths of the pages in a folder and in the folders below it.
fn markdown_files(folder: &str) -> Vec<String> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(root().join(folder)).unwrap() {
        let entry = entry.unwrap();
        let path = format!("{folder}/{}", entry.file_name().into_string().unwrap());
        if entry.file_type().unwrap().is_dir() {
            paths.extend(markdown_files(&path));
        } else if path.ends_with(".md") {
            paths.push(path);
        }
    }
    paths
}

impl Page {
    /// Returns the code blocks, or an error if one is invalid.
    pub(crate) fn blocks(&self) -> Result<Vec<Block>, String> {
        let mut blocks = Vec::new();
        let mut lines = (1..).zip(self.text.lines());
        while let Some((line, text)) = lines.next() {
            let Some(words) = text.trim_start().strip_prefix("```") else { continue };
            let indent = text.len() - text.trim_start().len();
            let mut body = String::new();
            loop {
                let Some((_, inner)) = lines.next() else {
                    return Err(format!("{}:{line}: the block is not closed", self.path));
                };
                if inner.trim() == "```" {
                    break;
                }
                body += inner.get(indent..).unwrap_or_default();
                body.push('\n');
            }
            let block = block(line, words, body);
            blocks.push(block.map_err(|error| format!("{}:{line}: {error}", self.path))?);
        }
        Ok(blocks)
    }

    /// Returns the code spans outside of blocks, with their line numbers.
    pub(crate) fn spans(&self) -> Vec<(usize, &str)> {
        let mut fenced = false;
        let mut spans = Vec::new();
        for (number, line) in (1..).zip(self.text.lines()) {
            let is_fence = line.trim_start().starts_with("```");
            fenced ^= is_fence;
            if !fenced && !is_fence {
                spans.extend(line.split('`').skip(1).step_by(2).map(|span| (number, span)));
            }
        }
        spans
    }
}

fn block(line: usize, words: &str, text: String) -> Result<Block, String> {
    let mut words = words.split_whitespace();
    let language = words.next().unwrap_or_default().to_owned();
    if !LANGUAGES.contains(&language.as_str()) {
        return Err(format!("the language must be one of {LANGUAGES:?}, not {language:?}"));
    }
    let by_hand = words.next().is_some_and(|word| word == BY_HAND);
    let block = Block { line, language, by_hand, text };
    if !block.is_run() && block.text.lines().any(|line| line.starts_with("$ ")) {
        return Err("commands with $ belong in a console block".to_owned());
    }
    Ok(block)
}

impl Block {
    /// Returns `true` if the block contains commands.
    pub(crate) fn is_run(&self) -> bool {
        matches!(self.language.as_str(), "sh" | "console")
    }

    /// Returns the first command, which identifies the block in the table of `by-hand` blocks.
    pub(crate) fn first(&self) -> &str {
        let line = self.text.lines().next().unwrap_or_default();
        line.strip_prefix("$ ").unwrap_or(line)
    }

    /// Returns the commands of a `console` block, each with the output that the page shows.
    pub(crate) fn commands(&self) -> Vec<Command> {
        let mut commands: Vec<Command> = Vec::new();
        for (line, text) in (self.line + 1..).zip(self.text.lines()) {
            match (text.strip_prefix("$ "), commands.last_mut()) {
                (Some(command), _) => {
                    commands.push(Command { line, text: command.to_owned(), output: Vec::new() });
                }
                (None, Some(command)) if command.text.ends_with('\\') => {
                    command.text = format!("{}\n{text}", command.text);
                }
                (None, Some(command)) => command.output.push(text.to_owned()),
                (None, None) => panic!("line {line}: a console block must begin with a command"),
            }
        }
        commands
    }
}

/// A command in a `console` block.
#[derive(Debug, PartialEq)]
pub(crate) struct Command {
    pub(crate) line: usize,
    pub(crate) text: String,
    pub(crate) output: Vec<String>,
}

#[test]
fn blocks_are_parsed_with_line_language_and_mark() {
    let text =
        "a `b c` d\n```sh\nx\n```\n- item\n  ```console by-hand\n  $ y \\\n    z\n  out\n  ```\n";
    let page = Page { path: "p.md".to_owned(), text: text.to_owned() };
    let blocks = page.blocks().unwrap();
    let found: Vec<_> =
        blocks.iter().map(|block| (block.line, &*block.language, block.by_hand)).collect();
    assert_eq!(found, [(2, "sh", false), (6, "console", true)]);
    assert_eq!(page.spans(), [(1, "b c")]);
    let output = vec!["out".to_owned()];
    let command = Command { line: 7, text: "y \\\n  z".to_owned(), output };
    assert_eq!(blocks[1].commands(), [command]);
}

#[test]
fn unclosed_blocks_and_misplaced_commands_are_rejected() {
    for text in ["```\nx\n```", "```bash\nx\n```", "```text\n$ x\n```", "```sh\nx\n"] {
        let page = Page { path: "p.md".to_owned(), text: text.to_owned() };
        assert!(page.blocks().unwrap_err().starts_with("p.md:1: "), "{text}");
    }
}
