//! `mingle`: an agent that makes a machine a member of a cluster, and the commands that control it.

use std::ffi::OsString;
use std::process::ExitCode;

use mingle_agent_base::exit::{self, Failure};
use mingle_agent_base::process;
use mingle_agent_base::settings::cli::Command;
use mingle_agent_base::settings::config::{self, Parsed, Stop};
use mingle_agent_base::settings::keys;
use mingle_agent_cli::commands::{
    self, about, council, doctor, lock, members, messages, monitor, network, services, setup,
    stores, top, why,
};
use mingle_agent_core::agent::reload::Source;
use mingle_agent_daemon::{daemon, demo};

/// The commit of this build. The build script or the package build sets it.
const COMMIT: Option<&str> = option_env!("MINGLE_COMMIT");

fn main() -> ExitCode {
    let line: Vec<_> = std::env::args_os().collect();
    if let Some(code) = process::supervise(&line) {
        return code;
    }
    let parsed = match config::parse(&line) {
        Ok(parsed) => parsed,
        Err(Stop::Usage(usage)) => return exit::usage(&usage),
        Err(Stop::Files(failure)) => return failure.report(),
    };
    match run(parsed, line) {
        Ok(code) => code,
        Err(failure) => failure.report(),
    }
}

fn run(Parsed { cli, settings }: Parsed, line: Vec<OsString>) -> Result<ExitCode, Failure> {
    match cli.command {
        Command::Init(args) => setup::init(&args)?,
        Command::Invite(args) => setup::invite(&args)?,
        Command::Agent(args) => return daemon::run(&args, Source::new(line, settings)),
        Command::Config(command) => config::run(&command, settings.as_ref())?,
        Command::Demo(args) => return demo::run(&args),
        Command::Members(args) => return members::members(&args),
        Command::Services(args) => services::services(args)?,
        Command::Owner(args) => services::owner(&args)?,
        Command::Top(args) => top::top(&args)?,
        Command::Monitor(args) => monitor::monitor(&args)?,
        Command::Event(args) => messages::event(args)?,
        Command::Query(args) => messages::query(args)?,
        Command::Kv(command) => stores::kv(command)?,
        Command::Lock(args) => return lock::lock(&args),
        Command::Elect(args) => return lock::elect(&args),
        Command::Council(command) => council::council(command)?,
        Command::Join(args) => commands::join(args)?,
        Command::Leave(args) => commands::leave(&args)?,
        Command::ForceLeave(args) => commands::force_leave::run(&args)?,
        Command::Doctor(args) => doctor::doctor(&args)?,
        Command::Info(args) => commands::info(&args)?,
        Command::Why(args) => why::why(&args)?,
        Command::Tags(args) => commands::tags(&args)?,
        Command::Rtt(args) => network::rtt(&args)?,
        Command::Reachability(args) => network::reachability(&args)?,
        Command::Keys(args) => commands::keys::keys(args)?,
        Command::Keygen(args) => keys::generate(&args)?,
        Command::Reload(args) => commands::reload(&args)?,
        Command::Completions(args) => about::completions(&args)?,
        Command::Man(args) => about::man(&args)?,
        Command::Version(args) => about::version(&args, COMMIT)?,
    }
    Ok(ExitCode::SUCCESS)
}
