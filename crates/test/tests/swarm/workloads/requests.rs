//! A request runs at most once, on a member of its target, and never after `NotSent`. Its response
//! reaches the right caller in time.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use mingle::messaging::{Call, NotSent, Raw, Unclear};
use mingle::{CallError, Target};
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::{Script, Workload, large};
use crate::SECOND;
use crate::disruptions::Scene;
use crate::fleet::Fleet;
use crate::ledger::{Audience, LONGEST, Ledger, any_length, check_receipt, number_of, payload};
use crate::member::Member;
use crate::promises::{DEFAULT_LIMIT, Deadline, Promise};
use crate::site::Site;

#[derive(Default)]
pub(super) struct Requests {
    for_one: Ledger,
    for_all: Ledger,
    /// The requests for one member whose connections have ended on a healthy network, after that member
    /// had begun to leave. A relay that fails can end them earlier.
    disconnected: RefCell<Vec<u64>>,
    /// The time that each member takes for each open request; `MAX` if it never responds.
    work: RefCell<BTreeMap<u64, BTreeMap<String, Duration>>>,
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
                    this.respond_later(member, call);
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

    fn outlast<'a>(&'a self, scene: Scene<'a>) -> Script<'a> {
        Box::pin(await_failed_handler(scene))
    }

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(abandon_large_requests(site))
    }
}

/// Abandons a large request at ever later moments, and checks that the next request succeeds promptly.
async fn abandon_large_requests(site: &Site) {
    let slots = site.slots_of(&site.fleets[0]);
    let (caller, server) = (site.pick(&slots).unwrap(), site.pick(&slots).unwrap());
    let serve = async |member: &Member| {
        let mut calls = member.node.raw("bulk").requests();
        spawn_local(async move {
            while let Some(call) = calls.next().await {
                let number = number_of(&call.0);
                let _ = call.respond(&Raw(payload(number, 0).into()));
            }
        })
        .abort_handle()
    };
    let (serving, name) = (server.call(serve).await, server.run().name().to_owned());
    let call = async move |member: &Member| {
        let (fleet, requests) = (&member.fleet, member.node.raw("bulk"));
        let transfer = 2 * fleet.plan.topology.time_for(large::SIZE as u64);
        for patience in (0..).map(|step| SECOND / 1000 * 3_u32.pow(step)) {
            let request = requests.request(&*name, payload(2 * fleet.unique(), large::SIZE));
            let is_answered = match fleet.chance(50) {
                true => request.within(patience).await.is_ok(),
                false => timeout(patience, request).await.is_ok_and(|it| it.is_ok()),
            };
            if is_answered {
                return;
            }
            let (number, began) = (fleet.unique(), fleet.now());
            let limit = fleet.limit(Deadline::Call, began) + transfer;
            assert!(patience < limit, "a large request has failed after {patience:?}");
            let next = requests.request(&*name, payload(number, 0)).within(limit).await;
            assert_eq!(number_of(&next.expect("the next request has failed").0), number);
            fleet.check_time(Promise::AbandonedRequestBlocksNothing, fleet.now() - began, limit);
        }
    };
    caller.call(call).await;
    serving.abort();
}

/// Checks that a request with a long limit ends when its member is declared dead.
async fn await_failed_handler(scene: Scene<'_>) {
    let (site, name) = (scene.site, scene.victim.run().name().to_owned());
    let mut calls = scene.victim.call(async |member| member.node.raw("stuck").requests()).await;
    let request = scene.bystander.call(async move |member| {
        let (requests, hour) = (member.node.raw("stuck"), 3600 * SECOND);
        match member.fleet.chance(50) {
            true => requests.request(&*name, "work").within(hour).await,
            false => requests.request_all(&*name, "work").within(hour).next().await.unwrap().result,
        }
    });
    let (_waiting, has_ended) = oneshot::channel::<()>();
    let fail = async {
        let take = async move |_: &Member| {
            let call = calls.next().await;
            spawn_local(async move { (has_ended.await, call) });
        };
        scene.victim.call(take).await;
        scene.failure().await
    };
    let (result, failed) = tokio::join!(request, fail);
    assert!(result.as_ref().is_err_and(CallError::may_have_run), "a request has {result:?}");
    let limit = scene.time_to_verdict() + site.limit(Deadline::Call, failed);
    site.check_time(Promise::RequestEndsWithItsMember, site.now() - failed, limit);
}

/// Returns how often the request has run in the whole cluster.
fn record(ledger: &Ledger, member: &Member, call: &Call<Raw>) -> usize {
    let number = number_of(&call.0);
    let sent = ledger.arrive(member, number, Some(call.from()));
    let times = sent.arrivals.iter().filter(|run| run.name() == member.name()).count();
    assert_eq!(times, 1, "request {number} has run again after a restart");
    sent.arrivals.len()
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
    fn respond_later(&self, member: &Member, call: Call<Raw>) {
        let (fleet, number) = (&member.fleet, number_of(&call.0));
        let delay = match fleet.number(0..=99) {
            0..3 => Duration::MAX,
            3..30 => fleet.time(0..=4000),
            _ => fleet.time(0..=20),
        };
        if let Some(work) = self.work.borrow_mut().get_mut(&number) {
            work.insert(member.name().to_owned(), delay);
        }
        if delay == Duration::MAX {
            return;
        }
        let mut response = payload(number, any_length(fleet));
        response.extend(member.name().bytes().chain([u8::try_from(member.name().len()).unwrap()]));
        spawn_local(async move {
            sleep(delay).await;
            // The caller may have given up.
            let _ = call.respond(&Raw(response.into()));
        });
    }

    fn work_of(&self, number: u64, name: &str) -> Duration {
        self.work.borrow()[&number].get(name).copied().unwrap_or_default()
    }

    /// Returns `true` if the caller's limit or a handler explains an error, without any fault.
    fn is_own_fault(&self, number: u64, error: &CallError, spare: Duration) -> bool {
        let work = self.work_of(number, error.member().unwrap_or_default());
        match error {
            CallError::Unclear { why: Unclear::Unanswered, .. } => work >= spare,
            CallError::Unclear { why: Unclear::TimedOut, .. }
            | CallError::NotSent { why: NotSent::TimedOut, .. } => {
                spare.is_zero() || (spare..Duration::MAX).contains(&work)
            }
            _ => false,
        }
    }

    async fn request(&self, member: &Member) {
        let fleet = &member.fleet;
        let audience =
            if fleet.chance(50) { Audience::one_member(member) } else { Audience::draw(member) };
        if audience.live_names(member).is_empty() {
            return;
        }
        let (number, began) = (self.for_one.send(member, &audience), fleet.now());
        let limit = match fleet.number(0..=9) {
            0..3 => Some(fleet.spread_time(5, 2000)),
            3..6 => None,
            _ => Some(DEFAULT_LIMIT + fleet.network_time()),
        };
        let leaving = leaving_names(member, &audience.target());
        let request = member.node.raw("one");
        let request = request.request(audience.target(), payload(number, any_length(fleet)));
        let request = if let Some(limit) = limit { request.within(limit) } else { request };
        // Some callers drop their requests.
        let patience = if fleet.chance(5) { fleet.spread_time(1, 100) } else { 3600 * SECOND };
        self.work.borrow_mut().insert(number, BTreeMap::new());
        let Ok(result) = timeout(patience, request).await else {
            return drop(self.work.borrow_mut().remove(&number));
        };
        limit.inspect(|limit| member.check_time_limit(began, *limit));
        match result {
            Ok(response) => {
                let name = responder(&self.for_one, number, &response);
                // A call in a hurry takes the first member that responds.
                if limit.is_none_or(|limit| limit >= DEFAULT_LIMIT) {
                    check_choice(member, began, &audience, &leaving, &name);
                }
                member
                    .check_promptness(began, self.work_of(number, &name) + longest_transfer(fleet));
                member.count("request");
            }
            Err(error) => {
                self.for_one.fail(number, &error);
                if matches!(error, CallError::Unclear { why: Unclear::Disconnected, .. })
                    && fleet.witnesses(began).iter().any(|it| it.run.id == member.run.id)
                    && self.for_one.get(number).arrivals.iter().any(|run| run.is_leaving.get())
                {
                    self.disconnected.borrow_mut().push(number);
                }
                let network = SECOND + fleet.network_time() + longest_transfer(fleet);
                let spare = limit.map_or(DEFAULT_LIMIT, |limit| limit.saturating_sub(network));
                if !self.is_own_fault(number, &error, spare) {
                    member.tolerate_for_one("a request", began, &audience, &error);
                }
            }
        }
        self.work.borrow_mut().remove(&number);
    }

    async fn request_all(&self, member: &Member) {
        let (fleet, audience) = (&member.fleet, Audience::draw(member));
        let (number, began) = (self.for_all.send(member, &audience), fleet.now());
        let (expected, message) = (audience.live_names(member), payload(number, any_length(fleet)));
        let transfer = fleet.plan.topology.time_for((message.len() * expected.len()) as u64);
        let spare = fleet.time(1000..=9000);
        let limit = spare + SECOND + fleet.network_time() + 2 * transfer + longest_transfer(fleet);
        let request = member.node.raw("all");
        self.work.borrow_mut().insert(number, BTreeMap::new());
        let mut responses = request.request_all(audience.target(), message).within(limit);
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
                    if !self.is_own_fault(number, &error, spare) {
                        member.tolerate("a request to all", began, error.member(), &error);
                    }
                    missing.push(error);
                }
            }
        }
        self.work.borrow_mut().remove(&number);
        member.check_time_limit(began, limit);
        check_receipt(&expected, reached.iter().map(String::as_str), &missing);
        if !reached.is_empty() {
            member.count("request to all");
        }
    }
}

/// Returns the time that the longest request and its response occupy a link.
fn longest_transfer(fleet: &Fleet) -> Duration {
    fleet.plan.topology.time_for(2 * LONGEST as u64)
}

fn leaving_names(member: &Member, target: &Target) -> Vec<String> {
    let selected = member.node.select(target);
    selected.iter().filter(|it| it.is_leaving()).map(|it| it.name().to_owned()).collect()
}

/// Checks that a member which is known to be leaving gets a request only if no other can take it.
fn check_choice(
    caller: &Member,
    began: Duration,
    audience: &Audience,
    leaving: &[String],
    chosen: &str,
) {
    let others = caller.fleet.bystanders(began);
    let has_choice = others.iter().any(|other| audience.includes(&caller.run, &other.run));
    if has_choice && !leaving.is_empty() && !caller.may_fail(began, None) {
        assert!(!leaving.iter().any(|name| name == chosen), "{chosen} is leaving, and was chosen");
        caller.fleet.checked(Promise::LeavingMemberIsChosenLast);
    }
}
