use std::fmt::Display;
use std::path::PathBuf;

use mingle_sim::Progress;
use serde::Serialize;

use super::{Failure, deliver, stop_on_interrupt, watched, writable};

// The options that experiments share. clap would use a doc comment as the help of the command.
#[derive(Debug, clap::Args)]
pub(super) struct Common {
    /// Seed of the first world; each further world has the next seed.
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
    /// Print the results as JSON, instead of tables.
    #[arg(long)]
    json: bool,
    /// Write tables and charts to a self-contained HTML file.
    #[arg(long, value_name = "FILE", value_parser = writable)]
    report: Option<PathBuf>,
}

impl Common {
    /// Runs an experiment while it shows the progress, and delivers the results.
    pub(super) fn conduct<R: Serialize, E: Display>(
        &self,
        name: &str,
        worlds: usize,
        run: impl FnOnce(&Progress) -> Result<R, E>,
        tables: impl FnOnce(&R) -> String,
        page: impl FnOnce(&R, &str) -> String,
    ) -> Result<(), Failure> {
        let progress = Progress::until(stop_on_interrupt()?);
        let results = watched(name, worlds, &progress, || run(&progress));
        let results = results.map_err(|error| Failure::Input(error.to_string()))?;
        let (report, text) = (self.report.as_deref(), tables(&results));
        deliver(&progress, self.json, report, &results, &text, |command| page(&results, command))
    }
}
