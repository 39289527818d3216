//! Event handlers: commands that the agent runs for events and queries.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;

use crate::settings::timing::time;
use crate::settings::{heading, services};

/// The event handlers of an agent.
#[derive(Args, Clone, Debug)]
pub struct HandlerArgs {
    /// Event handler: run a command for these event types, such as user:deploy=./deploy
    /// (repeatable)
    ///
    /// The types are member-join, member-leave, member-failed, member-update, member-reap, user,
    /// user:NAME, query, query:NAME, and * for all. Separate types with commas. /bin/sh runs the
    /// command, with the event in environment variables and on stdin, as in Serf. If a query
    /// handler exits with 0, its output is the response.
    ///
    /// A service:NAME handler runs at startup and whenever the service's healthy instances change,
    /// and receives them all on stdin. A kv:PREFIX handler does the same for the default store's
    /// entries under PREFIX, as JSON lines.
    ///
    /// Each handler processes events sequentially and queries concurrently. The environment
    /// variable sets a single handler.
    #[arg(long, value_name = "TYPES=COMMAND", env = "MINGLE_ON", help_heading = heading::HANDLERS)]
    pub on: Vec<Handler>,
    /// Timeout for event handlers
    ///
    /// On timeout, the handler and its descendants receive SIGTERM, then SIGKILL 2 seconds later.
    /// Processes in their own session (setsid) keep running. A query handler is terminated as soon
    /// as the query times out.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_ON_TIMEOUT",
        default_value = "30s",
        value_parser = time_limit,
        hide_short_help = true,
        help_heading = heading::HANDLERS
    )]
    pub on_timeout: Duration,
}

fn time_limit(text: &str) -> Result<Duration, String> {
    let limit = time(text)?;
    if limit.is_zero() {
        Err("the timeout must be greater than zero, such as 30s".to_owned())
    } else {
        Ok(limit)
    }
}

/// A command, and the types of events that it handles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handler {
    pub types: Vec<EventType>,
    pub command: String,
}

impl Handler {
    /// Returns the service or the keys that it follows, if it is such a handler.
    pub fn subject(&self) -> Option<Subject> {
        self.types.iter().find_map(|it| match (it.kind, it.name.clone()?) {
            (SERVICE, name) => Some(Subject::Service(name)),
            (KV, prefix) => Some(Subject::Keys(prefix)),
            _ => None,
        })
    }

    /// Returns `true` if this handler continues the work of an `old` one after a reload: it is the
    /// same, or it shares events with one that is not among the `current` handlers.
    pub fn continues(&self, old: &Self, current: &[Self]) -> bool {
        let is_shared = |own: &EventType| old.types.iter().any(|other| own.overlaps(other));
        self == old || (!current.contains(old) && self.types.iter().any(is_shared))
    }
}

/// A state whose changes run a command.
pub enum Subject {
    Service(String),
    /// The entries of the default store with this prefix.
    Keys(String),
}

/// A type of events, or all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventType {
    /// One of [`KINDS`].
    kind: &'static str,
    /// The name of the user event or query; `None` for all names.
    name: Option<String>,
}

/// The kinds of events, as in Serf.
const KINDS: [&str; 10] = [
    "member-join",
    "member-leave",
    "member-failed",
    "member-update",
    "member-reap",
    USER,
    QUERY,
    SERVICE,
    KV,
    ALL,
];
pub const USER: &str = "user";
pub const QUERY: &str = "query";
/// These two are not Serf's, and not a part of `*`.
pub const SERVICE: &str = "service";
pub const KV: &str = "kv";
const ALL: &str = "*";

impl EventType {
    /// Returns the type of all events of a kind.
    pub const fn all_of(kind: &'static str) -> Self {
        Self { kind, name: None }
    }

    /// Returns `true` if an event has this type. `name` is that of a user event or query.
    pub fn matches(&self, kind: &str, name: Option<&str>) -> bool {
        let is_kind = self.kind == ALL || self.kind == kind;
        is_kind && self.name.as_deref().is_none_or(|own| name == Some(own))
    }

    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.matches(other.kind, other.name.as_deref())
            || other.matches(self.kind, self.name.as_deref())
    }

    /// Returns `true` if the type is one of user events or queries.
    pub fn is_sent_by_members(&self) -> bool {
        [USER, QUERY].contains(&self.kind)
    }
}

impl FromStr for EventType {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let (kind, name) = match text.split_once(':') {
            Some((kind, name)) => (kind.trim_end(), Some(name.trim_start())),
            None => (text, None),
        };
        let known = KINDS.into_iter().find(|known| kind.eq_ignore_ascii_case(known));
        let can_have_name = known.is_some_and(|kind| [USER, QUERY].contains(&kind));
        match (known, name) {
            (Some(SERVICE), name) => {
                let name = name.ok_or("name the service, as in service:web=./upstreams")?;
                Ok(Self { kind: SERVICE, name: Some(services::name(name)?) })
            }
            (Some(KV), prefix) => {
                Ok(Self { kind: KV, name: Some(prefix.unwrap_or_default().to_owned()) })
            }
            (Some(kind), None) => Ok(Self { kind, name: None }),
            (Some(kind), Some(name)) if can_have_name && !name.is_empty() => {
                Ok(Self { kind, name: Some(name.to_owned()) })
            }
            _ => Err(format!(
                "{text:?} is not an event type; use member-join, member-leave, member-failed, \
                 member-update, member-reap, user, user:NAME, query, query:NAME, *, service:NAME \
                 or kv:PREFIX"
            )),
        }
    }
}

impl fmt::Display for EventType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{}:{name}", self.kind),
            None => f.write_str(self.kind),
        }
    }
}

impl FromStr for Handler {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((types, command)) = text.split_once('=') else {
            return Err(
                "no event type precedes the command; write user:deploy=./deploy, or *=./all for \
                 all events"
                    .to_owned(),
            );
        };
        if command.trim().is_empty() {
            return Err(format!("there is no command after {types}=; write {types}=./command"));
        }
        let types: Vec<EventType> = types.split(',').map(str::parse).collect::<Result<_, _>>()?;
        if let Some(it) =
            types.iter().find(|it| types.len() > 1 && [SERVICE, KV].contains(&it.kind))
        {
            return Err(format!("{it} cannot share a handler; give it an --on of its own"));
        }
        Ok(Self { types, command: command.to_owned() })
    }
}

/// Writes the types. The command may contain secrets.
impl fmt::Display for Handler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let types: Vec<_> = self.types.iter().map(ToString::to_string).collect();
        f.write_str(&types.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_select_events_by_kind_and_name() {
        let table = [
            ("*=x", "user:a", true),
            ("*=x", "member-join", true),
            ("user=x", "user:a", true),
            ("user=x", "query:a", false),
            ("user:a=x", "user:a", true),
            ("user:a=x", "user:A", false),
            ("USER:a , Query = x", "query:b", true),
            ("member-join,member-leave=x", "member-leave", true),
            ("member-join=x", "member-failed", false),
            ("user:a:b=x", "user:a:b", true),
            ("User : a=x", "user:a", true),
        ];
        for (handler, event, expected) in table {
            let handler: Handler = handler.parse().unwrap();
            let (kind, name) = event.split_once(':').map_or((event, None), |(k, n)| (k, Some(n)));
            let is_match = handler.types.iter().any(|of| of.matches(kind, name));
            assert_eq!(is_match, expected, "{handler} {event}");
        }
        let handler: Handler = "user:a=FOO=1 ./x".parse().unwrap();
        assert_eq!((handler.to_string().as_str(), &*handler.command), ("user:a", "FOO=1 ./x"));
    }

    #[test]
    fn a_handler_continues_itself_and_removed_ones_with_the_same_events() {
        let current = ["user:a=x", "user=kept"].map(|text| text.parse::<Handler>().unwrap());
        for (old, expected) in [
            ("user:a=x", true),
            ("user:a=y", true),
            ("member-join,user=y", true),
            ("*=y", true),
            ("user:b=x", false),
            ("user=kept", false),
        ] {
            assert_eq!(current[0].continues(&old.parse().unwrap(), &current), expected, "{old}");
        }
    }

    #[test]
    fn invalid_handlers_are_refused_with_a_remedy() {
        let table = [
            ("./script", "write user:deploy=./deploy"),
            ("user:deploy=", "write user:deploy=./command"),
            ("user:deploy= ", "there is no command"),
            ("=./x", "\"\" is not an event type"),
            ("user:=./x", "\"user:\" is not an event type"),
            ("member-join:a=./x", "is not an event type"),
            ("users=./x", "\"users\" is not an event type; use member-join"),
            ("service=./x", "name the service"),
            ("service:a.b=./x", "DNS cannot carry"),
            ("service:a,user=./x", "an --on of its own"),
            ("user,=./x", "\"\" is not an event type"),
        ];
        for (text, expected) in table {
            let error = text.parse::<Handler>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
