use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use mingle_sim::{Outcome, Progress, Scenario, ScenarioError, Verdict};

use super::{
    BETWEEN_LINES, Failure, REDRAW, command_line, read_text, stop_on_interrupt, unwritable,
    writable,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  mingle-sim run crates/sim/scenarios/r13-pause.toml --repetitions 5
  mingle-sim run crates/sim/scenarios/r13-pause.toml --report pause.html --about n7")]
pub(super) struct Options {
    /// The scenario, as a TOML file; docs/reference/scenarios.md explains the format.
    file: PathBuf,
    #[command(flatten)]
    how: How,
    /// Print the outcome of each world as a line of JSON, instead of a table.
    #[arg(long, conflicts_with = "report")]
    json: bool,
    /// First print a log of each world: faults, processes, and what each node reported and why.
    #[arg(long)]
    events: bool,
    /// Write the table and charts of the first world to a self-contained HTML file.
    ///
    /// The charts show how other nodes saw one node, how news about it spread, and how much all
    /// nodes sent.
    #[arg(long, value_name = "FILE", value_parser = writable)]
    report: Option<PathBuf>,
    /// The node that the charts are about, such as n7 [default: the one that others doubted most].
    #[arg(long, value_name = "NODE", requires = "report", value_parser = node)]
    about: Option<u32>,
}

fn node(text: &str) -> Result<u32, String> {
    let number = text.strip_prefix('n').unwrap_or(text);
    number.parse().map_err(|error| format!("{error}; write it as n7"))
}

/// Options that change how scenarios run.
#[derive(Debug, clap::Args)]
pub(super) struct How {
    /// Start with this seed instead of the scenario's own.
    #[arg(long)]
    seed: Option<u64>,
    /// Number of worlds to run, each with the next seed [default: as the scenario says].
    #[arg(long)]
    pub(super) repetitions: Option<u32>,
    /// Run the scenario at the full size that it defines.
    #[arg(long)]
    full: bool,
    /// Run the scenario even if it does not seem to fit into memory.
    #[arg(long)]
    force: bool,
}

pub(super) fn run(options: &Options) -> Result<(), Failure> {
    let scenario = options.how.read(&options.file)?;
    options.check(&scenario)?;
    let outcomes = options.how.run(&options.file, &scenario, options.events)?;
    if options.json {
        for outcome in &outcomes {
            println!("{}", serde_json::to_string(outcome).expect("an outcome is plain data"));
        }
    } else {
        for outcome in outcomes.iter().filter(|outcome| !outcome.events.is_empty()) {
            println!(
                "seed {}, times in milliseconds\n{}\n",
                outcome.seed,
                outcome.events.join("\n")
            );
        }
        let full = if options.how.full { " --full" } else { "" };
        let again = format!("mingle-sim run {}{full} --repetitions 1", options.file.display());
        let summary = mingle_sim::summary(&scenario, &outcomes, &again);
        print!("{summary}");
        if let Some(path) = &options.report {
            options.write_page(&scenario, &summary, path)?;
        }
    }
    match Verdict::of(&scenario, &outcomes) {
        Verdict::Passed | Verdict::KnownShortfall { .. } => Ok(()),
        // A shortfall has to show only at the scenario's own size and seeds.
        Verdict::NoShortfall if options.how.differs() => Ok(()),
        Verdict::NoShortfall => {
            eprintln!("mingle-sim: no world shows the shortfall; take expect.shortfall out");
            Err(Failure::Unmet)
        }
        Verdict::Failed { .. } => Err(Failure::Unmet),
    }
}

impl Options {
    /// Checks that the charts can be drawn for this scenario.
    fn check(&self, scenario: &Scenario) -> Result<(), Failure> {
        let file = self.file.display();
        if self.report.is_some() && scenario.crowd.is_some() {
            let what = "has a [crowd], in which only one real node runs, so there are no views to draw; leave --report out";
            return Err(Failure::Input(format!("{file}: {what}")));
        }
        match self.about {
            Some(about) if about >= scenario.nodes => Err(Failure::Input(format!(
                "--about n{about}: {file} has only the nodes n0 to n{}",
                scenario.nodes - 1
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Runs the first world again to record the data for the charts. The same seed gives the same
    /// world.
    fn write_page(&self, scenario: &Scenario, summary: &str, path: &Path) -> Result<(), Failure> {
        let progress = Progress::until(stop_on_interrupt()?);
        let seed = scenario.seed;
        let outcome = scenario
            .run_with_story(seed, self.about, &progress)
            .map_err(|error| Failure::Input(format!("{}: {error}", self.file.display())))?;
        let Some(story) = outcome.story else { return Ok(()) };
        let html = story.page(&scenario.name, seed, summary, &command_line());
        std::fs::write(path, html).map_err(|error| unwritable("--report", path, &error))
    }
}

impl How {
    /// Returns `true` if the options override the scenario's size, seed or repetitions.
    const fn differs(&self) -> bool {
        self.full || self.seed.is_some() || self.repetitions.is_some()
    }

    /// Reads a scenario, and applies the options to it.
    pub(super) fn read(&self, path: &Path) -> Result<Scenario, Failure> {
        let file = path.display();
        let text = read_text(path, "a scenario file")?;
        let mut scenario = Scenario::from_toml(&text)
            .map_err(|error| Failure::Input(format!("{file}: {error}")))?;
        if self.full && scenario.full.is_none() {
            let what = "has no [full] table; run it without --full, or add one";
            return Err(Failure::Input(format!("{file}: {what}")));
        }
        if self.full {
            scenario = scenario.at_full_size();
        }
        if scenario.name.is_empty() {
            scenario.name = path
                .file_stem()
                .map(|stem| stem.to_string_lossy().into_owned())
                .unwrap_or_default();
        }
        scenario.repetitions = self.repetitions.unwrap_or(scenario.repetitions);
        scenario.seed = self.seed.unwrap_or(scenario.seed);
        if scenario.repetitions == 0 {
            return Err(Failure::Input("--repetitions is 0; set it to 1 or more".to_owned()));
        }
        Ok(scenario)
    }

    /// Runs the scenario with all its seeds, on as many cores as memory allows. After an interrupt,
    /// returns only the outcomes of the worlds that have ended.
    pub(super) fn run(
        &self,
        path: &Path,
        scenario: &Scenario,
        events: bool,
    ) -> Result<Vec<Outcome>, Failure> {
        let at_a_time = self.fitting(path, scenario)?;
        let seeds: Vec<u64> = (0..u64::from(scenario.repetitions))
            .map(|repetition| scenario.seed.wrapping_add(repetition))
            .collect();
        let progress = Progress::until(stop_on_interrupt()?);
        let over = AtomicBool::new(false);
        let result = std::thread::scope(|scope| {
            let shown = scope.spawn(|| show(scenario, &progress, &over));
            let result = if events {
                let told = seeds.iter().map(|&seed| scenario.run_with_events(seed, &progress));
                told.take_while(|result| !matches!(result, Err(ScenarioError::Stopped))).collect()
            } else {
                mingle_sim::repeat(scenario, &seeds, at_a_time, &progress)
            };
            over.store(true, Ordering::Relaxed);
            shown.thread().unpark();
            result
        });
        let outcomes: Vec<Outcome> =
            result.map_err(|error| Failure::Input(format!("{}: {error}", path.display())))?;
        if outcomes.len() < seeds.len() {
            let (ended, all) = (outcomes.len(), seeds.len());
            eprintln!("mingle-sim: interrupted after {ended} of {all} worlds");
        }
        if outcomes.is_empty() { Err(Failure::Unmet) } else { Ok(outcomes) }
    }

    /// Returns how many worlds fit into memory at the same time.
    fn fitting(&self, path: &Path, scenario: &Scenario) -> Result<usize, Failure> {
        let cores = mingle_sim::cores();
        let Some(available) = mingle_sim::bytes_available() else { return Ok(cores) };
        let needed = scenario.bytes_needed().max(1);
        let fit = usize::try_from(available / needed).unwrap_or(usize::MAX);
        if fit == 0 && !self.force {
            let (file, gibibyte) = (path.display(), f64::from(1 << 30));
            let [needed, available] = [needed, available].map(|bytes| to_f64(bytes) / gibibyte);
            return Err(Failure::Input(format!(
                "{file}: {} nodes need about {needed:.1} GiB, but only {available:.1} GiB are free; use fewer nodes, or run it anyway with --force",
                scenario.nodes
            )));
        }
        Ok(fit.clamp(1, cores))
    }
}

#[expect(clippy::cast_precision_loss, reason = "bytes of memory are far below 2^52")]
fn to_f64(bytes: u64) -> f64 {
    bytes as f64
}

/// Shows the progress of all worlds until `over` is set: as a bar on a terminal, otherwise as a
/// line from time to time. The calm after the faults does not count, because its length is not
/// known.
fn show(scenario: &Scenario, progress: &Progress, over: &AtomicBool) {
    let all = scenario.duration.as_secs().max(1) * u64::from(scenario.repetitions);
    let bar = ProgressBar::with_draw_target(Some(all), ProgressDrawTarget::stderr());
    let template = "{prefix} {bar:30} {pos}/{len} simulated seconds, {msg}, {elapsed}";
    bar.set_style(ProgressStyle::with_template(template).expect("the template is well formed"));
    bar.set_prefix(scenario.name.clone());
    let (began, mut lines) = (Instant::now(), 1);
    while !over.load(Ordering::Relaxed) {
        let passed = progress.simulated().as_secs().min(all);
        let done = format!("{} of {} done", progress.done(), scenario.repetitions);
        if bar.is_hidden() && began.elapsed() >= BETWEEN_LINES * lines {
            lines += 1;
            let (name, seconds) = (&scenario.name, began.elapsed().as_secs());
            eprintln!("{name}: {passed}/{all} simulated seconds, {done}, {seconds} s");
        }
        bar.set_position(passed);
        bar.set_message(done);
        std::thread::park_timeout(REDRAW);
    }
    bar.finish_and_clear();
}
