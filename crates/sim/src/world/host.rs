use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Activity, Instant, Node, RequestId};
use mingle_wire::Incarnation;

use super::clock::Clock;
use super::guest::Guest;
use super::mail::Mail;

/// A machine, with a process that runs a node or used to run one.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    /// `true` if the process behaves like Go memberlist.
    pub(super) is_memberlist: bool,
    /// The process, if it runs mingle.
    pub(crate) node: Option<Node>,
    /// The process, if it runs another implementation. It is down if both fields are empty.
    pub(crate) guest: Option<Box<dyn Guest>>,
    /// Number of times that the process was started.
    pub(crate) life: u32,
    pub(crate) clock: Clock,
    /// Number of seconds by which the wall clock is ahead of simulated time.
    pub(crate) wall_ahead: i64,
    /// `true` if the machine refuses streams while the process is down. A machine that has crashed
    /// stays silent.
    pub(crate) refuses: bool,
    pub(crate) condition: Condition,
    pub(crate) meta: Vec<u8>,
    /// The incarnation that the process has saved.
    pub(crate) saved: Incarnation,
    /// The nodes to join, one after the other until one answers.
    pub(super) seeds: Vec<u32>,
    /// Index of the next seed.
    pub(super) turn: usize,
    /// The pending join.
    pub(super) joining: Option<RequestId>,
    pub(super) joined: bool,
    /// Packets and messages that have arrived but are not processed yet.
    pub(super) inbox: VecDeque<Mail>,
    pub(super) inbox_bytes: usize,
    /// The time until which the process is busy with the last packet.
    pub(super) busy_until: Instant,
    /// The earliest scheduled wake-up.
    pub(super) wake: Option<Instant>,
    /// Outputs that the process cannot send yet.
    pub(super) outbox: VecDeque<super::Sending>,
    /// Activities that are stuck while the process is stalled.
    pub(super) stuck: Vec<Activity>,
    pub(super) next_theirs: u64,
    pub(super) next_request: u64,
}

/// The impairments of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    /// `true` if the process is suspended. Its sockets still receive.
    pub(crate) frozen: bool,
    /// `true` if the process can neither send nor receive, while its timers run.
    pub(crate) blocked: bool,
    /// `true` if each thread gets stuck as soon as it is about to send or has just received.
    /// Threads that wait for a suspicion to expire send nothing, and continue.
    pub(crate) stalled: bool,
    /// Delay of all timers.
    pub(crate) late: Duration,
    /// Processing time of each packet or stream message.
    pub(crate) cost: Duration,
}

impl Condition {
    /// Returns whether the process can neither send nor receive.
    pub(super) fn is_mute(self) -> bool {
        self.blocked || self.stalled
    }
}

/// The default size of a socket buffer on Linux, in bytes.
pub(super) const SOCKET_BUFFER: usize = 212_992;

impl Host {
    pub(super) fn new(name: String, address: SocketAddr) -> Self {
        Self {
            name,
            address,
            is_memberlist: false,
            node: None,
            guest: None,
            life: 0,
            clock: Clock::new(),
            wall_ahead: 0,
            refuses: true,
            condition: Condition::default(),
            meta: Vec::new(),
            saved: Incarnation::FIRST,
            seeds: Vec::new(),
            turn: 0,
            joining: None,
            joined: false,
            inbox: VecDeque::new(),
            inbox_bytes: 0,
            busy_until: Instant::ORIGIN,
            wake: None,
            outbox: VecDeque::new(),
            stuck: Vec::new(),
            next_theirs: 0,
            next_request: 0,
        }
    }

    /// Resets the state of the previous process, because a new one starts at `now`.
    pub(super) fn begin_life(&mut self, now: Instant) {
        self.life += 1;
        (self.turn, self.joining, self.joined) = (0, None, false);
        self.condition = Condition::default();
        self.stuck.clear();
        self.refuses = true;
        self.busy_until = now;
        self.wake = None;
    }

    /// Returns whether the process is running.
    pub(crate) fn is_up(&self) -> bool {
        self.node.is_some() || self.guest.is_some()
    }

    /// Returns the number of members that the process sees live, including itself, or 0 if it is
    /// down.
    pub(crate) fn live_count(&self) -> usize {
        match (&self.node, &self.guest) {
            (Some(node), _) => node.live_count(),
            (None, Some(guest)) => {
                guest.members().iter().filter(|(_, state)| state.is_live()).count() + 1
            }
            (None, None) => 0,
        }
    }

    /// Returns the simulated time of the next timer.
    pub(super) fn due(&self) -> Option<Instant> {
        let Some(node) = &self.node else { return self.guest_due() };
        let due = if self.condition.stalled {
            let free = Activity::ALL.iter().filter(|activity| !self.stuck.contains(activity));
            free.filter_map(|&activity| node.poll_timeout_of(activity)).min()
        } else {
            node.poll_timeout()
        };
        due.map(|due| self.clock.when(due + self.condition.late))
    }

    /// Returns whether the process handles packets and messages as soon as they arrive.
    pub(super) fn accepts_at_once(&self, now: Instant) -> bool {
        !self.condition.frozen
            && !self.condition.is_mute()
            && self.condition.cost.is_zero()
            && self.busy_until <= now
    }
}
