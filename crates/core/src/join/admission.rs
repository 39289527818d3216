//! Decides whether the members that a peer brings with a join may join.

use std::fmt;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Mutex;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use mingle_wire::{NodeState, State, StreamMessage, memberlist};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::warn;

use crate::host::runtime::timeout_at;
use crate::meta::visible_tags;
use crate::queues::work::{Consumer, WorkQueue, WorkQueues};
use crate::sync::lock;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::joining::admission";

/// The conditions for joins through this node.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// The application of this node, if it has a version.
    pub(crate) app: Option<AppVersion>,
    /// The subscriptions of the application that decides, all with the name [`JOINERS`].
    pub(crate) joiners: WorkQueues<Joiner>,
}

/// The name of all subscriptions in [`Admission::joiners`].
pub(crate) const JOINERS: &str = "joiners";
/// The tag that has the version of a member's application.
pub(crate) const TAG: &str = "mingle.app";
/// The longest time that the application has to refuse a joiner.
const TIME_TO_DECIDE: Duration = Duration::from_secs(2);
/// The most joiners that wait for the application. It is not asked about further ones.
const MAX_WAITING: usize = 1024;

/// The name of an application, and the versions of its protocol that it understands:
/// [`crate::Builder::application`]. As text, it is `shop/3-5`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppVersion {
    /// The name of the application.
    pub name: String,
    /// The versions of its protocol.
    pub versions: RangeInclusive<u32>,
}

impl AppVersion {
    pub(crate) fn new(name: String, versions: RangeInclusive<u32>) -> Self {
        Self { name, versions }
    }

    /// Returns `true` if the applications have a version in common.
    #[must_use]
    pub fn fits(&self, other: &Self) -> bool {
        let (ours, theirs) = (&self.versions, &other.versions);
        self.name == other.name && ours.start() <= theirs.end() && theirs.start() <= ours.end()
    }
}

impl fmt::Display for AppVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}-{}", self.name, self.versions.start(), self.versions.end())
    }
}

impl FromStr for AppVersion {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (name, versions) = text.rsplit_once('/').ok_or(())?;
        let (first, last) = versions.split_once('-').ok_or(())?;
        let number = |text: &str| text.parse().map_err(drop);
        Ok(Self::new(name.to_owned(), number(first)?..=number(last)?))
    }
}

/// A member that wants to join through this node: [`crate::Cluster::joiners`].
///
/// It may join unless you call [`Joiner::refuse`] within two seconds, or a quarter of `tcp_timeout` if
/// that is shorter.
#[derive(Debug)]
#[non_exhaustive]
pub struct Joiner {
    /// The name of the member. Escape it before you show it.
    pub name: String,
    /// The address of the member.
    pub address: SocketAddr,
    /// The bytes that the member publishes about itself.
    pub meta: Vec<u8>,
    reply: Mutex<Option<oneshot::Sender<String>>>,
}

impl Joiner {
    /// Returns the tags from the meta.
    #[must_use]
    pub fn tags(&self) -> std::collections::BTreeMap<String, String> {
        visible_tags(&self.meta)
    }

    /// Refuses the member. It gets the reason, and Go members log it too.
    pub fn refuse(self, reason: impl Into<String>) {
        if let Some(reply) = lock(&self.reply).take() {
            // The joiner may have given up.
            let _ = reply.send(reason.into());
        }
    }
}

/// Receives the members that want to join through this node: [`crate::Cluster::joiners`].
#[derive(Debug)]
pub struct Joiners(pub(crate) Consumer<Joiner>);

impl Joiners {
    /// Waits for the next member. Returns `None` when the node has stopped.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Joiner> {
        self.0.next().await
    }
}

impl Stream for Joiners {
    type Item = Joiner;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next(context)
    }
}

/// Returns the reason if a join must be refused. `body` is the first message of the peer, which waits
/// `within` for the whole exchange. `is_live` checks whether a name belongs to a live member.
pub(crate) async fn refusal(
    admission: &Admission,
    body: &[u8],
    within: Duration,
    is_live: impl Fn(&str) -> bool,
) -> Option<String> {
    let queue = admission.joiners.get(JOINERS);
    if admission.app.is_none() && queue.is_none() {
        return None;
    }
    let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(body) else { return None };
    if !view.join {
        return None;
    }
    // A peer also brings members that are in this cluster already.
    let joining: Vec<NodeState<'_>> = view
        .records()
        .filter_map(Result::ok)
        .filter(|record| record.state == State::Alive && !is_live(record.alive.node))
        .collect();
    let mut reason = joining
        .iter()
        .find_map(|record| admission.app.as_ref().and_then(|ours| unfit(ours, record)));
    if let Some(queue) = queue.filter(|_| reason.is_none()) {
        reason = ask(&queue, &joining, TIME_TO_DECIDE.min(within / 4)).await;
    }
    if let Some(reason) = &reason {
        warn!(target: TARGET, reason, "rejected a join");
    }
    reason
}

/// Asks the application about all joining members at once. Returns its reason if it refuses one.
async fn ask(
    queue: &WorkQueue<Joiner>,
    joining: &[NodeState<'_>],
    time: Duration,
) -> Option<String> {
    let until = Instant::now() + time;
    let room = MAX_WAITING.saturating_sub(queue.len());
    let mut answers = Vec::new();
    for record in joining.iter().take(room) {
        let (reply, answer) = oneshot::channel();
        queue.push(Joiner {
            name: record.alive.node.to_owned(),
            address: record.alive.address.socket_addr(),
            meta: record.alive.meta.to_vec(),
            reply: Mutex::new(Some(reply)),
        });
        answers.push((record.alive.node, answer));
    }
    for (name, answer) in answers {
        if let Ok(Ok(refused)) = timeout_at(until, answer).await {
            return Some(format!("{name:?} may not join: {refused}"));
        }
    }
    None
}

/// Returns the reason if a member's application does not fit ours. A member without a version fits.
fn unfit(ours: &AppVersion, record: &NodeState<'_>) -> Option<String> {
    let tags = memberlist::tags::decode(record.alive.meta);
    let theirs: AppVersion = tags.get(TAG)?.parse().ok()?;
    let name = record.alive.node;
    (!ours.fits(&theirs)).then(|| {
        format!(
            "{name:?} runs {theirs:?}, and this cluster runs {ours:?}; update one of them",
            theirs = theirs.to_string(),
            ours = ours.to_string()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applications_fit_if_they_have_a_version_in_common() {
        let app = |text: &str| text.parse::<AppVersion>().unwrap();
        assert_eq!(app("a/b/3-5"), AppVersion::new("a/b".to_owned(), 3..=5));
        assert_eq!(app("shop/3-5").to_string(), "shop/3-5");
        for (other, fits) in [
            ("shop/5-9", true),
            ("shop/1-3", true),
            ("shop/4-4", true),
            ("shop/6-6", false),
            ("web/3-5", false),
        ] {
            assert_eq!(app("shop/3-5").fits(&app(other)), fits, "{other}");
            assert_eq!(app(other).fits(&app("shop/3-5")), fits, "{other}");
        }
        for wrong in ["", "shop", "shop/3", "shop/a-b", "shop/3-"] {
            assert!(wrong.parse::<AppVersion>().is_err(), "{wrong}");
        }
    }
}
