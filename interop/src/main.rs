//! Live tests of mingle with the programs it must interoperate with: two releases of Serf, and
//! gopeer, a small Go program on hashicorp/memberlist.
//!
//! Nothing is simulated. The peers are processes on loopback addresses, each with its own log file.
//! A *scenario* starts peers, disturbs them, and waits until the survivors see the expected
//! members. No test sleeps for a fixed time and then checks: everything polls with a deadline. A
//! scenario gets what it needs from its [`context::Context`].
//!
//! A *chaos case* puts each process into its own network namespace and drops packets between them.
//! [`chaos::run_chaos`] runs these cases.
//!
//! A *soak* uses every feature of five agents in a loop, and watches their costs: [`soak`].
//!
//! [`peers`] downloads the peers from Debian's archive and unpacks them into a directory. It
//! installs nothing on the system.

#[cfg(unix)]
mod chaos;
#[cfg(unix)]
mod cli;
#[cfg(unix)]
mod context;
#[cfg(unix)]
mod hex;
#[cfg(unix)]
mod interrupt;
#[cfg(unix)]
mod peers;
#[cfg(unix)]
mod poll;
#[cfg(unix)]
mod runner;
#[cfg(unix)]
mod scenarios;
#[cfg(unix)]
mod soak;
#[cfg(unix)]
mod view;

use std::process::ExitCode;

#[cfg(unix)]
fn main() -> ExitCode {
    cli::main()
}

#[cfg(not(unix))]
fn main() -> ExitCode {
    eprintln!("mingle-interop: the live tests need the signals of Unix");
    ExitCode::FAILURE
}
