//! Hides secrets in messages, because users sometimes paste one in the wrong place.

use std::borrow::Cow;
use std::net::SocketAddr;

/// The text that replaces a key.
const HIDDEN: &str = "(a key)";

/// The start of each invitation. Its digit is the version of the format.
pub const INVITATION_PREFIX: &str = "mingle1_";
pub const INVITATION_VARIABLE: &str = "MINGLE_INVITATION";

/// The variables of the agent that can have secrets. Its commands do not inherit them.
pub(crate) const VARIABLES: [&str; 6] = [
    INVITATION_VARIABLE,
    "MINGLE_ENCRYPT",
    "MINGLE_SERF_RPC_AUTH",
    "MINGLE_SERVICE",
    "MINGLE_OTLP_ENDPOINT",
    "MINGLE_WEBSOCKET_PROXY",
];

/// Replaces everything in a message that looks like a key from `mingle keygen`, like a part of
/// one, or like the user and the password of a URL.
pub fn hide(text: &str) -> Cow<'_, str> {
    // Keep the characters of names and paths in one word, so that a part of a path is not taken for
    // a key.
    let is_of_word = |c: char| c.is_alphanumeric() || "+/=-_.".contains(c);
    let mut hidden = String::new();
    let without_users = without_users(text);
    let mut rest = &*without_users;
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

fn without_users(text: &str) -> String {
    let mut parts = text.split("://");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |hidden, part| {
        // A password may have a slash, which would end the host.
        let url = part.split(char::is_whitespace).next().unwrap_or_default();
        match url.rfind('@') {
            Some(at) => hidden + "://(hidden)" + &part[at..],
            None => hidden + "://" + part,
        }
    })
}

/// Replaces a word that is a key, or the key after a `=` as in `--bind=KEY`.
fn without_key(word: &str) -> Cow<'_, str> {
    // The length spares names such as mingle1_backup.
    if let Some((start, rest)) = word.split_once(INVITATION_PREFIX)
        && rest.len() >= 20
    {
        return format!("{start}(an invitation)").into();
    }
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
pub fn hide_url(url: &str) -> &str {
    if url.contains(['@', '?']) { "(a URL with secrets)" } else { url }
}

/// Returns `true` for the headers whose values are never secret.
pub(crate) fn is_public_header(name: &str) -> bool {
    ["accept", "content-type", "host", "user-agent"].iter().any(|it| it.eq_ignore_ascii_case(name))
}

/// Returns `true` if no word of a shell command can be a password. Each program has its own way to take
/// one, so an argument counts as one unless it is an address, consists of variables, or is too short.
pub(crate) fn is_public_command(command: &str) -> bool {
    const SHORTEST_PASSWORD: usize = 4;
    let is_name = |text: &str| text.chars().all(|it| it.is_ascii_uppercase() || it == '_');
    let is_public = |word: &str| {
        word.len() < SHORTEST_PASSWORD
            || word.parse::<SocketAddr>().is_ok()
            || word.split(':').all(|part| part.strip_prefix('$').is_some_and(is_name))
    };
    let mut words = command.split_whitespace().map(|word| word.trim_matches('"'));
    words.next().is_none_or(|program| !program.contains('=')) && words.all(is_public)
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
    fn the_password_of_a_url_is_hidden() {
        let text = r#""http://ann:p@s/s@a:81/g" and wss://b/x, not ann@c"#;
        assert_eq!(hide(text), r#""http://(hidden)@a:81/g" and wss://b/x, not ann@c"#);
    }

    #[test]
    fn a_command_is_public_if_no_word_can_be_a_password() {
        for (command, expected) in [
            ("/usr/local/bin/check-web", true),
            (r#"pg_isready -h "$SERVICE_IP" -p $SERVICE_PORT"#, true),
            ("probe $SERVICE_IP:$SERVICE_PORT 10.0.0.1:80", true),
            ("redis-cli -a hunter2", false),
            ("mysqladmin -phunter2", false),
            ("PGPASSWORD=hunter2 db", false),
            ("probe 123456", false),
            ("probe '$ECRET'", false),
            ("probe $USER:hunter2", false),
        ] {
            assert_eq!(is_public_command(command), expected, "{command}");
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
