//! Replaces `expression.rs` without the feature `regex`, and refuses every expression.

#[derive(Clone, Debug)]
pub(super) enum Regex {}

impl Regex {
    pub(super) const fn is_match(&self, _text: &str) -> bool {
        match *self {}
    }
}

pub(super) fn whole(pattern: &str, _most: usize) -> Result<Regex, String> {
    Err(format!("the feature `regex` of mingle-core is needed for the expression {pattern:?}"))
}
