//! Tokens, and the file that lists them.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use crate::exit::Failure;
use crate::settings::grants::{Grant, Scope};
use crate::settings::secret_files::{secret, shown, text};

/// A secret that clients send. Two are compared in constant time.
#[derive(Clone)]
pub struct Token(String);

impl Token {
    /// The shortest length, to prevent guessing.
    const MIN: usize = 16;
    /// The longest length, far above what is useful.
    const MAX: usize = 256;

    /// Returns the token in an `Authorization` header: a bearer token or a password. Browsers ask for
    /// a name and a password; the name is ignored.
    pub fn in_header(authorization: &str) -> Option<Self> {
        let (scheme, rest) = authorization.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Self::new(rest.trim());
        }
        let pair = scheme.eq_ignore_ascii_case("basic").then(|| STANDARD.decode(rest.trim()).ok());
        Self::new(String::from_utf8_lossy(&pair??).split_once(':')?.1)
    }

    /// Returns `None` if no token file can have this text.
    pub fn new(text: &str) -> Option<Self> {
        let is_valid = (Self::MIN..=Self::MAX).contains(&text.len())
            && text.bytes().all(|byte| byte.is_ascii_graphic());
        is_valid.then(|| Self(text.to_owned()))
    }

    /// Reads a token file without scopes, with a second line for the previous or next token.
    pub(crate) fn read_two(path: &Path) -> Result<Vec<String>, Failure> {
        let content = secret("token", path)?;
        let lines = text("token", path, &content)?.trim().lines();
        let tokens: Option<Vec<_>> = lines.map(|line| Some(Self::new(line.trim())?.0)).collect();
        let tokens = tokens.filter(|tokens| (1..=2).contains(&tokens.len()));
        tokens.ok_or_else(|| invalid(path, "one or two lines", ""))
    }

    /// Returns the value of the `Authorization` header.
    pub fn header(&self) -> String {
        format!("Bearer {}", self.0)
    }
}

impl PartialEq for Token {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_bytes().ct_eq(other.0.as_bytes()).into()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

fn invalid(path: &Path, lines: &str, more: &str) -> Failure {
    Failure::Invalid(format!(
        "the token file {} must have {lines} of {} to {} printable characters{more}; make one with \
         \"mingle keygen\"",
        shown(path),
        Token::MIN,
        Token::MAX
    ))
}

/// The content of a token file: at least one token, each with its permissions.
#[derive(Clone, Debug, PartialEq)]
pub struct Tokens(Vec<(Arc<Grant>, Token)>);

impl Tokens {
    /// The most tokens. Each request is compared with all of them.
    const MAX: usize = 256;

    /// Reads a token file, which must not be readable by every user.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let content = secret("token", path)?;
        Self::parse(text("token", path, &content)?).map_err(|problem| {
            // The general format would hide the problem with a name or a prefix.
            if !problem.contains("token") {
                return Failure::Invalid(format!("in the token file {}, {problem}", shown(path)));
            }
            let more = format!(
                ", or lines such as \"read TOKEN\" with the scope metrics, read, write or admin, but \
                 {problem}"
            );
            invalid(path, "one line", &more)
        })
    }

    /// Returns the problem without any word of the file, because each may be a secret.
    fn parse(text: &str) -> Result<Self, String> {
        let lines = text.lines().map(|line| {
            let words = line.split_whitespace();
            // A token may begin with #, so a comment has a space after it.
            Vec::from_iter(words.take_while(|&word| word != "#"))
        });
        let lines = Vec::from_iter((1..).zip(lines).filter(|(_, words)| !words.is_empty()));
        let mut tokens: Vec<(Arc<Grant>, Token)> = Vec::new();
        if lines.is_empty() || lines.len() > Self::MAX {
            return Err(format!("it has {} tokens instead of 1 to {}", lines.len(), Self::MAX));
        }
        for (number, words) in &lines {
            let (scope, token, more) = match words[..] {
                [token] if lines.len() == 1 => (Some(Scope::Admin), token, &[][..]),
                [scope, token, ref more @ ..] => (Scope::named(scope), token, more),
                _ => (None, "", &[][..]),
            };
            let scope =
                scope.ok_or_else(|| format!("line {number} is not a scope followed by a token"))?;
            let grant = Grant::parse(scope, more, *number);
            let grant = grant.map_err(|problem| format!("line {number} {problem}"))?;
            // Without its token, a line would make its first prefix the secret.
            if Grant::parse(Scope::Write, &[token], 0).is_ok() {
                return Err(format!("line {number} lacks its token"));
            }
            let token =
                Token::new(token).ok_or_else(|| format!("line {number} has an invalid token"))?;
            if tokens.iter().any(|(_, known)| *known == token) {
                return Err(format!("line {number} repeats a token"));
            }
            tokens.push((Arc::new(grant), token));
        }
        Ok(Self(tokens))
    }

    /// Returns the first token with the most rights.
    pub fn strongest(&self) -> &Token {
        let strongest = self.0.iter().rev().max_by_key(|(it, _)| (it.scope, !it.is_limited()));
        &strongest.expect("a token file without a token is refused").1
    }

    pub fn grant_of(&self, given: &Token) -> Option<Arc<Grant>> {
        self.0.iter().find(|(_, token)| token == given).map(|(grant, _)| Arc::clone(grant))
    }

    /// Warns of lines that are valid, but probably do not mean what their author wants.
    pub(super) fn warnings(&self, is_store: impl Fn(&str) -> bool) -> Vec<String> {
        let warning = |(grant, Token(token)): &(Arc<Grant>, Token)| {
            let problem = if token.starts_with(['"', '\'']) {
                "has quotes, which clients must send too; remove them".to_owned()
            } else {
                format!(
                    "is limited to the store {:?}, which this agent lacks; begin a key prefix with \
                     its store, as in kv=default/PREFIX",
                    grant.stores().find(|store| !is_store(store))?
                )
            };
            Some(format!("the token {} {problem}", grant.name))
        };
        self.0.iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "0123456789abcdef";
    const B: &str = "#123456789abcdef";

    #[test]
    fn a_token_can_be_a_bearer_token_or_a_password() {
        let token = Token::new(A).unwrap();
        let basic = |text: &str| format!("Basic {}", STANDARD.encode(text));
        let table = [
            (token.header(), true),
            ("bearer 0123456789abcdef".to_owned(), true),
            (basic("anybody:0123456789abcdef"), true),
            (basic(":0123456789abcdef"), true),
            (basic("0123456789abcdef:"), false),
            (basic("0123456789abcdef"), false),
            ("Bearer 0123456789abcdeg".to_owned(), false),
            ("Bearer 0123456789abcde".to_owned(), false),
            ("0123456789abcdef".to_owned(), false),
            ("Basic ?".to_owned(), false),
            (String::new(), false),
        ];
        for (given, expected) in table {
            assert_eq!(Token::in_header(&given).as_ref() == Some(&token), expected, "{given:?}");
        }
    }

    #[test]
    fn a_single_token_has_all_rights_and_several_have_their_scopes() {
        let scopes = |text: String| {
            let tokens = Tokens::parse(&text).unwrap();
            let scopes = [A, B].map(|it| Some(tokens.grant_of(&Token::new(it).unwrap())?.scope));
            (scopes, tokens.strongest().0.clone())
        };
        assert_eq!(scopes(format!(" {B}\r\n")), ([None, Some(Scope::Admin)], B.to_owned()));
        let both = format!("# for Prometheus\r\nREAD: {A}\r\n\r\nwrite\t{B} # for the shop\r\n");
        assert_eq!(scopes(both), ([Some(Scope::Read), Some(Scope::Write)], B.to_owned()));
        let limited = format!("write {A} lock=a\nwrite {B} name=b");
        assert_eq!(scopes(limited), ([Some(Scope::Write); 2], B.to_owned()));
    }

    #[test]
    fn a_line_that_could_give_wrong_rights_is_refused() {
        for (text, expected) in [
            (format!("read {A}\n{B}"), "line 2 is not a scope followed by a token"),
            (format!("{A} read"), "line 1 is not a scope followed by a token"),
            (format!("reader {A}"), "line 1 is not a scope followed by a token"),
            (format!("read {A} {B}"), "line 1 is not a scope followed by a token"),
            (format!("read {A}\nadmin {A}"), "line 2 repeats a token"),
            ("\nread short".to_owned(), "line 2 has an invalid token"),
            ("write kv=default/shop/".to_owned(), "line 1 lacks its token"),
            ("# nothing".to_owned(), "it has 0 tokens instead of 1 to 256"),
        ] {
            assert_eq!(Tokens::parse(&text), Err(expected.to_owned()), "{text:?}");
        }
    }
}
