//! The settings of an agent: flags override variables, variables override files, and files override
//! the defaults.
//!
//! Variables and files become defaults of the command line, so that one parser checks all values.

mod dashes;
mod file;
mod foreign;
mod habits;
mod import;
mod show;
mod variables;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::{OsStr, Resettable};
use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Args as _, CommandFactory, FromArgMatches};

use self::file::Values;
use self::import::Imported;
pub use self::show::value;
use crate::exit::Failure;
use crate::output;
use crate::settings::agent::AgentArgs;
use crate::settings::cli::{Cli, ConfigCommand};
use crate::settings::endpoint::{ListenAddress, Plaintext, Target};
use crate::settings::plan::Plan;

/// A parsed command line, with the variables and files that apply to it.
pub struct Parsed {
    pub cli: Cli,
    /// The settings of an agent, for `agent` and `config print`.
    pub settings: Option<Settings>,
}

/// The settings of an agent with their sources.
#[derive(Debug)]
pub struct Settings {
    matches: ArgMatches,
    values: Values,
}

impl Settings {
    /// Returns the text of each setting by its name.
    pub fn texts(&self) -> BTreeMap<String, Vec<String>> {
        let text = |arg: &Arg| (arg.get_id().to_string(), show::texts(arg, &self.matches));
        settings().iter().map(text).collect()
    }

    pub fn agent(&self) -> Result<AgentArgs, Failure> {
        Ok(AgentArgs::from_arg_matches(&self.matches).map_err(Stop::Usage)?)
    }

    /// Returns warnings about probable mistakes in variables and files.
    pub fn warnings(&self) -> Vec<String> {
        let variables = variables::strange(std::env::vars_os());
        variables.into_iter().chain(self.values.warnings().iter().cloned()).collect()
    }
}

/// Parses the command line, the variables, and the files that the command line names.
pub fn parse(line: &[OsString]) -> Result<Parsed, Stop> {
    let line = &dashes::attach(&Cli::command(), line).map_err(Stop::Files)?;
    let lookup =
        habits::as_lookup(line).filter(|it| without_variables().try_get_matches_from(it).is_ok());
    let line = lookup.as_ref().unwrap_or(line);
    let given = without_variables().try_get_matches_from(line).map_err(|error| {
        // Parse again with variables, because the help shows them too.
        let again = Cli::command().try_get_matches_from(line).err();
        Stop::Usage(again.filter(|again| again.kind() == error.kind()).unwrap_or(error))
    })?;
    let mut values = Values::read(&paths(&given, "from_serf_config"), &paths(&given, "config"))
        .map_err(Stop::Files)?;
    let defaults = std::env::var_os(DEFAULTS).filter(|file| !file.is_empty());
    if let Some(file) = defaults.filter(|_| agent(&given).is_some()) {
        values.add_defaults(file.into()).map_err(Stop::Files)?;
    }
    let (path, command, own) = command_of(&given);
    let args: Vec<_> = command.get_arguments().cloned().collect();
    values.add_variables(variables::read(&args, own));
    let matches = with_values(&path, line, &values)?;
    let cli = Cli::from_arg_matches(&matches).map_err(Stop::Usage)?;
    let settings = agent(&matches).cloned().map(|matches| Settings { matches, values });
    Ok(Parsed { cli, settings })
}

/// The variable that names a file with settings which all others override. The container image sets it.
const DEFAULTS: &str = "MINGLE_DEFAULTS";

/// Parses the flags of an agent and the files that they name, whatever the environment says.
pub fn without_environment(flags: impl IntoIterator<Item = OsString>) -> Result<Settings, Failure> {
    let line = Vec::from_iter(["mingle", "agent"].map(OsString::from).into_iter().chain(flags));
    let given = without_variables().try_get_matches_from(&line).map_err(Stop::Usage)?;
    let values = Values::read(&[], &paths(&given, "config"))?;
    let matches = with_values(&["agent".to_owned()], &line, &values)?;
    Ok(Settings { matches: agent(&matches).expect("the line is for an agent").clone(), values })
}

/// Formats one setting for a file.
pub fn line(id: &str, value: &impl serde::Serialize) -> String {
    format!("{id} = {}\n", toml::Value::try_from(value).expect("a setting is not null"))
}

/// Returns the path of the chosen subcommand, its definition, and its arguments.
fn command_of(matches: &ArgMatches) -> (Vec<String>, clap::Command, &ArgMatches) {
    let (mut path, mut command, mut own) = (Vec::new(), Cli::command(), matches);
    while let Some((name, matches)) = own.subcommand() {
        path.push(name.to_owned());
        command = command.find_subcommand(name).expect("clap has found this command").clone();
        own = matches;
    }
    (path, command, own)
}

/// Errors of a command line.
pub enum Stop {
    /// An error, help text or version from clap.
    Usage(clap::Error),
    /// An invalid value in a file or a variable, or a word that is neither a flag nor a value.
    Files(Failure),
}

impl From<Stop> for Failure {
    /// Keeps only the reason, for places that show no usage text.
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Usage(error) => Self::Invalid(reason_of(&error)),
            Stop::Files(failure) => failure,
        }
    }
}

/// Returns the paths that a flag of the agent names.
fn paths(matches: &ArgMatches, id: &str) -> Vec<PathBuf> {
    let given = agent(matches).and_then(|agent| agent.try_get_many(id).ok().flatten());
    given.map(|files| files.cloned().collect()).unwrap_or_default()
}

/// Returns the agent's arguments, from `agent` or `config print`.
fn agent(matches: &ArgMatches) -> Option<&ArgMatches> {
    match matches.subcommand()? {
        ("agent", agent) => Some(agent),
        ("config", config) => config.subcommand_matches("print"),
        _ => None,
    }
}

/// Parses a line for the command at this path, with these values as defaults.
fn with_values(path: &[String], line: &[OsString], values: &Values) -> Result<ArgMatches, Stop> {
    let problems = problems(path, values);
    if !problems.is_empty() {
        return Err(Stop::Files(Failure::Invalid(problems.join("\n       "))));
    }
    let defaults = |command: clap::Command| {
        values.iter().fold(command, |command, value| {
            command.mut_arg(&value.id, |arg| with_default(arg, &value.texts))
        })
    };
    change(without_variables(), path, &defaults).try_get_matches_from(line).map_err(Stop::Usage)
}

/// Applies a change to the command at this path.
fn change(
    command: clap::Command,
    path: &[String],
    how: &dyn Fn(clap::Command) -> clap::Command,
) -> clap::Command {
    match path {
        [] => how(command),
        [name, rest @ ..] => command.mut_subcommand(name, |command| change(command, rest, how)),
    }
}

fn with_default(arg: Arg, texts: &[String]) -> Arg {
    arg.default_values(texts.iter().map(|text| OsStr::from(text.clone())))
}

/// Checks each value on its own, and returns all errors.
fn problems(path: &[String], values: &Values) -> Vec<String> {
    let wrong = values.iter().flat_map(|value| {
        let flag = format!("--{}", value.flag());
        // Check addresses and services one by one, to report each wrong one. Other lists are checked as a whole.
        let is_separate = ["join", "retry_join", "service"].contains(&value.id.as_str());
        let size = if is_separate { 1 } else { value.texts.len().max(1) };
        let reasons = value.texts.chunks(size).filter_map(|texts| {
            let reason = problem(path, &flag, &value.id, texts)?;
            let reason = reason.strip_prefix(&format!("{flag} ")).unwrap_or(&reason);
            Some(format!("{}: {reason}", value.place))
        });
        reasons.collect::<Vec<_>>()
    });
    values.wrong().iter().cloned().chain(wrong).collect()
}

fn problem(path: &[String], flag: &str, id: &str, texts: &[String]) -> Option<String> {
    let flags = texts.iter().map(|text| format!("{flag}={text}"));
    let line = std::iter::once("mingle".to_owned()).chain(path.iter().cloned()).chain(flags);
    match without_variables().try_get_matches_from(line) {
        Ok(matches) => match (id, agent(&matches)) {
            ("http", args) => texts.iter().find_map(|text| {
                let parsed = match args {
                    Some(_) => text.parse::<ListenAddress>().map(drop),
                    None => Target::parse_list(text, Plaintext::Anywhere).map(drop),
                };
                parsed.err().map(|failure| failure.sentence().to_owned())
            }),
            (id, Some(args)) if ALONE.contains(&id) => plan(args).err(),
            (_, Some(_) | None) => None,
        },
        // The argument may be on the real command line.
        Err(error) if error.kind() == ErrorKind::MissingRequiredArgument => None,
        Err(error) => {
            let is_choice = error.kind() == ErrorKind::InvalidValue;
            let choices = is_choice.then(|| choices(&error)).flatten();
            Some(choices.unwrap_or_else(|| reason_of(&error)))
        }
    }
}

/// Settings that can be checked without the others.
const ALONE: [&str; 6] = ["name", "label", "bind", "advertise", "join", "retry_join"];

/// Checks whether an agent could start with these settings, without starting it.
fn plan(args: &ArgMatches) -> Result<Plan, String> {
    let args = AgentArgs::from_arg_matches(args);
    let plan = Plan::new(&args.map_err(|error| reason_of(&error))?);
    let plan = plan.map_err(|failure| failure.sentence().to_owned())?;
    plan.builder().validate().map(|()| plan).map_err(|error| error.to_string())
}

/// Returns the command line parser without variables, which [`variables`] reads. It ignores the
/// case of keywords and booleans.
fn without_variables() -> clap::Command {
    fn each(command: clap::Command) -> clap::Command {
        command.mut_args(plain).mut_subcommands(each)
    }
    fn plain(arg: Arg) -> Arg {
        let arg = arg.env(Resettable::Reset);
        let words = arg.get_possible_values();
        // The agent checks states itself, and expects them in lower case.
        if !arg.get_action().takes_values() || words.is_empty() || arg.get_id() == "state" {
            arg
        } else if words.iter().any(|word| word.matches("true", false)) {
            arg.value_parser(truth)
        } else {
            arg.ignore_case(true)
        }
    }
    each(Cli::command())
}

fn truth(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(format!("{text:?} is not a boolean; write true or false")),
    }
}

/// Lists the possible values, for an error about a value that must be one of them.
fn choices(error: &clap::Error) -> Option<String> {
    use clap::error::{ContextKind, ContextValue};
    let given = error.get(ContextKind::InvalidValue)?.to_string();
    let ContextValue::Strings(valid) = error.get(ContextKind::ValidValue)? else { return None };
    (!valid.is_empty()).then(|| format!("{given:?} is not one of {}", valid.join(", ")))
}

/// Returns the reason in an error from clap: its first line, without the part about the flag.
fn reason_of(error: &clap::Error) -> String {
    let text = error.to_string();
    let line = text.lines().next().unwrap_or_default();
    let line = line.strip_prefix("error: ").unwrap_or(line);
    // The value comes before the flag, and can have colons too.
    let line = line.split_once("' for '--").map_or(line, |(_, rest)| rest);
    output::printable(line.split_once(": ").map_or(line, |(_, reason)| reason))
}

/// Runs `mingle config`.
pub fn run(command: &ConfigCommand, given: Option<&Settings>) -> Result<(), Failure> {
    match command {
        ConfigCommand::Check { files, variables } => check(files, *variables),
        ConfigCommand::Print(_) => print(given.expect("`config print` has settings")),
        ConfigCommand::Import { paths } => print_imported(paths),
        ConfigCommand::Init { file } => init(file.as_deref()),
    }
}

fn check(files: &[PathBuf], with_variables: bool) -> Result<(), Failure> {
    let config = files.iter().flat_map(|file| ["--config".into(), file.into()]);
    let line: Vec<OsString> =
        ["mingle", "agent"].map(OsString::from).into_iter().chain(config).collect();
    if with_variables {
        let settings = parse(&line)?.settings.expect("`agent` has settings");
        warn(&settings.warnings());
        warn(&plan(&settings.matches).map_err(Failure::Invalid)?.warnings);
        return output::print("the settings are valid\n");
    }
    let values = Values::read(&[], files)?;
    let matches = with_values(&["agent".to_owned()], &line, &values)?;
    warn(values.warnings());
    let args = agent(&matches).expect("the line is for an agent");
    warn(&plan(args).map_err(Failure::Invalid)?.warnings);
    output::print("the settings are valid; environment variables were not checked\n")
}

fn warn(sentences: &[String]) {
    for sentence in sentences {
        output::warn(sentence);
    }
}

fn print(settings: &Settings) -> Result<(), Failure> {
    warn(&settings.warnings());
    let Settings { matches, values } = settings;
    if matches.get_flag("json") {
        return output::print(&output::json(&show::all_effective(matches, values)));
    }
    output::print(&show::effective(matches, values))
}

fn print_imported(paths: &[PathBuf]) -> Result<(), Failure> {
    let line = ["mingle", "agent"].map(OsString::from);
    with_values(&["agent".to_owned()], &line, &Values::read(paths, &[])?)?;
    let Imported { table, notes } = import::read(paths)?;
    warn(&notes);
    let notes = String::from_iter(notes.iter().map(|note| ["# ", note, "\n"].concat()));
    output::print(&format!("{notes}{table}"))
}

fn init(file: Option<&Path>) -> Result<(), Failure> {
    let text = show::template();
    let Some(path) = file else { return output::print(&text) };
    let name = output::escape(&path.display().to_string());
    let made = mingle::durable::create(path, text.as_bytes(), mingle::durable::SHARED);
    made.map_err(|error| output::not_made(&name, &error))
}

/// Returns the flags of an agent that are also settings in files.
fn settings() -> Vec<Arg> {
    let agent = AgentArgs::augment_args(clap::Command::new("agent"));
    let is_setting = |arg: &&Arg| {
        let id = arg.get_id().as_str();
        arg.get_long().is_some() && !["config", "from_serf_config", "json", "help"].contains(&id)
    };
    agent.get_arguments().filter(is_setting).cloned().collect()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;
    use crate::settings::cli::Command;

    fn agent_of(line: &str) -> Result<Box<AgentArgs>, String> {
        let line: Vec<_> = line.split(' ').map(OsString::from).collect();
        match parse(&line).map(|parsed| parsed.cli) {
            Ok(Cli { command: Command::Agent(args) }) => Ok(args),
            Ok(_) => panic!("not the command `agent`"),
            Err(Stop::Usage(error)) => Err(error.to_string()),
            Err(Stop::Files(Failure::Invalid(sentence))) => Err(sentence),
            Err(Stop::Files(other)) => panic!("{other:?}"),
        }
    }

    fn file(text: &str) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    #[test]
    fn flags_override_files_and_later_files_override_earlier_ones() {
        let one = file("name = \"one\"\njoin = [\"10.0.0.1\", \"10.0.0.2\"]\ncompress = true\n");
        let two = file("name = \"two\"\n[tags]\nrole = \"web\"\n");
        let (one, two) = (one.path().display(), two.path().display());
        let both = format!("mingle agent --config {one} --config {two}");
        let args = agent_of(&both).unwrap();
        assert_eq!(args.name.as_deref(), Some("two"));
        assert_eq!(
            (args.join.as_slice(), args.compress),
            (&["10.0.0.1", "10.0.0.2"].map(str::to_owned)[..], true)
        );
        assert_eq!(args.tag, ["role=web"]);
        let args =
            agent_of(&format!("{both} --name flag --join 10.0.0.3 --compress=false")).unwrap();
        assert_eq!((args.name.as_deref(), args.compress), (Some("flag"), false));
        assert_eq!(args.join, ["10.0.0.3"]);
    }

    #[test]
    fn all_errors_in_a_file_are_reported() {
        let wrong = file("nam = \"a\"\nprofile = \"moon\"\nrecord_size = \"much\"\n");
        let sentence = agent_of(&format!("mingle agent --config {}", wrong.path().display()));
        let sentence = sentence.map(|_| ()).unwrap_err();
        for expected in [
            "nam: there is no such setting; did you mean name?",
            "profile: \"moon\" is not one of lan, wan, local",
            "record_size: ",
        ] {
            assert!(sentence.contains(expected), "{expected:?}: {sentence}");
        }
    }

    #[test]
    fn values_of_a_wrong_type_are_reported_with_their_place() {
        for (text, expected) in [
            ("name = ", "line 1"),
            ("name = [1]", "name: expected one value, not a list"),
            ("[name]\na = 1", "name: expected one value, not a table"),
            ("tags = 7", "tags: expected a table of strings"),
            ("join = \"10.0.0.1\"", "join: expected a list of strings"),
        ] {
            let wrong = file(text);
            let sentence = agent_of(&format!("mingle agent --config {}", wrong.path().display()));
            let sentence = sentence.map(|_| ()).unwrap_err();
            assert!(sentence.contains(expected), "{text:?}: {sentence}");
        }
        let sentence = agent_of("mingle agent --config /nowhere/at.toml").map(|_| ()).unwrap_err();
        assert!(sentence.contains("/nowhere/at.toml can't be read"), "{sentence}");
    }

    #[test]
    fn the_template_is_valid_with_every_setting_enabled() {
        let template = show::template();
        let empty = file(&template);
        assert!(agent_of(&format!("mingle agent --config {}", empty.path().display())).is_ok());
        let is_setting = |line: &&str| line.starts_with("#") && line.contains(" = ");
        let effective: String = template
            .lines()
            .filter(is_setting)
            .map(|line| format!("{}\n", line.trim_start_matches('#')))
            .collect();
        assert_eq!(effective.lines().count(), settings().len(), "{effective}");
        let full = file(&effective);
        let args = agent_of(&format!("mingle agent --config {}", full.path().display())).unwrap();
        assert_eq!(args.name.as_deref(), Some("web-1"));
    }
}
