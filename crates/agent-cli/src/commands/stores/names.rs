//! The file names that a mirror's file system can hold. On macOS and Windows, that is not all of them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use crate::output::cell;

/// The limits of one file system. A share or a memory card has them on Linux too.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    ignores_case: bool,
    has_windows_names: bool,
}

impl Limits {
    /// Tries names beside a file whose name is in lowercase.
    pub(super) fn beside(file: &Path) -> Self {
        let uppercase = file.file_name().unwrap_or_default().to_ascii_uppercase();
        let odd = file.with_file_name("?");
        let created = fs::File::create(&odd).and_then(|_| fs::remove_file(&odd));
        // A full disk says nothing about names.
        let invalid = [ErrorKind::InvalidFilename, ErrorKind::InvalidInput, ErrorKind::NotFound];
        Self {
            ignores_case: file.with_file_name(uppercase).exists(),
            has_windows_names: cfg!(windows)
                || created.is_err_and(|it| invalid.contains(&it.kind())),
        }
    }
}

/// The paths that are taken, by their form without case.
pub(super) struct Names<'a> {
    limits: Limits,
    taken: BTreeMap<String, &'a str>,
}

impl<'a> Names<'a> {
    pub(super) fn new(limits: Limits, reserved: &'a str) -> Self {
        Self { limits, taken: BTreeMap::from([(folded(reserved), reserved)]) }
    }

    /// Takes a path and its directories, or returns why the file system cannot hold it.
    pub(super) fn take(&mut self, path: &'a str) -> Result<(), String> {
        if self.limits.has_windows_names && !path.split('/').all(is_windows_name) {
            return Err(r#"this file system allows none of <>:"\|?* in a name, no dot or space at its end, and no device name such as CON"#.to_owned());
        }
        if !self.limits.ignores_case {
            return Ok(());
        }
        // Below a directory that is new, nothing can be taken, so a failure leaves no entry behind.
        for part in path.match_indices('/').map(|(end, _)| &path[..end]).chain([path]) {
            match self.taken.entry(folded(part)) {
                Entry::Occupied(other) if *other.get() != part => {
                    let other = cell(other.get());
                    return Err(format!("this file system ignores case, and {other} has its path"));
                }
                entry => drop(entry.or_insert(part)),
            }
        }
        Ok(())
    }
}

/// File systems fold in different directions, and each direction alone misses some pairs.
fn folded(path: &str) -> String {
    path.to_lowercase().to_uppercase()
}

fn is_windows_name(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_ascii_uppercase();
    let is_device = matches!(
        stem.as_bytes(),
        b"CON"
            | b"PRN"
            | b"AUX"
            | b"NUL"
            | [b'C', b'O', b'M', b'1'..=b'9']
            | [b'L', b'P', b'T', b'1'..=b'9']
    );
    !is_device
        && !name.contains(['<', '>', ':', '"', '\\', '|', '?', '*'])
        && !name.ends_with(['.', ' '])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skipped(ignores_case: bool, has_windows_names: bool) -> String {
        let mut names = Names::new(Limits { ignores_case, has_windows_names }, ".own");
        let paths =
            "foo Foo FOO/x a/b a/c A/d a/B é É .OWN/x what? a:b/c end. nul.txt null com1 com10";
        Vec::from_iter(paths.split(' ').filter(|path| names.take(path).is_err())).join(" ")
    }

    #[test]
    fn a_file_system_loses_only_the_names_that_it_cannot_hold() {
        assert_eq!(skipped(false, false), "");
        assert_eq!(skipped(true, false), "Foo FOO/x A/d a/B É .OWN/x");
        assert_eq!(skipped(false, true), "what? a:b/c end. nul.txt com1");
    }
}
