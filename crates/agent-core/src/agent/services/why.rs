//! Explains instances with the output of their checks, which only their agents have.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mingle::Cluster;
use mingle::messaging::{CallError, NotSent};
use mingle::messaging::{CodecRequest, OnlyPostcard};
use mingle_services::{Doubt, Instance};
use serde::{Deserialize, Serialize};

use super::{Catalogue, Offers, views};
use crate::api::services::{CheckedView, OfferView};
use crate::error::{Code, Error};

/// Asks an agent for its offers of the service with this name.
#[derive(Serialize, Deserialize)]
struct Checks(String);

impl CodecRequest for Checks {
    const NAME: &'static str = "mingle/service-checks";
    /// A list of [`OfferView`] in JSON, so that it can get new fields.
    type Response = String;
    type Codec = OnlyPostcard;
}

/// The most members to ask.
const MAX_ASKED: usize = 32;
const WITHIN: Duration = Duration::from_secs(2);

/// Answers the questions of members until the node stops.
pub fn answer(cluster: &Cluster, offers: Arc<Offers>) -> impl Future<Output = ()> + use<> {
    let mut requests = cluster.requests::<Checks>();
    async move {
        while let Some(request) = requests.next().await {
            let mut own = offers.views();
            own.retain(|offer| offer.service == request.0);
            // This fails if the member has given up.
            let _ = request.respond(&crate::output::json_line(&own));
        }
    }
}

/// Returns the instances of a service with their checks, the worst first.
pub async fn explain(
    cluster: &Cluster,
    catalogue: &Catalogue,
    name: &str,
    has_hosts: bool,
) -> Result<Vec<CheckedView>, Error> {
    let mut all = catalogue.read().await?.instances(name).to_vec();
    all.retain(|instance| has_hosts || instance.service.host_name().is_none());
    let Some(name) = all.first().map(|it| it.service.name.clone()) else {
        let detail =
            format!("no member has registered the service {name:?}; see \"mingle services\"");
        return Err(Error::new(Code::UnknownService, detail));
    };
    all.sort_by_key(|instance| std::cmp::Reverse(instance.status()));
    let is_dead = |instance: &Instance| instance.doubt == Some(Doubt::Dead);
    let mut members: Vec<&str> = Vec::new();
    for Instance { member, .. } in all.iter().filter(|it| !is_dead(it)) {
        if members.len() < MAX_ASKED && !members.contains(&&**member) {
            members.push(member);
        }
    }
    let answers = join_all(members.iter().map(|member| ask(cluster, member, &name))).await;
    let answers = BTreeMap::from_iter(members.into_iter().zip(answers));
    let view = |instance: &Instance| {
        let checks = match answers.get(&*instance.member) {
            Some(Ok(offers)) => {
                let offer = offers.iter().find(|offer| offer.id == instance.service.id);
                offer
                    .map(|it| it.checks.clone())
                    .ok_or_else(|| "its agent no longer has it".to_owned())
            }
            Some(Err(error)) => Err(error.clone()),
            None if is_dead(instance) => Err("its member cannot be queried".to_owned()),
            None => Err(format!("only {MAX_ASKED} members are queried")),
        };
        CheckedView {
            instance: views::instance(instance),
            unknown: checks.clone().err(),
            checks: checks.ok(),
        }
    };
    Ok(all.iter().map(view).collect())
}

async fn ask(cluster: &Cluster, member: &str, name: &str) -> Result<Vec<OfferView>, String> {
    // `mingle services` waits 10 s for the whole response.
    let within = (WITHIN + cluster.allowance([member])).min(4 * WITHIN);
    let answer = cluster.request(member, &Checks(name.to_owned())).within(within).await;
    // The library's words are for programmers, and for requests that change something.
    let unanswered = |error| match error {
        CallError::NotSent { why: NotSent::TimedOut, .. } | CallError::Unclear { .. } => {
            format!("its agent has not responded within {within:?}")
        }
        _ => error.to_string(),
    };
    serde_json::from_slice(answer.map_err(unanswered)?.as_bytes())
        .map_err(|error| error.to_string())
}
