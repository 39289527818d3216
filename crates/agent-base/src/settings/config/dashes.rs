//! Decides which words that begin with a dash are values.
//!
//! Such a word is a value unless it is a flag of the command. clap alone refuses the values of
//! options, and reads `-host` as a request for help, which exits with 0.

use std::ffi::OsString;

use clap::{Arg, Command};

use super::habits;
use crate::exit::Failure;

/// Returns the line with each value attached to its flag, as in `--name=-x`.
///
/// # Errors
///
/// Fails if a word could be both a value and a flag, or a misspelt one, or if it is a command or
/// flag of another tool.
pub(super) fn attach(program: &Command, line: &[OsString]) -> Result<Vec<OsString>, Failure> {
    let mut words = line.iter().peekable();
    let mut attached: Vec<_> = words.next().cloned().into_iter().collect();
    let (mut command, mut path) = (program, Vec::new());
    while let Some(inner) = words.peek().and_then(|word| command.find_subcommand(word)) {
        command = inner;
        path.push(inner.get_name());
        attached.extend(words.next().cloned());
    }
    let path = path.join(" ");
    if path.is_empty()
        && let Some(name) = words.peek().and_then(|word| word.to_str())
        && let Some(hint) = habits::for_command(name)
    {
        return Err(Failure::Invalid(format!("there is no command {name:?}; {hint}")));
    }
    let (mut command, mut values) = (command.clone(), 0);
    command.build();
    while let Some(word) = words.next_if(|word| *word != "--") {
        let (text, mut word) = (word.to_string_lossy(), word.clone());
        let place = command.get_positionals().nth(values);
        let Some(named) = flag(&command, &text) else {
            check_value(&path, &command, &text, place)?;
            check_program(&path, &text, place, line)?;
            values += 1;
            attached.push(word);
            continue;
        };
        check_help(named, &text, place.filter(|_| values > 0))?;
        let takes_next = named.get_action().takes_values() && !named.is_require_equals_set();
        let is_value =
            |next: &&OsString| *next != "--" && flag(&command, &next.to_string_lossy()).is_none();
        if takes_next
            && !text.contains('=')
            && let Some(value) = words.next_if(is_value)
        {
            word.push("=");
            word.push(value);
        }
        attached.push(word);
    }
    attached.extend(words.cloned());
    Ok(attached)
}

/// Returns the flag of a command that a word names.
pub(super) fn flag<'c>(command: &'c Command, word: &str) -> Option<&'c Arg> {
    let name = word.strip_prefix("--").and_then(|rest| rest.split('=').next());
    command.get_arguments().find(|arg| match name {
        Some(name) => {
            arg.get_long() == Some(name)
                || arg.get_all_aliases().unwrap_or_default().contains(&name)
        }
        None => arg.get_short().is_some_and(|short| word == format!("-{short}")),
    })
}

/// Refuses `-h` in the place of a value. The help would exit with 0, although nothing was done.
fn check_help(flag: &Arg, word: &str, place: Option<&Arg>) -> Result<(), Failure> {
    match place.filter(|place| flag.get_id() == "help" && place.is_allow_hyphen_values_set()) {
        Some(place) => Err(Failure::Invalid(format!(
            "{word} was given where the {} belongs; write -- before it to use it as a value, or \
             omit the other arguments to see the help",
            place.get_id()
        ))),
        None => Ok(()),
    }
}

/// Rejects a program without `--` before it, as `consul lock` and `etcdctl lock` take it.
fn check_program(
    path: &str,
    word: &str,
    place: Option<&Arg>,
    line: &[OsString],
) -> Result<(), Failure> {
    let is_program = place.is_some_and(Arg::is_last_set) && !word.starts_with('-');
    if is_program && line.iter().all(|word| word != "--") {
        return Err(Failure::Invalid(format!(
            "there are too many arguments; to run a program, write -- before it: \"mingle {path} \
             ... -- COMMAND\""
        )));
    }
    Ok(())
}

/// Refuses a word that is no flag of the command, if clap would take it for one or hide a mistake.
fn check_value(
    path: &str,
    command: &Command,
    word: &str,
    place: Option<&Arg>,
) -> Result<(), Failure> {
    if !word.starts_with('-') || word == "-" {
        return Ok(());
    }
    let meant = meant(command, word);
    let place = place.filter(|place| place.is_allow_hyphen_values_set());
    let is_mistake = match place {
        // clap reads the letters one by one, and stops at a request for the help or the version.
        None => flag(command, &word.chars().take(2).collect::<String>()).is_some(),
        Some(_)
            if word[1..].chars().all(|letter| flag(command, &format!("-{letter}")).is_some()) =>
        {
            true
        }
        Some(place) if place.get_index() == Some(1) && word.starts_with("--") => true,
        // A required value is not followed by another one, so clap notices a misspelt flag.
        Some(place) => !place.is_required_set() && meant.is_some(),
    };
    // The rest may be a secret.
    let word = word.split('=').next().unwrap_or_default();
    if place.is_none()
        && let Some(hint) = habits::for_flag(path, command, word.trim_start_matches('-'))
    {
        return Err(Failure::Invalid(format!("{word:?} is not a flag of this command; {hint}")));
    }
    if !is_mistake {
        return Ok(());
    }
    let hint =
        meant.map_or_else(|| "see --help".to_owned(), |long| format!("did you mean --{long}?"));
    Err(Failure::Invalid(format!(
        "{word:?} is not a flag of this command, and as a value it needs -- before it; {hint}"
    )))
}

/// Returns the flag that a word resembles, such as `json` for `-json` and `--jsno`.
fn meant<'c>(command: &'c Command, word: &str) -> Option<&'c str> {
    let name = word.split('=').next()?;
    let is_similar = |long: &&str| match name.strip_prefix("--") {
        Some(name) => strsim::damerau_levenshtein(name, long) <= 1,
        None => name.strip_prefix('-') == Some(long),
    };
    command.get_arguments().filter_map(Arg::get_long).find(is_similar)
}
