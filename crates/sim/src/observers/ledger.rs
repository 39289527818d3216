//! The only observer in experiments, which is much cheaper than the checkers.

use mingle_proto::{Change, Event, Instant};

use super::Observer;
use super::tape::labelled;

/// Records when each observer suspected a member or declared it dead.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) accusations: Vec<Verdict>,
    pub(crate) verdicts: Vec<Verdict>,
    /// The number of members that each observer saw join, fail or leave.
    pub(crate) changes: Vec<u64>,
    /// The host whose arrival is recorded.
    pub(crate) newcomer: Option<u32>,
    /// The times at which observers first saw the newcomer.
    pub(crate) arrivals: Vec<Instant>,
    /// The changes of members and the answers to probes, each with its host, if a layer above needs them.
    pub(crate) events: Option<Vec<(Instant, u32, Event)>>,
}

/// The subject became suspect or dead in the observer's view.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verdict {
    pub(crate) at: Instant,
    pub(crate) observer: u32,
    pub(crate) subject: u32,
}

impl Ledger {
    /// Records a change in the observer's view of the subject.
    pub(crate) fn note(&mut self, at: Instant, observer: u32, subject: u32, change: Change) {
        if matches!(change, Change::Joined | Change::Failed | Change::Left) {
            let observer = observer as usize;
            self.changes.resize(self.changes.len().max(observer + 1), 0);
            self.changes[observer] += 1;
        }
        let verdict = Verdict { at, observer, subject };
        match change {
            Change::Suspected => self.accusations.push(verdict),
            Change::Failed => self.verdicts.push(verdict),
            Change::Joined if self.newcomer == Some(subject) => self.arrivals.push(at),
            Change::Joined
            | Change::Recovered
            | Change::Updated
            | Change::Renewed
            | Change::Left
            | Change::Reaped => {}
        }
    }
}

impl Observer for Ledger {
    fn event(&mut self, now: Instant, host: u32, _: Instant, event: &Event) {
        if let (Some(events), Event::Member { .. } | Event::Pong { .. }) = (&mut self.events, event)
        {
            events.push((now, host, event.clone()));
        }
        let Event::Member { change, member, .. } = event else { return };
        if let Some(subject) = labelled(member.name()) {
            self.note(now, host, subject, *change);
        }
    }
}
