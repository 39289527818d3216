//! Splits Rust into words, marks and brackets, without its comments and literals.
//!
//! proc-macro2 could do that. But Cargo would then build it, and every macro and crate that depends on
//! it, once for the whole workspace and once for single packages.

/// A piece of code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A name, keyword or number, and its line.
    Word(String, usize),
    Mark(char),
    /// An opening bracket, and the tokens up to its end.
    Group(char, Vec<Self>),
}

/// Returns the tokens of a file that compiles.
pub(super) fn tokens(text: &str) -> Vec<Token> {
    group(&mut { text }, &mut 1)
}

fn group(rest: &mut &str, line: &mut usize) -> Vec<Token> {
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|it: char| !it.is_alphanumeric() && it != '_').unwrap_or(rest.len());
        let skipped = comment_or_literal(rest);
        let (taken, after) = rest.split_at(skipped.unwrap_or(word.max(first.len_utf8())));
        (*rest, *line) = (after, *line + taken.matches('\n').count());
        match first {
            _ if skipped.is_some() || first.is_whitespace() => {}
            _ if word > 0 => tokens.push(Token::Word(taken.to_owned(), *line)),
            '(' | '[' | '{' => tokens.push(Token::Group(first, group(rest, line))),
            ')' | ']' | '}' => break,
            _ => tokens.push(Token::Mark(first)),
        }
    }
    tokens
}

/// Returns the length of the comment, string or character with which a text begins.
fn comment_or_literal(text: &str) -> Option<usize> {
    let until = |start: usize, end: &str| Some(start + text.get(start..)?.find(end)? + end.len());
    if let Some(raw) = text.strip_prefix("br").or_else(|| text.strip_prefix('r')) {
        let content = raw.trim_start_matches('#').strip_prefix('"')?;
        let hashes = "#".repeat(raw.len() - content.len() - 1);
        return until(text.len() - content.len(), &format!("\"{hashes}"));
    }
    let mut chars = text.char_indices();
    match (chars.next()?.1, chars.clone().next()?.1) {
        ('/', '/') => until(2, "\n").or(Some(text.len())),
        ('/', '*') => until(2, "*/"),
        ('\'', '\\') => until(3, "'"),
        // Without a second quote it is a lifetime.
        ('\'', _) => chars.nth(1).filter(|(_, it)| *it == '\'').map(|(at, _)| at + 1),
        ('"', _) => loop {
            match chars.next()? {
                (_, '\\') => _ = chars.next(),
                (at, '"') => return Some(at + 1),
                _ => {}
            }
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_comments_and_literals_do_not_count() {
        let code = "a( // )\n '(' '\\'' \"\\\")\n\" r#\"\")\"# /* ) */ &'b run) é";
        let word = |text: &str, line| Token::Word(text.to_owned(), line);
        let inner = vec![Token::Mark('&'), Token::Mark('\''), word("b", 3), word("run", 3)];
        assert_eq!(tokens(code), [word("a", 1), Token::Group('(', inner), word("é", 3)]);
    }
}
