use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mingle_proto::Instant;
use mingle_wire::messaging::{Body, Call, Frame, Outcome, Purpose};

use crate::credit::{MAX_MESSAGE, MAX_PART, Violation, cost, fits, has_room};

/// The dialer's side of a session.
///
/// Messages with the same name are sent in order. Those with different names take turns, so that a
/// long message, or a name whose subscribers are slow, does not delay the others.
///
/// `W` identifies the waiter of a call. [`Caller::handle`] and the other methods return it at the end.
#[derive(Debug)]
pub struct Caller<W> {
    last_id: u32,
    calls: BTreeMap<u32, Open<W>>,
    deadlines: BTreeSet<(Instant, u32)>,
    names: BTreeMap<Arc<str>, Queue>,
    /// The names with messages that can be sent now, in turn.
    ready: VecDeque<Arc<str>>,
    /// Calls that the listener must be told to forget.
    cancelled: Vec<u32>,
    /// When the bytes of long calls last arrived. The times rise with the numbers of the calls.
    flowed: BTreeMap<u32, Instant>,
}

/// The most calls whose progress is remembered.
const MAX_FLOWED: usize = 256;

/// A message to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// The name that subscribers choose.
    pub name: Arc<str>,
    /// The kind of the call, which says if the application answers.
    pub purpose: Purpose,
    /// The encoding that the application chose.
    pub codec: u8,
    /// The number of bytes after decompression; 0 if the payload is not compressed.
    pub plain: u32,
    /// The bytes of the message.
    pub payload: Bytes,
}

/// The end of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The member answered.
    Answered {
        /// The result.
        outcome: Outcome,
        /// The length and encoding of the answer.
        body: Body,
        /// The bytes of the answer.
        payload: Vec<u8>,
    },
    /// The time is over. If `sent` is `false`, the message cannot have been executed.
    TimedOut {
        /// `true` if the whole message may have left this node.
        sent: bool,
    },
    /// The session has ended. If `sent` is `false`, the message cannot have been executed.
    Closed {
        /// `true` if the whole message may have left this node.
        sent: bool,
    },
}

#[derive(Debug)]
struct Open<W> {
    waiter: W,
    deadline: Instant,
    /// The time that the call gets after any progress; `None` if its deadline is final.
    stall: Option<Duration>,
    message: Outgoing,
    progress: Progress,
    /// The first parts of an answer that is not complete.
    answer: Option<(Outcome, Body, Vec<u8>)>,
}

/// The part of a message that is in records. They may have left this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Waiting,
    /// The first bytes of it.
    Begun(usize),
    Sent,
}

impl<W> Open<W> {
    /// Writes the next part of the message.
    fn write(&mut self, id: u32, now: Instant, out: &mut Vec<u8>) {
        let Outgoing { name, purpose, codec, plain, payload } = &self.message;
        let from = if let Progress::Begun(written) = self.progress { written } else { 0 };
        let to = payload.len().min(from + MAX_PART);
        let part = payload.get(from..to).unwrap_or_default();
        if self.progress == Progress::Waiting {
            let left = self.deadline.since(now).as_millis();
            let left = u32::try_from(left).unwrap_or(u32::MAX);
            let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
            let body = Body { length, plain: *plain, codec: *codec };
            let call = Call { name, purpose: *purpose, left, body };
            Frame::Call { id, call, part }.encode(out);
        } else {
            Frame::Part { id, part }.encode(out);
        }
        if to == payload.len() {
            self.progress = Progress::Sent;
            self.message.payload = Bytes::new();
        } else {
            self.progress = Progress::Begun(to);
        }
    }
}

/// The messages with one name.
#[derive(Debug, Default)]
struct Queue {
    /// Calls that are not sent completely. Those that ended early are skipped later.
    waiting: VecDeque<u32>,
    /// The cost of the messages that subscribers have not taken yet.
    used: u32,
    /// `true` if the name is in [`Caller::ready`].
    is_ready: bool,
}

impl<W> Default for Caller<W> {
    fn default() -> Self {
        Self {
            last_id: 0,
            calls: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            names: BTreeMap::new(),
            ready: VecDeque::new(),
            cancelled: Vec::new(),
            flowed: BTreeMap::new(),
        }
    }
}

impl<W> Caller<W> {
    /// Queues a message, and returns the number of the call.
    ///
    /// # Panics
    ///
    /// Panics if the message is longer than [`MAX_MESSAGE`].
    pub fn call(&mut self, message: Outgoing, deadline: Instant, waiter: W) -> u32 {
        assert!(message.payload.len() <= MAX_MESSAGE, "the message is too long");
        self.last_id = self.last_id.wrapping_add(1);
        while self.calls.contains_key(&self.last_id) {
            self.last_id = self.last_id.wrapping_add(1);
        }
        let (id, name) = (self.last_id, Arc::clone(&message.name));
        let queue = self.names.entry(Arc::clone(&name)).or_default();
        queue.waiting.push_back(id);
        // Behind others, it has to wait for them or for credit.
        if queue.waiting.len() == 1 {
            self.wake(&name);
        }
        self.deadlines.insert((deadline, id));
        let progress = Progress::Waiting;
        let open = Open { waiter, deadline, stall: None, message, progress, answer: None };
        self.calls.insert(id, open);
        id
    }

    /// Lets a call outlast its deadline until there has been no [progress](Self::note_progress) for `stall`.
    pub fn follow_progress(&mut self, id: u32, stall: Duration) {
        if let Some(open) = self.calls.get_mut(&id) {
            open.stall = Some(stall);
        }
    }

    /// Notes that a part of this call or of its answer has arrived. That also counts for later calls, which
    /// may be queued behind it. It does not count for earlier ones, or a busy session would have no timeouts.
    pub fn note_progress(&mut self, id: u32, now: Instant) {
        self.flowed.split_off(&id);
        self.flowed.insert(id, now);
        if self.flowed.len() > MAX_FLOWED {
            self.flowed.pop_first();
        }
    }

    /// Moves the first deadline if it is over although its call has made progress.
    fn postpone_first(&mut self, now: Instant) -> Option<()> {
        let &(_, id) = self.deadlines.first().filter(|(deadline, _)| *deadline <= now)?;
        let open = self.calls.get_mut(&id)?;
        let (_, &flowed) = self.flowed.range(..=id).next_back()?;
        open.deadline = Some(flowed + open.stall?).filter(|later| *later > now)?;
        self.deadlines.pop_first();
        self.deadlines.insert((open.deadline, id));
        Some(())
    }

    /// Forgets a call whose waiter is gone.
    pub fn abandon(&mut self, id: u32) {
        self.give_up(id);
    }

    /// Returns `true` if a call is open and not written completely. If it is abandoned now, the listener
    /// never executes it.
    #[must_use]
    pub fn is_unsent(&self, id: u32) -> bool {
        self.calls.get(&id).is_some_and(|open| open.progress != Progress::Sent)
    }

    /// Returns the number of calls without an answer.
    #[must_use]
    pub fn open_calls(&self) -> usize {
        self.calls.len()
    }

    /// Returns the time of the next deadline.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Ends the next call whose time is over.
    pub fn poll_expired(&mut self, now: Instant) -> Option<(W, End)> {
        while self.postpone_first(now).is_some() {}
        let &(deadline, id) = self.deadlines.first()?;
        if deadline > now {
            return None;
        }
        let Open { waiter, progress, .. } = self.give_up(id)?;
        Some((waiter, End::TimedOut { sent: progress == Progress::Sent }))
    }

    /// Ends all calls, because the session has ended.
    pub fn close(&mut self) -> Vec<(W, End)> {
        let calls = std::mem::take(self).calls.into_values();
        let end =
            |open: Open<W>| (open.waiter, End::Closed { sent: open.progress == Progress::Sent });
        calls.map(end).collect()
    }

    /// Appends frames to a record until it is full, or until nothing can be sent.
    pub fn write(&mut self, now: Instant, out: &mut Vec<u8>) {
        let start = out.len();
        while has_room(out.len() - start) {
            if let Some(id) = self.cancelled.pop() {
                Frame::Cancel { id }.encode(out);
            } else if let Some(name) = self.ready.pop_front() {
                self.write_next(&name, now, out);
            } else {
                return;
            }
        }
    }

    /// Writes the next part of the first message with this name.
    fn write_next(&mut self, name: &Arc<str>, now: Instant, out: &mut Vec<u8>) {
        let Some(queue) = self.names.get_mut(name) else { return };
        queue.is_ready = false;
        while let Some(&id) = queue.waiting.front() {
            let Some(open) = self.calls.get_mut(&id) else {
                queue.waiting.pop_front();
                continue;
            };
            if open.progress == Progress::Waiting {
                let cost = cost(open.message.payload.len());
                if !fits(queue.used, cost) {
                    return Frame::Blocked { name }.encode(out);
                }
                queue.used = queue.used.saturating_add(cost);
            }
            open.write(id, now, out);
            if open.progress == Progress::Sent {
                queue.waiting.pop_front();
            }
            break;
        }
        self.wake(name);
    }

    /// Gives a name its turn if it has messages. Forgets it if it has none, and needs no credit.
    fn wake(&mut self, name: &Arc<str>) {
        let Some(queue) = self.names.get_mut(name) else { return };
        if queue.waiting.is_empty() {
            if queue.used == 0 {
                self.names.remove(name);
            }
        } else if !queue.is_ready {
            queue.is_ready = true;
            self.ready.push_back(Arc::clone(name));
        }
    }

    /// Processes a frame of the listener. Returns the call that it ends.
    ///
    /// # Errors
    ///
    /// Fails if the listener broke the protocol.
    pub fn handle(&mut self, frame: Frame<'_>) -> Result<Option<(W, End)>, Violation> {
        match frame {
            Frame::Answer { id, outcome, body, part } => {
                if body.length as usize > MAX_MESSAGE {
                    return Err(Violation::TooLong);
                }
                // The call may have timed out.
                let Some(open) = self.calls.get_mut(&id) else { return Ok(None) };
                open.answer = Some((outcome, body, part.to_vec()));
                self.finish(id)
            }
            Frame::Part { id, part } => {
                let Some(open) = self.calls.get_mut(&id) else { return Ok(None) };
                let (_, _, payload) = open.answer.as_mut().ok_or(Violation::Unexpected)?;
                payload.extend_from_slice(part);
                self.finish(id)
            }
            Frame::Credit { name, cost } => {
                let name = self.names.get_key_value(name).map(|(name, _)| Arc::clone(name));
                if let Some(name) = name {
                    if let Some(queue) = self.names.get_mut(&name) {
                        queue.used = queue.used.saturating_sub(cost);
                    }
                    self.wake(&name);
                }
                Ok(None)
            }
            _ => Err(Violation::Unexpected),
        }
    }

    /// Ends a call if its answer is complete. The listener may refuse a message before it has all of
    /// it; the rest is not sent then.
    fn finish(&mut self, id: u32) -> Result<Option<(W, End)>, Violation> {
        let open = self.calls.get(&id).and_then(|open| open.answer.as_ref());
        let Some((_, body, payload)) = open else { return Ok(None) };
        if payload.len() > body.length as usize {
            return Err(Violation::TooLong);
        }
        if payload.len() < body.length as usize {
            return Ok(None);
        }
        let Some(Open { waiter, answer, .. }) = self.forget(id) else { return Ok(None) };
        let end = answer.map(|(outcome, body, payload)| End::Answered { outcome, body, payload });
        Ok(end.map(|end| (waiter, end)))
    }

    /// Forgets a call that has no answer, and tells the listener.
    fn give_up(&mut self, id: u32) -> Option<Open<W>> {
        let open = self.forget(id)?;
        if open.progress != Progress::Waiting {
            self.cancelled.push(id);
        }
        Some(open)
    }

    fn forget(&mut self, id: u32) -> Option<Open<W>> {
        let open = self.calls.remove(&id)?;
        self.deadlines.remove(&(open.deadline, id));
        // A shorter message behind it may fit now.
        if open.progress != Progress::Sent {
            self.wake(&open.message.name);
        }
        Some(open)
    }
}
