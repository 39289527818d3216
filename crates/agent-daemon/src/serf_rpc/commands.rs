//! The commands about members and about the agent itself.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mingle::serf::{Coordinate, Pattern};
use mingle::{Member, State};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tracing::warn;

use super::TARGET;
use super::connection::Replies;
use crate::agent::members::{Pairs, select_by};
use crate::agent::{Agent, joining};
use crate::api::{ForceLeaveRequest, TagsRequest};
use crate::error::{Code, Error};
use crate::listener::caller::Caller;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct SerfMember {
    addr: Bytes,
    delegate_cur: u8,
    delegate_max: u8,
    delegate_min: u8,
    name: String,
    port: u16,
    protocol_cur: u8,
    protocol_max: u8,
    protocol_min: u8,
    status: &'static str,
    tags: BTreeMap<String, String>,
}

impl From<&Member> for SerfMember {
    fn from(member: &Member) -> Self {
        let [protocol_min, protocol_max, protocol_cur, delegate_min, delegate_max, delegate_cur] =
            member.versions().0;
        Self {
            addr: match member.address().ip() {
                IpAddr::V4(ip) => ip.octets().to_vec().into(),
                IpAddr::V6(ip) => ip.octets().to_vec().into(),
            },
            delegate_cur,
            delegate_max,
            delegate_min,
            name: member.name().to_owned(),
            port: member.address().port(),
            protocol_cur,
            protocol_max,
            protocol_min,
            status: status(member),
            tags: member.tags(),
        }
    }
}

fn status(member: &Member) -> &'static str {
    match member.state {
        State::Alive | State::Suspect if member.is_leaving() => "leaving",
        State::Alive | State::Suspect => "alive",
        State::Dead => "failed",
        State::Left => "left",
    }
}

fn pattern(expression: &str) -> Result<Pattern, Error> {
    Pattern::new(expression).ok_or_else(|| {
        Error::invalid(format!(
            "{expression:?} is not a regular expression in Go's syntax, or is too complex"
        ))
    })
}

/// The beginning of the subject of a condition on a tag. The other subjects are `name` and `status`.
const TAG: &str = "tag ";

pub(super) fn of_tags(
    tags: Option<BTreeMap<String, String>>,
) -> impl Iterator<Item = (String, String)> {
    tags.into_iter().flatten().map(|(key, expression)| (format!("{TAG}{key}"), expression))
}

/// Returns the members in which each expression matches a part of its subject. A missing tag is empty.
pub(super) async fn select(agent: &Agent, pairs: Pairs) -> Result<Vec<Arc<Member>>, Error> {
    select_by(&agent.cluster, pairs, |pairs| {
        let compiled = pairs.into_iter().map(|(subject, it)| Ok((subject, pattern(&it)?)));
        let compiled = compiled.collect::<Result<Vec<_>, Error>>()?;
        Ok(move |member: &Member| {
            let tags = member.tags();
            compiled.iter().all(|(subject, pattern)| {
                pattern.is_match(match subject.strip_prefix(TAG) {
                    Some(key) => tags.get(key).map_or("", String::as_str),
                    None if subject == "name" => member.name(),
                    None => status(member),
                })
            })
        })
    })
    .await
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Filter {
    tags: Option<BTreeMap<String, String>>,
    status: String,
    name: String,
}

pub(super) async fn members(
    agent: &Agent,
    filter: Filter,
    replies: &Replies,
) -> Result<(), String> {
    let own = [("name".to_owned(), filter.name), ("status".to_owned(), filter.status)];
    let pairs = own
        .into_iter()
        .filter(|(_, expression)| !expression.is_empty())
        .chain(of_tags(filter.tags));
    // Serf adds no group, so `a|b` means `^a` or `b$`.
    let selected =
        select(agent, pairs.map(|(subject, it)| (subject, format!("^{it}$"))).collect()).await;
    let error = selected.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let members = selected.unwrap_or_default().into_iter().map(|member| SerfMember::from(&*member));
    replies.with_list(&error, "Members", members).await;
    Ok(())
}

pub(super) async fn stats(agent: &Agent, replies: &Replies) -> Result<(), String> {
    let (cluster, members) = (&agent.cluster, agent.cluster.members());
    let count = |state| members.iter().filter(|member| member.state == state).count().to_string();
    let [member_time, event_time, query_time] =
        agent.messages.serf.times().await.unwrap_or_default().map(|it| it.to_string());
    let stats = json!({
        "agent": { "name": cluster.name() },
        "runtime": {
            "os": std::env::consts::OS,
            "arch": std::env::consts::ARCH,
            "version": concat!("mingle ", env!("CARGO_PKG_VERSION")),
        },
        "serf": {
            "members": members.len().to_string(),
            "failed": count(State::Dead),
            "left": count(State::Left),
            "health_score": cluster.stats().await.get("health_score").unwrap_or_default().to_string(),
            "member_time": member_time,
            "event_time": event_time,
            "query_time": query_time,
            "encrypted": agent.security.is_encrypted().to_string(),
        },
        "tags": cluster.local().tags(),
        // Commands can have secrets, and any reader may ask for this.
        "event_handlers": {},
    });
    replies.with_body("", &stats).await;
    Ok(())
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Named {
    node: String,
    prune: bool,
}

/// The coordinates that a connection has just read. `serf rtt` asks twice, and compares the results.
#[derive(Default)]
pub(super) struct Coordinates(Option<(Arc<BTreeMap<String, Coordinate>>, Instant)>);

impl Coordinates {
    pub(super) async fn send(
        &mut self,
        agent: &Agent,
        named: Named,
        replies: &Replies,
    ) -> Result<(), String> {
        self.0.take_if(|(_, at)| at.elapsed() > Duration::from_secs(1));
        let (all, _) = match &self.0 {
            Some(known) => known,
            None => self.0.insert((agent.messages.serf.coordinates().await, Instant::now())),
        };
        let found = all.get(&named.node);
        let Coordinate { vector, error, adjustment, height, .. } =
            found.copied().unwrap_or_default();
        let coordinate =
            json!({ "Adjustment": adjustment, "Error": error, "Height": height, "Vec": vector });
        replies.with_body("", &json!({ "Coord": coordinate, "Ok": found.is_some() })).await;
        Ok(())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Join {
    existing: Option<Vec<String>>,
    replay: bool,
}

pub(super) async fn join(
    agent: &Agent,
    caller: &Caller,
    Join { existing, replay }: Join,
    replies: &Replies,
) -> Result<(), String> {
    if replay {
        warn!(target: TARGET, "ignored -replay of \"serf join\"; the agent runs no event from before its first join");
    }
    let result =
        joining::join_for(&agent.cluster, existing.unwrap_or_default(), &caller.record).await;
    caller.record.respond(result.as_ref().err().map(|error| error.code));
    let (count, error) = match result {
        Ok(answer) if answer.joined => {
            (answer.attempts.iter().filter(|it| it.error.is_none()).count(), String::new())
        }
        Ok(answer) => {
            (0, Vec::from_iter(answer.attempts.into_iter().filter_map(|it| it.error)).join("; "))
        }
        Err(error) => (0, error.detail),
    };
    replies.with_body(&error, &json!({ "Num": count })).await;
    Ok(())
}

pub(super) async fn force_leave(
    agent: &Agent,
    caller: &Caller,
    Named { node, prune }: Named,
) -> Result<(), Error> {
    caller.record.set_resource(&node);
    match joining::force_leave(&agent.cluster, ForceLeaveRequest { name: node, prune }).await {
        // Scripts repeat it, and Serf accepts any name.
        Ok(_) | Err(Error { code: Code::UnknownMember, .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Tags {
    tags: Option<BTreeMap<String, String>>,
    delete_tags: Option<Vec<String>>,
}

pub(super) async fn tags(
    agent: &Agent,
    caller: &Caller,
    Tags { tags, delete_tags }: Tags,
) -> Result<(), Error> {
    let request =
        TagsRequest { set: tags.unwrap_or_default(), delete: delete_tags.unwrap_or_default() };
    agent.change_tags(request, &caller.record).await.map(drop)
}
