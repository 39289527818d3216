//! Finds the files of a crate that each of its files uses. Tests do not count.

use std::collections::BTreeMap;

use super::tokens::Token::{self, Group, Mark, Word};
use super::tokens::tokens;
use super::tree::Tree;

/// A file's use of an item of another file. Paths are relative to the crate's `src`.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Arrow {
    pub(super) from: String,
    pub(super) to: String,
    /// The line of the first use.
    pub(super) line: usize,
}

/// Returns the arrows of the crate whose sources are in `src`. An item that is re-exported counts for
/// the file that defines it.
pub(super) fn arrows(tree: &Tree, src: &str) -> Vec<Arrow> {
    let mut modules = Modules { tree, src, all: BTreeMap::new() };
    modules.read_file(&[], &["lib.rs".to_owned(), "main.rs".to_owned()]);
    let mut arrows = Vec::new();
    for (name, module) in &modules.all {
        for (path, line) in &module.uses {
            let to = modules.resolve(name, path).map(|to| &modules.all[&to].file);
            let to = to.filter(|to| **to != module.file).cloned();
            arrows.extend(to.map(|to| Arrow { from: module.file.clone(), to, line: *line }));
        }
    }
    arrows.sort();
    arrows.dedup_by(|a, b| a.from == b.from && a.to == b.to);
    arrows
}

type Path = Vec<String>;

struct Modules<'a> {
    tree: &'a Tree,
    src: &'a str,
    all: BTreeMap<Path, Module>,
}

#[derive(Default)]
struct Module {
    file: String,
    /// The path behind each imported name.
    imports: BTreeMap<String, Path>,
    /// All paths in the code and in private imports, with their lines.
    uses: Vec<(Path, usize)>,
}

impl Modules<'_> {
    fn read_file(&mut self, name: &[String], candidates: &[String]) {
        let found = |path| Some((path, self.tree.get(&format!("{}{path}", self.src))?));
        // The compiler reports a missing file.
        let Some((path, file)) = candidates.iter().find_map(found) else { return };
        self.read_module(name, path, &tokens(file.text()));
    }

    fn read_module(&mut self, name: &[String], file: &str, tokens: &[Token]) {
        let mut module = Module { file: file.to_owned(), ..Module::default() };
        self.read_items(name, &mut module, tokens);
        self.all.insert(name.to_vec(), module);
    }

    fn read_items(&mut self, name: &[String], module: &mut Module, mut rest: &[Token]) {
        let (mut is_public, for_tests) = (false, |it: &[Token]| words(it) == ["cfg", "test"]);
        loop {
            let follows_pub = std::mem::take(&mut is_public);
            rest = match rest {
                [] => return,
                [Word(word, _), Group('(', _), rest @ ..] | [Word(word, _), rest @ ..]
                    if word == "pub" =>
                {
                    is_public = true;
                    rest
                }
                [Word(word, _), Word(child, _), body, rest @ ..] if word == "mod" => {
                    let child = [name, std::slice::from_ref(child)].concat();
                    self.read_child(&child, &module.file, body);
                    rest
                }
                [Word(word, line), rest @ ..]
                    if word == "use" && !rest.starts_with(&[Mark('<')]) =>
                {
                    let (tree, rest) = split_after(rest, |it| *it == Mark(';'));
                    for (alias, path) in use_tree(tree, &[]) {
                        module.uses.extend((!follows_pub).then(|| (path.clone(), *line)));
                        module.imports.insert(alias, path);
                    }
                    rest
                }
                [Word(word, line), ..] => {
                    let (path, rest) = path(rest);
                    // A single lower-case word is more often a variable than an item.
                    if path.len() > 1 || word.starts_with(char::is_uppercase) {
                        module.uses.push((path, *line));
                    }
                    rest
                }
                [Mark('#'), Group('[', attribute), rest @ ..] if for_tests(attribute) => {
                    split_after(rest, |it| matches!(it, Mark(';') | Group('{', _))).1
                }
                [Group(_, inner), rest @ ..] => {
                    self.read_items(name, module, inner);
                    rest
                }
                [Mark(_), rest @ ..] => rest,
            };
        }
    }

    fn read_child(&mut self, name: &[String], parent_file: &str, body: &Token) {
        if let Group(_, body) = body {
            return self.read_module(name, parent_file, body);
        }
        let stem = name.join("/");
        self.read_file(name, &[format!("{stem}.rs"), format!("{stem}/mod.rs")]);
    }

    /// Returns the module that a path names, or the one that defines its item. Returns `None` for
    /// other crates.
    fn resolve(&self, from: &[String], path: &[String]) -> Option<Path> {
        let mut at = from.to_vec();
        for (index, segment) in path.iter().enumerate() {
            let child = [&at[..], std::slice::from_ref(segment)].concat();
            match segment.as_str() {
                "crate" => at.clear(),
                "super" => _ = at.pop(),
                "self" => {}
                _ if self.all.contains_key(&child) => at = child,
                _ => match self.all[&at].imports.get(segment) {
                    Some(import) if import.first() != Some(segment) => {
                        return self.resolve(&at, &[import, &path[index + 1..]].concat());
                    }
                    _ => return (index > 0).then_some(at),
                },
            }
        }
        Some(at)
    }
}

/// Splits off words that `::` separates, and a last `::` too.
fn path(mut rest: &[Token]) -> (Path, &[Token]) {
    let mut path = Vec::new();
    while let [Word(word, _), after @ ..] = rest {
        path.push(word.clone());
        let [Mark(':'), Mark(':'), after @ ..] = after else { return (path, after) };
        rest = after;
    }
    (path, rest)
}

/// Returns each name that a `use` imports, with its path.
fn use_tree(tree: &[Token], prefix: &[String]) -> Vec<(String, Path)> {
    let (own, rest) = path(tree);
    let is_empty = own.is_empty();
    let path = Vec::from_iter(prefix.iter().cloned().chain(own).filter(|it| it != "self"));
    let name = match rest {
        [Group(_, list), ..] => {
            return list.split(|it| *it == Mark(',')).flat_map(|it| use_tree(it, &path)).collect();
        }
        [_as, Word(alias, _), ..] => Some(alias.clone()),
        [Mark('*'), ..] => Some("*".to_owned()),
        _ => path.last().filter(|_| !is_empty).cloned(),
    };
    Vec::from_iter(name.map(|name| (name, path)))
}

fn split_after(tokens: &[Token], is_last: impl Fn(&Token) -> bool) -> (&[Token], &[Token]) {
    tokens.split_at(tokens.iter().position(is_last).map_or(tokens.len(), |last| last + 1))
}

fn words(tokens: &[Token]) -> Vec<&str> {
    let each = tokens.iter().flat_map(|token| match token {
        Word(word, _) => vec![word.as_str()],
        Group(_, inner) => words(inner),
        Mark(_) => Vec::new(),
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used_by(code: &str) -> Vec<String> {
        let tree = Tree::of(&[
            ("src/lib.rs", "mod a; mod b; pub mod c; pub use b::Deep as Renamed;"),
            ("src/a.rs", code),
            ("src/b/mod.rs", "mod deep; pub(crate) use self::deep::Deep; pub struct Own;"),
            ("src/b/deep.rs", "pub struct Deep;"),
            ("src/c.rs", "pub fn f() {}"),
        ]);
        let arrows = arrows(&tree, "src/");
        assert!(arrows.iter().all(|arrow| arrow.from == "a.rs"), "{arrows:?}");
        arrows.into_iter().map(|arrow| arrow.to).collect()
    }

    #[test]
    fn each_form_of_a_use_leads_to_the_file_that_defines_the_item() {
        for (code, expected) in [
            ("use crate::b::Own;", &["b/mod.rs"][..]),
            ("use crate::Renamed;", &["b/deep.rs"]),
            ("use super::{b::{Deep, Own as _}, c};", &["b/deep.rs", "b/mod.rs", "c.rs"]),
            ("use crate::b::{self}; type T = b::Deep;", &["b/deep.rs", "b/mod.rs"]),
            ("fn g() -> impl Sized + use<> { crate::c::f() }", &["c.rs"]),
            ("use crate::c::*;", &["c.rs"]),
            ("fn g() { select! { () = crate::c::f() => {} } }", &["c.rs"]),
            ("pub use crate::b::Own; struct S { field: Own }", &["b/mod.rs"]),
            ("mod inner { use super::super::c::f; }", &["c.rs"]),
        ] {
            assert_eq!(used_by(code), expected, "{code}");
        }
    }

    #[test]
    fn tests_comments_other_crates_and_mere_exports_do_not_count() {
        for code in [
            "#[cfg(test)] mod tests { use crate::c::f; }",
            "#[cfg(test)] use crate::c::f;",
            "/// See [`crate::c::f`].\nfn g() {} // crate::b",
            "use std::fmt; use bytes::{self, Bytes}; fn g(_: fmt::Error) {}",
            "pub use crate::c::f; pub(in crate::b) fn g() {}",
        ] {
            assert_eq!(used_by(code), [""; 0], "{code}");
        }
    }
}
