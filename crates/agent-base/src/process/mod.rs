//! Runs a user's command, and ends all processes that it starts.
//!
//! A [`Job`] starts this program a second time, as the *supervisor*, which starts the command. The
//! supervisor has a session of its own and knows the deadline, so it ends the command in time even
//! if the caller is killed or paused. If the supervisor is killed instead, the caller takes over.
//!
//! On Windows, a job object takes the place of the supervisor, and the caller keeps the deadline.

mod capture;
#[cfg(unix)]
mod job;
#[cfg(unix)]
mod link;
pub mod script;
#[cfg(unix)]
mod signals;
#[cfg(unix)]
mod supervisor;
#[cfg(unix)]
mod tree;
pub mod unit;
#[cfg(unix)]
mod watch;
#[cfg(windows)]
mod windows;

use std::ffi::OsString;
use std::fmt;
use std::process::Stdio;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout};

pub use self::capture::{Captured, Output, capture};
#[cfg(windows)]
pub use self::windows::{Job, Received, Signals, end_like, supervise};
#[cfg(unix)]
pub use self::{
    job::Job,
    signals::{Signals, before_stop, end_like},
    supervisor::supervise,
};

/// Returns a runtime for a program that only looks after a command.
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// A command, and the rules for ending it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Spec {
    pub program: OsString,
    pub arguments: Vec<OsString>,
    pub variables: Variables,
    pub mode: Mode,
    pub deadline: Deadline,
    /// The time between SIGTERM and SIGKILL, unless the deadline comes first.
    pub grace: Duration,
}

impl Spec {
    /// Returns a command for the shell that runs in the background, with this time to do its work.
    pub fn shell(command: &str, mut variables: Variables, limit: Duration) -> Self {
        let removed = crate::secrets::VARIABLES.into_iter().chain(unit::VARIABLES);
        variables.extend(removed.map(|name| (name.to_owned(), None)));
        let (shell, flag) = if cfg!(unix) { ("/bin/sh", "-c") } else { ("cmd", "/C") };
        Self {
            program: shell.into(),
            arguments: vec![flag.into(), command.into()],
            variables,
            mode: Mode::Background,
            deadline: Deadline::after(limit, GRACE),
            grace: GRACE,
        }
    }
}

/// The time between SIGTERM and SIGKILL for a command in the background.
pub const GRACE: Duration = Duration::from_secs(2);
/// The time after a normal end in which filters such as `tee` can finish, and daemons can leave the
/// session.
const LINGER: Duration = Duration::from_secs(2);
/// The longest time that a busy process gets to finish, or to end after SIGKILL.
const PATIENCE: Duration = Duration::from_secs(10);
/// The longest pause. Timers stand still while the machine is suspended, but deadlines do not.
const TICK: Duration = Duration::from_millis(100);

/// The standard streams of a command in the background.
type Pipes = (ChildStdin, ChildStdout, ChildStderr);

/// Changes to the environment. `None` removes a variable.
pub type Variables = Vec<(String, Option<OsString>)>;

/// The relation between a command and its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The command shares the caller's terminal and standard streams. Processes in other sessions
    /// are spared only after a normal end. A process can have only one such job at a time.
    Foreground,
    /// The command has pipes and no terminal. Processes in other sessions are always spared.
    Background,
    /// Like `Background`, but the command has no input, and writes to the caller's streams.
    Unattended,
}

impl Mode {
    fn connect(self, command: &mut tokio::process::Command) {
        match self {
            Self::Foreground => command,
            Self::Background => {
                command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped())
            }
            Self::Unattended => command.stdin(Stdio::null()),
        };
    }
}

/// The times of [`now`] at which the processes of a command get SIGTERM and SIGKILL.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Deadline {
    pub terminate: Duration,
    pub kill: Duration,
}

impl Deadline {
    pub fn after(limit: Duration, grace: Duration) -> Self {
        let terminate = now().saturating_add(limit);
        Self { terminate, kill: terminate.saturating_add(grace) }
    }
}

/// Something that has happened to a job.
#[derive(Debug, Serialize, Deserialize)]
pub enum Event {
    /// A sentence for the user about processes that had to be ended, or could not be.
    Warning(String),
    /// No process is left, except for those that are spared or that a warning has named.
    Ended(End),
}

/// The way in which a command has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum End {
    Exited(Status),
    /// It still ran at its deadline.
    Late,
    /// It was ended because its supervisor was killed.
    Unsupervised,
    /// It could not be started. The code is that of a shell: 127 for a missing file, or else 126.
    NotStarted {
        code: u8,
        why: String,
    },
}

impl End {
    fn not_started(program: &std::ffi::OsStr, error: &std::io::Error) -> Self {
        let is_missing = error.kind() == std::io::ErrorKind::NotFound;
        let reason = match script::flaw(program) {
            Some(flaw) => flaw,
            None if is_missing && cfg!(windows) => format!(
                "{}; put \"cmd /C\" before a batch file or a built-in command such as echo",
                crate::output::reason(error)
            ),
            None if is_missing => crate::output::reason(error),
            None => error.to_string(),
        };
        let code = if is_missing { 127 } else { 126 };
        Self::NotStarted { code, why: format!("can't run {program:?}: {reason}") }
    }
}

/// The exit status of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    Code(i32),
    Signal(i32),
}

impl Status {
    /// Returns the exit code that a shell would report.
    pub fn code(self) -> u8 {
        let code = match self {
            Self::Code(code) => code,
            Self::Signal(signal) => 128 + signal,
        };
        u8::try_from(code).unwrap_or(1)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            // Windows documents the codes of crashes, which have the highest bit set, in hexadecimal.
            Self::Code(code @ ..0) => write!(f, "exit status: {code:#x}"),
            Self::Code(code) => write!(f, "exit status: {code}"),
            Self::Signal(signal) => {
                write!(f, "signal: {signal}")?;
                #[cfg(unix)]
                if let Some(name) = signal_hook::low_level::signal_name(signal) {
                    write!(f, " ({name})")?;
                }
                Ok(())
            }
        }
    }
}

/// Reads a monotonic clock that all processes share. On Linux and macOS, it continues while the
/// machine is suspended.
#[cfg(unix)]
pub fn now() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    rustix::time::clock_gettime(clock).try_into().expect("the time since the boot is not negative")
}

/// Reads a monotonic clock.
#[cfg(not(unix))]
pub fn now() -> Duration {
    static START: std::sync::LazyLock<std::time::Instant> =
        std::sync::LazyLock::new(std::time::Instant::now);
    START.elapsed()
}
