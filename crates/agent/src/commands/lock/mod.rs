//! `mingle lock` and `mingle elect`.

mod job;
mod lease;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use self::job::Job;
use self::lease::Lease;
use crate::api::StreamEvent;
use crate::api::council::{HolderState, HolderView};
use crate::commands::TIMEOUT;
use crate::commands::client::{Client, encode};
use crate::daemon::signals::Signals;
use crate::exit::Failure;
use crate::output::{self, cell, printable};
use crate::settings::council::{ElectArgs, LockArgs};

// The exit codes are from sysexits.h, which programs rarely use for themselves.
const UNAVAILABLE: u8 = 69;
const BUSY: u8 = 75;
const LOST: u8 = 76;

/// Runs `mingle lock`.
pub(crate) fn lock(LockArgs { lease, command, agent }: &LockArgs) -> Result<ExitCode, Failure> {
    let path = format!("/v1/council/locks/{}?", encode(&lease.name));
    hold(&Lease::acquire(agent, &path, lease)?, command, "")
}

/// Runs `mingle elect`.
pub(crate) fn elect(args: &ElectArgs) -> Result<ExitCode, Failure> {
    let ElectArgs { lease, among, watch, command, of } = args;
    let among = among.as_ref().map(|tag| format!("among={}&", encode(tag))).unwrap_or_default();
    let path = format!("/v1/council/elections/{}?{among}", encode(&lease.name));
    if *watch {
        let text = |event| {
            let StreamEvent::Holder(state) = event else { return None };
            Some(if of.json { output::json_line(&state) } else { leader(*state) })
        };
        Client::new(&of.agent, TIMEOUT)?.print_events(&format!("{path}watch=true"), text)?;
        return Ok(ExitCode::SUCCESS);
    }
    let lease = Lease::acquire(&of.agent, &path, lease)?;
    let news = match command[..] {
        [] if of.json => output::json_line(&lease.view),
        [] => format!("leading, term {}\n", lease.view.fence),
        _ => String::new(),
    };
    hold(&lease, command, &news)
}

fn leader(state: HolderState) -> String {
    match (state.holder, state.error) {
        (Some(HolderView { member, value, fence }), _) => {
            let value = if value.is_empty() { value } else { format!(": {}", cell(&value)) };
            format!("{} leads, term {fence}{value}\n", cell(&member))
        }
        (None, Some(error)) => format!("unknown: {}\n", printable(&error)),
        (None, None) => "no leader\n".to_owned(),
    }
}

/// Prints `news`, and runs the command while the lease lasts. Releases it when no process is left.
fn hold(lease: &Lease, command: &[OsString], news: &str) -> Result<ExitCode, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|it| Failure::Failed(format!("can't start the runtime: {it}")))?;
    let result = runtime.block_on(async {
        let mut signals = Signals::listen()?;
        output::print(news)?;
        match command {
            [program, arguments @ ..] => supervise(lease, program, arguments, &mut signals).await,
            [] => tokio::select! {
                _ = signals.next() => Ok(ExitCode::SUCCESS),
                failure = lease.ends_within(lease.ttl / 5) => Err(failure),
            },
        }
    });
    lease.release();
    result
}

async fn supervise(
    lease: &Lease,
    program: &OsString,
    arguments: &[OsString],
    signals: &mut Signals,
) -> Result<ExitCode, Failure> {
    lease.check(lease.ttl / 5)?;
    let (mut job, mut lost) = (Job::start(program, arguments, lease.view.fence)?, None);
    let result = loop {
        tokio::select! {
            biased;
            failure = lease.ends_within(Duration::ZERO) => break Err(failure),
            code = job.ended() => break lost.map_or(Ok(code), Err),
            // The command gets time to end by itself while the lock is still held.
            failure = lease.ends_within(lease.ttl / 5), if lost.is_none() => {
                job.terminate();
                lost = Some(failure);
            }
            _ = signals.next() => job.terminate(),
        }
    };
    job.kill().await;
    result
}
