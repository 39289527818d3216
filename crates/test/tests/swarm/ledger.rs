//! Records who has sent what to whom, and checks each arrival.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use fastrand::Rng;
use mingle::{CallError, Target};

use crate::fleet::{Fleet, Run};
use crate::member::Member;
use crate::promises::Promise;

/// Returns bytes that identify a number, and of which any corruption shows. Half of them compress.
pub(crate) fn payload(number: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![7; length.max(16)];
    if number.is_multiple_of(2) {
        Rng::with_seed(number).fill(&mut bytes);
    }
    let length = bytes.len() as u64;
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    bytes[8..16].copy_from_slice(&length.to_le_bytes());
    bytes
}

/// Returns the number of a payload, and checks that the payload is intact.
#[track_caller]
pub(crate) fn number_of(bytes: &[u8]) -> u64 {
    let number = u64::from_le_bytes(*bytes.first_chunk().expect("a payload is too short"));
    assert!(bytes == payload(number, bytes.len()), "the payload {number} is corrupt");
    number
}

pub(crate) const LONGEST: usize = 140_000;

/// Returns a length on either side of the limits for packets, compression and direct delivery.
pub(crate) fn any_length(fleet: &Fleet) -> usize {
    fleet.number(match fleet.number(0..=99) {
        0..60 => 16..=200,
        60..85 => 800..=1500,
        85..97 => 3000..=20_000,
        _ => 60_000..=LONGEST,
    })
}

/// A [`Target`] whose members the test can tell without the library.
#[derive(Clone, Debug)]
pub(crate) enum Audience {
    All,
    Others,
    Role(&'static str),
    Names(BTreeSet<String>),
    AllExcept(String),
}

impl Audience {
    pub(crate) fn draw(member: &Member) -> Self {
        match member.fleet.number(0..=9) {
            0..3 => Self::All,
            3..5 => Self::Others,
            5..7 => Self::Role(member.run.identity.role),
            7 => Self::AllExcept(any_name(member)),
            _ => Self::Names((0..member.fleet.number(1..=3)).map(|_| any_name(member)).collect()),
        }
    }

    pub(crate) fn one_member(member: &Member) -> Self {
        Self::Names([any_name(member)].into())
    }

    pub(crate) fn target(&self) -> Target {
        match self {
            Self::All => Target::all(),
            Self::Others => Target::others(),
            Self::Role(role) => Target::tag("role", role),
            Self::Names(names) => Target::members(names),
            Self::AllExcept(name) => Target::all().except([name]),
        }
    }

    pub(crate) fn includes(&self, sender: &Run, receiver: &Run) -> bool {
        match self {
            Self::All => true,
            Self::Others => sender.name() != receiver.name(),
            Self::Role(role) => receiver.identity.role == *role,
            Self::Names(names) => names.contains(receiver.name()),
            Self::AllExcept(name) => name != receiver.name(),
        }
    }

    /// Returns those that the sender takes for live members.
    pub(crate) fn live_names(&self, sender: &Member) -> BTreeSet<String> {
        let is_included = |name: &String| {
            sender.fleet.runs_of(name).last().is_some_and(|run| self.includes(&sender.run, run))
        };
        let members = sender.node.members();
        let live = members.iter().filter(|member| member.state.is_live());
        live.map(|member| member.name().to_owned()).filter(is_included).collect()
    }
}

/// Prefers members that have ended without the sender's knowledge, because others may have their addresses.
pub(crate) fn any_name(member: &Member) -> String {
    let (fleet, live) = (&member.fleet, member.node.select(&Target::all()));
    let names: Vec<_> = live.iter().map(|member| member.name().to_owned()).collect();
    let mut ended = names.clone();
    ended.retain(|name| fleet.runs_since(name, fleet.now()).is_empty());
    let name = fleet.pick(&ended).filter(|_| fleet.chance(30)).or_else(|| fleet.pick(&names));
    name.unwrap_or_else(|| member.name().to_owned())
}

/// The messages of one workload in one cluster.
#[derive(Default)]
pub(crate) struct Ledger(RefCell<BTreeMap<u64, Sent>>);

#[derive(Clone)]
pub(crate) struct Sent {
    pub(crate) from: Rc<Run>,

    pub(crate) audience: Audience,
    pub(crate) arrivals: Vec<Rc<Run>>,
    /// The members to which it was certainly not sent; `None` stands for all of them.
    not_sent: Vec<Option<String>>,
}

impl Ledger {
    /// Returns the number of a new message.
    pub(crate) fn send(&self, member: &Member, audience: &Audience) -> u64 {
        let (number, from) = (member.fleet.unique(), Rc::clone(&member.run));
        let (audience, arrivals, not_sent) = (audience.clone(), Vec::new(), Vec::new());
        self.0.borrow_mut().insert(number, Sent { from, audience, arrivals, not_sent });
        number
    }

    /// Checks that a message is meant for this member, and arrives for the first time in this run.
    #[track_caller]
    pub(crate) fn arrive(&self, member: &Member, number: u64, from: Option<&str>) -> Sent {
        let mut all = self.0.borrow_mut();
        let Some(sent) = all.get_mut(&number) else {
            panic!("{number} from {from:?} belongs to another cluster or topic");
        };
        let (name, sender) = (member.name(), sent.from.name());
        assert!(from.is_none_or(|from| from == sender), "{number} is from {sender}, not {from:?}");
        assert!(
            sent.audience.includes(&sent.from, &member.run),
            "{name} has received {number}, which {sender} sent to {:?}",
            sent.audience
        );
        assert!(
            !sent.arrivals.iter().any(|run| run.id == member.run.id),
            "{name} has received {number} twice"
        );
        sent.arrivals.push(Rc::clone(&member.run));
        sent.check_not_sent(number);
        sent.clone()
    }

    /// Records an error of the whole call. After `NotSent`, the message must never arrive anywhere.
    #[track_caller]
    pub(crate) fn fail(&self, number: u64, error: &CallError) {
        self.record_error(number, error, None);
    }

    /// Records an error that concerns one of several members.
    #[track_caller]
    pub(crate) fn fail_for_member(&self, number: u64, error: &CallError) {
        if let Some(name) = error.member() {
            self.record_error(number, error, Some(name.to_owned()));
        }
    }

    #[track_caller]
    fn record_error(&self, number: u64, error: &CallError, member: Option<String>) {
        if !error.may_have_run() {
            let mut all = self.0.borrow_mut();
            let sent = all.get_mut(&number).unwrap();
            sent.not_sent.push(member);
            sent.from.member().inspect(|it| it.fleet.checked(Promise::UnsentCallNeverRuns));
            sent.check_not_sent(number);
        }
    }

    pub(crate) fn get(&self, number: u64) -> Sent {
        self.0.borrow()[&number].clone()
    }

    pub(crate) fn all(&self) -> Ref<'_, BTreeMap<u64, Sent>> {
        self.0.borrow()
    }
}

impl Sent {
    pub(crate) fn has_reached(&self, name: &str) -> bool {
        self.arrivals.iter().any(|run| run.name() == name)
    }

    /// Returns how often it has arrived in this run, and in others with the same state directory.
    pub(crate) fn times_remembered_by(&self, run: &Run) -> usize {
        self.arrivals.iter().filter(|arrival| arrival.memory() == run.memory()).count()
    }

    #[track_caller]
    fn check_not_sent(&self, number: u64) {
        for run in &self.arrivals {
            let covers =
                |name: &Option<String>| name.as_ref().is_none_or(|name| name == run.name());
            assert!(
                !self.not_sent.iter().any(covers),
                "{} has received {number}, which was reported as not sent",
                run.name()
            );
        }
    }
}

/// Checks that a receipt has one entry for each member that was live when the call began.
#[track_caller]
pub(crate) fn check_receipt<'a>(
    expected: &BTreeSet<String>,
    reached: impl Iterator<Item = &'a str>,
    missing: &'a [CallError],
) {
    let mut listed = BTreeSet::new();
    for name in reached.chain(missing.iter().filter_map(CallError::member)) {
        assert!(listed.insert(name), "a receipt lists {name} twice");
    }
    for name in expected {
        assert!(listed.contains(&**name), "a receipt omits {name}, and lists {listed:?}");
    }
}
