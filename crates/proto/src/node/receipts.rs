//! Sums up which members have received a published message.
//!
//! A count does not identify them, because each relay has its own view. A relay of an older version,
//! or one that does not finish, adds nothing, so the checksum then differs from the publisher's.

use std::collections::BTreeMap;

use mingle_wire::messaging::Publication;
use mingle_wire::native::Native;
use mingle_wire::{Receivers, Versions};
use serde::{Deserialize, Serialize};

use super::Node;
use super::spreading::Requester;
use crate::RequestId;

/// The version of the second dialect that has the checksum.
const DIALECT: u8 = 4;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Receipts {
    /// The receivers so far, for deliveries that have any.
    open: BTreeMap<Requester, Receivers>,
    /// The receivers of the application's broadcasts whose results are among the pending outputs.
    #[serde(skip)]
    ended: Vec<(RequestId, Receivers)>,
}

impl Receipts {
    pub(super) fn add(&mut self, requester: Requester, receivers: Receivers) {
        if receivers != Receivers::default() {
            *self.open.entry(requester).or_default() += receivers;
        }
    }

    pub(super) fn take(&mut self, requester: Requester) -> Receivers {
        self.open.remove(&requester).unwrap_or_default()
    }

    pub(super) fn report(&mut self, request: RequestId, receivers: Receivers) {
        self.ended.push((request, receivers));
    }
}

impl Node {
    /// Returns the checksum of the members that have confirmed the broadcast of a [`Publication`].
    /// Call it after the broadcast's [`crate::Event::Completed`], and before the next input.
    #[must_use]
    pub fn receivers(&self, request: RequestId) -> Option<Receivers> {
        let ended = self.receipts.ended.iter().find(|(ended, _)| *ended == request);
        ended.map(|&(_, receivers)| receivers)
    }

    /// Removes the checksum of receivers from the body of a packet, if it has one. Call it while a
    /// published message waits for a slow subscriber. The publisher then requests confirmations on
    /// streams, where they can wait too.
    pub fn withhold_receipt(body: &mut Vec<u8>) {
        if let Ok(Native::Through { ticket, reached }) = Native::decode(body) {
            body.clear();
            Native::Through { ticket, reached }.encode(body);
        }
    }

    pub(super) fn forget_reported_receivers(&mut self) {
        if self.intents.is_empty() {
            self.receipts.ended.clear();
        }
    }

    /// Returns whether a relay reports the receivers of this broadcast. The relay does not know the
    /// name of its requester, so all members that can be the requester must understand the checksum.
    pub(super) fn reports_receivers(&self, payload: &[u8]) -> bool {
        let is_older = |versions: Versions| matches!(versions.dialect(), Some(1..DIALECT));
        Publication::of_broadcast(payload).is_some() && !self.members.stated().alive().any(is_older)
    }
}
