use crate::exit::Failure;
#[cfg(windows)]
use crate::process::{self, Received};
use crate::settings::plan::LeaveOnSignal;

/// A signal that ends the agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// SIGINT, or Ctrl-C or Ctrl-Break on Windows.
    Interrupt,
    /// SIGTERM, or a closing console or a shutdown on Windows.
    Terminate,
}

impl Signal {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Interrupt => "SIGINT",
            Self::Terminate => "SIGTERM",
        }
    }

    /// Returns `true` if an agent that receives this signal leaves the cluster before it ends.
    pub(crate) const fn makes_agent_leave(self, leave_on_signal: LeaveOnSignal) -> bool {
        match self {
            Self::Interrupt => leave_on_signal.on_interrupt,
            Self::Terminate => leave_on_signal.on_terminate,
        }
    }

    /// Returns the exit code that shells report for a program that this signal ended.
    pub(crate) const fn exit_code(self) -> u8 {
        match self {
            Self::Interrupt => 130,
            Self::Terminate => 143,
        }
    }
}

/// Receives signals from its creation on.
#[cfg(unix)]
pub(crate) struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
    last: Option<(Signal, std::time::Instant)>,
}

/// The time within which an equal signal is a copy. timeout(1) signals its command and then its whole
/// process group, which must not look like a user who insists.
#[cfg(unix)]
const COPY: std::time::Duration = std::time::Duration::from_millis(50);

#[cfg(unix)]
impl Signals {
    pub(crate) fn listen() -> Result<Self, Failure> {
        use tokio::signal::unix::SignalKind;
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            last: None,
        })
    }

    pub(crate) async fn next(&mut self) -> Signal {
        loop {
            let signal = tokio::select! {
                _ = self.interrupt.recv() => Signal::Interrupt,
                _ = self.terminate.recv() => Signal::Terminate,
            };
            if is_new(&mut self.last, signal, std::time::Instant::now()) {
                return signal;
            }
        }
    }
}

#[cfg(unix)]
fn is_new(
    last: &mut Option<(Signal, std::time::Instant)>,
    signal: Signal,
    now: std::time::Instant,
) -> bool {
    let is_copy = last.is_some_and(|(before, at)| before == signal && now - at < COPY);
    if !is_copy {
        *last = Some((signal, now));
    }
    !is_copy
}

#[cfg(unix)]
fn listen(kind: tokio::signal::unix::SignalKind) -> Result<tokio::signal::unix::Signal, Failure> {
    tokio::signal::unix::signal(kind)
        .map_err(|error| Failure::Failed(format!("can't listen for signals: {error}")))
}

/// Receives console events from its creation on.
#[cfg(windows)]
pub(crate) struct Signals {
    console: process::Signals,
    has_received: bool,
}

#[cfg(windows)]
impl Signals {
    pub(crate) fn listen() -> Result<Self, Failure> {
        let console = process::Signals::listen()
            .map_err(|error| Failure::Failed(format!("can't listen for signals: {error}")))?;
        Ok(Self { console, has_received: false })
    }

    pub(crate) async fn next(&mut self) -> Signal {
        loop {
            let signal = match self.console.next().await {
                Received::CtrlC | Received::CtrlBreak => Signal::Interrupt,
                // Windows soon kills the agent anyway, so hurrying would only cut its leave short.
                Received::Closing if self.has_received => continue,
                Received::Closing => Signal::Terminate,
            };
            self.has_received = true;
            return signal;
        }
    }
}

/// Receives SIGHUP from its creation on.
#[cfg(unix)]
pub(crate) struct Hangups(tokio::signal::unix::Signal);

#[cfg(unix)]
impl Hangups {
    pub(crate) fn listen() -> Result<Self, Failure> {
        listen(tokio::signal::unix::SignalKind::hangup()).map(Self)
    }

    pub(crate) async fn next(&mut self) {
        if self.0.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

/// Never receives anything, because this system has no SIGHUP.
#[cfg(not(unix))]
pub(crate) struct Hangups;

#[cfg(not(unix))]
impl Hangups {
    pub(crate) fn listen() -> Result<Self, Failure> {
        Ok(Self)
    }

    pub(crate) async fn next(&mut self) {
        std::future::pending::<()>().await;
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::Signal::{Interrupt, Terminate};
    use super::*;

    #[test]
    fn only_an_equal_signal_right_after_the_first_is_a_copy() {
        let (start, mut last) = (std::time::Instant::now(), None);
        let signals = [(Terminate, 0), (Terminate, 1), (Terminate, 2), (Interrupt, 2)];
        let news = signals.map(|(it, halves)| is_new(&mut last, it, start + COPY / 2 * halves));
        assert_eq!(news, [true, false, true, true]);
    }
}
