//! The commands of `serf keys`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mingle::join::Census;
use mingle::serf::{KeyReports, KeyRequest};
use serde::{Deserialize, Serialize};

use super::connection::Replies;
use crate::agent::Agent;
use crate::error::{Code, Error};
use crate::listener::caller::Caller;
use crate::settings::keys;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Body {
    key: String,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Summary {
    /// The number of members that have each key.
    keys: BTreeMap<String, usize>,
    messages: BTreeMap<String, String>,
    num_err: usize,
    num_nodes: usize,
    num_resp: usize,
}

pub(super) async fn send(
    agent: &Agent,
    caller: &Caller,
    command: &str,
    body: Body,
    replies: &Replies,
) -> Result<(), String> {
    let (mut summary, reports) = (Summary::default(), ask(agent, command, &body.key).await);
    // Serf does not count dead members.
    let is_live = |name: &str| agent.cluster.member(name).is_some_and(|it| it.state.is_live());
    for (name, result) in reports.iter().flatten().filter(|(name, _)| is_live(name)) {
        summary.num_nodes += 1;
        summary.num_resp += 1;
        summary.num_err += usize::from(result.is_err());
        let message = result.as_ref().map_or_else(|why| Some(why.clone()), |it| it.warning.clone());
        summary.messages.extend(message.map(|text| (name.to_string(), text)));
        for key in result.iter().flat_map(|report| &report.keys) {
            *summary.keys.entry(STANDARD.encode(key.as_bytes())).or_default() += 1;
        }
    }
    let partial = (summary.num_err > 0).then_some(Code::Unconfirmed);
    caller.record.respond(reports.as_ref().err().map(|error| error.code).or(partial));
    let error = match (reports, summary.num_err) {
        (Err(error), _) => error.detail,
        (Ok(_), 0) => String::new(),
        (Ok(_), failed) => format!("{failed}/{} nodes reported failure", summary.num_nodes),
    };
    replies.with_body(&error, &summary).await;
    Ok(())
}

async fn ask(agent: &Agent, command: &str, key: &str) -> Result<KeyReports, Error> {
    let request = match command {
        "install-key" => KeyRequest::Install(keys::given(key)?),
        "use-key" => KeyRequest::Use(keys::given(key)?),
        "remove-key" => KeyRequest::Remove(keys::given(key)?),
        _ => KeyRequest::List,
    };
    // Serf would go on without them, and its client shows no warning.
    if matches!(request, KeyRequest::Use(_) | KeyRequest::Remove(_))
        && let Some(name) = Census::take(&agent.cluster).await?.missing().next()
    {
        let detail = format!(
            "this could lock {name:?} out, which counts as dead; start it, or mark it as left with force-leave"
        );
        return Err(Error::new(Code::Conflict, detail));
    }
    Ok(agent.messages.serf.keys(&request).await?)
}
