//! An invitation: the seeds of a cluster and the settings that its members share, in one word.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use mingle::{Keyring, decode_text, durable};
use serde::{Deserialize, Serialize};

use crate::exit::Failure;
use crate::output;
use crate::secrets::{self, INVITATION_PREFIX, INVITATION_VARIABLE};
use crate::settings::setup::InitArgs;
use crate::settings::{files, keys};

/// The most bytes to read. An invitation with the longest keyring and label has a tenth of that.
const MAX_LENGTH: u64 = 64 << 10;
const REMEDY: &str = "copy all of it again, from \"mingle invite\" on a member";

/// It has no other settings, so that an invitation cannot make an agent run commands.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Invitation {
    pub(super) seeds: Vec<String>,
    pub(super) keys: Vec<String>,
    pub(super) cipher: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) label: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) profile: Option<String>,
}

pub(super) fn encode_keys(ring: &Keyring) -> Vec<String> {
    ring.iter().map(|key| STANDARD.encode(key.as_bytes())).collect()
}

impl Invitation {
    /// Reads the invitation from the source that the user has chosen, if any.
    pub(super) fn given(args: &InitArgs) -> Result<Option<Self>, Failure> {
        let (source, bytes) = match (args.invitation.as_deref(), &args.invitation_file) {
            (Some("-"), _) => ("on stdin", from_stdin()?),
            (Some(text), _) => ("in the argument", text.into()),
            (None, Some(path)) => ("in the file", from_file(path)?),
            (None, None) => match std::env::var_os(INVITATION_VARIABLE) {
                Some(text) => ("in MINGLE_INVITATION", text.into_encoded_bytes()),
                None => return Ok(None),
            },
        };
        let parsed = decode_text(&bytes).map_err(|error| error.to_string()).and_then(Self::parse);
        parsed.map(Some).map_err(|why| Failure::Invalid(format!("the invitation {source} {why}")))
    }

    pub(super) fn text(&self) -> String {
        let body = URL_SAFE_NO_PAD.encode(output::json_line(self).trim_end());
        format!("{INVITATION_PREFIX}{body}{}", durable::checksum(body.as_bytes()))
    }

    /// The error is the end of a sentence, and repeats nothing of the text.
    fn parse(text: &str) -> Result<Self, String> {
        // Mail programs and terminals break long lines.
        let text: String = text.split_whitespace().collect();
        let text = text.trim_matches(['"', '\'', '`']);
        // An unset variable in a script must not start a second cluster.
        if text.is_empty() {
            return Err(format!("is empty; {REMEDY}, or leave it out to start a new cluster"));
        }
        let rest = text.strip_prefix("mingleinit").unwrap_or(text).strip_prefix(INVITATION_PREFIX);
        let rest = rest.ok_or(format!("does not begin with {INVITATION_PREFIX}; {REMEDY}"))?;
        let parts = rest.split_at_checked(rest.len().saturating_sub(8));
        let parts = parts.filter(|(body, sum)| durable::checksum(body.as_bytes()) == *sum);
        let json = parts.and_then(|(body, _)| URL_SAFE_NO_PAD.decode(body).ok());
        let json = json.ok_or(format!("is truncated or has a wrong character; {REMEDY}"))?;
        let parsed = serde_json::from_slice::<Self>(&json).ok();
        let is_whole =
            |it: &Self| [&it.seeds, &it.keys, &it.cipher].iter().all(|it| !it.is_empty());
        parsed.filter(is_whole).ok_or("is from a newer mingle; upgrade this machine".to_owned())
    }

    pub(super) fn keyring(&self) -> Result<Keyring, Failure> {
        let keys: Result<Vec<_>, _> = self.keys.iter().map(|key| keys::given(key)).collect();
        keys.map(Keyring::new)
    }
}

fn from_stdin() -> Result<Vec<u8>, Failure> {
    let (mut input, mut bytes) = (io::stdin().lock().take(MAX_LENGTH), Vec::new());
    let read = if io::stdin().is_terminal() {
        super::note("Paste the invitation, and press Enter:");
        input.read_until(b'\n', &mut bytes)
    } else {
        input.read_to_end(&mut bytes)
    };
    read.map(|_| bytes).map_err(|error| {
        Failure::Invalid(format!("can't read the invitation from stdin: {}", error.kind()))
    })
}

fn from_file(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = files::open(path).and_then(|file| file.take(MAX_LENGTH).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| {
        let name = output::escape(&secrets::hide(&path.to_string_lossy()));
        let reason = output::reason(&error);
        Failure::Invalid(format!(
            "the invitation file {name} can't be read: {reason}; check its path"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Invitation {
        Invitation {
            seeds: vec!["10.0.0.1:7946".to_owned()],
            keys: vec![STANDARD.encode([7; 32])],
            cipher: vec!["xchacha20-poly1305".to_owned()],
            label: Some("a \"b\"\n".to_owned()),
            profile: None,
        }
    }

    #[test]
    fn an_invitation_survives_quotes_line_breaks_and_its_command() {
        let text = example().text();
        let (start, end) = text.split_at(70);
        for pasted in [
            format!("\"{text}\"\r\n"),
            format!("{start}\r\n {end}"),
            format!(" mingle init {text}"),
        ] {
            assert_eq!(Invitation::parse(&pasted), Ok(example()));
        }
    }

    #[test]
    fn every_truncation_and_every_wrong_character_is_noticed_and_stays_secret() {
        let text = example().text();
        for place in INVITATION_PREFIX.len()..text.len() {
            let (start, end) = (&text[..place], &text[place + 1..]);
            for wrong in [start.to_owned(), format!("{start}é{end}"), format!("{start}{end}")] {
                assert!(Invitation::parse(&wrong).unwrap_err().contains("truncated"), "{place}");
            }
        }
        let message = format!("unexpected '--bind={text}' or {}", &text[..40]);
        assert_eq!(
            secrets::hide(&message),
            "unexpected '--bind=(an invitation)' or (an invitation)"
        );
    }
}
