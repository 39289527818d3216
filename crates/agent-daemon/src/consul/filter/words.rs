//! Splits the text of a filter into words.

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Word {
    /// A parenthesis, `==` or `!=`.
    Sign(&'static str),
    /// A name with its parts, such as `Meta.zone`. It is a selector, a keyword or a value without quotes.
    Name(Vec<String>),
    /// A number, or text that was in quotes.
    Literal(String),
}

pub(super) fn split(text: &str) -> Result<Vec<Word>, String> {
    let (mut words, mut rest) = (Vec::new(), text.trim());
    while let Some(first) = rest.chars().next() {
        let sign = ["(", ")", "==", "!="].into_iter().find(|sign| rest.starts_with(sign));
        words.push(match (sign, first) {
            (Some(sign), _) => {
                rest = &rest[sign.len()..];
                Word::Sign(sign)
            }
            (_, '"' | '`') => Word::Literal(quoted(&mut rest)?),
            (_, '0'..='9' | '-') => Word::Literal(take(&mut rest, |c| "0123456789-.".contains(c))),
            (_, 'a'..='z' | 'A'..='Z') => Word::Name(name(&mut rest)?),
            _ => {
                return Err(format!(
                    "{first:?} is not expected; compare with == or !=, and put text in double quotes"
                ));
            }
        });
        rest = rest.trim_start();
    }
    Ok(words)
}

fn name(rest: &mut &str) -> Result<Vec<String>, String> {
    let is_letter = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut parts = vec![take(rest, is_letter)];
    loop {
        if let Some(after) = rest.strip_prefix('.') {
            *rest = after;
            parts.push(take(rest, is_letter));
        } else if let Some(after) = rest.strip_prefix('[') {
            *rest = after.trim_start();
            parts.push(quoted(rest)?);
            *rest = rest.trim_start().strip_prefix(']').ok_or("a key lacks its ]; add it")?;
        } else if rest.starts_with(['-', ':', '/']) {
            return Err(
                r#"a name has other characters than letters; write "web-1", or Meta["rack-id"]"#
                    .to_owned(),
            );
        } else {
            return Ok(parts);
        }
    }
}

/// Takes text in backquotes as it is, or text in double quotes with escapes.
fn quoted(rest: &mut &str) -> Result<String, String> {
    let quote = rest.chars().next().filter(|c| ['"', '`'].contains(c));
    let quote = quote.ok_or(r#"a key in brackets needs quotes; write Meta["key"]"#)?;
    let (text, after) = rest[1..].split_once(quote).ok_or("a quote is open; close it")?;
    *rest = after;
    if quote == '`' {
        return Ok(text.to_owned());
    }
    serde_json::from_str(&format!("\"{text}\""))
        .map_err(|_| format!("{text:?} has an invalid escape; put it in backquotes"))
}

fn take(rest: &mut &str, belongs: impl Fn(char) -> bool) -> String {
    let word;
    (word, *rest) = rest.split_at(rest.find(|c| !belongs(c)).unwrap_or(rest.len()));
    word.to_owned()
}
