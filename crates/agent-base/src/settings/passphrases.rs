//! The file of `--passphrase-file`.

use std::path::Path;

use mingle::Keyring;
use mingle::encryption::Passphrase;

use crate::exit::Failure;
use crate::output;
use crate::settings::secret_files;

/// The most lines. Each takes time, and a longer file is probably a wrong one.
const MAX_LINES: usize = 4;
/// The longest line, in bytes.
const MAX_LENGTH: usize = 1024;
/// The number of characters below which a passphrase gets a warning. Six words have more.
const SHORT: usize = 24;

/// Reads a file with a passphrase on each line, and derives their keys.
pub(super) fn read(
    path: &Path,
    label: &str,
    warnings: &mut Vec<String>,
) -> Result<Keyring, Failure> {
    let file = format!("the passphrase file {}", output::escape(&path.display().to_string()));
    let content = secret_files::secret("passphrase", path)?;
    let lines = secret_files::text("passphrase", path, &content)?.lines().map(str::trim);
    let lines: Vec<_> = lines.filter(|line| !line.is_empty()).take(MAX_LINES + 1).collect();
    check(&lines).map_err(|reason| Failure::Invalid(format!("{file} {reason}")))?;
    if lines.iter().any(|line| line.chars().count() < SHORT) {
        warnings.push(format!(
            "{file} has a passphrase that is short enough to guess; write at least six random words \
             into one line"
        ));
    }
    let passphrases = lines.into_iter().flat_map(Passphrase::new);
    Ok(Keyring::new(passphrases.map(|passphrase| passphrase.key(label)).collect()))
}

/// The error is the end of a sentence, and does not repeat the lines.
fn check(lines: &[&str]) -> Result<(), String> {
    // Each line is a key of its own, so a bracket of a keyring file or a comment must not be one.
    let is_other = |line: &&str| line.starts_with(['#', '[', '{']) || line.starts_with("-----");
    let is_quoted = |line: &&str| line.starts_with(['"', '\'']) && line.ends_with(['"', '\'']);
    Err(if lines.iter().all(|line| Passphrase::new(line).is_err()) {
        "is empty; write at least six random words into one line".to_owned()
    } else if lines.iter().any(is_other) {
        "has a line that begins like a comment, JSON or PEM; write only the passphrase into it, or \
         use --keyring-file"
            .to_owned()
    } else if lines.iter().any(is_quoted) {
        "has quotes around a passphrase; remove them".to_owned()
    } else if lines.len() > MAX_LINES {
        format!("has more than {MAX_LINES} lines; write one passphrase on one line")
    } else if lines.iter().any(|line| line.len() > MAX_LENGTH) {
        format!("has a line of more than {MAX_LENGTH} bytes; check its path")
    } else {
        return Ok(());
    })
}
