//! The commands that describe the program itself and need no agent.

use std::io;

use clap::CommandFactory;
use clap_mangen::Man;
use mingle::Delegate;

use crate::exit::Failure;
use crate::output;
use crate::settings::cli::{Cli, CompletionsArgs, ManArgs, VersionArgs};

/// Runs `mingle completions`.
pub fn completions(args: &CompletionsArgs) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "mingle", &mut script);
    output::print(&String::from_utf8_lossy(&script))
}

/// Runs `mingle man`.
pub fn man(args: &ManArgs) -> Result<(), Failure> {
    let mut command = Cli::command();
    command.build();
    for word in &args.command {
        command = command.find_subcommand(word).cloned().ok_or_else(|| {
            let name = output::escape(&args.command.join(" "));
            Failure::Invalid(format!("there is no command {name:?}; see \"mingle --help\""))
        })?;
    }
    let command = command.version(env!("CARGO_PKG_VERSION"));
    let page = page(command).map_err(|error| {
        Failure::Failed(format!("the manual page cannot be written: {}", error.kind()))
    })?;
    output::print(&page)
}

fn page(mut command: clap::Command) -> io::Result<String> {
    // The generated synopsis lists every flag, and leaves out their values.
    let usage = command.render_usage().to_string().replace("Usage:", "");
    let mut page = Vec::new();
    Man::new(command.override_usage(usage)).render(&mut page)?;
    let page = String::from_utf8_lossy(&page);
    let Some((start, rest)) = page.split_once(".SH EXTRA\n") else { return Ok(page.into_owned()) };
    let (extra, end) = rest.split_at(rest.find(".SH ").unwrap_or(rest.len()));
    // A formatter joins lines unless there is a break between them.
    let extra = extra.trim_start_matches("Examples:\n").replace('\n', "\n.br\n");
    let extra = extra.replace("\nExit codes", "\n.SH \"EXIT STATUS\"\nExit codes");
    Ok(format!("{start}.SH EXAMPLES\n{extra}{end}"))
}

/// Runs `mingle version`.
pub fn version(args: &VersionArgs, commit: Option<&str>) -> Result<(), Failure> {
    let version = env!("CARGO_PKG_VERSION");
    let commit = commit.filter(|commit| !commit.is_empty());
    let Delegate { min, max, .. } = Delegate::SERF;
    if args.json {
        let serf = serde_json::json!({ "min": min, "max": max });
        let version =
            serde_json::json!({ "version": version, "commit": commit, "serf_protocol": serf });
        return output::print(&output::json_line(&version));
    }
    let commit = commit.map(|commit| format!(" ({commit})")).unwrap_or_default();
    output::print(&format!(
        "mingle {version}{commit}\ncompatible with memberlist, and with versions {min} \
         to {max} of Serf's protocol\n"
    ))
}
