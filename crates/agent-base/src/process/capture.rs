//! Runs a command in the background, with its input and its output in memory.

use std::pin::pin;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::{Deadline, End, Event, Job, Spec};
use crate::task::spawn;

/// The result of a command.
pub struct Captured {
    pub end: End,
    pub warnings: Vec<String>,
    pub output: Output,
    pub errors: Output,
}

/// The beginning of what a command has written.
#[derive(Default)]
pub struct Output {
    pub bytes: Vec<u8>,
    /// The number of further bytes, which were dropped.
    pub dropped: u64,
}

/// The time after the end of a command in which its last output is read. Only a process that is
/// spared can still keep the pipes open.
const LAST_OUTPUT: Duration = Duration::from_millis(200);

/// Runs a command of [`super::Mode::Background`], and keeps at most `most` bytes of each stream.
/// When `cancel` completes, the command's deadline is over.
pub async fn capture(
    spec: Spec,
    input: &[u8],
    most: usize,
    cancel: impl Future<Output = ()>,
) -> Captured {
    let (mut output, mut errors, mut warnings) = (Output::default(), Output::default(), Vec::new());
    let grace = spec.grace;
    let mut job = match Job::start(spec).await {
        Ok(job) => job,
        Err(end) => return Captured { end, warnings, output, errors },
    };
    let (mut stdin, mut stdout, mut stderr) =
        job.take_pipes().expect("a command in the background has pipes");
    let (end, is_read) = {
        // The command does not have to read its input.
        let mut feeding = pin!(async move { _ = stdin.write_all(input).await });
        let reading =
            async { tokio::join!(output.read(&mut stdout, most), errors.read(&mut stderr, most)) };
        let (mut reading, mut cancel) = (pin!(reading), pin!(cancel));
        let (mut is_fed, mut is_read, mut is_cancelled) = (false, false, false);
        let end = loop {
            tokio::select! {
                () = &mut feeding, if !is_fed => is_fed = true,
                _ = &mut reading, if !is_read => is_read = true,
                () = &mut cancel, if !is_cancelled => {
                    is_cancelled = true;
                    job.limit(Deadline::after(Duration::ZERO, grace)).await;
                }
                event = job.next() => match event {
                    Event::Warning(warning) => warnings.push(warning),
                    Event::Ended(end) => break end,
                },
            }
        };
        (end, is_read || timeout(LAST_OUTPUT, reading).await.is_ok())
    };
    if !is_read {
        // A daemon has inherited the pipes, and would die of SIGPIPE if they were closed.
        spawn(async move {
            let (mut output, mut errors) = (Output::default(), Output::default());
            tokio::join!(output.read(&mut stdout, 0), errors.read(&mut stderr, 0))
        });
    }
    Captured { end, warnings, output, errors }
}

impl Output {
    /// Reads until the end, and keeps the first bytes.
    async fn read(&mut self, pipe: &mut (impl AsyncRead + Unpin), most: usize) {
        let mut chunk = vec![0; 64 << 10];
        while let Ok(length @ 1..) = pipe.read(&mut chunk).await {
            self.push(&chunk[..length], most);
        }
    }

    /// Appends as many bytes as fit into `most`.
    pub fn push(&mut self, bytes: &[u8], most: usize) {
        let taken = bytes.len().min(most.saturating_sub(self.bytes.len()));
        self.bytes.extend_from_slice(&bytes[..taken]);
        self.dropped += (bytes.len() - taken) as u64;
    }
}
