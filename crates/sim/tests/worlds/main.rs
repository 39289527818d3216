//! Runs whole worlds: regression scenarios, scripts, random worlds and recordings.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod leases;
mod messages;
mod replay;
mod replicas;
mod scenarios;
mod scripts;
mod serf;
mod services;
mod swarm;

/// Returns `true` in the step `worlds` of `cargo xtask ci`, which runs more of them.
fn is_full() -> bool {
    std::env::var_os("MINGLE_TESTS").is_some_and(|value| value == "long")
}
