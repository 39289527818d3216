//! The variables and the standard input of handlers, which are those of Serf for its events.

use std::borrow::Cow;

use mingle::Member;
use mingle_services::{Instance, Service};
use mingle_store::Entry;

use crate::agent::messages::notice::{Notice, sender};
use crate::api::{NewEntry, Payload};
use crate::output::{escape, json_line};
use crate::settings::handlers::{KV, SERVICE};

/// The reason for one run of a command, and what the command gets to know about it.
pub(super) struct Occasion<'a> {
    pub(super) kind: &'static str,
    /// The name of the event, the query or the service.
    pub(super) name: Option<&'a str>,
    /// Its name in the log.
    pub(super) description: String,
    /// The variables, without their prefix.
    pub(super) variables: Vec<(String, String)>,
    pub(super) stdin: Cow<'a, [u8]>,
}

impl<'a> Occasion<'a> {
    pub(super) fn of(notice: &'a Notice, local: &Member) -> Self {
        let (kind, name, description) = (notice.kind(), notice.name(), describe(notice));
        Self { kind, name, description, variables: variables(notice, local), stdin: stdin(notice) }
    }

    /// Has a line for each instance: address, weight, member, id and tags, with tabs between them.
    pub(super) fn of_service(name: &'a str, instances: &[&Instance], local: &Member) -> Self {
        let line = |it: &&Instance| {
            let Service { weight, id, tags, .. } = &*it.service;
            // Only the member's name is unchecked.
            format!(
                "{}\t{weight}\t{}\t{id}\t{}\n",
                it.endpoint(),
                escape(&it.member),
                tags.join(",")
            )
        };
        Self {
            kind: SERVICE,
            name: Some(name),
            description: format!("{SERVICE}:{name}"),
            variables: with_local(SERVICE, vec![("SERVICE_NAME", name.to_owned())], local),
            stdin: instances.iter().map(line).collect::<String>().into_bytes().into(),
        }
    }

    /// Has a line of JSON for each entry, with its key and its value.
    pub(super) fn of_entries(prefix: &'a str, entries: &[Entry], local: &Member) -> Self {
        let line = |it: &Entry| {
            json_line(&NewEntry {
                key: it.key.to_string(),
                value: Payload::new(&it.value),
                ttl_ms: None,
            })
        };
        Self {
            kind: KV,
            name: Some(prefix),
            description: format!("{KV}:{prefix}"),
            variables: with_local(KV, vec![("KV_PREFIX", prefix.to_owned())], local),
            stdin: entries.iter().map(line).collect::<String>().into_bytes().into(),
        }
    }
}

/// Names an event for the log.
pub(super) fn describe(notice: &Notice) -> String {
    let name = match notice {
        Notice::Member(_, member) => member.name(),
        Notice::User(_) | Notice::Query(_) => notice.name().unwrap_or_default(),
    };
    format!("{}:{name}", notice.kind())
}

fn variables(notice: &Notice, local: &Member) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    match notice {
        Notice::Member(..) => {}
        Notice::User(event) => variables.extend([
            ("USER_EVENT", event.name.clone()),
            ("USER_LTIME", event.time.to_string()),
            ("FROM", sender(event).to_owned()),
        ]),
        Notice::Query(query) => variables.extend([
            ("QUERY_NAME", query.call.name().to_owned()),
            ("QUERY_LTIME", query.call.time().to_string()),
            ("FROM", query.call.from().to_owned()),
        ]),
    }
    with_local(notice.kind(), variables, local)
}

/// Adds the variables that every command gets.
fn with_local(kind: &str, own: Vec<(&str, String)>, local: &Member) -> Vec<(String, String)> {
    let tags = local.tags();
    let role = tags.get("role").cloned().unwrap_or_default();
    let first =
        [("EVENT", kind.to_owned()), ("SELF_NAME", local.name().to_owned()), ("SELF_ROLE", role)];
    // Other members choose these values.
    let own = own.into_iter().map(|(name, value)| (name, clean(&value)));
    let variables = first.into_iter().chain(own).map(|(name, value)| (name.to_owned(), value));
    let tags = tags.into_iter().map(|(key, value)| (format!("TAG_{}", in_variable(&key)), value));
    // The system does not allow a NUL in a variable.
    variables.chain(tags).map(|(name, value)| (name, value.replace('\0', ""))).collect()
}

/// Returns the key of a tag as a part of a variable's name.
fn in_variable(key: &str) -> String {
    let is_allowed = |c: &char| matches!(c, 'A'..='Z' | '0'..='9' | '_');
    key.to_uppercase().chars().map(|c| Some(c).filter(is_allowed).unwrap_or('_')).collect()
}

/// Returns the text for the standard input of a handler.
fn stdin(notice: &Notice) -> Cow<'_, [u8]> {
    match notice {
        Notice::Member(_, member) => line(member).into_bytes().into(),
        Notice::User(_) | Notice::Query(_) => match notice.payload() {
            payload @ ([] | [.., b'\n']) => payload.into(),
            payload => [payload, b"\n"].concat().into(),
        },
    }
}

/// Escapes all control characters, as Serf does with tabs and line breaks.
fn clean(text: &str) -> String {
    let one =
        |it: char| if it.is_control() { it.escape_debug().to_string() } else { it.to_string() };
    text.chars().map(one).collect()
}

/// Describes a member on one line: name, IP, role and tags, with tabs between them.
fn line(member: &Member) -> String {
    let tags = member.tags();
    let role = tags.get("role").map(String::as_str).unwrap_or_default();
    let pairs: Vec<_> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let ip = member.address().ip();
    format!("{}\t{ip}\t{}\t{}\n", clean(member.name()), clean(role), clean(&pairs.join(",")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mingle::Cluster;
    use mingle::serf::UserEvent;
    use mingle::transport::MemoryNetwork;

    use super::*;

    fn user(payload: &[u8]) -> Notice {
        let mut event = UserEvent::new("a\0b", payload);
        (event.time, event.from) = (7, Some("b".into()));
        Notice::User(Arc::new(event))
    }

    #[tokio::test]
    async fn handlers_get_the_variables_and_the_input_of_serf() {
        let transport = MemoryNetwork::new().transport(([10, 0, 0, 1], 7946).into()).unwrap();
        let tags = [("role", "web"), ("dc-eu.1", "x\ty\0"), ("näme", "a\nb")];
        let cluster = Cluster::builder("it's a").tags(tags).start_on(transport).unwrap();
        let local = cluster.local();
        let expected = [
            ("EVENT", "user"),
            ("SELF_NAME", "it's a"),
            ("SELF_ROLE", "web"),
            ("USER_EVENT", r"a\0b"),
            ("USER_LTIME", "7"),
            ("FROM", "b"),
            ("TAG_DC_EU_1", "x\ty"),
            ("TAG_N_ME", "a\nb"),
            ("TAG_ROLE", "web"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(variables(&user(b""), &local), expected);

        let joined = Notice::Member("member-join", Arc::clone(&local));
        let line = "it's a\t10.0.0.1\tweb\tdc-eu.1=x\\ty\\0,näme=a\\nb,role=web\n";
        assert_eq!(str::from_utf8(&stdin(&joined)).unwrap(), line);
        assert_eq!(variables(&joined, &local)[0].1, "member-join");
        cluster.stop().await;
    }

    #[test]
    fn a_payload_ends_with_a_line_break_unless_it_is_empty() {
        for (payload, expected) in
            [(&b""[..], &b""[..]), (b"a", b"a\n"), (b"a\n", b"a\n"), (b"a\n\xff", b"a\n\xff\n")]
        {
            assert_eq!(&*stdin(&user(payload)), expected);
        }
    }
}
