use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use mingle_store::OpenError;

use crate::error::{Code, Error};
use crate::secrets;

/// The reason why a command failed, in a sentence for the user. Each kind has an exit code.
#[derive(Debug, PartialEq, Eq)]
pub enum Failure {
    /// The command failed, but the same one may succeed later.
    Failed(String),
    /// The command line, a file or a variable is invalid. Nothing was started.
    Invalid(String),
    /// No agent answers.
    Unreachable(String),
    /// The agent refused a request.
    Refused {
        /// The HTTP status.
        status: u16,
        /// `None` from agents before mingle 0.3.
        code: Option<Code>,
        why: String,
    },
    /// A failure of `mingle lock` or `mingle elect`, with an exit code of its own.
    Exit(u8, String),
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Start(error) if !error.is_transient() => Self::Invalid(error.to_string()),
            error => Self::Failed(error.to_string()),
        }
    }
}

impl Failure {
    /// Prints the error on stderr, and returns the exit code.
    pub fn report(&self) -> ExitCode {
        // If stderr is closed, there is nowhere to report that.
        let _ = writeln!(io::stderr(), "error: {}", secrets::hide(self.sentence()));
        ExitCode::from(self.exit_code())
    }

    pub fn sentence(&self) -> &str {
        let (Self::Failed(sentence)
        | Self::Invalid(sentence)
        | Self::Unreachable(sentence)
        | Self::Refused { why: sentence, .. }
        | Self::Exit(_, sentence)) = self;
        sentence
    }

    /// Returns `true` if the input itself is wrong, so that a retry fails again.
    pub const fn is_invalid(&self) -> bool {
        matches!(self, Self::Invalid(_) | Self::Refused { status: 400 | 413 | 414 | 422, .. })
    }

    const fn exit_code(&self) -> u8 {
        match self {
            Self::Refused { .. } if self.is_invalid() => 2,
            Self::Invalid(_) => 2,
            Self::Failed(_) | Self::Refused { .. } => 1,
            Self::Unreachable(_) => 3,
            Self::Exit(code, _) => *code,
        }
    }
}

/// A running agent reads settings and keys with the same code as a starting one.
impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let code = if failure.is_invalid() { Code::InvalidSetting } else { Code::Conflict };
        Self::new(code, failure.sentence())
    }
}

/// The longest time that a stopping agent waits for a stalled reader of its stderr.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Flushes the log of an agent, then reports its failure if there is one, and returns the exit
/// code. It runs on a thread with a timeout, so that a stalled reader of stderr cannot block the
/// exit.
pub fn finish(result: Result<ExitCode, Failure>, log: impl Send + 'static) -> ExitCode {
    let code =
        result.as_ref().map_or_else(|failure| ExitCode::from(failure.exit_code()), |code| *code);
    let (done, end) = channel();
    thread::spawn(move || {
        drop(log);
        if let Err(failure) = result {
            let _ = failure.report();
        }
        let _ = done.send(());
    });
    let _ = end.recv_timeout(FLUSH_TIMEOUT);
    code
}

/// Prints clap's output and returns the exit code: help and version go to stdout with 0, and usage
/// errors to stderr with 2.
pub fn usage(error: &clap::Error) -> ExitCode {
    if error.use_stderr() {
        let text = error.render().to_string();
        let without_value =
            match error.get(clap::error::ContextKind::InvalidValue).map(ToString::to_string) {
                // It may be a service with a password in its URL, or with headers.
                Some(value) if value.contains("http") && value.contains(['@', '?', '{']) => {
                    text.replace(&value, "...")
                }
                Some(_) | None => text.clone(),
            };
        let shown = secrets::hide(&without_value);
        // Only clap's own output has colours, so use it unless a secret was hidden.
        let _ =
            if shown == text { error.print() } else { io::stderr().write_all(shown.as_bytes()) };
        return ExitCode::from(2);
    }
    match error.print() {
        Err(error) if !is_closed(&error) => ExitCode::from(1),
        Ok(()) | Err(_) => ExitCode::SUCCESS,
    }
}

/// Returns `true` if an error means that the reader of a pipe is gone.
pub fn is_closed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe
}
