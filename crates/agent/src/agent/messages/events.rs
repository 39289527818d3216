//! Sends a user event for a client, and reports which members have it.

use std::collections::BTreeSet;

use mingle::{CallError, Member, Receipt};

use super::{Messages, wire};
use crate::api::{EventAnswer, EventRequest, MissingMember, Payload, SKIPPED};
use crate::error::{Code, Error};

impl Messages {
    /// Sends a user event to all members, this agent included.
    pub(crate) async fn send(&self, request: EventRequest) -> Result<EventAnswer, Error> {
        let EventRequest { name, payload, all } = request;
        let payload = bytes(&payload)?;
        wire::check(&name, &payload).map_err(Error::invalid)?;
        let before = self.cluster.members();
        let receipt = self.outbox.send(name, payload).await;
        let Receipt { reached, missing, .. } =
            receipt.map_err(|error| Error::new(Code::Conflict, error.to_string()))?;
        let sent: BTreeSet<&str> = reached
            .iter()
            .map(|name| &**name)
            .chain(missing.iter().filter_map(CallError::member))
            .collect();
        // A member may have failed while the event waited, or have come back while it was sent.
        let after = self.cluster.members();
        let dead = before.iter().chain(&after).filter(|member| is_dead(member));
        let skipped: BTreeSet<&str> =
            dead.map(|member| member.name()).filter(|name| !sent.contains(name)).collect();
        let required =
            skipped.iter().filter(|_| all).map(|&name| (name.to_owned(), SKIPPED.to_owned()));
        let missing = missing.iter().map(reason).chain(required);
        Ok(EventAnswer {
            reached: reached.iter().map(ToString::to_string).collect(),
            missing: missing.map(|(name, error)| MissingMember { name, error }).collect(),
            skipped: skipped.iter().map(|&name| name.to_owned()).collect(),
        })
    }
}

pub(super) fn is_dead(member: &Member) -> bool {
    member.state == mingle::State::Dead
}

pub(super) fn bytes(payload: &Payload) -> Result<Vec<u8>, Error> {
    payload.bytes().ok_or_else(|| {
        Error::invalid("the payload is not valid base64; send text, or {\"base64\": \"AP8=\"}")
    })
}

/// Returns the name of a member that did not confirm a message, and the reason.
pub(super) fn reason(error: &CallError) -> (String, String) {
    match error {
        CallError::NotSent { member, why } => {
            (member.as_deref().unwrap_or_default().to_owned(), why.to_string())
        }
        CallError::Unclear { member, why } => (member.to_string(), why.to_string()),
        error => (String::new(), error.to_string()),
    }
}
