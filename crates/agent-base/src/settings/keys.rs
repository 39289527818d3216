use std::path::{Path, PathBuf};

use base64::Engine;
use base64::alphabet;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
use mingle::{Key, Keyring, durable};
use serde_json::Value;

use super::saving::{self, Saved};
use crate::exit::Failure;
use crate::output;
use crate::settings::agent::AgentArgs;
use crate::settings::cli::KeygenArgs;
use crate::settings::passphrases;
use crate::settings::secret_files;

/// The target of log lines. It stays when the module moves, because operators filter by it.
pub const TARGET: &str = "mingle::keys";

/// The remedy for an invalid key, for the end of sentences.
const REMEDY: &str = "make one with \"mingle keygen\"";

/// The setting from which an agent has its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum KeySource {
    /// `--encrypt`, or none.
    #[default]
    Given,
    KeyringFile(PathBuf),
    PassphraseFile(PathBuf),
}

/// Returns the keys that the settings of an agent give, and their source.
pub(crate) fn of_agent(
    args: &AgentArgs,
    warnings: &mut Vec<String>,
) -> Result<(Option<Keyring>, KeySource), Failure> {
    let exclusive = |flags| format!("{flags} cannot be used together; remove one of them");
    let (keyring, source) = match (&args.encrypt, &args.keyring_file, &args.passphrase_file) {
        (None, None, None) => return Ok((None, KeySource::Given)),
        (Some(key), None, None) => (parse(key)?, KeySource::Given),
        (None, Some(path), None) => (read(path)?, KeySource::KeyringFile(path.clone())),
        (None, None, Some(path)) => (
            passphrases::read(path, &args.label, warnings)?,
            KeySource::PassphraseFile(path.clone()),
        ),
        (Some(_), Some(_), _) => {
            return Err(Failure::Invalid(exclusive("--encrypt and --keyring-file")));
        }
        (Some(_), None, Some(_)) => {
            return Err(Failure::Invalid(exclusive("--encrypt and --passphrase-file")));
        }
        (None, Some(_), Some(_)) => {
            return Err(Failure::Invalid(exclusive("--keyring-file and --passphrase-file")));
        }
    };
    Ok((Some(keyring), source))
}

/// Parses the key of `--encrypt`. Errors do not repeat the key.
pub fn parse(text: &str) -> Result<Keyring, Failure> {
    Ok(Keyring::new(vec![given(text)?]))
}

/// Parses one key.
pub fn given(text: &str) -> Result<Key, Failure> {
    key(text).map_err(|reason| Failure::Invalid(format!("the key {reason}; {REMEDY}")))
}

/// Reads a keyring file in Serf's format: a JSON array of keys, of which the first encrypts.
pub fn read(path: &Path) -> Result<Keyring, Failure> {
    let name = output::escape(&path.display().to_string());
    let refuse = |reason: String| Failure::Invalid(format!("the keyring file {name} {reason}"));
    let content = secret_files::secret("keyring", path)?;
    keyring(secret_files::text("keyring", path, &content)?).map_err(refuse)
}

fn keyring(text: &str) -> Result<Keyring, String> {
    let entries: Vec<Value> = serde_json::from_str(text).map_err(|error| {
        // Other errors repeat parts of the file, which may be a key.
        let is_safe = error.is_syntax() || error.is_eof();
        let cause = if is_safe { format!(" ({error})") } else { String::new() };
        format!(
            "is not a JSON array of base64 keys{cause}; write it as [\"KEY\"], with a key from \
             \"mingle keygen\""
        )
    })?;
    let mut keys = Keyring::default();
    for (index, entry) in entries.iter().enumerate() {
        let number = index + 1;
        let refuse =
            |reason: String| format!("has an entry {number} that {reason}; {REMEDY}, or remove it");
        let text = entry.as_str().ok_or_else(|| refuse("is not a string".to_owned()))?;
        keys.add(key(text).map_err(refuse)?)
            .map_err(|_| format!("has more than {} keys; remove old ones", Keyring::MAX_KEYS))?;
    }
    if keys.is_empty() {
        return Err(format!("has no key; {REMEDY}"));
    }
    Ok(keys)
}

/// Writes new keys to the keyring file. Refuses to overwrite a file whose keys differ from the
/// agent's.
pub fn replace(path: &Path, held: &Keyring, new: &Keyring) -> Result<Saved, Failure> {
    let path = durable::behind_links(path);
    let name = output::escape(&path.display().to_string());
    if path.exists() && read(&path)? != *held {
        return Err(Failure::Failed(format!(
            "the keyring file {name} has other keys than the agent; apply them with \"mingle reload\" \
             first"
        )));
    }
    saving::replace("keyring", &path, &spell(new))
}

/// Formats keys as the content of a keyring file.
fn spell(ring: &Keyring) -> String {
    let keys: Vec<_> = ring.iter().map(|key| STANDARD.encode(key.as_bytes())).collect();
    output::json(&keys)
}

/// Returns the fingerprint of a key, which is safe to show.
pub fn fingerprint(key: &Key) -> String {
    format!("{:08x}", key.fingerprint())
}

/// Returns the fingerprints of all keys. The first key encrypts.
pub fn fingerprints(ring: &Keyring) -> String {
    ring.iter().map(fingerprint).collect::<Vec<_>>().join(", ")
}

/// Base64 with optional padding, because a key may have lost its `=` when it was copied.
const UNPADDED: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Parses a base64 key. The error is the end of a sentence.
fn key(text: &str) -> Result<Key, String> {
    let bytes = UNPADDED.decode(text.trim()).map_err(|_| "is not base64".to_owned())?;
    Key::from_bytes(&bytes)
        .map_err(|_| format!("has {} bytes instead of 16, 24 or 32", bytes.len()))
}

/// Prints a new key or that of a passphrase, or writes it to a new keyring file.
pub fn generate(args: &KeygenArgs) -> Result<(), Failure> {
    let key = match &args.passphrase_file {
        None => STANDARD.encode(random(args.bytes)?.as_bytes()),
        Some(path) => {
            let mut warnings = Vec::new();
            let ring = passphrases::read(path, &args.label, &mut warnings)?;
            warnings.iter().for_each(|text| output::warn(text));
            STANDARD.encode(ring.primary().expect("the file has a passphrase").as_bytes())
        }
    };
    if let Some(path) = &args.keyring_file {
        return make(path, &key);
    }
    if args.json {
        return output::print(&output::json_line(&serde_json::json!({ "key": key })));
    }
    output::print(&(key + "\n"))
}

/// Creates a key of 16, 24 or 32 bytes.
pub fn random(length: u8) -> Result<Key, Failure> {
    let mut bytes = vec![0; length.into()];
    getrandom::fill(&mut bytes).map_err(|_| {
        Failure::Failed(
            "the operating system provides no random numbers, so no key can be generated"
                .to_owned(),
        )
    })?;
    Ok(Key::from_bytes(&bytes).expect("the caller has checked the length"))
}

/// Creates a keyring file that only its owner can read.
fn make(path: &Path, key: &str) -> Result<(), Failure> {
    let name = output::escape(&path.display().to_string());
    let made = durable::create(path, output::json(&[key]).as_bytes(), durable::PRIVATE);
    made.map_err(|error| output::not_made(&name, &error))?;
    output::print(&format!("created {name} with a new key; copy it to all members\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_16_24_or_32_bytes() {
        for length in 0..40 {
            let text = STANDARD.encode(vec![7; length]);
            match parse(&text) {
                Ok(ring) => {
                    assert!([16, 24, 32].contains(&length));
                    assert_eq!(ring.iter().len(), 1);
                }
                Err(Failure::Invalid(sentence)) => {
                    assert!(![16, 24, 32].contains(&length));
                    assert!(sentence.contains(&format!("has {length} bytes")), "{sentence}");
                }
                Err(other) => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn a_wrong_key_is_not_repeated() {
        let Err(Failure::Invalid(sentence)) = parse("hunter2!") else {
            panic!("a wrong key was not refused")
        };
        assert_eq!(sentence, "the key is not base64; make one with \"mingle keygen\"");
    }

    #[test]
    fn the_first_key_of_a_file_encrypts() {
        let (first, second) = (STANDARD.encode([1; 16]), STANDARD.encode([2; 32]));
        let ring = keyring(&format!("[\"{first}\",\n\"{second}\"]")).unwrap();
        assert_eq!(ring.iter().len(), 2);
        assert_eq!(ring.primary().map(Key::as_bytes), Some([1; 16].as_slice()));
    }

    #[test]
    fn wrong_keyring_files_are_refused_with_the_number_of_the_entry() {
        let good = STANDARD.encode([1; 16]);
        let many: Vec<_> = (0..65).map(|byte| STANDARD.encode([byte; 16])).collect();
        let table = [
            (String::new(), "is not a JSON array"),
            ("{}".to_owned(), "is not a JSON array"),
            (good.clone(), "is not a JSON array"),
            (format!("\"{good}\""), "is not a JSON array of base64 keys; write"),
            (
                format!("[\"{good}\",]"),
                "is not a JSON array of base64 keys (trailing comma at line 1",
            ),
            ("[]".to_owned(), "has no key"),
            (format!("[\"{good}\", 7]"), "entry 2 that is not a string"),
            (format!("[\"{good}\", [\"{good}\"]]"), "entry 2 that is not a string"),
            ("[\"?\"]".to_owned(), "entry 1 that is not base64"),
            (format!("[\"{good}\", \"AAAA\"]"), "entry 2 that has 3 bytes"),
            (serde_json::to_string(&many).unwrap(), "more than 64 keys"),
        ];
        for (text, expected) in table {
            let reason = keyring(&text).unwrap_err();
            assert!(reason.contains(expected) && !reason.contains(&good), "{text:?}: {reason}");
        }
    }
}
