//! The state of an agent for a bug report. Each part is chosen because it cannot have a secret, so logs,
//! the output of checks and the payloads of events stay out.

use std::collections::BTreeMap;
use std::env::consts::{ARCH, OS};
use std::time::SystemTime;

use mingle::messaging::Call;
use mingle::{Member, State};

use super::failure::{Failure, parse};
use super::limits::Distance;
use super::questions::Diagnose;
use crate::agent::metrics::{self, Family, Sample, Values};
use crate::agent::{Agent, members, views};
use crate::api::findings::DiagnosticsView;
use crate::error::{Code, Error};
use crate::output::{json_line, timestamp_millis};

const MAX_TROUBLED: usize = 256;

/// Returns the diagnostics of a member, with any fields that its version has.
pub async fn of(agent: &Agent, name: &str) -> Result<serde_json::Value, Error> {
    let member = members::find(&agent.cluster, name)?;
    let text = match Failure::foreseen(&member) {
        _ if name == agent.cluster.name() => Ok(json_line(&own(agent).await)),
        Some(failure) => Err(failure),
        None => {
            let within = Distance::to(&agent.cluster, [name]).report();
            let request = agent.cluster.request(name, &Diagnose).within(within);
            request.await.map_err(|error| Failure::of(&error))
        }
    };
    text.and_then(|text| parse(&text)).map_err(|failure| {
        Error::new(Code::Conflict, format!("{name:?} can't be queried: {}", failure.reason()))
    })
}

pub(super) async fn answer(agent: &Agent, call: Call<Diagnose>) {
    // This fails if the member has given up.
    let _ = call.respond(&json_line(&own(agent).await));
}

async fn own(agent: &Agent) -> DiagnosticsView {
    let is_troubled = |member: &Member| member.state != State::Alive || member.degraded().is_some();
    let members = agent.cluster.members();
    let troubled = members.iter().filter(|member| is_troubled(member)).take(MAX_TROUBLED);
    let troubled = troubled.map(|member| views::member(member)).collect();
    let settings = agent.changing.lock().await.settings.as_ref().map(|(it, _)| it.for_strangers());
    DiagnosticsView {
        now: timestamp_millis(SystemTime::now()),
        system: format!("{OS} {ARCH}"),
        agent: agent.describe().await,
        settings: settings.unwrap_or_default(),
        metrics: samples(metrics::families(agent).await),
        troubled,
        events: agent.cluster.history().events.iter().map(views::decision).collect(),
    }
}

fn samples(families: Vec<Family>) -> BTreeMap<String, u64> {
    let mut all = BTreeMap::new();
    for Family { name, values, .. } in families {
        let (Values::Counters(samples) | Values::Gauges(samples)) = values else { continue };
        for Sample { labels, value } in samples {
            let pairs = labels.iter().map(|label| format!("{}={:?}", label.name, label.value));
            let pairs = Vec::from_iter(pairs).join(",");
            let series = if pairs.is_empty() { name.clone() } else { format!("{name}{{{pairs}}}") };
            all.insert(series, value);
        }
    }
    all
}
