//! Records how the nodes of one world saw each other, and how much they sent.

use std::net::SocketAddr;

use mingle_proto::{Change, Event, Instant, Node};
use mingle_wire::State;

use super::tape::labelled;
use super::{Observer, Sent, Stop};

/// The data that is recorded for a page.
#[derive(Clone, Debug)]
pub struct Story {
    /// The node that the page is about, if the user has chosen one.
    pub(crate) about: Option<u32>,
    pub(crate) lives: Vec<Life>,
    pub(crate) turns: Vec<Turn>,
    /// The number of turns that were dropped because too many were recorded.
    pub(crate) missed: u64,
    /// Bytes sent in packets and on streams, for each second.
    pub(crate) sent: Vec<[u64; 2]>,
    pub(crate) end: Instant,
}

/// The lifetime of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Life {
    pub(crate) host: u32,
    pub(crate) from: Instant,
    pub(crate) until: Option<Instant>,
    /// `true` if the process already knew other members when it started.
    pub(crate) knows_others: bool,
}

/// A change in one observer's view of one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) at: Instant,
    pub(crate) observer: u32,
    pub(crate) subject: u32,
    /// The new state; `None` if the observer removed the member.
    pub(crate) seen: Option<State>,
}

/// The maximum number of turns that are recorded. They take 32 MiB.
const MOST_TURNS: usize = 1 << 20;

impl Story {
    /// Records data about this node, or about all nodes if it is `None`.
    pub(crate) fn new(about: Option<u32>) -> Self {
        let (lives, turns, sent) = (Vec::new(), Vec::new(), Vec::new());
        Self { about, lives, turns, missed: 0, sent, end: Instant::ORIGIN }
    }

    fn count(&mut self, now: Instant, way: usize, bytes: usize) {
        let second = usize::try_from(now.as_nanos() / 1_000_000_000).unwrap_or(usize::MAX);
        self.sent.resize(self.sent.len().max(second + 1), [0; 2]);
        self.sent[second][way] += bytes as u64;
    }
}

impl Observer for Story {
    fn started(&mut self, now: Instant, host: u32, _: Instant, node: &Node) {
        let knows_others = node.member_count() > 1;
        self.lives.push(Life { host, from: now, until: None, knows_others });
    }

    fn stopped(&mut self, now: Instant, host: u32, _: Stop) {
        if let Some(life) = self.lives.iter_mut().rev().find(|life| life.host == host) {
            life.until = Some(now);
        }
    }

    fn sent(&mut self, now: Instant, packet: Sent<'_>) {
        self.count(now, 0, packet.body.len());
    }

    fn sent_message(&mut self, now: Instant, _: u32, _: SocketAddr, body: &[u8]) {
        self.count(now, 1, body.len());
    }

    fn event(&mut self, now: Instant, host: u32, _: Instant, event: &Event) {
        let Event::Member { change, member, .. } = event else { return };
        let is_it = |&subject: &u32| self.about.is_none_or(|about| about == subject);
        let Some(subject) = labelled(member.name()).filter(is_it) else { return };
        let seen = (*change != Change::Reaped).then_some(member.state);
        if self.turns.len() < MOST_TURNS {
            self.turns.push(Turn { at: now, observer: host, subject, seen });
        } else {
            self.missed += 1;
        }
    }

    fn handled(&mut self, now: Instant, _: u32, _: Instant, _: &Node) {
        self.end = now;
    }
}
