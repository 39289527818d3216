use std::path::PathBuf;

use mingle_sim::{Outcome, Rules, Scenario, Verdict, beside};

use super::Failure;
use super::run::How;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: mingle-sim presets crates/sim/scenarios/*.toml")]
pub(super) struct Options {
    /// The scenarios, as TOML files. Their own choice of rules is ignored.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    #[command(flatten)]
    how: How,
    /// Print a line of JSON for each scenario and set of rules, instead of a table.
    #[arg(long)]
    json: bool,
}

/// The results of one scenario with one set of rules.
#[derive(serde::Serialize)]
struct ScenarioResults<'a> {
    scenario: &'a str,
    rules: Rules,
    nodes: u32,
    verdict: String,
    worlds: &'a [Outcome],
}

/// Compares both sets of rules. Only a failure with mingle's rules makes the command fail.
pub(super) fn run(options: &Options) -> Result<(), Failure> {
    // Read all scenarios first, so that a mistake in the last one shows before hours of simulation.
    let scenarios: Vec<Scenario> =
        options.files.iter().map(|file| options.how.read(file)).collect::<Result<_, _>>()?;
    if !options.json {
        print!("{}", beside::HEADER);
    }
    let mut is_good = true;
    for (file, scenario) in options.files.iter().zip(scenarios) {
        for rules in [Rules::Mingle, Rules::Memberlist] {
            let scenario = Scenario { rules, ..scenario.clone() };
            let outcomes = options.how.run(file, &scenario, false)?;
            let verdict = Verdict::of(&scenario, &outcomes);
            let counts = rules == Rules::Mingle;
            is_good &= !counts || !matches!(verdict, Verdict::Failed { .. });
            if options.json {
                let (name, nodes, verdict) = (&scenario.name, scenario.nodes, verdict.to_string());
                let line =
                    ScenarioResults { scenario: name, rules, nodes, verdict, worlds: &outcomes };
                println!("{}", serde_json::to_string(&line).expect("it is plain data"));
            } else {
                println!("{}", beside::row(&scenario, &outcomes));
            }
            if outcomes.len() < scenario.repetitions as usize {
                return Err(Failure::Unmet);
            }
        }
    }
    if is_good {
        return Ok(());
    }
    eprintln!("mingle-sim: scenarios failed with mingle's rules; `mingle-sim run` shows why");
    Err(Failure::Unmet)
}
