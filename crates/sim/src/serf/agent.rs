//! A model of what a Serf agent does with events. It shares no code with `mingle-serf`.

use std::collections::BTreeSet;

use mingle_wire::msgpack::{ReadError, Reader, Writer};

/// Serf's `EventBuffer`.
const WINDOW: u64 = 512;

pub(super) struct Agent {
    clock: u64,
    /// The times and names of the recent events. Those of this world have no payload.
    ring: BTreeSet<(u64, String)>,
}

impl Agent {
    pub(super) const fn new() -> Self {
        Self { clock: 1, ring: BTreeSet::new() }
    }

    pub(super) fn event(&self, name: &str) -> Vec<u8> {
        let mut bytes = vec![3];
        Writer::new(&mut bytes).map(2).str("LTime").u64(self.clock).str("Name").str(name);
        bytes
    }

    /// Returns the name of a new event, which the agent runs and gossips.
    pub(super) fn receive(&mut self, message: &[u8]) -> Option<String> {
        let (time, mut names) = read(&mut Reader::new(message.strip_prefix(&[3])?)).ok()?;
        self.note(time, names.pop()?)
    }

    fn note(&mut self, time: u64, name: String) -> Option<String> {
        self.clock = self.clock.max(time + 1);
        let oldest = self.clock.saturating_sub(WINDOW);
        self.ring = self.ring.split_off(&(oldest, String::new()));
        (time >= oldest && self.ring.insert((time, name.clone()))).then_some(name)
    }

    pub(super) fn state(&self) -> Vec<u8> {
        let mut bytes = vec![2];
        let mut writer = Writer::new(&mut bytes);
        writer
            .map(3)
            .str("LTime")
            .u64(1)
            .str("EventLTime")
            .u64(self.clock)
            .str("Events")
            .array(self.ring.len());
        for (time, name) in &self.ring {
            writer
                .map(2)
                .str("LTime")
                .u64(*time)
                .str("Events")
                .array(1)
                .map(1)
                .str("Name")
                .str(name);
        }
        bytes
    }

    /// Returns the names of the new events in the state of a push/pull.
    pub(super) fn merge(&mut self, state: &[u8]) -> Vec<String> {
        let mut slots = Vec::new();
        let read = Reader::new(&state[1..]).structure(&[], |reader, field| match field {
            b"EventLTime" => reader.u64().map(|time| self.clock = self.clock.max(time)),
            b"Events" => {
                (0..reader.array()?).try_for_each(|_| read(reader).map(|slot| slots.push(slot)))
            }
            _ => reader.skip(),
        });
        read.expect("members send valid states");
        let events = slots
            .into_iter()
            .flat_map(|(time, names)| names.into_iter().map(move |name| (time, name)));
        events.filter_map(|(time, name)| self.note(time, name)).collect()
    }
}

/// Reads the time and the names in an event, or in a slot of the ring.
fn read(reader: &mut Reader<'_>) -> Result<(u64, Vec<String>), ReadError> {
    let (mut time, mut names) = (0, Vec::new());
    reader.structure(&[], |reader, field| match field {
        b"LTime" => reader.u64().map(|it| time = it),
        b"Name" => reader.str().map(|name| names.push(name.to_owned())),
        b"Events" => {
            (0..reader.array()?).try_for_each(|_| read(reader).map(|(_, more)| names.extend(more)))
        }
        _ => reader.skip(),
    })?;
    Ok((time, names))
}
