//! `mingle lock --once-per`.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use super::lease::{Lease, not_acquired, path_of, retry};
use super::{BUSY, hold};
use crate::api::council::{JobView, RunRequest, SlotView};
use crate::commands::client::{Client, encode};
use crate::commands::{LONG_TIMEOUT, needs_current_agent, too_old};
use crate::exit::Failure;
use crate::output;
use crate::settings::cli::AgentAddress;
use crate::settings::council::LeaseArgs;
use crate::settings::period::{Period, name_of};

/// Runs the command under the lock at `path`, unless it has succeeded in the present slot.
pub(super) fn run(
    agent: &AgentAddress,
    path: &str,
    args: &LeaseArgs,
    period: &Period,
    command: &[OsString],
) -> Result<ExitCode, Failure> {
    let client = Client::new(agent, LONG_TIMEOUT)?;
    let refused = |failure| not_acquired(&args.name, failure);
    let inquire = || inquire(&client, &args.name, period).map_err(refused);
    let JobView { slot, done, running, .. } = inquire()?;
    if done || running && args.no_wait {
        return Ok(ExitCode::SUCCESS);
    }
    let mut lease = match Lease::acquire(agent, path, args) {
        Err(Failure::Exit(BUSY, _)) if args.no_wait && is_another_caller(inquire)? => {
            return Ok(ExitCode::SUCCESS);
        }
        acquired => acquired?,
    };
    let client = Client::new(agent, args.ttl)?;
    let slot = match report(&client, &lease, &slot, None) {
        Ok(JobView { done: false, slot, .. }) => slot,
        skipped => {
            lease.release();
            return skipped.map(|_| ExitCode::SUCCESS).map_err(refused);
        }
    };
    if let Some(warning) = period.warning("--once-per") {
        output::warn(&warning);
    }
    hold(&mut lease, command, "", |lease, result| {
        let succeeded = match result {
            Ok(code) => *code == ExitCode::SUCCESS,
            Err(_) if lease.left().is_zero() => return,
            Err(_) => false,
        };
        if let Err(failure) = report(&client, lease, &slot, Some(succeeded))
            && succeeded
        {
            output::warn(&format!(
                "the run was not recorded, so it may be repeated: {}",
                failure.sentence()
            ));
        }
    })
}

fn inquire(client: &Client, name: &str, period: &Period) -> Result<JobView, Failure> {
    let period = match period {
        Period::Fixed(period) => format!("{}ms", period.as_millis()),
        Period::Calendar(calendar) => {
            format!("{}&time_zone={}", name_of(calendar), encode(&calendar.schedule().zone))
        }
    };
    client.get(&format!("/v1/council/jobs/{}?period={period}", encode(name))).map_err(|failure| {
        match failure {
            // mingle 0.3 names the parameter that it does not know.
            Failure::Refused { status: 400, why, .. } if why.contains("time_zone") => {
                too_old("calendar periods", "0.4")
            }
            other => needs_current_agent("--once-per", other),
        }
    })
}

/// Returns `true` if the holder of the lock runs the job, or has done so.
fn is_another_caller(inquire: impl Fn() -> Result<JobView, Failure>) -> Result<bool, Failure> {
    // It begins its run a moment after it got the lock.
    for pause in [0, 50, 200, 500] {
        std::thread::sleep(Duration::from_millis(pause));
        let JobView { done, running, .. } = inquire()?;
        if done || running {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reports the beginning of the run, or its result. It tries for as long as the lease lasts.
fn report(
    client: &Client,
    lease: &Lease,
    slot: &SlotView,
    succeeded: Option<bool>,
) -> Result<JobView, Failure> {
    let path = format!("{}/run", path_of(&lease.view.ticket));
    retry(lease.left(), || client.post(&path, RunRequest { slot: slot.clone(), succeeded }))
}
