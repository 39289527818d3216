use std::fmt;
use std::sync::{Arc, RwLock};

use subtle::ConstantTimeEq as _;

/// The bearer tokens of a cluster. The first is sent, and all are accepted.
///
/// To change the token without an interruption, give all nodes `[old, new]`, then `[new, old]`, and
/// then `[new]`. [`Tokens::replace`] does that while a node runs. Clones share their content.
#[derive(Clone, Default)]
pub struct Tokens(Arc<RwLock<Vec<String>>>);

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

impl Tokens {
    /// Uses these tokens. Without any, everybody is accepted.
    #[must_use]
    pub fn new<T: Into<String>>(tokens: impl IntoIterator<Item = T>) -> Self {
        Self(Arc::new(RwLock::new(tokens.into_iter().map(Into::into).collect())))
    }

    /// Uses other tokens from now on, and returns `true` if they differ from the old ones. Open
    /// connections stay open.
    pub fn replace<T: Into<String>>(&self, tokens: impl IntoIterator<Item = T>) -> bool {
        let tokens = tokens.into_iter().map(Into::into).collect();
        let mut current = self.0.write().unwrap_or_else(std::sync::PoisonError::into_inner);
        std::mem::replace(&mut *current, tokens) != *current
    }

    pub(super) fn is_empty(&self) -> bool {
        self.read(<[String]>::is_empty)
    }

    /// Returns the value of the header `Authorization`, if there is a token.
    pub(super) fn header(&self) -> Option<String> {
        self.read(|tokens| tokens.first().map(|token| format!("Bearer {token}")))
    }

    /// Returns `true` if a header has one of the tokens. The time does not tell which one, or how
    /// much of it is right.
    pub(super) fn accept(&self, header: Option<&[u8]>) -> bool {
        let given = header.and_then(|header| header.split_at_checked(SCHEME.len()));
        let given = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(SCHEME));
        let given = given.map_or(&[][..], |(_, token)| token.trim_ascii());
        self.read(|tokens| {
            let matches = |token: &String| token.as_bytes().ct_eq(given);
            let all = tokens.iter().map(matches).reduce(|one, other| one | other);
            all.is_none_or(bool::from)
        })
    }

    fn read<R>(&self, read: impl FnOnce(&[String]) -> R) -> R {
        read(&self.0.read().unwrap_or_else(std::sync::PoisonError::into_inner))
    }
}

const SCHEME: &[u8] = b"bearer ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_tokens_are_accepted_and_the_first_is_sent() {
        let tokens = Tokens::new(["new", "old"]);
        assert_eq!(tokens.header().as_deref(), Some("Bearer new"));
        for (header, accepted) in [
            (Some(&b"Bearer new"[..]), true),
            (Some(b"bearer  old "), true),
            (Some(b"Bearer other"), false),
            (Some(b"Bearer "), false),
            (Some(b"new"), false),
            (Some(b"Basic new"), false),
            (None, false),
        ] {
            assert_eq!(tokens.accept(header), accepted, "{header:?}");
        }
        tokens.clone().replace(["other"]);
        assert!(tokens.accept(Some(b"Bearer other")));
        assert!(Tokens::default().accept(None));
    }
}
