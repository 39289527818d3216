//! Commands on Windows, which has job objects and console events instead of sessions and signals.

mod console;
mod job;

use std::ffi::OsString;
use std::process::ExitCode;

pub use self::console::{Received, Signals};
pub use self::job::Job;
use super::Status;

/// Returns `None`, because Windows itself ends a job whose caller is killed.
pub fn supervise(_line: &[OsString]) -> Option<ExitCode> {
    None
}

/// Ends this process with the exit code of its command, if [`ExitCode`] is too small for that.
pub fn end_like(status: Status) {
    if let Status::Code(code) = status
        && u8::try_from(code).is_err()
    {
        std::process::exit(code);
    }
}
