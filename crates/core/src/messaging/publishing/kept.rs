//! Published messages that all members keep, so that those that come late can pull them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_rumor::Machine;
use serde::{Deserialize, Serialize};

use super::receipt::{Receipt, recipients};
use super::topics::TopicMessage;
use crate::host::runtime::timeout;
use crate::messaging::dispatch::Dispatch;
use crate::messaging::error::{CallError, NotSent, Unclear, shortened};
use crate::messaging::payload::Payload;
use crate::messaging::targets::target::EncodedTarget;
use crate::messaging::{DecodeError, Target};
use crate::replication::{Id, Item};
use crate::shared::Shared;
use crate::stats::Tally;

/// The start of a kept message. The payload follows.
#[derive(Serialize, Deserialize)]
struct Head {
    /// Each member checks the target itself, because the publisher does not know future members.
    target: EncodedTarget,
    codec: u8,
    plain: u32,
}

/// Publishes a message, and waits until the present members of the target have it.
pub(crate) async fn publish(dispatch: Dispatch, keep: Duration) -> Result<Receipt, CallError> {
    let id = write(&dispatch, keep).map_err(|why| CallError::NotSent { member: None, why })?;
    let (published, mut receipt) = (&dispatch.node.shared.published, Receipt::default());
    let core = &dispatch.messaging.replicas.kept;
    let (local, others) = recipients(&dispatch, &mut receipt);
    let missing = |machine: &Machine, _: &[SocketAddr]| {
        let holders = core.holders(machine, id);
        let missing = others.iter().filter(|member| !holders.contains(member.name()));
        let live = missing.filter_map(|member| published.live_member(member.name()));
        Some(live.map(|member| member.address()).collect()).filter(|it: &Vec<_>| !it.is_empty())
    };
    // The receipt shows which of both did not finish.
    let both = async { tokio::join!(core.stored(id), core.confirm(id, missing)) };
    let _ = timeout(dispatch.within, both).await;
    let state = core.lock();
    let holders = core.holders(&state.machine, id);
    let local = local.iter().map(|member| (member.name(), state.machine.is_stored(id)));
    let others = others.iter().map(|member| (member.name(), holders.contains(member.name())));
    for (name, has_it) in local.chain(others) {
        receipt.note(
            name,
            has_it.then_some(()).ok_or_else(|| CallError::unclear(name, Unclear::Kept)),
        );
    }
    // Members that are named but not alive get the message when they return.
    for error in &mut receipt.missing {
        if let CallError::NotSent { member: Some(name), why: NotSent::NoMember { .. } } = error {
            *error = CallError::unclear(name, Unclear::Kept);
        }
    }
    Ok(receipt)
}

fn write(dispatch: &Dispatch, keep: Duration) -> Result<Id, NotSent> {
    // Members that this node does not know yet may pull the message.
    let payload = dispatch.messaging.compression.pack(dispatch.payload.clone()?, [None]);
    let Payload { codec, plain, bytes } = payload?;
    if dispatch.target.is_one() {
        return Err(NotSent::KeptForOne);
    }
    let head = Head { target: dispatch.target.encode(), codec, plain };
    let mut value = postcard::to_vec(&head).expect("a head is plain data");
    value.extend_from_slice(&bytes);
    let replicas = &dispatch.messaging.replicas;
    replicas.start_kept();
    let mut state = replicas.kept.lock_open().ok_or(NotSent::Stopped)?;
    state.machine.replica_mut().publish(&dispatch.name, value.into(), keep).map_err(NotSent::Full)
}

/// Returns the message in an item; `None` if it is for other members, or invalid. Fails if this node
/// cannot tell whether it belongs to the target.
pub(crate) fn open(shared: &Shared, item: &Item) -> Result<Option<TopicMessage>, DecodeError> {
    let count = || shared.traffic.tallies.count(Tally::RequestsUndecodable);
    let Ok((Head { target, codec, plain }, bytes)) = postcard::take_from_bytes(&item.value) else {
        count();
        return Ok(None);
    };
    let from = Arc::clone(&item.origin.node);
    let target = Target::decode(target).map_err(|error| {
        count();
        let reason = shortened(&format!("its target can't be checked: {error}"));
        let remedy = "select the recipients with `Target::tag` or `Target::members`, or build both programs with the same version and features";
        DecodeError { from: Arc::clone(&from), reason, remedy }
    })?;
    let payload = Payload { codec, plain, bytes: item.value.slice_ref(bytes) };
    Ok(target.matches(&shared.published.local(), &from).then_some(TopicMessage { from, payload }))
}
