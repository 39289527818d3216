//! The queries of this node to Serf agents.
//!
//! The node knows which agents it wants to ask, so it sends to each of them, and again until that one
//! acknowledges. Gossip could miss an agent, and would need filters that mean the same in Go.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::{Instant, Node};

use super::Serf;
use crate::clock::FAR_FUTURE;
use crate::filter;
use crate::heard::{Packets, TooLong};
use crate::message::{QueryMessage, Response};

/// The most bytes in an encoded query: the default of Serf's `QuerySizeLimit`.
const MAX_LENGTH: usize = 1024;
/// The most times that a query is sent to an agent. The pauses double.
pub(super) const MAX_SENDS: u32 = 5;

/// A query for some Serf agents.
#[derive(Clone, Debug)]
pub struct Question {
    /// A random number, which responses repeat.
    pub id: u32,
    /// The result of [`Serf::query_time`].
    pub time: u64,
    /// The name.
    pub name: String,
    /// The content.
    pub payload: Vec<u8>,
    /// The time for the answers.
    pub timeout: Duration,
    /// The number of members through which an agent sends each response too.
    pub relays: u8,
}

/// The reaction of an agent to a [`Question`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The number of the question.
    pub id: u32,
    /// The name of the agent.
    pub member: Arc<str>,
    /// The reaction. Only [`Reaction::Acknowledged`] is followed by another one.
    pub reaction: Reaction,
}

/// The content of a [`Reply`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reaction {
    /// The agent has the query.
    Acknowledged,
    /// Its handler has written this.
    Answered(Vec<u8>),
    /// The time is over, and it has only acknowledged the query.
    Silent,
    /// The time is over, and nothing has come from it.
    Unreached,
}

#[derive(Clone, Debug)]
pub(super) struct Open {
    question: Question,
    deadline: Instant,
    pub(super) due: Instant,
    sends: u32,
    /// The agents that have not answered, and whether they have acknowledged.
    waiting: BTreeMap<Arc<str>, bool>,
}

impl Question {
    fn encode(&self, node: &Node, timeout: Duration, filters: Vec<&[u8]>) -> Vec<u8> {
        let (&Self { id, time, relays, .. }, local) = (self, node.local());
        let (name, payload, from) = (self.name.as_bytes(), &self.payload[..], local.name());
        let (respond_to, wants_ack, is_for_all) = (local.address(), true, false);
        let message = QueryMessage {
            time,
            id,
            name,
            payload,
            from,
            respond_to,
            filters,
            wants_ack,
            is_for_all,
            relays,
            timeout,
        };
        message.encode()
    }
}

impl Serf {
    /// Returns the Lamport time for a query of this node. `seen` is the highest one in the queries that mingle
    /// members have sent to it.
    pub fn query_time(&mut self, now: Instant, node: &Node, seen: u64) -> u64 {
        self.catch_up(now, node);
        if !self.has_agents && seen < FAR_FUTURE {
            self.queries.clock.witness(seen);
        }
        self.queries.tick_aside(now, self.has_agents)
    }

    /// Asks the agents with these names. [`Serf::poll_reply`] returns a last reaction for each of them.
    ///
    /// # Errors
    ///
    /// Fails if the query is too long for the agents.
    pub fn ask(
        &mut self,
        now: Instant,
        node: &Node,
        question: Question,
        agents: impl IntoIterator<Item = Arc<str>>,
    ) -> Result<(), TooLong> {
        TooLong::check(question.encode(node, question.timeout, Vec::new()).len(), MAX_LENGTH)?;
        let waiting = agents.into_iter().map(|name| (name, false)).collect();
        let (id, deadline) = (question.id, now + question.timeout);
        self.open.insert(id, Open { question, deadline, due: now, sends: 0, waiting });
        self.continue_asking(now, node);
        Ok(())
    }

    /// Forgets a question whose replies nobody wants.
    pub fn cancel(&mut self, id: u32) {
        self.open.remove(&id);
    }

    /// Returns `false` once each agent has had its last reaction.
    #[must_use]
    pub fn is_asking(&self, id: u32) -> bool {
        self.open.get(&id).is_some_and(|open| !open.waiting.is_empty())
    }

    /// Returns the next reaction of an agent to a question.
    pub fn poll_reply(&mut self) -> Option<Reply> {
        self.replies.pop_front()
    }

    pub(super) fn continue_asking(&mut self, now: Instant, node: &Node) {
        for (&id, open) in self.open.iter_mut().filter(|(_, open)| open.due <= now) {
            if open.deadline <= now {
                for (member, has_acked) in std::mem::take(&mut open.waiting) {
                    let reaction = if has_acked { Reaction::Silent } else { Reaction::Unreached };
                    self.replies.push_back(Reply { id, member, reaction });
                }
            }
            let unreached = open.waiting.iter().filter(|(_, has_acked)| !**has_acked);
            for member in unreached.filter_map(|(name, _)| node.member(name)) {
                // Another agent may have taken the address.
                let filter = filter::by_name(member.name());
                let payload = open.question.encode(node, open.deadline.since(now), vec![&filter]);
                self.outputs
                    .push_back(Packets { to: vec![member.address().socket_addr()], payload });
            }
            let again = now + node.config().gossip_interval * (1 << open.sends);
            open.sends += 1;
            open.due =
                if open.sends < MAX_SENDS { again.min(open.deadline) } else { open.deadline };
        }
        self.open.retain(|_, open| !open.waiting.is_empty());
    }

    pub(super) fn on_response(&mut self, Response { time, id, from, answer }: Response<'_>) {
        let open = self.open.get_mut(&id).filter(|open| open.question.time == time);
        let found = open.and_then(|open| Some((open.waiting.remove_entry(from)?, open)));
        let Some(((member, has_acked), open)) = found else {
            self.counters.responses_unasked += 1;
            return;
        };
        let mut reply =
            |reaction| self.replies.push_back(Reply { id, member: Arc::clone(&member), reaction });
        if !has_acked {
            reply(Reaction::Acknowledged);
        }
        match answer {
            Some(answer) => reply(Reaction::Answered(answer.to_vec())),
            None => drop(open.waiting.insert(member, true)),
        }
    }
}
