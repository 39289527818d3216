//! `cargo xtask bench peers`: compares mingle with other membership libraries, on real sockets and
//! in the same session.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use super::crowd::Recipe;
use super::table;
use super::trial::{Part, Plan, carry_out};
use crate::interop::interop;
use crate::shell::{cargo, output, root, run as shell, target_folder};
use crate::{agent, tools};

/// Options of `cargo xtask bench peers`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  cargo xtask bench peers                                     # everything; takes hours
  cargo xtask bench peers --nodes 16,128 --runs 1 --parts rest
  cargo xtask bench peers --parts pour --systems mingle,memberlist
  cargo xtask bench peers --nodes 128 --systems mingle --parts rest --transports udp,io-uring,tcp,quic
  cargo xtask bench peers --from target/bench/peers.jsonl     # print the tables of earlier runs")]
pub(super) struct Options {
    /// The numbers of nodes, each of which is a separate experiment.
    #[arg(long, value_delimiter = ',', default_value = "16,64,128,256,1000", value_parser = clap::value_parser!(u32).range(8..=2000))]
    nodes: Vec<u32>,
    /// The systems to measure [default: all].
    #[arg(long, value_delimiter = ',', value_name = "SYSTEM")]
    systems: Vec<System>,
    /// The transports on which to measure mingle.
    #[arg(long, value_delimiter = ',', value_name = "TRANSPORT", default_value = "udp")]
    transports: Vec<String>,
    /// The number of runs of each experiment.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    runs: u32,
    /// The parts to measure after the join [default: all].
    #[arg(long, value_delimiter = ',', value_name = "PART")]
    parts: Vec<Part>,
    /// The time between two joins in milliseconds [default: 1 up to 128 nodes,
    /// 20 up to 256, 50 above].
    #[arg(long, value_name = "MS")]
    pace: Option<f64>,
    /// Use the same protocol constants for all systems instead of their defaults for a data centre.
    #[arg(long)]
    equal: bool,
    /// Measure the idle cluster for this many seconds, starting ten seconds after the join.
    #[arg(long, default_value_t = 20, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=600))]
    rest: u64,
    /// The file to which each run appends its record, as a line of JSON.
    #[arg(long, value_name = "FILE")]
    raw: Option<PathBuf>,
    /// Print the tables of the records in this file, and run nothing.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["raw", "systems", "parts"])]
    from: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum System {
    /// mingle
    Mingle,
    /// mingle-core without any feature
    MingleLean,
    /// foca, in Rust
    Foca,
    /// memberlist, in Rust
    Memberlist,
    /// chitchat, in Rust
    Chitchat,
    /// kinship, in Rust
    Kinship,
    /// hashicorp/memberlist, in Go, in each available version
    MemberlistGo,
    /// Two plain UDP sockets, to show the limits of the machine
    Raw,
}

impl System {
    fn name(self) -> String {
        let value = self.to_possible_value().expect("no system is hidden");
        value.get_name().to_owned()
    }
}

/// The share of CPU time used by other processes above which a warning is printed.
const NOISY: f64 = 0.1;

/// Runs the experiments and prints their tables.
///
/// # Errors
///
/// Fails if no system can be measured, or if the records cannot be written.
pub(super) fn run(options: &Options) -> Result<()> {
    if let Some(path) = &options.from {
        print!("{}", table::all(&read(path)?));
        return Ok(());
    }
    tools::install(&tools::NETWORK);
    let recipes = recipes(options);
    ensure!(!recipes.is_empty(), "no system can be measured; see the messages above");
    let path = options.raw.clone().unwrap_or_else(|| target_folder().join("bench/peers.jsonl"));
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    }
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("writing {}", path.display()))?;
    let machine = machine();
    let mut records = Vec::new();
    for number in 1..=options.runs {
        for plan in plans(options) {
            for recipe in rotated(&recipes, number) {
                if !concerns(&recipe.system, &plan) {
                    continue;
                }
                let record = record(&recipe, &plan, number, &machine);
                writeln!(file, "{record}")
                    .with_context(|| format!("writing {}", path.display()))?;
                records.push(record);
            }
        }
    }
    print!("{}", table::all(&records));
    println!("records: {}", path.display());
    Ok(())
}

/// Returns `true` if a plan applies to a system. Plain sockets have no cluster, so they only send
/// messages.
fn concerns(system: &str, plan: &Plan) -> bool {
    system != System::Raw.name() || plan.parts == [Part::Pour]
}

fn record(recipe: &Recipe, plan: &Plan, number: u32, machine: &Value) -> Value {
    eprintln!("run {number}: {}, {} nodes", recipe.system, plan.nodes);
    let mut record = carry_out(recipe, plan);
    record.insert("run".to_owned(), json!(number));
    record.insert("machine".to_owned(), machine.clone());
    let record = rates(Value::Object(record));
    if let Some(error) = record["error"].as_str() {
        eprintln!("  {error}");
    }
    let foreign = record.pointer("/rest/cost/foreign_cpu").and_then(Value::as_f64);
    if let Some(share) = foreign.filter(|share| *share > NOISY) {
        eprintln!("  other processes used {:.0} % of the machine", 100.0 * share);
    }
    record
}

/// Adds the rate of delivered messages and the share of lost ones to a record.
fn rates(mut record: Value) -> Value {
    let Some(pours) = record.get_mut("pour").and_then(Value::as_object_mut) else { return record };
    for pour in pours.values_mut() {
        let figure = |what: &str| pour[what].as_f64();
        if let (Some(sent), Some(delivered), Some(seconds)) =
            (figure("sent"), figure("delivered"), figure("seconds"))
        {
            pour["delivered_per_s"] = json!(delivered / seconds.max(1e-9));
            pour["lost"] = json!(1.0 - delivered / sent.max(1.0));
        }
    }
    record
}

/// Returns the plans: one for each size, and one for messages between two nodes.
fn plans(options: &Options) -> Vec<Plan> {
    let parts = if options.parts.is_empty() { Part::value_variants() } else { &options.parts };
    let plan = |nodes, pace_ms, parts: Vec<Part>| Plan {
        nodes,
        pace_ms,
        equal: options.equal,
        settle: Duration::from_secs(10),
        rest: Duration::from_secs(options.rest),
        parts,
    };
    let mut plans = Vec::new();
    let beside: Vec<Part> = parts.iter().copied().filter(|&part| part != Part::Pour).collect();
    if !beside.is_empty() {
        let sizes = options.nodes.iter();
        plans.extend(sizes.map(|&nodes| {
            plan(nodes, options.pace.unwrap_or_else(|| usual_pace(nodes)), beside.clone())
        }));
    }
    if parts.contains(&Part::Pour) {
        plans.push(plan(2, 1.0, vec![Part::Pour]));
    }
    plans
}

/// Returns the time between two joins, in milliseconds, with which most systems complete
/// a join in one process.
fn usual_pace(nodes: u32) -> f64 {
    match nodes {
        0..=128 => 1.0,
        129..=256 => 20.0,
        _ => 50.0,
    }
}

/// Rotates the order of the systems, so that each run begins with another one.
fn rotated(recipes: &[Recipe], number: u32) -> Vec<Recipe> {
    let mut turned = recipes.to_vec();
    turned.rotate_left(number as usize % recipes.len());
    turned
}

/// Compiles the selected systems. Those that do not compile are skipped with a message.
fn recipes(options: &Options) -> Vec<Recipe> {
    let is_wanted =
        |system: System| options.systems.is_empty() || options.systems.contains(&system);
    let mut recipes = Vec::new();
    let in_rust = System::value_variants().iter().copied();
    let in_rust = in_rust.filter(|it| !matches!(it, System::MemberlistGo | System::MingleLean));
    let wanted: Vec<_> = in_rust.filter(|&system| is_wanted(system)).collect();
    if !wanted.is_empty() {
        match build_rust("crowd", &[]) {
            Ok(program) => {
                for system in wanted {
                    let name = system.name();
                    let recipe = |transport: &str| Recipe {
                        system: match transport {
                            "udp" => name.clone(),
                            other => format!("{name} over {other}"),
                        },
                        program: program.clone(),
                        arguments: ["--system", &name, "--transport", transport]
                            .map(str::to_owned)
                            .to_vec(),
                    };
                    if system == System::Mingle {
                        recipes.extend(options.transports.iter().map(|it| recipe(it)));
                    } else {
                        recipes.push(recipe("udp"));
                    }
                }
            }
            Err(error) => eprintln!("skipping the systems in Rust: {error:#}"),
        }
    }
    if is_wanted(System::MingleLean) {
        match build_rust("lean-crowd", &["--no-default-features"]) {
            Ok(program) => recipes.push(Recipe {
                system: System::MingleLean.name(),
                program,
                arguments: vec!["--system=mingle".to_owned()],
            }),
            Err(error) => eprintln!("skipping the lean library: {error:#}"),
        }
    }
    if is_wanted(System::MemberlistGo) {
        match build_go() {
            Ok(found) => recipes.extend(found),
            Err(error) => eprintln!("skipping the systems in Go: {error:#}"),
        }
    }
    recipes
}

/// Compiles `bench/peers/rust` with these options, and returns the path of a copy with this name.
fn build_rust(name: &str, options: &[&str]) -> Result<PathBuf> {
    let manifest = root().join("bench/peers/rust/Cargo.toml");
    let target = target_folder().join("crowds");
    let mut command = cargo(["build", "--release", "--locked", "--manifest-path"]);
    shell(command.arg(&manifest).arg("--target-dir").arg(&target).args(options))?;
    let program = target.join(name);
    fs::copy(target.join("release/crowd"), &program)
        .with_context(|| format!("writing {}", program.display()))?;
    Ok(program)
}

/// Compiles `bench/peers/go` in each available version. Versions that do not compile are skipped
/// with a message.
fn build_go() -> Result<Vec<Recipe>> {
    agent::for_tests(&[])?;
    let printed = output(interop().arg("crowds"))?;
    let mut recipes = Vec::new();
    for line in printed.lines() {
        let crowd: Value =
            serde_json::from_str(line).with_context(|| format!("unexpected output {line:?}"))?;
        let (system, version) = (crowd["system"].as_str(), crowd["version"].as_str());
        let (Some(system), Some(version)) = (system, version) else {
            bail!("unexpected output {line:?}")
        };
        let version = version.split('-').next().unwrap_or(version);
        match crowd["path"].as_str() {
            Some(path) => recipes.push(Recipe {
                system: format!("{system} {version}"),
                program: path.into(),
                arguments: Vec::new(),
            }),
            None => eprintln!("skipping {system} {version}: {}", crowd["error"]),
        }
    }
    Ok(recipes)
}

/// Describes the machine, the compiler and the commit.
fn machine() -> Value {
    let first = |command: &mut Command| {
        let said = output(command).unwrap_or_default();
        said.lines().next().unwrap_or_default().to_owned()
    };
    let processor = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let processor = processor.lines().find_map(|line| line.strip_prefix("model name"));
    json!({
        "processor": processor.unwrap_or_default().trim_start_matches([' ', '\t', ':']),
        "processors": std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        "kernel": first(Command::new("uname").arg("-r")),
        "rustc": first(Command::new("rustc").arg("--version")),
        "commit": first(Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root())),
    })
}

fn read(path: &Path) -> Result<Vec<Value>> {
    let text = fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
    let lines = text.lines().filter(|line| !line.trim().is_empty()).enumerate();
    lines
        .map(|(number, line)| {
            serde_json::from_str(line).with_context(|| {
                format!("{}:{}: this line is not a record", path.display(), number + 1)
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_run_begins_with_another_system() {
        let recipe = |name: &str| Recipe {
            system: name.to_owned(),
            program: PathBuf::new(),
            arguments: Vec::new(),
        };
        let all = [recipe("a"), recipe("b"), recipe("c")];
        let firsts: Vec<_> =
            (1..=3).map(|number| rotated(&all, number)[0].system.clone()).collect();
        assert_eq!(firsts, ["b", "c", "a"]);
    }

    #[test]
    fn all_parts_run_by_default() {
        use clap::FromArgMatches as _;

        let matches =
            Options::augment_args(clap::Command::new("peers")).get_matches_from(["peers"]);
        let plans = plans(&Options::from_arg_matches(&matches).unwrap());
        for part in Part::value_variants() {
            assert!(plans.iter().any(|plan| plan.parts.contains(part)), "{part:?}");
        }
    }

    #[test]
    fn delivered_messages_are_converted_to_a_rate() {
        let record =
            json!({"pour": {"reliable_1": {"sent": 100, "delivered": 90, "seconds": 5.0}}});
        let record = rates(record);
        assert_eq!(record.pointer("/pour/reliable_1/delivered_per_s"), Some(&json!(18.0)));
        let lost = record.pointer("/pour/reliable_1/lost").and_then(Value::as_f64).unwrap();
        assert!((lost - 0.1).abs() < 1e-12, "{lost}");
    }
}
