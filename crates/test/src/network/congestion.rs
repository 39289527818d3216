//! The congestion window of a stream between sites: TCP Reno with selective acknowledgements.
//!
//! The window only decides when each segment can arrive. `streams.rs` delivers segments in order.

use std::collections::BTreeSet;

use super::streams::{EndId, FIRST_RETRY, LONGEST_RETRY};
use super::{Arrival, Network};
use crate::shared::Millis;

/// The most bytes of data in a segment.
pub(super) const SEGMENT: usize = 1448;
/// The bytes of the IP and TCP headers.
pub(super) const HEADERS: usize = 52;
/// The time of arrival of a segment that is not in transit.
pub(super) const UNSENT: Millis = Millis::MAX;
/// Half of Linux's largest send buffer.
const MAX_WINDOW: usize = 2 << 20;

#[derive(Debug)]
pub(super) struct Window {
    pub(super) size: usize,
    /// The size at which slow start ends.
    threshold: usize,
    in_flight: usize,
    /// The numbers of the new and the lost segments.
    pub(super) unsent: BTreeSet<u64>,
    /// Losses of segments that were sent before this time do not shrink the window again.
    shrunk_at: Millis,
    /// The number of timeouts since the last acknowledgement.
    timeouts: u32,
}

/// What a sender learns about a segment.
#[derive(Debug)]
pub(super) struct Feedback {
    number: u64,
    bytes: usize,
    sent_at: Millis,
    is_lost: bool,
}

impl Window {
    pub(super) const fn new() -> Self {
        Self {
            size: 10 * SEGMENT,
            threshold: MAX_WINDOW,
            in_flight: 0,
            unsent: BTreeSet::new(),
            shrunk_at: 0,
            timeouts: 0,
        }
    }

    fn learn(&mut self, feedback: &Feedback, now: Millis) {
        self.in_flight -= feedback.bytes;
        if feedback.is_lost {
            self.unsent.insert(feedback.number);
            if feedback.sent_at >= self.shrunk_at {
                // Linux's default, CUBIC, keeps 70 %.
                self.threshold = (self.size * 7 / 10).max(2 * SEGMENT);
                (self.size, self.shrunk_at) = (self.threshold, now);
                self.timeouts += 1;
            }
            return;
        }
        self.timeouts = 0;
        if !self.unsent.is_empty() {
            let divisor = if self.size < self.threshold { 1 } else { self.size / SEGMENT };
            self.size = (self.size + feedback.bytes.div_ceil(divisor)).min(MAX_WINDOW);
        }
    }
}

impl Network {
    pub(super) fn on_feedback(&mut self, id: EndId, feedback: &Feedback) {
        if let Some(end) = self.ends.get_mut(&id) {
            end.window.learn(feedback, self.now);
            self.fill_window(id);
            self.schedule_segments(id);
        }
    }

    /// Sends the segments for which the window has room, unless an outage stalls the stream.
    pub(super) fn fill_window(&mut self, id: EndId) {
        while let Some(end) = self.ends.get_mut(&id)
            && end.retries == 0
            && end.window.in_flight < end.window.size
            && let Some(number) = end.window.unsent.pop_first()
        {
            self.send_segment(id, number);
        }
    }

    fn send_segment(&mut self, id: EndId, number: u64) -> Option<()> {
        let (now, to) = (self.now, self.ends.get(&id)?.peer_host);
        let local_arrival = self.draw_arrival(to);
        let end = self.ends.get_mut(&id)?;
        let from = end.host;
        let (arrival, segment) = end.segment(number)?;
        let bytes = segment.size();
        let delay = self.uplinks.cross(now, (from, to), HEADERS + bytes, &mut self.random);
        *arrival = delay.map_or(UNSENT, |delay| local_arrival + delay);
        end.window.in_flight += bytes;
        let mut wait = self.uplinks.delay(now, from, to) + self.uplinks.delay(now, to, from);
        if delay.is_some() {
            // One acknowledgement covers two segments. The next one makes up for its loss.
            self.uplinks.cross(now, (to, from), HEADERS / 2, &mut self.random);
        } else if end.window.unsent.is_empty() || end.window.timeouts > 1 {
            // No later segment reveals this loss.
            wait = ((wait + FIRST_RETRY) << end.window.timeouts.min(10)).min(LONGEST_RETRY);
        }
        let feedback = Feedback { number, bytes, sent_at: now, is_lost: delay.is_none() };
        self.schedule(local_arrival + wait, from, Arrival::Feedback(id, feedback));
        Some(())
    }
}
