//! Shortens and pluralises text.

use std::fmt::Display;

/// Returns a number with a regular noun, such as `1 member` or `2 members`.
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// Returns the whole characters within the first `max` bytes.
pub fn truncated(text: &str, max: usize) -> &str {
    (0..=max.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}
