//! The latest intent about each member.

use std::collections::BTreeMap;

use mingle_proto::Node;
use mingle_wire::State;

use crate::message::{Intent, IntentKind};

/// It has only members that the node knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Statuses(BTreeMap<Box<str>, (u64, IntentKind, Source)>);

/// The way on which an intent has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Message,
    PushPull,
}

impl Statuses {
    /// Returns the Lamport time of the latest intent about a member, or 0.
    pub(crate) fn time(&self, name: &str) -> u64 {
        self.0.get(name).map_or(0, |&(time, ..)| time)
    }

    /// Notes an intent, and returns `true` if it is the latest.
    pub(crate) fn note(&mut self, intent: Intent<'_>, source: Source) -> bool {
        // The state of a leaving agent lists the time of its leave intent as that of a join, and a
        // push/pull can bring that state first.
        let was_overtaken = source == Source::Message
            && self.0.get(intent.node) == Some(&(intent.time, IntentKind::Join, Source::PushPull));
        let is_latest = intent.time > self.time(intent.node) || was_overtaken;
        if is_latest {
            self.0.insert(intent.node.into(), (intent.time, intent.kind, source));
        }
        is_latest
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// Returns the intents for a push/pull. A leave intent is among them only once its member has left,
    /// because agents give it a later time, which could outdo the refutation.
    pub(crate) fn to_send<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = Intent<'a>> {
        self.0.iter().filter_map(|(name, &(time, kind, _))| {
            let has_left = node.member(name)?.state == State::Left;
            (kind == IntentKind::Join || has_left).then_some(Intent { kind, time, node: name })
        })
    }
}
