//! A request runs at most once, on a member of its target, and never after `NotSent`. Its response
//! reaches the right caller in time.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use mingle::CallError;
use mingle::messaging::{Call, Raw, Unclear};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::Workload;
use crate::SECOND;
use crate::fleet::Fleet;
use crate::ledger::{Audience, Ledger, any_length, check_receipt, number_of, payload};
use crate::member::Member;

#[derive(Default)]
pub(super) struct Requests {
    for_one: Ledger,
    for_all: Ledger,
    /// The requests for one member whose connections have ended on a healthy network.
    disconnected: RefCell<Vec<u64>>,
}

impl Workload for Requests {
    fn successes(&self) -> &'static [&'static str] {
        &["request", "request to all"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        // Two subscriptions share the requests for one member.
        for name in ["one", "one", "all"] {
            let mut calls = member.node.raw(name).requests();
            member.spawn(&self, async move |this, member| {
                while let Some(call) = calls.next().await {
                    let ledger = if name == "one" { &this.for_one } else { &this.for_all };
                    let runs = record(ledger, member, &call);
                    assert!(name == "all" || runs == 1, "a request has run on {runs} members");
                    respond_later(member, call);
                }
            });
        }
        member.repeat(&self, 300, Self::request);
        member.repeat(&self, 2000, Self::request_all);
    }

    fn observe(&self, _fleet: &Fleet) {
        for &number in &*self.disconnected.borrow() {
            let is_lost =
                self.for_one.get(number).arrivals.iter().any(|run| run.has_shut_down.get());
            assert!(!is_lost, "a complete shutdown has cut off the response to {number}");
        }
    }
}

/// Returns how often the request has run in the whole cluster.
fn record(ledger: &Ledger, member: &Member, call: &Call<Raw>) -> usize {
    let number = number_of(&call.0);
    let sent = ledger.arrive(member, number, Some(call.from()));
    let times = sent.arrivals.iter().filter(|run| run.name() == member.name()).count();
    assert_eq!(times, 1, "request {number} has run again after a restart");
    sent.arrivals.len()
}

fn respond_later(member: &Member, call: Call<Raw>) {
    let (fleet, number) = (&member.fleet, number_of(&call.0));
    let is_disturbed = fleet.is_disturbed.get();
    if is_disturbed && fleet.chance(3) {
        return;
    }
    let delay = fleet.time(0..=if is_disturbed && fleet.chance(30) { 4000 } else { 20 });
    let mut response = payload(number, any_length(fleet));
    response.extend(member.name().bytes().chain([u8::try_from(member.name().len()).unwrap()]));
    spawn_local(async move {
        sleep(delay).await;
        // The caller may have given up.
        let _ = call.respond(&Raw(response.into()));
    });
}

/// Checks a response, and returns the name of the member that has sent it.
fn responder(ledger: &Ledger, number: u64, response: &Raw) -> String {
    let (length, rest) = response.0.split_last().unwrap();
    let (body, name) = rest.split_at(rest.len() - usize::from(*length));
    let name = String::from_utf8(name.to_vec()).unwrap();
    assert_eq!(number_of(body), number, "a request has the response to another");
    assert!(ledger.get(number).has_reached(&name), "{name} has responded without the request");
    name
}

impl Requests {
    async fn request(&self, member: &Member) {
        let fleet = &member.fleet;
        let audience =
            if fleet.chance(50) { Audience::one_member(member) } else { Audience::draw(member) };
        if audience.live_names(member).is_empty() {
            return;
        }
        let (number, began) = (self.for_one.send(member, &audience), fleet.now());
        let is_hasty = fleet.is_disturbed.get() && fleet.chance(30);
        let limit = if is_hasty {
            fleet.spread_time(5, 2000)
        } else {
            10 * SECOND + fleet.plan.topology.transit()
        };
        let request = member.node.raw("one");
        let request = request.request(audience.target(), payload(number, any_length(fleet)));
        // Some callers drop their requests.
        let patience = if fleet.chance(5) { fleet.spread_time(1, 100) } else { 3600 * SECOND };
        let Ok(result) = timeout(patience, request.within(limit)).await else { return };
        member.check_time_limit("a request", began, limit);
        match result {
            Ok(response) => {
                responder(&self.for_one, number, &response);
                member.count("request");
            }
            Err(error) => {
                self.for_one.fail(number, &error);
                if matches!(error, CallError::Unclear { why: Unclear::Disconnected, .. })
                    && fleet.witnesses(began).iter().any(|it| it.run.id == member.run.id)
                {
                    self.disconnected.borrow_mut().push(number);
                }
                member.tolerate("a request", &error);
            }
        }
    }

    async fn request_all(&self, member: &Member) {
        let (fleet, audience) = (&member.fleet, Audience::draw(member));
        let (number, began) = (self.for_all.send(member, &audience), fleet.now());
        let expected = audience.live_names(member);
        let limit = fleet.time(2000..=10_000) + fleet.plan.topology.transit();
        let request = member.node.raw("all");
        let mut responses = request
            .request_all(audience.target(), payload(number, any_length(fleet)))
            .within(limit);
        let (mut reached, mut missing) = (BTreeSet::new(), Vec::<CallError>::new());
        while let Some(response) = responses.next().await {
            match response.result {
                Ok(body) => {
                    let name = responder(&self.for_all, number, &body);
                    assert_eq!(name, *response.member, "a response has the wrong name");
                    assert!(reached.insert(name), "{} has responded twice", response.member);
                }
                Err(error) => {
                    self.for_all.fail_for_member(number, &error);
                    member.tolerate("a request to all", &error);
                    missing.push(error);
                }
            }
        }
        member.check_time_limit("a request to all", began, limit);
        check_receipt(&expected, reached.iter().map(String::as_str), &missing);
        if missing.is_empty() && !reached.is_empty() {
            member.count("request to all");
        }
    }
}
