//! The command that runs under a lock, with all its processes.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::process::{ExitCode, Stdio};

#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use crate::exit::Failure;
use crate::output;

pub(super) struct Job {
    child: Child,
    #[cfg(unix)]
    guard: Guard,
}

impl Job {
    pub(super) fn start(
        program: &OsString,
        arguments: &[OsString],
        fence: u64,
    ) -> Result<Self, Failure> {
        let mut command = Command::new(program);
        command.args(arguments).env("MINGLE_FENCE", fence.to_string());
        // The system would stop a process group that reads from the terminal in the background.
        if io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }
        #[cfg(unix)]
        let guard = Guard::start().map_err(|error| not_started(&"/bin/sh".into(), &error))?;
        #[cfg(unix)]
        command.process_group(guard.group().as_raw_pid());
        Ok(Self {
            child: command.spawn().map_err(|error| not_started(program, &error))?,
            #[cfg(unix)]
            guard,
        })
    }

    /// Waits for the command, and returns its exit code as a shell would.
    pub(super) async fn ended(&mut self) -> ExitCode {
        let Ok(status) = self.child.wait().await else { return ExitCode::FAILURE };
        let code = status.code();
        #[cfg(unix)]
        let code =
            code.or(std::os::unix::process::ExitStatusExt::signal(&status).map(|it| 128 + it));
        code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
    }

    /// Asks all processes to end. The signal fails only if they are gone.
    pub(super) fn terminate(&mut self) {
        #[cfg(unix)]
        let _ = kill_process_group(self.guard.group(), Signal::TERM);
        #[cfg(not(unix))]
        let _ = self.child.start_kill();
    }

    /// Kills all processes that are left.
    pub(super) async fn kill(mut self) {
        #[cfg(unix)]
        let _ = kill_process_group(self.guard.group(), Signal::KILL);
        let _ = self.child.kill().await;
    }
}

fn not_started(program: &OsString, error: &io::Error) -> Failure {
    let code = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
    Failure::Exit(code, format!("can't run {program:?}: {}", output::reason(error)))
}

/// A shell that leads the command's process group, and kills the group when its stdin closes. The
/// command thus ends even if this process is killed, and no longer renews the lease.
#[cfg(unix)]
struct Guard(std::process::Child);

#[cfg(unix)]
impl Guard {
    fn start() -> io::Result<Self> {
        use std::io::Read;
        use std::os::unix::process::CommandExt;
        // Ctrl-Z would stop the renewals, but not the command. The handler stays installed.
        let stop = tokio::signal::unix::SignalKind::from_raw(Signal::TSTP.as_raw());
        drop(tokio::signal::unix::signal(stop)?);
        let mut shell = std::process::Command::new("/bin/sh");
        shell
            .args(["-c", "trap '' TERM INT HUP; echo; read line; kill -s KILL 0"])
            .process_group(0);
        let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        // Wait until it ignores the signals.
        shell.stdout.take().expect("it is piped").read_exact(&mut [0])?;
        Ok(Self(shell))
    }

    fn group(&self) -> Pid {
        Pid::from_child(&self.0)
    }
}
