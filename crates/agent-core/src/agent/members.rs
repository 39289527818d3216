//! Finds members by name, and selects them by state, name and tags.

use std::sync::Arc;
use std::time::Duration;

use mingle::join::Census;
use mingle::{Cluster, Member, Selection};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use crate::error::{Code, Error};

pub fn find(cluster: &Cluster, name: &str) -> Result<Arc<Member>, Error> {
    cluster.member(name).ok_or_else(|| unknown(cluster, name))
}

/// Returns the error for a name that the agent does not know.
pub(super) fn unknown(cluster: &Cluster, name: &str) -> Error {
    let census = Census::local(cluster);
    let detail = if census.absent.iter().any(|absent| **absent == *name) {
        format!(
            "{name:?} belongs to the cluster, but was last heard of before this agent started, or \
             before its --reap-time; start it, or run \"mingle force-leave\" if it is permanently \
             gone"
        )
    } else if census.expired.iter().any(|expired| **expired == *name) {
        format!("{name:?} was ephemeral, and has been dead for longer than its grace period")
    } else {
        format!("there is no member named {name:?}; see the names in \"mingle members\"")
    };
    Error::new(Code::UnknownMember, detail)
}

/// Asks the first members that the agent meets for those that are down. That knowledge then outlasts a rolling
/// restart, even without state folders.
pub(super) async fn inherit(cluster: Cluster) {
    let mut events = cluster.events();
    while events.next().await.is_some() {
        if Census::local(&cluster).live.len() > 1 {
            break;
        }
    }
    drop(events);
    // The members that were asked may have restarted too, and missed a departure that others have saved.
    let mut pause = FIRST_PAUSE;
    while !Census::take_from(&cluster, 2).await.is_ok_and(|census| census.absent.is_empty())
        && timeout(pause, cluster.stopped()).await.is_err()
    {
        pause = MAX_PAUSE.min(2 * pause);
    }
}

/// The pauses of [`inherit`] while members are absent.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(600);

/// Limits the selections that are evaluated at the same time. Others wait.
static SELECTING: Semaphore = Semaphore::const_new(2);

/// Returns the members that match the conditions of a [`Selection`].
pub async fn select(cluster: &Cluster, pairs: Pairs) -> Result<Vec<Arc<Member>>, Error> {
    select_by(cluster, pairs, |pairs| {
        let selection = Selection::new(pairs).map_err(|error| Error::invalid(error.to_string()))?;
        Ok(move |member: &Member| selection.matches(member))
    })
    .await
}

/// Conditions, each with its subject and its expression.
pub type Pairs = Vec<(String, String)>;

/// Returns the members that match what `compile` makes of the conditions. Clients choose the expressions, so
/// their size is limited, and this runs on a thread for blocking work. It stops early if the client disconnects.
pub async fn select_by<F: Fn(&Member) -> bool + 'static>(
    cluster: &Cluster,
    pairs: Pairs,
    compile: fn(Pairs) -> Result<F, Error>,
) -> Result<Vec<Arc<Member>>, Error> {
    if pairs.is_empty() {
        return Ok(cluster.members());
    }
    Selection::check(&pairs).map_err(|error| Error::invalid(error.to_string()))?;
    let permit = SELECTING.acquire().await.expect("the semaphore is never closed");
    let (reply, answer) = oneshot::channel();
    let cluster = cluster.clone();
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let selected = compile(pairs).map(|matches| {
            let members = cluster.members().into_iter().take_while(|_| !reply.is_closed());
            members.filter(|member| matches(member)).collect()
        });
        let _ = reply.send(selected);
    });
    answer.await.expect("selecting does not panic")
}
