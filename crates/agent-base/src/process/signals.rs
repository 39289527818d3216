//! Receives the signals that are meant for a command.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use tokio::sync::mpsc::{Receiver, channel};

use super::Status;

/// Receives signals from its creation on, instead of their default effect.
pub struct Signals(Receiver<Received>);

/// A signal that this process has received.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Received {
    number: i32,
    /// `true` if a key such as Ctrl-C sent it, and thus to the whole process group.
    pub(super) is_typed: bool,
}

impl Signals {
    pub fn listen() -> io::Result<Self> {
        let mut signals = SignalsInfo::<WithRawSiginfo>::new(caught().map(Signal::as_raw))?;
        for signal in caught().filter(|signal| STOPS.contains(signal)) {
            signal_hook::flag::register(signal.as_raw(), Arc::clone(&WAS_STOPPED))?;
        }
        let (sender, receiver) = channel(16);
        std::thread::Builder::new().spawn(move || {
            signals.forever().try_for_each(|info| {
                // The kernel also sends SIGHUP, but at first only to the leader of the session.
                let is_typed = info.si_code == SI_KERNEL && info.si_signo != Signal::HUP.as_raw();
                sender.blocking_send(Received { number: info.si_signo, is_typed })
            })
        })?;
        Ok(Self(receiver))
    }

    pub async fn next(&mut self) -> Received {
        self.0.recv().await.expect("the thread runs as long as its receiver")
    }
}

/// The signals that ask a program to end.
const STOPS: [Signal; 4] = [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT];

static WAS_STOPPED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Returns `true` if this process was asked to end, even if [`Signals::next`] has not returned that
/// signal yet.
pub(super) fn was_stopped() -> bool {
    WAS_STOPPED.load(Ordering::Relaxed)
}

/// Ends this process by SIGINT if its command has ended by the one that both have received. A shell
/// only stops its script if the program has died of Ctrl-C, and not if it exits with the same code.
pub fn end_like(status: Status) {
    let signal = Signal::INT.as_raw();
    if was_stopped() && status.code() == Status::Signal(signal).code() {
        // If this fails, the exit code still reports the signal.
        let _ = signal_hook::low_level::emulate_default_handler(signal);
    }
}

/// Calls `tidy` when a signal asks this process to end, which then dies of that signal.
pub fn before_stop(tidy: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let stops = STOPS.into_iter().filter(|&signal| !is_ignored(signal)).map(Signal::as_raw);
    let mut signals = signal_hook::iterator::Signals::new(stops)?;
    let wait = move || {
        let signal = signals.forever().next()?;
        tidy();
        signal_hook::low_level::emulate_default_handler(signal).ok()
    };
    std::thread::Builder::new().spawn(wait).map(drop)
}

/// The origin of signals from a terminal on Linux.
const SI_KERNEL: i32 = 0x80;

impl Received {
    /// Returns `true` if the signal asks a program to end.
    pub fn is_stop(self) -> bool {
        STOPS.contains(&self.signal())
    }

    pub(super) fn signal(self) -> Signal {
        Signal::from_named_raw(self.number).expect("only signals with a name are caught")
    }
}

/// Returns the signals that must not end or pause the caller or the supervisor.
pub(super) fn caught() -> impl Iterator<Item = Signal> {
    let always =
        [Signal::TERM, Signal::INT, Signal::QUIT, Signal::USR1, Signal::USR2, Signal::TSTP];
    // A command inherits an ignored signal but no handler, so a handler would undo nohup.
    always.into_iter().chain(Some(Signal::HUP).filter(|&signal| !is_ignored(signal)))
}

fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal.as_raw() - 1) & 1 == 1)
}
