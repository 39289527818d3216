//! The commands that send events, queries and answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mingle::serf::{INTERNAL, Response, Responses};
use mingle::{Answer, CallError, NotSent, Target};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tracing::warn;

use super::connection::Replies;
use super::streams::Task;
use super::{TARGET, commands};
use crate::agent::Agent;
use crate::api::{AnswerRequest, Payload};
use crate::error::{Code, Error};
use crate::listener::caller::Caller;
use crate::settings::grants::Resource;

/// The fields of all three commands.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Body {
    name: String,
    payload: Option<Bytes>,
    coalesce: bool,
    filter_nodes: Option<Vec<String>>,
    filter_tags: Option<BTreeMap<String, String>>,
    request_ack: bool,
    relay_factor: u8,
    /// In nanoseconds; 0 for the default.
    timeout: u64,
    #[serde(rename = "ID")]
    id: u64,
}

pub(super) async fn event(agent: &Agent, caller: &Caller, body: Body) -> Result<(), Error> {
    caller.check_write(Resource::Event, &body.name)?;
    let sending = agent.messages.serf.event(&body.name, body.payload.unwrap_or_default());
    let receipt = sending.coalesce(body.coalesce).await?;
    for error in &receipt.missing {
        if let CallError::NotSent { why: why @ NotSent::TooLongForSerf { .. }, .. } = error {
            return Err(Error::invalid(format!("only the mingle members have the event: {why}")));
        }
    }
    // Serf's clients expect no error for a member that has just failed.
    let missing = Vec::from_iter(receipt.missing.iter().filter_map(CallError::member));
    if !missing.is_empty() {
        warn!(target: TARGET, name = body.name, ?missing, "members did not confirm an event");
    }
    Ok(())
}

pub(super) fn respond(agent: &Agent, caller: &Caller, body: Body) -> Result<(), Error> {
    let payload = Payload::encoded(&body.payload.unwrap_or_default());
    agent.messages.answer(&AnswerRequest { id: body.id, payload }, &caller.grant).map_err(|error| {
        match error.code {
            Code::QueryClosed => Error::new(error.code, "No pending queries matching ID"),
            _ => error,
        }
    })
}

/// The most queries of all connections together, as many as HTTP has room for.
const MAX_QUERIES: usize = 256;
static QUERIES: Semaphore = Semaphore::const_new(MAX_QUERIES);
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);
/// Serf's default timeout is this many gossip intervals for each digit of the number of members.
const TIMEOUT_FACTOR: u32 = 16;

pub(super) async fn query(
    agent: Arc<Agent>,
    caller: &Caller,
    body: Body,
    records: Replies,
) -> Result<Task, Error> {
    caller.check_write(Resource::Event, &body.name)?;
    let crowded = |_| {
        Error::invalid(format!(
            "{MAX_QUERIES} queries are waiting for responses already; try again later"
        ))
    };
    let permit = QUERIES.try_acquire().map_err(crowded)?;
    let members = commands::select(&agent, commands::of_tags(body.filter_tags).collect()).await?;
    let nodes = BTreeSet::from_iter(body.filter_nodes.unwrap_or_default());
    let live = members.iter().filter(|member| member.state.is_live()).map(|member| member.name());
    let to = Target::members(live.filter(|&name| nodes.is_empty() || nodes.contains(name)));
    let digits = agent.cluster.members().len().max(1).ilog10() + 1;
    let within = match body.timeout {
        0 => agent.timing.of(agent.profile.config()).gossip_interval * TIMEOUT_FACTOR * digits,
        nanos => Duration::from_nanos(nanos).min(MAX_TIMEOUT),
    };
    let payload = body.payload.unwrap_or_default();
    let responses = match body.name.strip_prefix(INTERNAL) {
        Some("ping") if payload.is_empty() => None,
        Some(_) => return Err(Error::invalid("Queries cannot contain the '_serf_' prefix")),
        None => {
            let query = agent.messages.serf.query(body.name, payload).to(to.clone());
            Some(query.within(within).relays(body.relay_factor).await?)
        }
    };
    if let Some(error) = responses.as_ref().and_then(Responses::refusal) {
        return Err(Error::invalid(format!("the query was not sent: {}", error.reason())));
    }
    let mut records = Records { replies: records, sent: 0 };
    Ok(Box::pin(async move {
        let _permit = permit;
        if let Some(responses) = responses {
            forward(responses, body.request_ack, &mut records).await;
        } else {
            let results = agent.messages.serf.reachability(to, within).await.unwrap_or_default();
            for Answer { member, .. } in results.iter().filter(|it| it.result.is_ok()) {
                records.send("ack", member, None).await;
            }
        }
        sleep(LAST_PAUSE).await;
        records.send("done", "", None).await;
    }))
}

async fn forward(mut responses: Responses, wants_acks: bool, records: &mut Records) {
    let mut acked = BTreeSet::new();
    while let Some(Answer { member, result, .. }) = responses.next().await {
        if wants_acks && result.is_ok() && acked.insert(Arc::clone(&member)) {
            records.send("ack", &member, None).await;
        }
        // A handler of Serf that writes nothing does not answer.
        if let Ok(Response::Answered { payload, .. }) = result
            && !payload.is_empty()
        {
            records.send("response", &member, Some(payload.into())).await;
        }
    }
}

/// The command `serf` drops the records that it has not printed when the end comes, and those beyond 128
/// that wait. So the end follows after a pause, and a burst has pauses too.
const LAST_PAUSE: Duration = Duration::from_secs(1);
const BURST: usize = 32;
const PAUSE: Duration = Duration::from_millis(10);

struct Records {
    replies: Replies,
    sent: usize,
}

impl Records {
    async fn send(&mut self, r#type: &str, from: &str, payload: Option<Bytes>) {
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Record<'a> {
            from: &'a str,
            payload: Option<Bytes>,
            r#type: &'a str,
        }
        self.replies.with_body("", &Record { from, payload, r#type }).await;
        self.sent += 1;
        if self.sent.is_multiple_of(BURST) {
            sleep(PAUSE).await;
        }
    }
}
