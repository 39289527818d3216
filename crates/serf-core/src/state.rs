//! The state that Serf adds to a push/pull (`messagePushPull`).

use std::collections::BTreeSet;

use mingle_wire::msgpack::{ReadError, Reader, Writer};

use crate::message::{EventMessage, Intent, IntentKind, kind};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State<'a> {
    /// The Lamport times of the next intent, event and query.
    pub(crate) times: [u64; 3],
    /// The latest intent about each member.
    pub(crate) intents: Vec<Intent<'a>>,
    /// The recent events, the oldest first.
    pub(crate) events: Vec<EventMessage<'a>>,
}

/// The most events, and the most members, to read. An entry takes more memory here than on the wire.
const MAX_ENTRIES: usize = 1 << 17;
const FIELDS: [&str; 6] =
    ["LTime", "StatusLTimes", "LeftMembers", "EventLTime", "Events", "QueryLTime"];

impl<'a> State<'a> {
    /// Returns `None` if the bytes belong to another application.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (mut state, mut left) = (Self::default(), BTreeSet::new());
        let mut reader = Reader::new(bytes.strip_prefix(&[kind::STATE])?);
        let read = reader.structure(&FIELDS, |reader, field| -> Result<(), ReadError> {
            match field {
                b"LTime" => state.times[0] = reader.u64()?,
                b"EventLTime" => state.times[1] = reader.u64()?,
                b"QueryLTime" => state.times[2] = reader.u64()?,
                b"Events" => {
                    (0..reader.array()?).try_for_each(|_| slot(reader, &mut state.events))?;
                }
                b"LeftMembers" => {
                    for _ in 0..reader.array()? {
                        left.insert(reader.bytes()?);
                        check_count(left.len())?;
                    }
                }
                b"StatusLTimes" => {
                    for _ in 0..reader.map()? {
                        let (name, time) = (str::from_utf8(reader.bytes()?), reader.u64()?);
                        state.intents.extend(name.map(|node| Intent {
                            kind: IntentKind::Join,
                            time,
                            node,
                        }));
                        check_count(state.intents.len())?;
                    }
                }
                _ => reader.skip()?,
            }
            Ok(())
        });
        for intent in state.intents.iter_mut().filter(|it| left.contains(it.node.as_bytes())) {
            intent.kind = IntentKind::Leave;
        }
        state.events.sort_by_key(|event| event.time);
        // Each clock of an agent begins at 1.
        (read.is_ok() && state.times[0] > 0).then_some(state)
    }

    /// Writes only the slots of Serf's ring that have events. Agents accept that.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (mut bytes, [time, event_time, query_time]) = (vec![kind::STATE], self.times);
        let mut writer = Writer::new(&mut bytes);
        let slots = Vec::from_iter(self.events.chunk_by(|one, other| one.time == other.time));
        writer.map(6).str("EventLTime").u64(event_time).str("Events").array(slots.len());
        for slot in slots {
            writer.map(2).str("Events").array(slot.len());
            for event in slot {
                writer.map(2).str("Name").bytes(event.name).str("Payload").bytes(event.payload);
            }
            writer.str("LTime").u64(slot[0].time);
        }
        let left = self.intents.iter().filter(|intent| intent.kind != IntentKind::Join);
        writer.str("LTime").u64(time).str("LeftMembers").array(left.clone().count());
        for intent in left {
            writer.str(intent.node);
        }
        writer.str("QueryLTime").u64(query_time).str("StatusLTimes").map(self.intents.len());
        for intent in &self.intents {
            writer.str(intent.node).u64(intent.time);
        }
        bytes
    }
}

/// Reads the events of one Lamport time.
fn slot<'a>(reader: &mut Reader<'a>, events: &mut Vec<EventMessage<'a>>) -> Result<(), ReadError> {
    let (first, mut time) = (events.len(), 0);
    reader.structure(&["LTime", "Events"], |reader, field| -> Result<(), ReadError> {
        match field {
            b"LTime" => time = reader.u64()?,
            b"Events" => {
                for _ in 0..reader.array()? {
                    events.push(EventMessage::read(reader, &["Name", "Payload"])?);
                    check_count(events.len())?;
                }
            }
            _ => reader.skip()?,
        }
        Ok(())
    })?;
    events[first..].iter_mut().for_each(|event| event.time = time);
    Ok(())
}

const fn check_count(entries: usize) -> Result<(), ReadError> {
    if entries <= MAX_ENTRIES { Ok(()) } else { Err(ReadError::Type) }
}
