use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mingle_proto::Instant;
use mingle_wire::messaging::{Body, Call, Frame, Outcome, Purpose};

use crate::credit::{MAX_MESSAGE, MAX_PART, Violation, WINDOW, cost, fits, has_room};

/// The listener's side of a session.
#[derive(Debug, Default)]
pub struct Responder {
    calls: BTreeMap<u32, Stage>,
    names: BTreeMap<Arc<str>, Credit>,
    /// Answers that are not sent completely, in turn.
    ready: VecDeque<u32>,
    /// Names for which the caller gets credit.
    owed: Vec<Arc<str>>,
    /// The cost of all messages that no subscriber has taken.
    held: u64,
}

/// The most that messages which no subscriber has taken may cost together. More are refused, so that
/// a peer cannot fill the memory with messages of many names.
const MAX_HELD: u64 = 2 * MAX_MESSAGE as u64;

/// Something that the listener's application must know.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// A long message begins. It can be refused now with [`Responder::answer`].
    Announced {
        /// The number of the call.
        id: u32,
        /// The name of the message.
        name: Arc<str>,
        /// The kind of the call, which says if the application answers.
        purpose: Purpose,
        /// The number of bytes that will arrive.
        length: usize,
    },
    /// A message has arrived.
    Called(Incoming),
    /// The caller no longer waits for the answer.
    Cancelled {
        /// The number of the call.
        id: u32,
    },
}

/// A message that has arrived completely.
#[derive(Debug, PartialEq, Eq)]
pub struct Incoming {
    /// The number of the call.
    pub id: u32,
    /// The name of the message.
    pub name: Arc<str>,
    /// The kind of the call, which says if the application answers.
    pub purpose: Purpose,
    /// The time at which the caller gives up.
    pub deadline: Instant,
    /// The length and encoding.
    pub body: Body,
    /// The bytes of the message.
    pub payload: Vec<u8>,
}

/// The answer to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The result.
    pub outcome: Outcome,
    /// The encoding that the application chose.
    pub codec: u8,
    /// The number of bytes after decompression; 0 if the payload is not compressed.
    pub plain: u32,
    /// The bytes of the answer.
    pub payload: Bytes,
}

impl Answer {
    /// Returns an answer without a payload.
    #[must_use]
    pub const fn empty(outcome: Outcome) -> Self {
        Self { outcome, codec: 0, plain: 0, payload: Bytes::new() }
    }
}

#[derive(Debug)]
enum Stage {
    /// Parts of the message are missing. The second field is the time that the caller had left.
    Arriving(Incoming, Duration),
    /// The application has the message. No subscriber has taken it yet. A cancelled message still
    /// takes memory, and costs credit, until a subscriber skips it.
    Queued { name: Arc<str>, cost: u32, is_cancelled: bool },
    /// A subscriber is working on it.
    Taken { name: Arc<str> },
    /// The answer is being sent. The second field is the number of bytes already written.
    Answering(Answer, Option<usize>),
}

/// The credit that a caller has for one name.
#[derive(Debug, Default)]
struct Credit {
    /// The cost of the messages for which the caller has not got its credit back.
    used: u32,
    /// The part of it that subscribers have taken.
    taken: u32,
    /// `true` if the caller waits for credit.
    is_blocked: bool,
    /// `true` if the name is in [`Responder::owed`].
    is_owed: bool,
}

impl Responder {
    /// Processes a frame of the caller.
    ///
    /// # Errors
    ///
    /// Fails if the caller broke the protocol.
    pub fn handle(&mut self, now: Instant, frame: Frame<'_>) -> Result<Option<Event>, Violation> {
        match frame {
            Frame::Call { id, call, part } => self.begin(now, id, call, part),
            Frame::Part { id, part } => {
                // The message may have been refused already.
                let Some(Stage::Arriving(incoming, left)) = self.calls.get_mut(&id) else {
                    return Ok(None);
                };
                // The caller may wait for as long as parts arrive. If it does not, it cancels the call.
                incoming.deadline = now + *left;
                incoming.payload.extend_from_slice(part);
                self.complete(id)
            }
            Frame::Cancel { id } => Ok(self.cancel(id)),
            Frame::Blocked { name } => {
                if let Some((name, credit)) = self.names.get_key_value(name) {
                    let (name, is_taken) = (Arc::clone(name), credit.taken > 0);
                    if let Some(credit) = self.names.get_mut(&name) {
                        credit.is_blocked = true;
                    }
                    if is_taken {
                        self.owe(&name);
                    }
                }
                Ok(None)
            }
            _ => Err(Violation::Unexpected),
        }
    }

    fn begin(
        &mut self,
        now: Instant,
        id: u32,
        call: Call<'_>,
        part: &[u8],
    ) -> Result<Option<Event>, Violation> {
        let Call { name, purpose, body, .. } = call;
        let length = body.length as usize;
        if length > MAX_MESSAGE {
            return Err(Violation::TooLong);
        }
        if self.calls.contains_key(&id) {
            return Err(Violation::Repeated);
        }
        let known = self.names.get_key_value(name).map(|(name, _)| Arc::clone(name));
        let name = known.unwrap_or_else(|| name.into());
        let credit = self.names.entry(Arc::clone(&name)).or_default();
        let cost = cost(length);
        if !fits(credit.used, cost) {
            return Err(Violation::OverWindow);
        }
        credit.used = credit.used.saturating_add(cost);
        let deadline = now + call.time_left();
        let is_whole = part.len() == length;
        let announced = Event::Announced { id, name: Arc::clone(&name), purpose, length };
        let payload = part.to_vec();
        let incoming = Incoming { id, name, purpose, deadline, body, payload };
        self.calls.insert(id, Stage::Arriving(incoming, call.time_left()));
        self.held += u64::from(cost);
        if self.held > MAX_HELD {
            self.answer(id, Answer::empty(Outcome::Busy));
            return Ok(None);
        }
        if is_whole { self.complete(id) } else { self.check(id).map(|()| Some(announced)) }
    }

    /// Ends a call for which nobody waits.
    fn cancel(&mut self, id: u32) -> Option<Event> {
        match self.calls.get_mut(&id)? {
            Stage::Queued { is_cancelled, .. } => {
                if std::mem::replace(is_cancelled, true) {
                    return None;
                }
            }
            Stage::Answering(..) => {
                self.calls.remove(&id);
                return None;
            }
            Stage::Arriving(..) | Stage::Taken { .. } => {
                let stage = self.calls.remove(&id)?;
                self.release(stage);
            }
        }
        Some(Event::Cancelled { id })
    }

    fn check(&self, id: u32) -> Result<(), Violation> {
        match self.calls.get(&id) {
            Some(Stage::Arriving(incoming, _))
                if incoming.payload.len() > incoming.body.length as usize =>
            {
                Err(Violation::TooLong)
            }
            _ => Ok(()),
        }
    }

    /// Hands a message over if it has arrived completely.
    fn complete(&mut self, id: u32) -> Result<Option<Event>, Violation> {
        self.check(id)?;
        let Some(stage) = self.calls.get_mut(&id) else { return Ok(None) };
        let Stage::Arriving(incoming, _) = stage else { return Ok(None) };
        if incoming.payload.len() < incoming.body.length as usize {
            return Ok(None);
        }
        let name = Arc::clone(&incoming.name);
        let cost = cost(incoming.payload.len());
        let queued = Stage::Queued { name, cost, is_cancelled: false };
        let Stage::Arriving(incoming, _) = std::mem::replace(stage, queued) else {
            return Ok(None);
        };
        Ok(Some(Event::Called(incoming)))
    }

    /// Notes that a subscriber has taken a message, so that the caller may send another one. Returns
    /// `false` if nobody waits for the answer any longer.
    pub fn taken(&mut self, id: u32) -> bool {
        if self.skip_cancelled(id) {
            return false;
        }
        let Some(Stage::Queued { name, cost, .. }) = self.calls.get(&id) else {
            return self.is_awaited(id);
        };
        let (name, cost) = (Arc::clone(name), *cost);
        self.calls.insert(id, Stage::Taken { name: Arc::clone(&name) });
        self.take_back(&name, cost);
        true
    }

    /// Answers a call. Returns `false` if the caller has given up, or has an answer.
    pub fn answer(&mut self, id: u32, answer: Answer) -> bool {
        if self.skip_cancelled(id) {
            return false;
        }
        let Some(stage) = self.calls.get_mut(&id) else { return false };
        if matches!(stage, Stage::Answering(..)) {
            return false;
        }
        let before = std::mem::replace(stage, Stage::Answering(answer, None));
        self.ready.push_back(id);
        self.release(before);
        true
    }

    /// Forgets a message if its caller gave up while it waited for a subscriber.
    fn skip_cancelled(&mut self, id: u32) -> bool {
        if !matches!(self.calls.get(&id), Some(Stage::Queued { is_cancelled: true, .. })) {
            return false;
        }
        if let Some(stage) = self.calls.remove(&id) {
            self.release(stage);
        }
        true
    }

    /// Gives the credit of a call back that no longer needs it.
    fn release(&mut self, stage: Stage) {
        match stage {
            Stage::Arriving(Incoming { name, body, .. }, _) => {
                self.take_back(&name, cost(body.length as usize));
                self.settle(&name);
            }
            Stage::Queued { name, cost, .. } => {
                self.take_back(&name, cost);
                self.settle(&name);
            }
            Stage::Taken { name } => self.settle(&name),
            Stage::Answering(..) => {}
        }
    }

    /// Sends the rest of a name's credit with an answer, so that both sides can forget the name.
    fn settle(&mut self, name: &Arc<str>) {
        if self.names.get(name).is_some_and(|credit| credit.used == credit.taken) {
            self.owe(name);
        }
    }

    /// Returns `true` if the caller waits for the answer to this call.
    #[must_use]
    pub fn is_awaited(&self, id: u32) -> bool {
        self.calls.get(&id).is_some_and(|stage| match stage {
            Stage::Arriving(..) | Stage::Taken { .. } => true,
            Stage::Queued { is_cancelled, .. } => !is_cancelled,
            Stage::Answering(..) => false,
        })
    }

    /// Returns `true` if there are calls without a complete answer.
    #[must_use]
    pub fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Returns the number of answers that are not sent completely.
    #[must_use]
    pub fn unsent_answers(&self) -> usize {
        self.ready.len()
    }

    /// Returns `true` if [`Responder::write`] has something to write.
    #[must_use]
    pub fn has_output(&self) -> bool {
        !self.ready.is_empty() || !self.owed.is_empty()
    }

    /// Appends frames to a record until it is full, or until nothing can be sent.
    pub fn write(&mut self, out: &mut Vec<u8>) {
        let start = out.len();
        while has_room(out.len() - start) {
            if let Some(name) = self.owed.pop() {
                self.write_credit(&name, out);
            } else if let Some(id) = self.ready.pop_front() {
                self.write_answer(id, out);
            } else {
                return;
            }
        }
    }

    fn write_credit(&mut self, name: &Arc<str>, out: &mut Vec<u8>) {
        let Some(credit) = self.names.get_mut(name) else { return };
        Frame::Credit { name, cost: credit.taken }.encode(out);
        credit.used = credit.used.saturating_sub(credit.taken);
        (credit.taken, credit.is_owed, credit.is_blocked) = (0, false, false);
        if credit.used == 0 {
            self.names.remove(name);
        }
    }

    /// Writes the next part of an answer.
    fn write_answer(&mut self, id: u32, out: &mut Vec<u8>) {
        let Some(Stage::Answering(answer, written)) = self.calls.get_mut(&id) else { return };
        let Answer { outcome, codec, plain, payload } = answer;
        let from = written.unwrap_or(0);
        let to = payload.len().min(from + MAX_PART);
        let part = payload.get(from..to).unwrap_or_default();
        if written.is_none() {
            let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
            let body = Body { length, plain: *plain, codec: *codec };
            Frame::Answer { id, outcome: *outcome, body, part }.encode(out);
        } else {
            Frame::Part { id, part }.encode(out);
        }
        if to == payload.len() {
            self.calls.remove(&id);
        } else {
            *written = Some(to);
            self.ready.push_back(id);
        }
    }

    /// Notes that a message no longer waits for subscribers. The caller gets its credit back when it
    /// waits for it, or when there is much of it. Otherwise each message would cost another packet.
    fn take_back(&mut self, name: &Arc<str>, cost: u32) {
        self.held = self.held.saturating_sub(u64::from(cost));
        let Some(credit) = self.names.get_mut(name) else { return };
        credit.taken = credit.taken.saturating_add(cost);
        if credit.is_blocked || credit.taken >= WINDOW / 4 {
            self.owe(name);
        }
    }

    fn owe(&mut self, name: &Arc<str>) {
        if let Some(credit) = self.names.get_mut(name).filter(|credit| !credit.is_owed) {
            credit.is_owed = true;
            self.owed.push(Arc::clone(name));
        }
    }
}
