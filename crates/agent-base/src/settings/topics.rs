//! Groups the commands by topic in `mingle --help`. clap can only list them under one heading.

use std::fmt::Write as _;

use clap::Command;

const TOPICS: [(&str, &[&str]); 6] = [
    ("Run an agent", &["demo", "init", "invite", "agent", "config", "reload"]),
    (
        "Members and services",
        &["members", "services", "owner", "join", "leave", "force-leave", "tags"],
    ),
    ("Events, data and locks", &["event", "query", "kv", "lock", "elect", "council"]),
    (
        "Monitoring and troubleshooting",
        &["doctor", "info", "why", "monitor", "top", "rtt", "reachability"],
    ),
    ("Encryption", &["keygen", "keys"]),
    ("This program", &["completions", "man", "version"]),
];

/// A method for the attribute of the parser, which can only call methods.
pub(super) trait Topics {
    /// Replaces the list of commands in the help of the program.
    fn group_by_topic(self) -> Self;
}

impl Topics for Command {
    fn group_by_topic(self) -> Self {
        let template = template(&self);
        self.help_template(template)
    }
}

fn template(program: &Command) -> String {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let width = program.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut help = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    let _ = writeln!(help, "\n{header}Commands:{header:#}");
    for (topic, names) in TOPICS {
        let _ = write!(help, "\n{topic}\n");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().cloned());
            let about = about.unwrap_or_default();
            let _ = writeln!(help, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(help, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    help
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use crate::settings::cli::Cli;

    #[test]
    fn the_help_lists_each_command_once() {
        let help = Cli::command().render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let (name, about) = (command.get_name(), command.get_about().unwrap().to_string());
            let is_its =
                |line: &&str| line.starts_with(&format!("  {name} ")) && line.ends_with(&about);
            assert_eq!(help.lines().filter(is_its).count(), 1, "{name}: {help}");
        }
    }
}
