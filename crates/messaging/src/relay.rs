use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

/// Passes one message on to a part of its receivers.
///
/// The receivers are split into a few equal parts. The first member of each part gets the message,
/// and passes it on to the rest of its part. If it fails, the next one takes over. The member that
/// failed is tried again later, without a part.
///
/// Two members may be unable to reach each other. The publisher therefore makes attempts of its own
/// with the members that a relay could not reach.
#[derive(Debug)]
pub struct Relay {
    fanout: usize,
    is_publisher: bool,
    last_id: u32,
    /// Attempts that can begin now.
    waiting: VecDeque<Attempt>,
    running: BTreeMap<u32, Attempt>,
    missing: Vec<Arc<str>>,
}

/// An attempt to give the message to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// Identifies the attempt.
    pub id: u32,
    /// The member that receives the message.
    pub to: Arc<str>,
    /// The members that it passes the message on to.
    pub rest: Vec<Arc<str>>,
    /// The number of attempts with this member before.
    pub tries: u32,
}

/// The most attempts with one member.
const MAX_TRIES: u32 = 3;

impl Relay {
    /// The time in which a member must accept the stream of a transfer.
    pub const PATIENCE: Duration = Duration::from_secs(2);

    /// `fanout` is the number of members that get the message from this one.
    #[must_use]
    pub fn new(receivers: Vec<Arc<str>>, fanout: usize) -> Self {
        let mut relay = Self {
            fanout: fanout.max(1),
            is_publisher: false,
            last_id: 0,
            waiting: VecDeque::new(),
            running: BTreeMap::new(),
            missing: Vec::new(),
        };
        relay.distribute(receivers);
        relay
    }

    /// Makes this the relay of the publisher.
    #[must_use]
    pub const fn of_publisher(mut self) -> Self {
        self.is_publisher = true;
        self
    }

    fn distribute(&mut self, receivers: Vec<Arc<str>>) {
        let each = receivers.len().div_ceil(self.fanout);
        let mut receivers = receivers.into_iter();
        while let Some(to) = receivers.next() {
            let rest = receivers.by_ref().take(each - 1).collect();
            self.add(to, rest, 0);
        }
    }

    fn add(&mut self, to: Arc<str>, rest: Vec<Arc<str>>, tries: u32) {
        self.last_id += 1;
        self.waiting.push_back(Attempt { id: self.last_id, to, rest, tries });
    }

    /// Returns the next attempt to begin.
    pub fn poll_attempt(&mut self) -> Option<Attempt> {
        let attempt = self.waiting.pop_front()?;
        self.running.insert(attempt.id, attempt.clone());
        Some(attempt)
    }

    /// Notes that a member has the message, and has passed it on. `missing` are the members of its
    /// part that it could not reach.
    pub fn finished(&mut self, id: u32, missing: Vec<Arc<str>>) {
        let Some(attempt) = self.running.remove(&id) else { return };
        let missing: BTreeSet<Arc<str>> = missing.into_iter().collect();
        // A peer must not report others as missing.
        for name in attempt.rest.into_iter().filter(|name| missing.contains(name)) {
            if self.is_publisher {
                self.add(name, Vec::new(), 0);
            } else {
                self.missing.push(name);
            }
        }
    }

    /// Notes that an attempt failed. The next member takes over the part.
    pub fn failed(&mut self, id: u32) {
        let Some(Attempt { to, rest, tries, .. }) = self.running.remove(&id) else { return };
        self.distribute(rest);
        if tries + 1 < MAX_TRIES {
            self.add(to, Vec::new(), tries + 1);
        } else {
            self.missing.push(to);
        }
    }

    /// Notes that a member did not react within [`Relay::PATIENCE`]. Only the publisher tries it again,
    /// so that it learns soon that all others have the message.
    pub fn stalled(&mut self, id: u32) {
        if self.is_publisher { self.failed(id) } else { self.gone(id) }
    }

    /// Gives the part of a silent member to the next ones. Its own attempt continues, because the member
    /// may only be far away.
    pub fn bypass(&mut self, id: u32) {
        let Some(attempt) = self.running.get_mut(&id) else { return };
        let rest = std::mem::take(&mut attempt.rest);
        self.distribute(rest);
    }

    /// Notes that a member is gone, so that another attempt with it would fail too.
    pub fn gone(&mut self, id: u32) {
        let Some(Attempt { to, rest, .. }) = self.running.remove(&id) else { return };
        self.distribute(rest);
        self.missing.push(to);
    }

    /// Returns the members that do not have the message, when there is nothing left to do.
    #[must_use]
    pub fn result(&self) -> Option<&[Arc<str>]> {
        (self.waiting.is_empty() && self.running.is_empty()).then_some(&self.missing)
    }

    /// Returns the members that have not confirmed the message so far.
    pub fn unconfirmed(&self) -> impl Iterator<Item = &Arc<str>> {
        let attempts = self.waiting.iter().chain(self.running.values());
        attempts.flat_map(|attempt| once(&attempt.to).chain(&attempt.rest)).chain(&self.missing)
    }
}

/// The shortest message that counts as long.
const LONG: usize = 64 << 10;

/// Returns the number of members that get a message from the same member. A long message would wait
/// for the others on the way out.
#[must_use]
pub const fn fanout(length: usize) -> usize {
    if length < LONG { 8 } else { 2 }
}
