//! The regular expressions in Serf's filters.

use regex::bytes::{Regex, RegexBuilder};

/// The most memory of a compiled expression, in bytes. It is compiled on the node's task.
const MAX_COMPILED: usize = 256 << 10;
/// The most bytes in an expression. Parsing takes up to 6 kB for each, before the limit above applies.
const MAX_LENGTH: usize = 8 << 10;

/// A regular expression in the syntax of Go, as the filters of Serf have it.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Returns `None` if the expression is invalid or too complex.
    #[must_use]
    pub fn new(expression: &str) -> Option<Self> {
        if expression.len() > MAX_LENGTH {
            return None;
        }
        let mut builder = RegexBuilder::new(&translate(expression));
        builder.octal(true).size_limit(MAX_COMPILED).build().ok().map(Self)
    }

    /// Returns `true` if it matches a part of the text.
    #[must_use]
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text.as_bytes())
    }
}

/// Rewrites an expression of Go where the crate `regex` would read it in another way.
fn translate(mut rest: &str) -> String {
    // The length of the result at the first member of the open class.
    let (mut out, mut class) = (String::new(), None);
    while let Some(first) = rest.chars().next() {
        let (mut taken, second) = (first.len_utf8(), rest.chars().nth(1));
        let through = |end: &str| rest.find(end).map_or(rest.len(), |at| at + end.len());
        match (first, second, class) {
            ('\\', Some('Q'), None) => {
                taken = through(r"\E");
                out += &regex::escape(rest[2..taken].trim_end_matches(r"\E"));
            }
            ('\\', Some('p' | 'P' | 'x'), _) if rest[2..].starts_with('{') => {
                taken = through("}");
                out += &rest[..taken];
            }
            ('\\', Some(second), _) => {
                taken += second.len_utf8();
                out += ascii(second).unwrap_or(&rest[..taken]);
            }
            ('[', _, None) => {
                taken += usize::from(second == Some('^'));
                out += &rest[..taken];
                class = Some(out.len());
            }
            ('[', Some(':'), Some(_)) if rest.contains(":]") => {
                taken = through(":]");
                out += &rest[..taken];
            }
            (']', _, Some(start)) if out.len() > start => {
                out.push(first);
                class = None;
            }
            // Go has no operations on classes.
            ('[' | '&' | '~', _, Some(_)) => out.extend(['\\', first]),
            ('-', _, Some(_)) if out.ends_with('-') => out.extend(['\\', first]),
            ('{', _, None) if !is_repetition(rest) => out.extend(['\\', first]),
            _ => out.push(first),
        }
        rest = &rest[taken..];
    }
    out
}

/// Returns what an escaped character means in Go, whose classes have only ASCII.
const fn ascii(escaped: char) -> Option<&'static str> {
    Some(match escaped {
        'd' => "[0-9]",
        'D' => "[^0-9]",
        'w' => "[0-9A-Za-z_]",
        'W' => "[^0-9A-Za-z_]",
        's' => r"[\t\n\f\r ]",
        'S' => r"[^\t\n\f\r ]",
        'b' => r"(?-u:\b)",
        'B' => r"(?-u:\B)",
        '<' => "<",
        '>' => ">",
        _ => return None,
    })
}

fn is_repetition(text: &str) -> bool {
    let Some((counts, _)) = text[1..].split_once('}') else { return false };
    let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
    !least.is_empty() && least.bytes().chain(most.bytes()).all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_mean_what_they_mean_in_go() {
        for (expression, matching, other) in [
            ("eb", "web", "db"),
            ("^$", "", "a"),
            ("^.$", "ü", "ab"),
            (r"^\d+$", "42", "٤٢"),
            (r"^[\w-]+$", "a-1", "ü"),
            (r"\S\s", "a ", "a\u{a0}"),
            (r"\bb", "üb", "ab"),
            (r"^\Qa.*\E+$", "a.**", "ab"),
            (r"\101\<\x{42}", "A<B", "AB"),
            (r"^\p{Greek}{2}$", "αβ", "α"),
            ("^[a&&b]$", "&", "c"),
            ("^[[a]]$", "[]", "a"),
            ("^[^][:digit:]]$", "a", "]"),
            ("^[+--]$", ",", "a"),
            ("{a}b{,2}", "{a}b{,2}", "{a}b"),
        ] {
            let results =
                [matching, other].map(|value| Pattern::new(expression).unwrap().is_match(value));
            assert_eq!(results, [true, false], "{expression}");
        }
        for unreadable in ["(", "[a", "\\", r"(\pL{100}){100}"] {
            assert!(Pattern::new(unreadable).is_none(), "{unreadable}");
        }
    }
}
