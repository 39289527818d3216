//! Reports the repairs of a replica, and keeps the entries whose fate they could not decide.
//!
//! Those are appended to `NAME.undecided.jsonl`, as lines that `mingle kv import` reads.

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mingle_reconcile::{Item, Now};
use mingle_rumor::Machine;
use tokio::time::Instant;
use tracing::warn;

use crate::durable::{Draft, PRIVATE};
use crate::host::files;

#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// The time of the last one.
    pub(super) last: Option<Instant>,
    pub(super) undecided: Arc<[Arc<Item>]>,
    /// `true` if this or an earlier run has written the file.
    pub(super) has_file: bool,
    /// The lines that the file must have before the replica's file drops their entries.
    pub(super) unsaved: String,
    count: u64,
}

pub(super) fn file_of(replica: &Path) -> PathBuf {
    replica.with_extension("undecided.jsonl")
}

impl Repairs {
    pub(super) fn load(file: Option<&Path>) -> Self {
        let has_file = file.is_some_and(|it| files::exists(&file_of(it)).unwrap_or(false));
        Self { has_file, ..Self::default() }
    }

    /// Takes over what the machine has repaired since the last call.
    pub(super) fn collect(&mut self, replica: &str, has_folder: bool, machine: &mut Machine) {
        let total = machine.counters().repairs;
        let items @ 1.. = total - std::mem::replace(&mut self.count, total) else { return };
        self.last = Some(Instant::now());
        let mut undecided = machine.take_undecided();
        warn!(
            target: "mingle::replication::repairs",
            replica,
            items,
            undecided = undecided.len(),
            "this node differed from a peer that had seen the same writes, and is repaired; was a \
             virtual machine reverted to a snapshot?"
        );
        undecided.retain(|item| !item.key.is_empty());
        if has_folder {
            let now = machine.replica().now();
            self.unsaved.extend(undecided.iter().map(|item| line(item, now)));
        }
        self.undecided = newest(&self.undecided, undecided, machine.replica().limit());
    }
}

/// Returns all new entries, and as many of the latest old ones as fit within the limit.
fn newest(old: &[Arc<Item>], new: Vec<Arc<Item>>, limit: usize) -> Arc<[Arc<Item>]> {
    let mut size: usize = new.iter().map(|item| item.size()).sum();
    let excess = old.iter().rposition(|item| {
        size += item.size();
        size > limit
    });
    old.iter().skip(excess.map_or(0, |last| last + 1)).cloned().chain(new).collect()
}

fn line(item: &Item, now: Now) -> String {
    let mut line = String::from(r#"{"key":""#);
    for letter in item.key.chars() {
        match letter {
            '"' | '\\' => line.extend(['\\', letter]),
            _ if letter.is_control() => _ = write!(line, "\\u{:04x}", u32::from(letter)),
            _ => line.push(letter),
        }
    }
    let _ = write!(line, r#"","value":{{"base64":"{}"}}"#, STANDARD.encode(&item.value));
    let since_1970 = item.expires.map(|at| Duration::from_millis(now.wall) + at.since(now.instant));
    // The format ends with the year 9999.
    if let Some(time) = since_1970.filter(|time| time.as_secs() < 253_402_300_800) {
        let time = humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + time);
        let _ = write!(line, r#","expires":"{time}""#);
    }
    line + "}\n"
}

/// Adds lines to the file. It is replaced as a whole, so that no crash leaves half a line.
pub(super) fn save(replica: &Path, lines: &str) -> io::Result<()> {
    let file = file_of(replica);
    let earlier = match files::read(&file, u64::MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        other => other?,
    };
    let draft = Draft::at(&file.with_extension("tmp"), &file, PRIVATE)?;
    draft.file().write_all(&[&earlier, lines.as_bytes()].concat())?;
    draft.commit()
}

#[cfg(test)]
mod tests {
    use mingle_reconcile::Replica;

    use super::*;

    #[test]
    fn old_undecided_entries_make_room_for_new_ones() {
        let mut replica = Replica::new("a", 1, 1 << 20, Now::ORIGIN);
        for key in ["a", "b", "c", "d", "e"] {
            replica.put(key, vec![0; 100].into(), None).unwrap();
        }
        let items: Vec<_> = replica.list("").cloned().collect();
        for (room, expected) in [(9, "abcde"), (5, "abcde"), (3, "cde"), (1, "de")] {
            let kept = newest(&items[..3], items[3..].to_vec(), room * items[0].size());
            assert_eq!(kept.iter().map(|item| &*item.key).collect::<String>(), expected);
        }
    }
}
