//! `mingle lock` and `mingle elect`.

mod lease;
mod once;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use self::lease::Lease;
use crate::api::StreamEvent;
use crate::api::council::{HolderState, HolderView};
use crate::commands::TIMEOUT;
use crate::commands::client::{Client, Step, encode, gap_json, gap_line};
use crate::exit::Failure;
use crate::output::{self, cell, printable};
use crate::process::{End, Event, Job, Mode, Signals, Spec, Status, end_like, runtime, script};
use crate::secrets;
use crate::settings::council::{ElectArgs, LeaseArgs, LockArgs};
use crate::settings::period::Period;

// The exit codes are from sysexits.h, which programs rarely use for themselves.
const UNAVAILABLE: u8 = 69;
const BUSY: u8 = 75;
const LOST: u8 = 76;

/// Runs `mingle lock`.
pub fn lock(
    LockArgs { lease, once_per, time_zone, command, agent }: &LockArgs,
) -> Result<ExitCode, Failure> {
    check_lengths(lease, None)?;
    let path = format!("/v1/council/locks/{}?", encode(&lease.name));
    match once_per {
        Some(text) => {
            let invalid = |why| Failure::Invalid(format!("--once-per and --time-zone: {why}"));
            let period = Period::parse(text, time_zone.as_deref()).map_err(invalid)?;
            once::run(agent, &path, lease, &period, command)
        }
        None => hold(&mut Lease::acquire(agent, &path, lease)?, command, "", |_, _| {}),
    }
}

/// Runs `mingle elect`.
pub fn elect(args: &ElectArgs) -> Result<ExitCode, Failure> {
    let ElectArgs { lease, among, watch, reconnect, command, of } = args;
    check_lengths(lease, among.as_deref())?;
    let among = among.as_ref().map(|tag| format!("among={}&", encode(tag))).unwrap_or_default();
    let path = format!("/v1/council/elections/{}?{among}", encode(&lease.name));
    if *watch {
        let line = |state| if of.json { output::json_line(&state) } else { leader(state) };
        let text = |step| match step {
            Step::Event(StreamEvent::Holder(state)) => Some(line(*state)),
            Step::Event(StreamEvent::Gap(gap)) => {
                Some(if of.json { gap_json(gap) } else { gap_line(gap) })
            }
            Step::Event(_) => None,
            // A reader must not go on believing the last leader.
            Step::Outage(why) => {
                let error = Some(secrets::hide(why.sentence()).into_owned());
                Some(line(HolderState { holder: None, error, code: None }))
            }
        };
        let client = Client::new(&of.agent, TIMEOUT)?.reconnecting(reconnect);
        client.print_steps(&format!("{path}watch=true"), text)?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut lease = Lease::acquire(&of.agent, &path, lease)?;
    let news = match command[..] {
        [] if of.json => output::json_line(&lease.view),
        [] => format!("leading, term {}\n", lease.view.fence),
        _ => String::new(),
    };
    hold(&mut lease, command, &news, |_, _| {})
}

/// The most bytes of text in a request. The agent has lower limits, but could not read a longer
/// request at all.
const MAX_TEXT: usize = 8 << 10;

fn check_lengths(lease: &LeaseArgs, among: Option<&str>) -> Result<(), Failure> {
    let texts = [Some(lease.name.as_str()), lease.value.as_deref(), among];
    if texts.into_iter().flatten().map(str::len).sum::<usize>() > MAX_TEXT {
        return Err(Failure::Invalid(mingle_council::Error::Length.to_string()));
    }
    Ok(())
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

/// Prints `news`, and runs the command while the lease lasts. When no process is left, it calls
/// `conclude` and releases the lease.
fn hold(
    lease: &mut Lease,
    command: &[OsString],
    news: &str,
    conclude: impl FnOnce(&Lease, &Result<ExitCode, Failure>),
) -> Result<ExitCode, Failure> {
    let runtime =
        runtime().map_err(|it| Failure::Failed(format!("can't start the runtime: {it}")))?;
    let result = runtime.block_on(async {
        let mut signals = Signals::listen()
            .map_err(|error| Failure::Failed(format!("can't listen for signals: {error}")))?;
        output::print(news)?;
        match command {
            [program, arguments @ ..] => run(lease, program, arguments, &mut signals).await,
            [] => loop {
                tokio::select! {
                    signal = signals.next() => if signal.is_stop() {
                        return Ok(Status::Code(0));
                    },
                    failure = lease.ending() => return Err(failure),
                }
            },
        }
    });
    let status = result.as_ref().ok().copied();
    let result = result.map(|status| ExitCode::from(status.code()));
    conclude(lease, &result);
    lease.release();
    if let Some(status) = status {
        end_like(status);
    }
    result
}

/// The shortest time between SIGTERM and SIGKILL while the lease is renewed.
const MIN_GRACE: Duration = Duration::from_secs(5);

async fn run(
    lease: &mut Lease,
    program: &OsString,
    arguments: &[OsString],
    signals: &mut Signals,
) -> Result<Status, Failure> {
    let spec = Spec {
        program: program.clone(),
        arguments: arguments.to_vec(),
        variables: vec![("MINGLE_FENCE".to_owned(), Some(lease.view.fence.to_string().into()))],
        mode: Mode::Foreground,
        deadline: lease.deadline(),
        grace: lease.grace().max(MIN_GRACE),
    };
    let end = match Job::start(spec).await {
        Err(end) => end,
        Ok(mut job) => loop {
            tokio::select! {
                biased;
                deadline = lease.next_deadline() => job.limit(deadline).await,
                signal = signals.next() => job.pass(signal).await,
                event = job.next() => match event {
                    Event::Warning(text) => output::warn(&text),
                    Event::Ended(end) => break end,
                },
            }
        },
    };
    match end {
        End::Exited(status) => {
            script::hint(program, status.code()).inspect(|hint| output::warn(hint));
            Ok(status)
        }
        End::Late => Err(lease.lost()),
        End::Unsupervised => {
            let why = "the command was terminated, because its supervisor process was killed";
            Err(Failure::Exit(LOST, why.to_owned()))
        }
        End::NotStarted { code, why } => Err(Failure::Exit(code, why)),
    }
}
