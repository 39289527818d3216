use std::collections::BTreeMap;

use mingle_proto::Node;
use mingle_wire::{Incarnation, State};
use serde::Serialize;

use super::{Description, Direction};

/// The summary of a replay.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Summary {
    /// The name of the node that recorded.
    pub node: String,
    /// Time of the first line in nanoseconds since 1970, UTC.
    pub first: Option<u64>,
    /// Time of the last line in nanoseconds since 1970, UTC.
    pub last: Option<u64>,
    /// Number of inputs by kind.
    pub inputs: BTreeMap<&'static str, u64>,
    /// Number of events by kind.
    pub events: BTreeMap<&'static str, u64>,
    /// Number of outputs by kind.
    pub outputs: BTreeMap<&'static str, u64>,
    /// The members at the end, by name.
    pub members: BTreeMap<String, Standing>,
}

/// The final state of a member, as the node saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Standing {
    /// The state's name.
    pub state: &'static str,
    /// The member's incarnation.
    pub incarnation: u32,
}

impl Summary {
    /// Creates an empty summary for the recordings of this node.
    #[must_use]
    pub fn new(node: &str) -> Self {
        Self { node: node.to_owned(), ..Self::default() }
    }

    /// Counts a line that was recorded at this time.
    pub fn add(&mut self, unix_nanos: u64, line: &Description) {
        self.first.get_or_insert(unix_nanos);
        self.last = self.last.max(Some(unix_nanos));
        let counts = match line.direction {
            Direction::In => &mut self.inputs,
            Direction::Event => &mut self.events,
            Direction::Out => &mut self.outputs,
        };
        *counts.entry(line.kind).or_default() += 1;
    }

    /// Replaces the members by those that the node knows now.
    pub fn see(&mut self, node: &Node) {
        let standing = |state: State, incarnation: Incarnation| Standing {
            state: state.as_str(),
            incarnation: incarnation.get(),
        };
        self.members = node
            .members()
            .map(|member| (member.name().to_owned(), standing(member.state, member.incarnation)))
            .collect();
    }
}
