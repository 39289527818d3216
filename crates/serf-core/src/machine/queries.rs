//! The queries of agents: passes them on, answers what Serf answers itself, and keeps the rest for the
//! application.

use mingle_proto::{Instant, Node};
use mingle_wire::memberlist::tags;

use super::Serf;
use crate::heard::{Heard, Packets, Query};
use crate::keys::KeyRequest;
use crate::message::{QueryMessage, Relay};
use crate::window::Seen;
use crate::{conflict, filter};

/// The beginning of the names of the queries that belong to the protocol. No listener gets them.
pub const INTERNAL: &str = "_serf_";
/// The bytes of the budget for the answer to a query, and again for each filter.
pub(super) const QUERY_COST: usize = 512;
/// The most members through which an answer is sent too. A peer chooses the number, and each costs a packet.
const MAX_RELAYS: u8 = 5;

impl Serf {
    pub(super) fn on_query(
        &mut self,
        now: Instant,
        node: &Node,
        query: &QueryMessage<'_>,
        payload: &[u8],
    ) {
        let seen = self.queries.note(query.time, query.id, 0);
        self.counters.untimely += u64::from(seen == Seen::Perhaps);
        // An agent in a name conflict may not have the time of the cluster, and ends without an answer.
        let is_conflict = query.name == conflict::QUERY.as_bytes();
        if seen == Seen::Never && query.is_for_all {
            self.pass_on(now, node, payload);
        }
        let is_due = match seen {
            // An earlier run of this node may have had it.
            Seen::Never => is_conflict || query.time >= self.first_query,
            Seen::Before => false,
            Seen::Perhaps => is_conflict,
        };
        let cost = QUERY_COST * (1 + query.filters.len());
        if is_due && self.budget.spend(now, cost) && self.is_selected(node, query) {
            self.answer(node, query);
        }
    }

    fn is_selected(&mut self, node: &Node, query: &QueryMessage<'_>) -> bool {
        let local = node.local();
        let tags = tags::decode(local.meta());
        query.filters.iter().all(|filter| {
            let selects = filter::selects(filter, local.name(), &tags);
            self.counters.filters_unread += u64::from(selects.is_none());
            selects == Some(true)
        })
    }

    fn answer(&mut self, node: &Node, message: &QueryMessage<'_>) {
        let &QueryMessage { time, id, respond_to, timeout, payload, .. } = message;
        let relays = self.peers(node).relays(respond_to.socket_addr());
        let mut query = Query {
            name: String::from_utf8_lossy(message.name).into_owned(),
            time,
            payload: Vec::new(),
            from: message.from.to_owned(),
            timeout,
            id,
            respond_to,
            relays: relays.take(message.relays.min(MAX_RELAYS).into()).collect(),
            local: node.local().name().to_owned(),
        };
        if message.wants_ack {
            self.outputs.extend(query.packets(None));
        }
        if query.name == conflict::QUERY {
            // A node that claims the name itself has no vote.
            let disputed = str::from_utf8(payload).ok().filter(|&name| name != query.local);
            if let Some(owner) = disputed.and_then(|name| node.member(name)) {
                self.outputs.extend(query.packets(Some(&conflict::answer(&owner, query.room()))));
            }
        } else if !query.name.starts_with(INTERNAL)
            || KeyRequest::decode(&query.name, payload).is_some()
        {
            query.payload = payload.to_vec();
            self.run.query = self.run.query.max(time);
            self.heard.push_back(Heard::Query(query));
        }
    }

    /// Passes a response on, but only to a member.
    pub(super) fn on_relay(&mut self, now: Instant, node: &Node, relay: Relay<'_>) {
        let to = relay.to.socket_addr();
        if self.budget.spend(now, relay.response.len()) && self.peers(node).contains(to) {
            self.counters.passed_on += 1;
            self.outputs.push_back(Packets { to: vec![to], payload: relay.response.to_vec() });
        }
    }
}
