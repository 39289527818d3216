//! The commands that stream events and the log.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::pin::Pin;

use bytes::Bytes;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tracing::warn;

use super::TARGET;
use super::commands::SerfMember;
use super::connection::Replies;
use crate::agent::Agent;
use crate::agent::logs::filter;
use crate::agent::messages::notice::Notice;
use crate::agent::messages::{Delivery, KEEP_ALIVE};
use crate::api::{LogLine, StreamEvent};
use crate::error::Error;
use crate::listener::caller::Caller;
use crate::output::printable;
use crate::settings::choices::LogLevel;
use crate::settings::handlers::{EventType, SERVICE};

/// Sends the records of a command.
pub(super) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Body {
    r#type: String,
    log_level: String,
}

#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "PascalCase")]
enum Record<'a> {
    Member {
        event: &'a str,
        members: [SerfMember; 1],
    },
    User {
        coalesce: bool,
        event: &'a str,
        l_time: u64,
        name: &'a str,
        payload: Bytes,
    },
    Query {
        event: &'a str,
        #[serde(rename = "ID")]
        id: u64,
        l_time: u64,
        name: &'a str,
        payload: Bytes,
    },
}

impl<'a> From<&'a Notice> for Record<'a> {
    fn from(notice: &'a Notice) -> Self {
        let (event, name) = (notice.kind(), notice.name().unwrap_or_default());
        let payload = Bytes::copy_from_slice(notice.payload());
        match notice {
            Notice::Member(_, member) => {
                Self::Member { event, members: [SerfMember::from(&**member)] }
            }
            Notice::User(it) => {
                Self::User { coalesce: it.may_coalesce, event, l_time: it.time, name, payload }
            }
            Notice::Query(it) => {
                Self::Query { event, id: it.id, l_time: it.call.time(), name, payload }
            }
        }
    }
}

pub(super) fn events(
    agent: &Agent,
    caller: &Caller,
    body: &Body,
    records: Replies,
) -> Result<Task, Error> {
    let text = if body.r#type.is_empty() { "*" } else { &body.r#type };
    let types =
        text.split(',').map(|it| it.parse::<EventType>().ok().filter(|_| !it.starts_with(SERVICE)));
    let types =
        types.collect::<Option<_>>().ok_or_else(|| Error::invalid("Invalid event filter"))?;
    let mut client = agent.messages.subscribe(types, &caller.grant)?;
    Ok(Box::pin(async move {
        loop {
            // Each turn frees the queries whose time is over.
            match timeout(KEEP_ALIVE, client.next_delivery()).await {
                Ok(Some(Delivery::Notice(notice))) => {
                    records.with_body("", &Record::from(&notice)).await;
                }
                Ok(Some(Delivery::Missed(missed))) => {
                    warn!(target: TARGET, missed, "a client has missed events, which Serf's RPC cannot tell it");
                }
                Ok(None) => return,
                Err(_) => {}
            }
        }
    }))
}

pub(super) fn logs(agent: &Agent, body: &Body, records: Replies) -> Result<Task, Error> {
    let name = if body.log_level.eq_ignore_ascii_case("err") { "error" } else { &body.log_level };
    let unknown =
        |_| Error::invalid(format!("Unknown log level: {}", body.log_level.to_uppercase()));
    let mut follower =
        agent.logs.follow(filter(LogLevel::from_str(name, true).map_err(unknown)?))?;
    Ok(Box::pin(async move {
        while let Some(event) = follower.next().await {
            let text = match event {
                StreamEvent::Log(line) => as_in_serf(&line),
                StreamEvent::Gap(gap) => gap.to_string(),
                _ => continue,
            };
            records.with_body("", &BTreeMap::from([("Log", printable(&text))])).await;
        }
    }))
}

fn as_in_serf(LogLine { at, level, target, message, fields }: &LogLine) -> String {
    let time = at.get(..19).unwrap_or(at).replace('-', "/").replace('T', " ");
    let level = if level == "error" { "ERR".to_owned() } else { level.to_uppercase() };
    let mut text = format!("{time} [{level}] {target}: {message}");
    for (name, value) in fields {
        let _ = write!(text, " {name}={value}");
    }
    text
}
