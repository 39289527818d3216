//! Puts names into the texts of findings.

use crate::output;

/// The maximum number of hosts or names in a text, because an attacker can forge any number.
const MAX_NAMED: usize = 3;

pub(super) fn list(all: impl IntoIterator<Item = impl ToString>) -> String {
    output::list(all, MAX_NAMED)
}

/// Lists names that peers have chosen.
pub(crate) fn names(all: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    list(all.into_iter().map(|name| output::cell(name.as_ref())))
}

/// Lists names with the matching form of a verb: "a is", or "a, b are".
pub(crate) fn names_with(all: &[impl AsRef<str>], [singular, plural]: [&str; 2]) -> String {
    format!("{} {}", names(all), if all.len() == 1 { singular } else { plural })
}

/// Turns a part of an error message into a sentence that is also true when read on another machine.
pub(super) fn sentence(message: &str) -> String {
    let mut text = message.replace("this machine", "the machine");
    for local in ["this agent", "this node", "this member"] {
        text = text.replace(local, "the agent");
    }
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text + "."
}

/// Returns a name for a command that an operator may copy, or a placeholder if a shell would interpret it.
pub(super) fn argument(name: &str) -> &str {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if name.bytes().all(is_plain) && !name.starts_with('-') { name } else { "NAME" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_lists_three_hosts_and_counts_the_rest() {
        let hosts: Vec<_> = (1..=5).map(|host| format!("10.0.0.{host}")).collect();
        assert_eq!(list(&hosts[..1]), "10.0.0.1");
        assert_eq!(list(&hosts[..3]), "10.0.0.1, 10.0.0.2, 10.0.0.3");
        assert_eq!(list(&hosts), "10.0.0.1, 10.0.0.2, 10.0.0.3 and 2 more");
    }

    #[test]
    fn a_verb_agrees_with_the_number_of_names() {
        assert_eq!(names_with(&["a"], ["is", "are"]), "a is");
        assert_eq!(names_with(&["a", "b"], ["is", "are"]), "a, b are");
    }

    #[test]
    fn no_name_becomes_part_of_a_command_unless_it_is_plain() {
        assert_eq!(argument("web-1.example.org"), "web-1.example.org");
        for name in ["a b", "$(reboot)", "a;b", "--prune", "\u{1b}"] {
            assert_eq!(argument(name), "NAME");
        }
    }
}
