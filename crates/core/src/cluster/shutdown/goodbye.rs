//! Leaves the cluster, and makes sure that a member which stays knows it.
//!
//! The membership protocol accepts an ack from any member. If members leave together, all those that
//! have acknowledged a leave can stop before they pass it on.

use std::sync::Arc;

use mingle_proto::RequestError;
use mingle_wire::State;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::canvass::{Canvass, Goal, own_claim};
use super::report::Unfinished;
use super::schedule::wait_until;
use crate::cluster::Cluster;
use crate::driver::Command;
use crate::error::LeaveError;
use crate::host::runtime::timeout_at;

/// The most names in a receipt.
const MAX_CONFIRMED: usize = 3;

/// Returns the members that have confirmed the leave.
pub(super) async fn say(
    cluster: &Cluster,
    end: Instant,
    unfinished: &mut Vec<Unfinished>,
) -> Result<Vec<Arc<str>>, LeaveError> {
    let (published, began) = (&cluster.node.shared.published, Instant::now());
    let (reply, result) = oneshot::channel();
    cluster.node.command(Command::Leave(reply)).await.map_err(|_| LeaveError::Stopped)?;
    // Even if no time is left, the node sends its goodbye once before it stops.
    cluster.node.read_node(|_| ()).await;
    let others = published.live_others();
    let mut canvass = Canvass::new(cluster, &others, Goal::OneThatStays);
    let has_left = || cluster.local().state == State::Left;
    let notices = async {
        // Serf agents are informed first.
        wait_until(end, has_left).await;
        if has_left() {
            let claim = own_claim(cluster).await;
            let _ = timeout_at(end, canvass.run(&claim)).await;
        }
        Ok(())
    };
    let acks = async {
        let is_alone = || has_left() && published.live_others().is_empty();
        let result = tokio::select! {
            biased;
            result = result => result.map_err(|_| LeaveError::Stopped)?,
            () = wait_until(end, is_alone) => return Ok(None),
        };
        match result.map_err(|failed| failed.error) {
            Ok(names) => Ok(Some(names)),
            Err(RequestError::LeaveUnconfirmed { .. }) => Ok(None),
            Err(error) => Err(LeaveError::from(error)),
        }
    };
    let (acks, ()) = tokio::try_join!(acks, notices)?;

    let unconfirmed =
        RequestError::LeaveUnconfirmed { waited: began.elapsed(), asked: others.len() };
    let remains = |name: &str| cluster.member(name).is_some_and(|it| it.state != State::Left);
    if acks.is_none() && canvass.confirmed.is_empty() && others.iter().any(|it| remains(it.name()))
    {
        return Err(unconfirmed.into());
    }
    let mut confirmed = acks.unwrap_or_default();
    let stays = |name: &Arc<str>| {
        let seems_to = || published.live_member(name).is_some_and(|it| !it.is_leaving());
        canvass.confirmed.get(name).copied().unwrap_or_else(seems_to)
    };
    if !confirmed.iter().chain(canvass.confirmed.keys()).any(stays)
        && canvass.silent().iter().any(stays)
    {
        unfinished.push(Unfinished::Leave(unconfirmed.into()));
    }
    if confirmed.is_empty() {
        confirmed.extend(canvass.confirmed.into_keys().take(MAX_CONFIRMED));
    }
    Ok(confirmed)
}
