//! Sends a user event for a client, and reports which members have it.

use std::collections::BTreeSet;

use mingle::serf::EventReceipt;
use mingle::{CallError, State, Target};

use super::Messages;
use super::targets::{Chosen, choose};
use crate::api::{EventAnswer, EventRequest, MissingMember, Payload, SKIPPED};
use crate::error::Error;

impl Messages {
    /// Sends a user event to the members that match, or to all of them.
    pub async fn send(&self, request: EventRequest) -> Result<EventAnswer, Error> {
        let EventRequest { name, payload, nodes, tags, coalesce, all } = request;
        let (payload, is_for_all) = (bytes(&payload)?, nodes.is_empty() && tags.is_empty());
        let Chosen { live, dead, absent } = choose(&self.cluster, &nodes, tags, all).await?;
        let to = if is_for_all { Target::all() } else { live };
        let before = self.cluster.select(&to);
        let EventReceipt { reached, gossiped, missing, .. } =
            self.serf.event(name, payload).to(to).coalesce(coalesce).await?;
        let sent = reached.iter().chain(&gossiped).map(|name| &**name);
        let sent = BTreeSet::from_iter(sent.chain(missing.iter().filter_map(CallError::member)));
        // A member may have failed while the event waited, or have come back while it was sent.
        let has_failed =
            |name: &&str| self.cluster.member(name).is_some_and(|it| it.state == State::Dead);
        let failed = before.iter().map(|member| member.name()).filter(has_failed);
        let skipped =
            dead.iter().map(String::as_str).chain(failed).filter(|name| !sent.contains(name));
        let skipped = Vec::from_iter(BTreeSet::from_iter(skipped).into_iter().map(str::to_owned));
        let required = skipped.iter().filter(|_| all);
        let required =
            required.map(|name| MissingMember { name: name.clone(), error: SKIPPED.to_owned() });
        let missing = missing.iter().map(|error| MissingMember {
            name: error.member().unwrap_or_default().to_owned(),
            error: error.reason(),
        });
        Ok(EventAnswer {
            reached: reached.iter().map(ToString::to_string).collect(),
            gossiped: gossiped.iter().map(ToString::to_string).collect(),
            missing: missing.chain(absent).chain(required).collect(),
            skipped,
        })
    }
}

pub(super) fn bytes(payload: &Payload) -> Result<Vec<u8>, Error> {
    payload.clone().into_bytes().ok_or_else(|| {
        Error::invalid("the payload is not valid base64; send text, or {\"base64\": \"AP8=\"}")
    })
}
