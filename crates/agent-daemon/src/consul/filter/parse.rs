//! The grammar of filters: `or` binds weakest, then `and`, then `not`.

use regex::bytes::RegexBuilder;

use super::shapes::Shape;
use super::words::Word;
use super::{Filter, Operator, Test};

/// The most parentheses and `not` around a test.
const MAX_DEPTH: usize = 32;
const MAX_PATTERNS: usize = 16;
/// The most bytes of memory for a regular expression, and again for its cache.
const MAX_PATTERN: usize = 256 << 10;

pub(super) fn filter(words: &[Word], shape: &'static Shape) -> Result<Filter, String> {
    let mut parser = Parser { words, shape, patterns: 0 };
    let filter = parser.any(0)?;
    if parser.words.is_empty() { Ok(filter) } else { Err(parser.expected("\"and\" or \"or\"")) }
}

struct Parser<'a> {
    /// The words that are left.
    words: &'a [Word],
    shape: &'static Shape,
    /// The number of regular expressions so far.
    patterns: usize,
}

impl<'a> Parser<'a> {
    fn any(&mut self, depth: usize) -> Result<Filter, String> {
        self.joined("or", |this| this.joined("and", |this| this.one(depth)).map(Filter::All))
            .map(Filter::Any)
    }

    fn joined(
        &mut self,
        keyword: &str,
        part: impl Fn(&mut Self) -> Result<Filter, String>,
    ) -> Result<Vec<Filter>, String> {
        let mut parts = vec![part(self)?];
        while self.skip(keyword) {
            parts.push(part(self)?);
        }
        Ok(parts)
    }

    fn one(&mut self, depth: usize) -> Result<Filter, String> {
        if depth > MAX_DEPTH {
            Err(format!("it is nested more than {MAX_DEPTH} times; simplify it"))
        } else if self.skip("not") {
            Ok(Filter::Not(self.one(depth + 1)?.into()))
        } else if self.skip("(") {
            let inner = self.any(depth + 1)?;
            if self.skip(")") { Ok(inner) } else { Err(self.expected("\")\"")) }
        } else {
            self.test().map(Filter::Test)
        }
    }

    fn test(&mut self) -> Result<Test, String> {
        let start = self.words;
        let first = self.value()?;
        let is_negated = self.skip("not");
        if self.skip("in") {
            let (steps, shape) = self.shape.find(self.selector()?)?;
            return Ok(Test { steps, operator: shape.contains(first)?, is_negated });
        }
        self.words = start;
        let (steps, shape) = self.shape.find(self.selector()?)?;
        let (operator, is_negated) = if self.skip("==") {
            (shape.equals(&self.value()?)?, false)
        } else if self.skip("!=") {
            (shape.equals(&self.value()?)?, true)
        } else if self.skip("is") {
            let is_negated = self.skip("not");
            if !self.skip("empty") {
                return Err(self.expected("\"empty\""));
            }
            (shape.is_empty()?, is_negated)
        } else {
            let is_negated = self.skip("not");
            if self.skip("contains") {
                (shape.contains(self.value()?)?, is_negated)
            } else if self.skip("matches") {
                (shape.only_text().and_then(|()| self.pattern())?, is_negated)
            } else {
                return Err(self.expected("==, !=, in, contains, matches or is empty"));
            }
        };
        Ok(Test { steps, operator, is_negated })
    }

    fn pattern(&mut self) -> Result<Operator, String> {
        self.patterns += 1;
        if self.patterns > MAX_PATTERNS {
            return Err(format!(
                "it has more than {MAX_PATTERNS} regular expressions; combine some"
            ));
        }
        let text = self.value()?;
        let mut builder = RegexBuilder::new(&text);
        // Go's `\w` and `\d` are ASCII too. With Unicode, a few of them would exceed the limit.
        let pattern =
            builder.unicode(false).size_limit(MAX_PATTERN).dfa_size_limit(MAX_PATTERN).build();
        pattern.map(Operator::Matches).map_err(|error| {
            let why = error.to_string();
            format!(
                "{text:?} is not a regular expression: {}",
                why.lines().last().unwrap_or_default()
            )
        })
    }

    fn selector(&mut self) -> Result<&'a [String], String> {
        let [Word::Name(parts), rest @ ..] = self.words else {
            return Err(self.expected("a selector"));
        };
        self.words = rest;
        Ok(parts)
    }

    fn value(&mut self) -> Result<String, String> {
        let [word @ (Word::Name(_) | Word::Literal(_)), rest @ ..] = self.words else {
            return Err(self.expected("a value or a selector"));
        };
        self.words = rest;
        Ok(text(word))
    }

    /// Returns `true` if the next word was this sign or keyword.
    fn skip(&mut self, wanted: &str) -> bool {
        let is_next = match self.words.first() {
            Some(Word::Sign(sign)) => *sign == wanted,
            Some(Word::Name(parts)) => parts == &[wanted],
            Some(Word::Literal(_)) | None => false,
        };
        self.words = &self.words[usize::from(is_next)..];
        is_next
    }

    fn expected(&self, what: &str) -> String {
        match self.words.first() {
            Some(word) => format!(
                "it needs {what} instead of {:?}; write operators in lowercase, and text in quotes",
                text(word)
            ),
            None => format!("it ends too early; add {what}"),
        }
    }
}

fn text(word: &Word) -> String {
    match word {
        Word::Sign(sign) => (*sign).to_owned(),
        Word::Name(parts) => parts.join("."),
        Word::Literal(text) => text.clone(),
    }
}
