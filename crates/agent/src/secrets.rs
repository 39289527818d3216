//! Hides secrets in messages, because users sometimes paste one in the wrong place.

use std::borrow::Cow;

/// The text that replaces a key.
const HIDDEN: &str = "(a key)";

/// The variables of the agent that can have secrets. Its commands do not inherit them.
pub(crate) const VARIABLES: [&str; 5] = [
    "MINGLE_ENCRYPT",
    "MINGLE_SERF_RPC_AUTH",
    "MINGLE_SERVICE",
    "MINGLE_OTLP_ENDPOINT",
    "MINGLE_WEBSOCKET_PROXY",
];

/// Replaces everything in a message that looks like a key from `mingle keygen`, or like a part of
/// one.
pub(crate) fn hide(text: &str) -> Cow<'_, str> {
    // Keep the characters of names and paths in one word, so that a part of a path is not taken for
    // a key.
    let is_of_word = |c: char| c.is_alphanumeric() || "+/=-_.".contains(c);
    let mut hidden = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(is_of_word) {
        let word = &rest[start..];
        let word = &word[..word.find(|c| !is_of_word(c)).unwrap_or(word.len())];
        hidden.push_str(&rest[..start]);
        hidden.push_str(&without_key(word));
        rest = &rest[start + word.len()..];
    }
    hidden.push_str(rest);
    if hidden == text { text.into() } else { hidden.into() }
}

/// Replaces a word that is a key, or the key after a `=` as in `--bind=KEY`.
fn without_key(word: &str) -> Cow<'_, str> {
    // The word may end a sentence.
    let bare = word.trim_end_matches('.');
    let end = &word[bare.len()..];
    if is_key(bare) {
        return format!("{HIDDEN}{end}").into();
    }
    match bare.split_once('=') {
        Some((name, value)) if is_key(value) => format!("{name}={HIDDEN}{end}").into(),
        Some(_) | None => word.into(),
    }
}

/// Returns `true` if a word looks like base64 of 16, 24 or 32 bytes, or like a long part of that.
fn is_key(word: &str) -> bool {
    let digits = word.trim_end_matches('=');
    let is_base64 =
        digits.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(&byte));
    let is_padded_key = matches!((digits.len(), word.len()), (22, 24) | (43, 44));
    // Random base64 nearly always has all three kinds of characters. Names and paths rarely do.
    let has = |is_one: fn(&u8) -> bool| digits.as_bytes().iter().any(is_one);
    let is_random =
        has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase) && has(u8::is_ascii_digit);
    let is_part = digits.len() >= 20 && is_random && !digits.starts_with('/');
    is_base64 && (is_padded_key || is_part)
}

/// Returns a URL for messages, or a placeholder if it may contain a password or token.
pub(crate) fn hide_url(url: &str) -> &str {
    if url.contains(['@', '?']) { "(a URL with secrets)" } else { url }
}

/// Returns an error of serde without the text that it has found instead of a list or a table, such as headers.
pub(crate) fn hide_value(error: &impl ToString) -> String {
    let error = error.to_string();
    match error.split_once("invalid type: string \"").zip(error.rsplit_once("\", expected")) {
        Some(((before, _), (_, after))) => format!("{before}invalid type: string, expected{after}"),
        None => error,
    }
}

/// Returns `true` if a text looks like a token or a passphrase. Users sometimes give the secret
/// instead of the path of its file.
pub(crate) fn is_no_path(text: &str) -> bool {
    let is_of_secret = |character: char| character.is_ascii_digit() || character == ' ';
    text.len() >= 20 && !text.contains(['/', '.']) && text.contains(is_of_secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_hidden_in_every_position() {
        let keys = [
            "AAAAAAAAAAAAAAAAAAAAAA==",
            "Zm9vYmFyYmF6cXV4Zm9vYmFyYmF6cXV4",
            "q2ph7Vv0/9x1cQ+9n3N3mJb0cQGm1o2tB1l5e8Jw0yQ=",
            // Without its `=`, because a double click does not select that.
            "q2ph7Vv0/9x1cQ+9n3N3mJb0cQGm1o2tB1l5e8Jw0yQ",
        ];
        let table = [
            ("unexpected argument 'KEY' found", "unexpected argument '(a key)' found"),
            ("\"KEY\" is no bind address", "\"(a key)\" is no bind address"),
            ("--bind=KEY", "--bind=(a key)"),
            ("keys.json: KEY: no setting", "keys.json: (a key): no setting"),
            ("it is KEY.", "it is (a key)."),
            ("KEY KEY", "(a key) (a key)"),
        ];
        for key in keys {
            for (text, expected) in table {
                assert_eq!(hide(&text.replace("KEY", key)), expected, "{key}");
            }
        }
    }

    #[test]
    fn names_paths_and_addresses_are_not_hidden() {
        let texts = [
            "the keyring file /srv/User1/projects/mingle/keys can't be read",
            "ip-10-12-13-14.eu-central-1.compute.internal",
            "3f4e8a1c9d2b7f6e5a4c3b2d1e0f9a8b: no answer",
            "Web1ServerInTheFirstRack.Example.org",
            "--tag role=web, [2001:db8::1]:7946",
            "f81d4fae-7dec-11d0-A765-00a0c91e6bf6",
            "",
        ];
        for text in texts {
            assert_eq!(hide(text), text);
        }
    }
}
