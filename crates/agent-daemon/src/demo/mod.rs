//! `mingle demo`: real agents in one process, which fail, restart and leave.

mod agents;
mod link;
mod progress;
mod screen;
mod shared;
mod steps;
mod wait;
mod web;

use std::io::{self, IsTerminal};
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::OptionFuture;

use self::agents::Agents;
use self::progress::{Format, Progress};
use self::screen::Screen;
use crate::daemon::signals::{Hangups, Signals};
use crate::exit::Failure;
use crate::settings::cli::DemoArgs;

/// Runs the demo to its end.
pub fn run(args: &DemoArgs) -> Result<ExitCode, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::Failed(format!("can't start the runtime: {error}")))?;
    let result = runtime.block_on(run_demo(args));
    runtime.shutdown_background();
    result.map(|()| ExitCode::SUCCESS)
}

async fn run_demo(args: &DemoArgs) -> Result<(), Failure> {
    let format = match (args.json, io::stdout().is_terminal()) {
        (true, _) => Format::Json,
        (false, true) => Format::Screen,
        (false, false) => Format::Lines,
    };
    // A script can inherit a terminal for its output, but rarely leaves the keyboard attached too.
    let is_paced = format == Format::Screen && io::stdin().is_terminal();
    let progress = Arc::new(Progress::new(format, is_paced));
    let mut signals = Signals::listen()?;
    // A handler would undo `nohup`, which also takes the output away from the terminal.
    let mut hangups = io::stdout().is_terminal().then(Hangups::listen).transpose()?;
    let mut agents = Agents::new(args.nodes)?;
    let screen = match format {
        Format::Screen => Some(Screen::open(Arc::clone(&progress))?),
        Format::Json | Format::Lines => None,
    };
    let quit = progress.quit();
    let result = tokio::select! {
        result = run_steps(args, &mut agents, &progress) => result,
        _ = signals.next() => Ok(()),
        Some(()) = OptionFuture::from(hangups.as_mut().map(Hangups::next)) => Ok(()),
        () = quit.notified() => Ok(()),
    };
    if let Some(screen) = screen {
        screen.close();
        // Keep the lines in the terminal after the screen is closed.
        progress.print_all()?;
    }
    agents.kill_all().await;
    result
}

async fn run_steps(
    args: &DemoArgs,
    agents: &mut Agents,
    progress: &Progress,
) -> Result<(), Failure> {
    steps::start(agents, progress).await?;
    let formed = Instant::now();
    if args.open {
        open(agents, progress)?;
    }
    let _servers = web::crash(agents, progress).await?;
    let _lock = steps::run(agents, progress, formed).await?;
    steps::summarize(agents, progress).await?;
    if args.keep {
        steps::list_commands(agents, progress).await?;
    }
    steps::suggest_next(progress).await?;
    if args.keep {
        std::future::pending::<()>().await;
    }
    Ok(())
}

/// Opens the page of the first agent in a browser.
fn open(agents: &Agents, progress: &Progress) -> Result<(), Failure> {
    let Some(live) = agents.live().next() else { return Ok(()) };
    let url = format!("http://{}/", live.http);
    let program = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let opened = Command::new(program)
        .arg(&url)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    progress.detail(&match opened {
        Ok(_) => format!("opening {url}, the web UI of {}", live.cluster.name()),
        Err(_) => format!("can't open a browser with {program}; the web UI is at {url}"),
    })
}
