use std::collections::VecDeque;
use std::str::FromStr;
use std::time::Duration;

use mingle_wire::Incarnation;

use crate::base::units::parse_duration;

/// The arguments of a command, which are taken one by one.
#[derive(Debug)]
pub(super) struct Words<'a> {
    words: VecDeque<&'a str>,
    usage: &'static str,
}

impl<'a> Words<'a> {
    /// Splits the text at spaces, except within quotation marks. `usage` is the command's syntax
    /// for error messages.
    pub(super) fn new(text: &'a str, usage: &'static str) -> Self {
        let mut words = VecDeque::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (word, behind) = match rest.strip_prefix('"').and_then(|rest| rest.split_once('"'))
            {
                Some(quoted) => quoted,
                None => rest.split_once(char::is_whitespace).unwrap_or((rest, "")),
            };
            words.push_back(word);
            rest = behind.trim_start();
        }
        Self { words, usage }
    }

    /// Takes the next word.
    pub(super) fn next(&mut self) -> Result<&'a str, String> {
        self.words
            .pop_front()
            .ok_or_else(|| format!("an argument is missing; write: {}", self.usage))
    }

    /// Takes all remaining words.
    pub(super) fn rest(&mut self) -> Vec<&'a str> {
        self.words.drain(..).collect()
    }

    /// Takes the next word, which must be `expected`.
    pub(super) fn expect(&mut self, expected: &str) -> Result<(), String> {
        let word = self.next()?;
        if word == expected { Ok(()) } else { Err(self.misplaced(word)) }
    }

    pub(super) fn duration(&mut self) -> Result<Duration, String> {
        parse_duration(self.next()?)
    }

    /// Takes the word `flag` from any position, and returns whether it was there.
    pub(super) fn flag(&mut self, flag: &str) -> bool {
        let place = self.words.iter().position(|&word| word == flag);
        place.is_some_and(|place| self.words.remove(place).is_some())
    }

    /// Takes `name=VALUE` from any position, and returns the value.
    pub(super) fn option(&mut self, name: &str) -> Option<&'a str> {
        let value =
            |word: &&'a str| word.strip_prefix(name).and_then(|rest| rest.strip_prefix('='));
        let place = self.words.iter().position(|word| value(word).is_some())?;
        self.words.remove(place).as_ref().and_then(value)
    }

    pub(super) fn duration_option(&mut self, name: &str) -> Result<Option<Duration>, String> {
        self.option(name).map(parse_duration).transpose()
    }

    pub(super) fn number_option<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, String> {
        self.option(name).map(number).transpose()
    }

    pub(super) fn incarnation_option(&mut self) -> Result<Option<Incarnation>, String> {
        let Some(value) = self.number_option("incarnation")? else { return Ok(None) };
        let incarnation = Incarnation::new(value);
        incarnation
            .map(Some)
            .ok_or_else(|| format!("{value} is not an incarnation; write 1 or more"))
    }

    /// Checks that no words are left.
    pub(super) fn end(self) -> Result<(), String> {
        self.words.front().map_or(Ok(()), |word| Err(self.misplaced(word)))
    }

    pub(super) fn misplaced(&self, word: &str) -> String {
        format!("{word:?} does not belong here; write: {}", self.usage)
    }
}

/// Parses a number.
pub(super) fn number<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("{text:?} is not a valid number; write digits"))
}
