use bytes::Bytes;
use mingle::ring::Kept;

use crate::api::StreamEvent;

/// A server-sent event as bytes, which all watchers share.
#[derive(Clone, Debug)]
pub(super) struct Event {
    /// The event's number, if a watcher can resume after it.
    pub(super) number: Option<u64>,
    pub(super) bytes: Bytes,
}

/// The end of an event whose data ends with a list.
pub(super) const END_OF_LIST: &str = "]}\n\n";

impl Event {
    pub(super) fn new(id: Option<(u64, u64)>, event: &StreamEvent) -> Self {
        let id_line =
            id.map(|(epoch, number)| format!("id: {epoch:x}-{number}\n")).unwrap_or_default();
        // Unlike `format!`, this leaves no spare capacity, which the log would keep but not count.
        let bytes = [id_line, event.as_server_sent()].concat().into();
        Self { number: id.map(|(_, number)| number), bytes }
    }
}

/// The limits are those of the events that a reconnecting watcher can catch up on.
impl Kept for Event {
    const MAX_ITEMS: usize = 1024;
    const MAX_BYTES: usize = 1 << 20;

    fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// Parses an ID that [`Event::new`] has written into its epoch and number.
pub(super) fn parse_id(id: &str) -> Option<(u64, u64)> {
    let (epoch, number) = id.split_once('-')?;
    Some((u64::from_str_radix(epoch, 16).ok()?, number.parse().ok()?))
}
