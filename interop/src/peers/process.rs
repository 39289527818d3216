//! Child processes that log to files and never outlive their owner.

use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use mingle::sync::lock;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::poll::{Attempt, wait_until};

/// A running program that logs to a file and is killed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Process {
    name: String,
    child: Mutex<Child>,
    log: PathBuf,
}

impl Process {
    /// Starts `command` without input. Both of its outputs are appended to `NAME.log` in `log_dir`.
    ///
    /// # Errors
    ///
    /// Fails if the log cannot be opened or the program cannot be started.
    pub(crate) fn spawn(name: &str, command: &mut Command, log_dir: &Path) -> Result<Self> {
        let (log, file) = open_log(name, log_dir)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        Ok(Self { name: name.to_owned(), child: Mutex::new(start(command)?), log })
    }

    /// Starts `command` with pipes for input and output. Only its standard error is appended to
    /// `NAME.log` in `log_dir`.
    ///
    /// # Errors
    ///
    /// Fails if the log cannot be opened or the program cannot be started.
    pub(crate) fn spawn_piped(
        name: &str,
        command: &mut Command,
        log_dir: &Path,
    ) -> Result<(Self, ChildStdin, ChildStdout)> {
        let (log, file) = open_log(name, log_dir)?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(file);
        let mut child = start(command)?;
        let input = child.stdin.take().context("the child has no input")?;
        let output = child.stdout.take().context("the child has no output")?;
        Ok((Self { name: name.to_owned(), child: Mutex::new(child), log }, input, output))
    }

    /// Returns the process id.
    pub(crate) fn pid(&self) -> u32 {
        self.child().id()
    }

    /// Kills the program (SIGKILL) and waits until it has exited.
    ///
    /// # Errors
    ///
    /// Fails if the program cannot be killed.
    pub(crate) fn kill(&self) -> Result<()> {
        let mut child = self.child();
        child.kill().with_context(|| format!("killing {}", self.name))?;
        child.wait().with_context(|| format!("waiting for {} to exit", self.name))?;
        Ok(())
    }

    /// Freezes the program (SIGSTOP), and waits until its last thread has stopped.
    ///
    /// # Errors
    ///
    /// Fails if the program has exited or cannot be signalled.
    pub(crate) fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        let process = WaitId::Pid(Pid::from_child(&self.child()));
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(process, options).with_context(|| format!("waiting for {} to stop", self.name))?;
        Ok(())
    }

    /// Resumes a frozen program (SIGCONT).
    ///
    /// # Errors
    ///
    /// Fails if the program has exited or cannot be signalled.
    pub(crate) fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Asks the program to exit, as service managers do (SIGTERM).
    ///
    /// # Errors
    ///
    /// Fails if the program has exited or cannot be signalled.
    pub(crate) fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    /// Checks that the program is still running.
    ///
    /// # Errors
    ///
    /// Fails if the program has exited. The error contains its exit status.
    pub(crate) fn ensure_running(&self) -> Result<()> {
        let status = self
            .child()
            .try_wait()
            .with_context(|| format!("checking whether {} runs", self.name))?;
        ensure!(
            status.is_none(),
            "{} has exited ({})",
            self.name,
            status.map(|e| e.to_string()).unwrap_or_default()
        );
        Ok(())
    }

    /// Waits until the program exits by itself.
    ///
    /// # Errors
    ///
    /// Fails if the program is still running after `timeout`.
    pub(crate) fn wait_for_exit(&self, timeout: Duration) -> Result<ExitStatus> {
        wait_until(&format!("{} to exit", self.name), timeout, || {
            let status = self.child().try_wait()?;
            Ok(status.map_or_else(|| Attempt::NotYet("it is still running".into()), Attempt::Done))
        })
    }

    /// Returns the path of the log.
    pub(crate) fn log_path(&self) -> &Path {
        &self.log
    }

    /// Returns the program's log so far.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read.
    pub(crate) fn log(&self) -> Result<String> {
        let bytes =
            fs::read(&self.log).with_context(|| format!("reading {}", self.log.display()))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Sends a signal. The pid still belongs to the child, because the child is reaped under the
    /// same lock and then reported as exited.
    fn signal(&self, signal: Signal) -> Result<()> {
        let mut child = self.child();
        if let Some(status) = child.try_wait()? {
            bail!("{} has exited ({status}), so it cannot be signalled", self.name);
        }
        let pid = i32::try_from(child.id())
            .ok()
            .and_then(Pid::from_raw)
            .context("a pid is a positive i32")?;
        kill_process(pid, signal).with_context(|| format!("sending {signal:?} to {}", self.name))
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        lock(&self.child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("{error:#}");
        }
    }
}

/// Runs `command` until it exits, and returns its standard output.
///
/// # Errors
///
/// Fails if the command cannot be started or does not succeed. It is killed if it is still running
/// after `timeout`.
pub(crate) fn run_to_end(command: &mut Command, timeout: Duration) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = start(command)?;
    let pid = i32::try_from(child.id())
        .ok()
        .and_then(Pid::from_raw)
        .context("a pid is a positive i32")?;
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || sender.send(child.wait_with_output()));
    match receiver.recv_timeout(timeout) {
        Ok(output) => {
            text_of(&program, &output.with_context(|| format!("reading the output of {program}"))?)
        }
        Err(RecvTimeoutError::Timeout) => {
            let _ = kill_process(pid, Signal::KILL);
            bail!("{program} did not exit within {} s", timeout.as_secs_f32())
        }
        Err(RecvTimeoutError::Disconnected) => {
            bail!("the thread that waits for {program} panicked")
        }
    }
}

fn text_of(program: &str, output: &Output) -> Result<String> {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("{program} failed ({}): {}", output.status, format!("{errors}{text}").trim());
    }
    Ok(text)
}

fn start(command: &mut Command) -> Result<Child> {
    let _lock = super::ports::lock();
    command.spawn().with_context(|| format!("starting {}", command.get_program().to_string_lossy()))
}

fn open_log(name: &str, log_dir: &Path) -> Result<(PathBuf, File)> {
    let path = log_dir.join(format!("{name}.log"));
    let file = OpenOptions::new().create(true).append(true).open(&path);
    Ok((path.clone(), file.with_context(|| format!("opening {}", path.display()))?))
}
