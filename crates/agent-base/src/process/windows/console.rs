//! Receives the events that Windows sends to every process of a console.

use std::io;

use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};

/// Receives console events from its creation on, instead of their default effect.
///
/// It leaves out the logoff, which services receive whenever any user logs off.
pub struct Signals {
    ctrl_c: CtrlC,
    ctrl_break: CtrlBreak,
    close: CtrlClose,
    shutdown: CtrlShutdown,
}

/// A console event that this process has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    CtrlC,
    CtrlBreak,
    /// The console is closing, or the system is shutting down. Windows kills the process after
    /// about 5 s.
    Closing,
}

impl Signals {
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            ctrl_c: windows::ctrl_c()?,
            ctrl_break: windows::ctrl_break()?,
            close: windows::ctrl_close()?,
            shutdown: windows::ctrl_shutdown()?,
        })
    }

    pub async fn next(&mut self) -> Received {
        tokio::select! {
            _ = self.ctrl_c.recv() => Received::CtrlC,
            _ = self.ctrl_break.recv() => Received::CtrlBreak,
            _ = self.close.recv() => Received::Closing,
            _ = self.shutdown.recv() => Received::Closing,
        }
    }
}

impl Received {
    /// Returns `true`, because every console event asks a program to end.
    pub fn is_stop(self) -> bool {
        true
    }
}
