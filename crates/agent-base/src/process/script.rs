//! Explains why a script does not run, where the system's error would mislead.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Returns what is wrong with the first line of a program, if it is a script.
pub(crate) fn flaw(program: &OsStr) -> Option<String> {
    let mut head = Vec::new();
    File::open(find(Path::new(program))?).ok()?.take(4096).read_to_end(&mut head).ok()?;
    flaw_of(&head)
}

/// Returns a hint for a command that has ended with this exit code. Shells and `env` use these codes
/// for files that they cannot run.
pub fn hint(program: &OsStr, code: u8) -> Option<String> {
    let flaw = [2, 126, 127].contains(&code).then(|| flaw(program))??;
    Some(format!("check {program:?}: {flaw}"))
}

fn find(program: &Path) -> Option<PathBuf> {
    let has_folder = program.components().count() > 1;
    let folders = if has_folder { ".".into() } else { std::env::var_os("PATH")? };
    std::env::split_paths(&folders).map(|folder| folder.join(program)).find(|path| path.is_file())
}

fn flaw_of(head: &[u8]) -> Option<String> {
    let line = head.split(|&byte| byte == b'\n').next()?;
    if [&b"\xef\xbb\xbf"[..], b"\xff\xfe", b"\xfe\xff"].iter().any(|mark| line.starts_with(mark)) {
        return Some("it begins with a byte-order mark; save it as UTF-8 without one".to_owned());
    }
    let line = str::from_utf8(line).ok().filter(|line| !line.contains('\0'))?;
    if line.ends_with('\r') {
        return Some("it has Windows line endings (CRLF); convert it with dos2unix".to_owned());
    }
    let interpreter = line.strip_prefix("#!")?.split_whitespace().next()?;
    (!Path::new(interpreter).exists())
        .then(|| format!("its interpreter {interpreter:?} does not exist; correct its #! line"))
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn only_scripts_that_cannot_run_have_a_flaw() {
        for (head, expected) in [
            (&b"#!/bin/sh\r\necho\r\n"[..], "CRLF"),
            (b"#!/usr/bin/env bash\r\n", "CRLF"),
            (b"echo\r\n", "CRLF"),
            (b"\xef\xbb\xbf#!/bin/sh\n", "byte-order mark"),
            (b"\xff\xfe#\0!\0", "byte-order mark"),
            (b"#! /no/such/\x1b -e\n", r#""/no/such/\u{1b}" does not exist"#),
        ] {
            assert!(flaw_of(head).unwrap().contains(expected), "{head:?}");
        }
        for head in [&b"#!/bin/sh -e\n"[..], b"echo\n", b"", b"#!\n", b"\x7fELF\0\r\n"] {
            assert_eq!(flaw_of(head), None, "{head:?}");
        }
    }
}
