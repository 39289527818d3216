//! The regular expressions of selections.

pub(super) use regex::Regex;
use regex::RegexBuilder;

/// Compiles an expression that must match the whole text, as in Serf. It may use at most `most`
/// bytes.
pub(super) fn whole(pattern: &str, most: usize) -> Result<Regex, String> {
    let text = format!("^(?:{pattern})$");
    let regex = RegexBuilder::new(&text).size_limit(most).dfa_size_limit(most).build();
    regex.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => format!(
            "the expression {pattern:?} needs more than {} of memory; use fewer repetitions, or fewer \
             expressions in one request",
            if most < 1 << 20 { format!("{} KiB", most >> 10) } else { format!("{} MiB", most >> 20) }
        ),
        _ => format!("{pattern:?} is not a valid regular expression; escape special characters with \\"),
    })
}
