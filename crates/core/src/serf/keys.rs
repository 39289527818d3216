//! Requests about keys, to all members and from any of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mingle_serf_core::{KeyAnswer, KeyRequest, is_agent};
use mingle_wire::{Key, State};

use super::{Listener, MessageError, Query, Response, Serf};
use crate::cluster::census::Census;
use crate::history::member::Member;
use crate::messaging::{Answer, CallError, NotSent, Target};
use crate::queues::fanout::Queued;
use crate::stats::Tally;

/// The shortest time for each of the two attempts. All requests can be repeated.
const ATTEMPT: Duration = Duration::from_secs(5);

const DEAD: &str = "it counts as dead; start it, or mark it as left with force-leave; if it runs, it may need a copy of this keyring";
const DEAD_EPHEMERAL: &str =
    "it counts as dead, and is ephemeral; wait until its grace period ends";
/// The warning of a Serf agent whose list is incomplete.
pub(super) const TOO_MANY: &str = "it has more keys than it can list; remove unused ones with \"mingle keys remove --everywhere\"";

/// The state of a member that has carried out a [`KeyRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyReport {
    /// The keys for [`KeyRequest::List`], with the one that encrypts first.
    pub keys: Vec<Key>,
    /// Something that the operator must know, such as that a restart undoes changes.
    pub warning: Option<String>,
}

/// The result of each member by its name. An error is a sentence. Escape all text before you show it.
pub type KeyReports = BTreeMap<Arc<str>, Result<KeyReport, String>>;

impl Serf {
    /// Sends a request to [everybody](Census), as `serf keys` does. A node that has not joined sends nothing, and
    /// reports that for itself.
    ///
    /// # Errors
    ///
    /// Fails if the node has stopped.
    pub async fn keys(&self, request: &KeyRequest) -> Result<KeyReports, MessageError> {
        let cluster = &self.0.core.cluster;
        match Census::take(cluster).await {
            Ok(_) => self.keys_of(request, |_| true).await,
            Err(error) => Ok([(cluster.name().into(), Err(error.to_string()))].into()),
        }
    }

    pub(super) async fn keys_of(
        &self,
        request: &KeyRequest,
        is_asked: impl Fn(&str) -> bool,
    ) -> Result<KeyReports, MessageError> {
        let (mut reports, mut waiting) = (KeyReports::new(), Vec::new());
        let Census { live, dead, absent, .. } = Census::local(&self.0.core.cluster);
        reports.extend(
            absent
                .into_iter()
                .filter(|name| is_asked(name))
                .map(|name| (name, Err(DEAD.to_owned()))),
        );
        for member in live.iter().chain(&dead).filter(|it| is_asked(it.name())) {
            let (name, obstacle) = (Arc::from(member.name()), obstacle(member));
            waiting.extend(obstacle.is_none().then(|| Arc::clone(&name)));
            reports.insert(name, Err(obstacle.unwrap_or(DEAD).to_owned()));
        }
        let (name, payload) = request.encode();
        for _ in 0..2 {
            let within = ATTEMPT.max(self.0.core.cluster.allowance(&waiting));
            let to = Target::members(std::mem::take(&mut waiting));
            // A rotation sends seven requests in a row, and members write their keyring before they respond.
            let mut responses =
                self.query(name, &*payload).to(to).within(within).unhurried().await?;
            while let Some(Answer { member, result }) = responses.next().await {
                if matches!(result, Err(_) | Ok(Response::Silent)) {
                    waiting.push(Arc::clone(&member));
                }
                reports.insert(member, report(result));
            }
            if waiting.is_empty() {
                break;
            }
        }
        Ok(reports)
    }

    /// Subscribes to the requests of `mingle keys` and `serf keys`. Without a subscriber, those fail for this node.
    ///
    /// Any member can send them. Change a copy of the keyring with [`KeyRequest::apply`], store that, pass it to
    /// [`Cluster::set_keyring`](crate::Cluster::set_keyring), and answer.
    #[must_use]
    pub fn key_queries(&self) -> Listener<KeyQuery> {
        self.listener(self.0.core.keys.subscribe())
    }
}

/// Returns the reason why a member is not asked. mingle 0.2 would pass the key to its handlers.
fn obstacle(member: &Member) -> Option<&'static str> {
    if member.has_withdrawn() {
        Some("flap damping keeps it out of the cluster; wait until it rejoins")
    } else if member.state == State::Dead {
        Some(if member.grace_period().is_some() { DEAD_EPHEMERAL } else { DEAD })
    } else if member.state.is_live()
        && !is_agent(member.versions())
        && member.versions().dialect() < Some(2)
    {
        Some("it must run Serf, or mingle 0.3 or newer")
    } else {
        None
    }
}

fn report(result: Result<Response, CallError>) -> Result<KeyReport, String> {
    let reason = |error| match error {
        CallError::NotSent { why: NotSent::NoMember { .. }, .. } => DEAD.to_owned(),
        error => error.reason(),
    };
    let payload = match result.map_err(reason)? {
        Response::Answered { payload, .. } => payload,
        Response::Failed { reason, .. } => return Err(reason),
        Response::Unheard => return Err("its program does not answer Serf::key_queries".to_owned()),
        Response::Acknowledged | Response::Silent => return Err("no response in time".to_owned()),
    };
    let invalid = || "its response is invalid".to_owned();
    let answer = KeyAnswer::decode(&payload).ok_or_else(invalid)?;
    let message = if answer.is_truncated() { TOO_MANY } else { answer.message };
    let KeyAnswer { is_done, keys, .. } = answer;
    if !is_done {
        return Err(message.to_owned());
    }
    let keys = keys.iter().map(|text| Key::from_bytes(&STANDARD.decode(text).ok()?).ok());
    let warning = (!message.is_empty()).then(|| message.to_owned());
    Ok(KeyReport { keys: keys.collect::<Option<_>>().ok_or_else(invalid)?, warning })
}

/// An item of [`Serf::key_queries`].
#[derive(Clone, Debug)]
pub struct KeyQuery {
    query: Arc<Query>,
    request: KeyRequest,
}

impl Queued for KeyQuery {
    const MISSED: Tally = Tally::SerfMessagesMissed;
}

impl KeyQuery {
    pub(super) fn of(query: Query) -> Option<Self> {
        let decoded = KeyRequest::decode(query.name(), query.payload())?;
        let request = decoded.inspect_err(|why| answer(&query, &Err((*why).to_owned()))).ok()?;
        Some(Self { query: Arc::new(query), request })
    }

    /// Returns the request.
    #[must_use]
    pub const fn request(&self) -> &KeyRequest {
        &self.request
    }

    /// Returns the name of the member that has sent it.
    #[must_use]
    pub fn from(&self) -> &str {
        self.query.from()
    }

    /// Sends the result, if the member still waits.
    pub fn answer(&self, result: &Result<KeyReport, String>) {
        answer(&self.query, result);
    }
}

fn answer(query: &Query, result: &Result<KeyReport, String>) {
    let keys = Vec::from_iter(
        result.iter().flat_map(|it| &it.keys).map(|key| STANDARD.encode(key.as_bytes())),
    );
    let message = match result {
        Ok(report) => report.warning.as_deref().unwrap_or_default(),
        Err(why) => why,
    };
    let keys = keys.iter().map(String::as_str).collect();
    let _ = query.answer(KeyAnswer { is_done: result.is_ok(), message, keys }.encode(query.room()));
}
