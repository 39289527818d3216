//! An event runs at most once, in the order of its sender, and on each member that has confirmed it.
//! A query has one response from each member.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use mingle::Item;
use mingle::serf::{Incoming, Listener, Response};
use mingle::shutdown::Unfinished;

use super::{Workload, ensure};

use crate::fleet::{Fleet, Run};
use crate::ledger::{Audience, Ledger, check_receipt, number_of, payload};
use crate::member::Member;
use crate::promises::{Deadline, Promise};

#[derive(Default)]
pub(super) struct Events {
    events: Ledger,
    queries: Ledger,
    /// The confirmations whose events have not run yet.
    pending: RefCell<Vec<Confirmation>>,
}

struct Confirmation {
    number: u64,
    began: Duration,
    at: Duration,
    /// The runs that may have sent it.
    candidates: Vec<Rc<Run>>,
}

/// The time after a confirmation within which a crash may lose the event.
const DELAY: Duration = Duration::from_secs(30);

impl Workload for Events {
    fn successes(&self) -> &'static [&'static str] {
        &["event", "query"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let incoming = member.serf().listen();
        member.spawn(&self, async |this, member| this.listen(member, incoming).await);
        member.repeat(&self, 600, Self::send);
        member.repeat(&self, 2500, Self::query);
    }

    fn observe(&self, fleet: &Fleet) {
        self.pending.borrow_mut().retain(|confirmation| self.is_open(fleet, confirmation));
    }

    fn settled(&self, _: &Fleet) -> Result<(), String> {
        let pending = self.pending.borrow();
        let open: Vec<_> =
            pending.iter().map(|it| (it.number, it.candidates[0].name(), it.at)).collect();
        ensure!(open.is_empty(), "these events were confirmed, and have not run: {open:?}");
        Ok(())
    }
}

impl Events {
    async fn listen(&self, member: &Member, mut incoming: Listener<Incoming>) {
        let mut last = BTreeMap::new();
        while let Some(item) = incoming.next().await {
            match item {
                Item::Item(Incoming::Event(event)) => {
                    let number = number_of(&event.payload);
                    let sent = self.events.arrive(member, number, event.from.as_deref());
                    let times = sent.times_remembered_by(&member.run);
                    assert_eq!(times, 1, "event {number} has run again after a restart");
                    let before = last.insert(event.from.clone(), number);
                    assert!(before < Some(number), "event {number} came after {before:?}");
                }
                Item::Item(Incoming::Query(query)) => {
                    self.queries.arrive(member, number_of(query.payload()), Some(query.from()));
                    // The caller may have given up.
                    let _ = query.answer([query.payload(), member.name().as_bytes()].concat());
                }
                Item::Item(Incoming::Late(event)) => {
                    let (name, number) = (member.name(), number_of(&event.payload));
                    member.fleet.world.note(&format!("{name} drops event {number} as late"));
                }
                Item::Gap { .. } if member.run.is_leaving.get() => {
                    // A second call returns the report of the first.
                    let report = member.node.shutdown(Duration::MAX).await;
                    assert!(
                        report.unfinished.contains(&Unfinished::Events),
                        "an event is lost, but {report}"
                    );
                }
                other => panic!("a fast listener has received {other:?}"),
            }
        }
    }

    async fn send(&self, member: &Member) {
        let fleet = &member.fleet;
        let audience = if fleet.chance(70) { Audience::All } else { Audience::draw(member) };
        let (number, began) = (self.events.send(member, &audience), fleet.now());
        let before = audience.live_names(member);
        let event = member.serf().event("deploy", payload(number, fleet.number(16..=2000)));
        let event = if let Audience::All = audience { event } else { event.to(audience.target()) };
        let receipt = match event.await {
            Ok(receipt) => receipt,
            Err(error) => return assert!(member.run.is_leaving.get(), "an event failed: {error}"),
        };
        // It may have waited for earlier events, so only members that were live throughout count.
        let expected = undisturbed(member, began, before);
        check_receipt(&expected, receipt.reached.iter().map(|name| &**name), &receipt.missing);
        for name in &receipt.reached {
            fleet.confirmer(name, began, &format!("event {number}"));
            let (at, candidates) = (fleet.now(), fleet.runs_since(name, began));

            self.pending.borrow_mut().push(Confirmation { number, began, at, candidates });
        }
        for error in &receipt.missing {
            member.tolerate("an event", began, error.member(), error);
        }
        if receipt.missing.is_empty() {
            // It may wait for two earlier events.
            member.check_promptness(began, 2 * fleet.network_time());
            member.count("event");
        }
    }

    /// Returns `true` while the event must still run. Only a process that ends soon after its
    /// confirmation may lose it.
    fn is_open(&self, fleet: &Fleet, confirmation: &Confirmation) -> bool {
        let Confirmation { number, began, at, candidates } = confirmation;
        let (sent, name) = (self.events.get(*number), candidates[0].name());
        if sent.has_reached(name) {
            fleet.checked(Promise::ConfirmedEventRuns);
            return false;
        }
        let Some(ended) = candidates.iter().filter_map(|run| run.ended.get()).min() else {
            let is_due =
                [name, sent.from.name()].iter().all(|it| !fleet.is_disturbed_since(it, *began));
            let limit = fleet.limit(Deadline::Replication, *began);
            assert!(!is_due || fleet.now() < *at + limit, "{name} has not run event {number}");
            return true;
        };
        let is_early = ended <= *at + DELAY;
        let may_have_stalled = candidates
            .iter()
            .any(|run| fleet.pauses.has(&run.id, *began) || fleet.bad_disks.has(&run.host, *began));
        assert!(
            is_early || may_have_stalled,
            "{name} confirmed event {number} at {at:?}, and had not run it by its end at {ended:?}"
        );
        false
    }

    async fn query(&self, member: &Member) {
        let audience = Audience::draw(member);
        let (number, expected) =
            (self.queries.send(member, &audience), audience.live_names(member));
        let (question, began) = (payload(number, 16), member.fleet.now());
        let Ok(mut responses) =
            member.serf().query("load", question.clone()).to(audience.target()).await
        else {
            return assert!(member.run.is_leaving.get(), "a query failed");
        };
        let (mut answered, mut missing) = (Vec::new(), Vec::new());
        while let Some(response) = responses.next().await {
            match response.result {
                Ok(Response::Answered { payload, .. }) => {
                    let right = [&question[..], response.member.as_bytes()].concat();
                    assert!(payload == right, "{} has a wrong response", response.member);
                    answered.push(response.member);
                }
                Ok(other) => {
                    member.tolerate("a query", began, Some(&response.member), &other);
                    answered.push(response.member);
                }
                Err(error) => {
                    self.queries.fail_for_member(number, &error);
                    member.tolerate("a query", began, Some(&response.member), &error);
                    missing.push(error);
                }
            }
        }
        member.check_promptness(began, Duration::ZERO);
        let expected = undisturbed(member, began, expected);
        check_receipt(&expected, answered.iter().map(|name| &**name), &missing);
        if missing.is_empty() && !answered.is_empty() {
            member.count("query");
        }
    }
}

fn undisturbed(caller: &Member, began: Duration, mut names: BTreeSet<String>) -> BTreeSet<String> {
    names.retain(|name| !caller.may_fail(began, Some(name)));
    names
}
