//! Stores experiments as lines of JSON: first the parameters, then the result of each world.

use std::io::{self, BufRead, Write};

use serde::{Deserialize, Serialize};

use super::{Experiment, Trial};

#[derive(Serialize)]
struct Written<'a> {
    system: &'a str,
    #[serde(flatten)]
    trial: &'a Trial,
}

#[derive(Deserialize)]
struct Read {
    system: String,
    #[serde(flatten)]
    trial: Trial,
}

/// Writes the parameters of an experiment, or the given results of a contestant.
///
/// # Errors
///
/// Fails if `to` cannot be written.
pub fn write(
    to: &mut dyn Write,
    experiment: &Experiment,
    results: Option<(&str, &[Trial])>,
) -> io::Result<()> {
    let Some((system, trials)) = results else {
        serde_json::to_writer(&mut *to, experiment)?;
        return writeln!(to);
    };
    for trial in trials {
        serde_json::to_writer(&mut *to, &Written { system, trial })?;
        writeln!(to)?;
    }
    to.flush()
}

/// The reason why lines cannot be read as an experiment.
#[derive(Debug, thiserror::Error)]
pub enum RawError {
    /// Reading failed.
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// A line has the wrong format.
    #[error("line {line}: {error}; use a file written with --raw")]
    Line {
        /// The number of the line, from 1.
        line: usize,
        /// The error of the parser.
        error: serde_json::Error,
    },
    /// There are no lines.
    #[error("the file is empty; use a file written with --raw")]
    Empty,
}

/// The parameters, and the results of each contestant with its name.
pub type Results = (Experiment, Vec<(String, Vec<Trial>)>);

/// Reads what [`write()`] has written.
///
/// # Errors
///
/// Fails if `from` cannot be read, if a line has the wrong format, or if there are no lines.
pub fn read(from: &mut dyn BufRead) -> Result<Results, RawError> {
    let mut lines = (1..).zip(from.lines());
    let (line, first) = lines.next().ok_or(RawError::Empty)?;
    let experiment: Experiment =
        serde_json::from_str(&first?).map_err(|error| RawError::Line { line, error })?;
    let mut all: Vec<(String, Vec<Trial>)> = Vec::new();
    for (line, text) in lines {
        let Read { system, trial } =
            serde_json::from_str(&text?).map_err(|error| RawError::Line { line, error })?;
        match all.last_mut().filter(|(last, _)| *last == system) {
            Some((_, trials)) => trials.push(trial),
            None => all.push((system, vec![trial])),
        }
    }
    Ok((experiment, all))
}

#[cfg(test)]
mod tests {
    use super::super::{Kind, System, tables};
    use super::*;
    use crate::run::repeat::Progress;

    #[test]
    fn results_that_are_written_and_read_give_the_same_tables() {
        let experiment = Experiment {
            nodes: 16,
            concurrent: vec![2],
            repetitions: 1,
            ..Experiment::of_the_paper(Kind::Threshold)
        };
        let mut all = Vec::new();
        let mut lines = Vec::new();
        write(&mut lines, &experiment, None).unwrap();
        for system in [System::Swim, System::Lifeguard { alpha: 4, beta: 2 }] {
            let trials = experiment.run(system.into(), &Progress::default()).unwrap();
            let name = system.to_string();
            write(&mut lines, &experiment, Some((&name, &trials))).unwrap();
            all.push((name, trials));
        }
        let (again, read) = read(&mut lines.as_slice()).unwrap();
        assert_eq!(tables(&again, &read), tables(&experiment, &all));
    }

    #[test]
    fn an_error_names_the_line() {
        assert!(matches!(read(&mut "".as_bytes()), Err(RawError::Empty)));
        assert!(matches!(read(&mut "{}\n".as_bytes()), Err(RawError::Line { line: 1, .. })));
    }
}
