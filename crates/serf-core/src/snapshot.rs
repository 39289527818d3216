//! The file in which a Serf agent remembers its members and clocks.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use crate::clock::FAR_FUTURE;

/// The Lamport times of the last event and the last query that a node has run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Clocks {
    /// The time of the event.
    pub event: u64,
    /// The time of the query.
    pub query: u64,
}

impl Clocks {
    /// Returns the later time of each kind.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self { event: self.event.max(other.event), query: self.query.max(other.query) }
    }
}

/// Writes the two lines of a snapshot.
impl fmt::Display for Clocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "event-clock: {}\nquery-clock: {}", self.event, self.query)
    }
}

/// The content of the file of `serf agent -snapshot`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// The members that were alive, with their addresses.
    pub members: BTreeMap<String, SocketAddr>,
    /// `None` if the agent has stored no clock.
    pub clocks: Option<Clocks>,
    /// `true` if the agent has left. It has not noted the events that it ran while it did that.
    pub has_left: bool,
    /// The number of lines that could not be read.
    pub damaged_lines: usize,
}

impl Snapshot {
    /// Reads a snapshot, and skips its damaged lines.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Self {
        let mut snapshot = Self::default();
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
        for line in bytes.split_inclusive(|&byte| byte == b'\n') {
            // A crash can cut the last line, and a number with it.
            let whole = str::from_utf8(line).ok().and_then(|line| line.strip_suffix('\n'));
            let read = whole.and_then(|line| snapshot.apply(line.trim_end_matches('\r')));
            snapshot.damaged_lines += usize::from(read.is_none());
        }
        snapshot
    }

    fn apply(&mut self, line: &str) -> Option<()> {
        let time = |text: &str| text.parse().ok().filter(|&time| time < FAR_FUTURE);
        match line.split_once(": ").unwrap_or((line, "")) {
            ("alive", member) => {
                let (name, address) = member.rsplit_once(' ')?;
                self.members.insert(name.to_owned(), address.parse().ok()?);
            }
            ("not-alive", name) => drop(self.members.remove(name)),
            ("event-clock", text) => self.raise(Clocks { event: time(text)?, query: 0 }),
            ("query-clock", text) => self.raise(Clocks { event: 0, query: time(text)? }),
            ("leave", "") => (self.members, self.has_left) = (BTreeMap::new(), true),
            ("clock" | "coordinate" | "", _) => {}
            _ => return line.starts_with('#').then_some(()),
        }
        Some(())
    }

    fn raise(&mut self, clocks: Clocks) {
        self.has_left = false;
        self.clocks = Some(self.clocks.unwrap_or_default().max(clocks));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_lines_are_counted_and_the_others_are_read() {
        let text = b"\xef\xbb\xbfalive: a b [::1]:1\r\nalive: c 10.0.0.1:2\n\n# note\nclock: 4\nnot-alive: c\n\
            event-clock: 7\n\xff\0\nalive: d\nquery-clock: 18446744073709551615\nevent-clock: 9";
        let members = BTreeMap::from([("a b".to_owned(), "[::1]:1".parse().unwrap())]);
        let clocks = Some(Clocks { event: 7, query: 0 });
        assert_eq!(
            Snapshot::parse(text),
            Snapshot { members, clocks, has_left: false, damaged_lines: 4 }
        );
        assert_eq!(
            Snapshot::parse(b"alive: c 10.0.0.1:2\nevent-clock: 7\nleave\n"),
            Snapshot { clocks, has_left: true, ..Snapshot::default() }
        );
        let clocks = Clocks { event: 3, query: 5 };
        assert_eq!(Snapshot::parse(clocks.to_string().as_bytes()).clocks, Some(clocks));
    }
}
