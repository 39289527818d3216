//! Shortens text.

/// Returns the whole characters within the first `max` bytes.
pub(crate) fn truncated(text: &str, max: usize) -> &str {
    (0..=max.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}
