use std::collections::VecDeque;

use mingle_messaging::{Answer, Event as SessionEvent, Incoming};
use mingle_proto::Instant;
use mingle_wire::messaging::{Outcome, Purpose};

use super::ledger::CallId;
use super::plan::Plan;
use super::requests::{Request, payload};
use super::sessions::name_index;
use super::streams::{End, StreamId};
use super::world::{Event, HostId, MessageWorld, NAMES};
use crate::base::rng::Rng;

/// The application that receives the messages of one name.
#[derive(Debug, Default)]
pub(super) struct Subscriber {
    waiting: VecDeque<Arrival>,
    /// The number of requests that it is working on.
    busy: usize,
    pub(super) is_stalled: bool,
}

/// A message that has arrived completely.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    stream: StreamId,
    id: u32,
    call: CallId,
    name: usize,
    purpose: Purpose,
    deadline: Instant,
}

impl Subscriber {
    /// Returns `None` if nobody subscribes.
    pub(super) fn draw(plan: &Plan, rng: &mut Rng) -> Option<Self> {
        (!rng.chance(plan.faults.absent)).then(Self::default)
    }
}

impl MessageWorld {
    pub(super) fn on_session_event(&mut self, stream: StreamId, event: SessionEvent) {
        let host = self.streams.host(End::listener(stream));
        let Some(session) = self.sessions.get_mut(&stream) else { return };
        match event {
            SessionEvent::Announced { id, name, purpose, .. } => {
                let is_known = self.hosts[host].subscribers[name_index(&name)].is_some();
                if purpose == Purpose::Request && !is_known {
                    session.stored.remove(id);
                    session.responder.answer(id, Answer::empty(Outcome::NoSubscriber));
                }
            }
            SessionEvent::Called(Incoming { id, name, purpose, deadline, payload, .. }) => {
                session.stored.queue(id);
                let (call, name) = (session.calls[&id], name_index(&name));
                let latest = session.latest[name].replace(call);
                self.check_arrival(call, &payload, latest);
                self.deliver(host, Arrival { stream, id, call, name, purpose, deadline });
            }
            SessionEvent::Cancelled { id } => session.stored.cancel(id),
        }
    }

    fn deliver(&mut self, host: HostId, arrival: Arrival) {
        let Some(subscriber) = &mut self.hosts[host].subscribers[arrival.name] else {
            let is_request = arrival.purpose == Purpose::Request;
            let outcome = if is_request { Outcome::NoSubscriber } else { Outcome::Done };
            return self.answer(&arrival, Answer::empty(outcome));
        };
        subscriber.waiting.push_back(arrival);
        self.work(host, arrival.name);
    }

    /// Lets a subscriber take as many messages as it can.
    pub(super) fn work(&mut self, host: HostId, name: usize) {
        while let Some(subscriber) = &mut self.hosts[host].subscribers[name] {
            if subscriber.is_stalled || subscriber.busy >= self.plan.slots {
                return;
            }
            let Some(arrival) = subscriber.waiting.pop_front() else { return };
            if arrival.deadline <= self.now {
                self.answer(&arrival, Answer::empty(Outcome::Expired));
                continue;
            }
            let Some(session) = self.sessions.get_mut(&arrival.stream) else { continue };
            session.stored.remove(arrival.id);
            let is_awaited = session.responder.taken(arrival.id);
            self.schedule_at(self.now, Event::Woken(End::listener(arrival.stream)));
            if !is_awaited {
                continue;
            }
            self.ledger.execute(arrival.call);
            self.narrate(|_| format!("n{host}: takes call {}", arrival.call));
            if arrival.purpose == Purpose::Message {
                self.answer(&arrival, Answer::empty(Outcome::Done));
                continue;
            }
            if let Some(subscriber) = &mut self.hosts[host].subscribers[name] {
                subscriber.busy += 1;
            }
            let work = self.requests[self.ledger.calls[arrival.call].request].work;
            self.schedule(work, Event::Worked(host, self.hosts[host].run, arrival));
        }
    }

    /// Answers a request, or sends another one first.
    pub(super) fn on_worked(&mut self, host: HostId, run: u32, arrival: Arrival) {
        if self.hosts[host].run != run {
            return;
        }
        let name = arrival.name + 1;
        // The last requests depend on nothing else, because they must succeed.
        let (chained, dropped) = (self.plan.load.chained, self.plan.faults.dropped);
        let [is_chained, is_dropped] =
            [chained, dropped].map(|share| !self.are_faults_over && self.rng.chance(share));
        if name == NAMES.len() || !is_chained || arrival.deadline <= self.now {
            return self.respond(host, &arrival, !is_dropped);
        }
        let request = Request {
            from: host,
            name,
            purpose: Purpose::Request,
            length: self.draw_length(),
            deadline: arrival.deadline,
            to: vec![self.draw_other(host)],
            parent: Some(arrival),
            work: self.draw_work(),
            must_succeed: self.plan.faults.are_none(),
        };
        self.request(request);
    }

    /// Ends the work on a request.
    pub(super) fn respond(&mut self, host: HostId, arrival: &Arrival, is_done: bool) {
        if let Some(subscriber) = &mut self.hosts[host].subscribers[arrival.name] {
            subscriber.busy -= 1;
        }
        let outcome = if is_done { Outcome::Done } else { Outcome::Unanswered };
        let length = if is_done { self.draw_length() } else { 0 };
        let payload = payload(arrival.call, length);
        self.ledger.calls[arrival.call].answer = length;
        self.answer(arrival, Answer { payload, ..Answer::empty(outcome) });
        self.work(host, arrival.name);
    }

    fn answer(&mut self, arrival: &Arrival, answer: Answer) {
        if let Some(session) = self.sessions.get_mut(&arrival.stream) {
            session.stored.remove(arrival.id);
            session.responder.answer(arrival.id, answer);
            self.schedule_at(self.now, Event::Woken(End::listener(arrival.stream)));
        }
    }
}
