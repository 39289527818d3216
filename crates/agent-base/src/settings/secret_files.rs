//! Reads the files of tokens, keys and certificates.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use mingle::decode_text;

use crate::exit::Failure;
use crate::settings::files;
use crate::{output, secrets};

pub(super) fn shown(path: &Path) -> String {
    output::escape(&path.display().to_string())
}

fn unreadable(what: &str, path: &Path, error: &io::Error) -> Failure {
    let is_secret = secrets::is_no_path(&path.display().to_string());
    let name = if is_secret { "(not a path)".to_owned() } else { shown(path) };
    let reason = output::reason(error);
    let remedy = match error.kind() {
        io::ErrorKind::PermissionDenied => "give it to the user that needs it, with \"chown\"",
        _ => "check its path",
    };
    Failure::Invalid(format!("the {what} file {name} can't be read: {reason}; {remedy}"))
}

/// Reads a secret file. Refuses one that every user can read.
pub(crate) fn secret(what: &str, path: &Path) -> Result<Vec<u8>, Failure> {
    let unreadable = |error: io::Error| unreadable(what, path, &error);
    let file = files::open(path).map_err(unreadable)?;
    if is_open_to_all(&file.metadata().map_err(unreadable)?) {
        return Err(Failure::Invalid(format!(
            "the {what} file {} is world-readable; fix that with \"chmod o= FILE\", or in a \
             container where its secret is mounted: in Kubernetes with defaultMode: 0440, in \
             Compose with the mode of the file on the host",
            shown(path)
        )));
    }
    content(what, path, file)
}

fn content(what: &str, path: &Path, file: File) -> Result<Vec<u8>, Failure> {
    let mut content = Vec::new();
    let read = file.take(MAX_FILE + 1).read_to_end(&mut content);
    match read.map_err(|error| unreadable(what, path, &error))? as u64 {
        ..=MAX_FILE => Ok(content),
        _ => Err(Failure::Invalid(format!(
            "the {what} file {} is larger than {} MiB; check its path",
            shown(path),
            MAX_FILE >> 20
        ))),
    }
}

/// Decodes the text of a file, or returns a failure that says how to save it.
pub(crate) fn text<'a>(what: &str, path: &Path, content: &'a [u8]) -> Result<&'a str, Failure> {
    let refuse = |error| Failure::Invalid(format!("the {what} file {} {error}", shown(path)));
    decode_text(content).map_err(refuse)
}

/// The most bytes to read from a file, far above any token, key or certificate bundle.
const MAX_FILE: u64 = 16 << 20;

#[cfg(unix)]
fn is_open_to_all(metadata: &std::fs::Metadata) -> bool {
    use std::os::unix::fs::MetadataExt;
    metadata.mode() & 0o007 != 0
}

#[cfg(not(unix))]
const fn is_open_to_all(_metadata: &std::fs::Metadata) -> bool {
    false
}

/// Reads a file of certificates.
pub(super) fn public(path: &Path) -> Result<Vec<u8>, Failure> {
    plain("certificate", path)
}

/// Reads a file that every user may read.
pub(super) fn plain(what: &str, path: &Path) -> Result<Vec<u8>, Failure> {
    content(what, path, files::open(path).map_err(|error| unreadable(what, path, &error))?)
}
