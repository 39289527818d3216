//! Finds the leader. All calls of a node share one search, which only runs while one needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::host::runtime::{JoinSet, sleep_until};
use mingle::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::messages::Request;
use crate::node::{HELLO, Node};
use crate::roster::{Roster, names};

/// The pause between rounds of the search.
pub(crate) const ROUND: Duration = Duration::from_millis(40);

/// The time for which a missing majority is reported, unless a leader answers before.
const REMEMBERED: Duration = Duration::from_secs(60);

const COMPLAINT_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Locator {
    /// The last voter that claimed to lead.
    pub(super) leader: watch::Sender<Option<String>>,
    /// The time of the last answer of each voter that is able to vote.
    answered: Mutex<BTreeMap<String, Instant>>,
    /// The time at which a greeting of each voter last failed promptly.
    unable: Mutex<BTreeMap<String, Instant>>,
    /// The time of the last call, if that has found no majority.
    missed: Mutex<Option<Instant>>,
    wanted: Notify,
}

impl Locator {
    /// Requests a round of the search.
    pub(crate) fn search(&self) {
        self.wanted.notify_one();
    }

    /// Forgets a leader that has failed to answer.
    pub(super) fn forget(&self, name: &str) {
        self.leader.send_if_modified(|leader| leader.take_if(|it| it == name).is_some());
    }

    pub(crate) fn note_majority(&self, has_answered: bool) {
        *lock(&self.missed) = (!has_answered).then(Instant::now);
    }

    pub(crate) fn has_missed_majority(&self) -> bool {
        lock(&self.missed).is_some_and(|at| at.elapsed() < REMEMBERED)
    }

    /// Returns the voters that have not answered since this time.
    pub(super) fn silent_since(&self, roster: &Roster, since: Instant) -> Vec<String> {
        let (answered, mut silent) = (lock(&self.answered), names(&roster.voters));
        silent.retain(|name| answered.get(name).is_none_or(|&at| at < since));
        silent
    }

    /// Returns `true` if a voter has just failed in a way that distance does not explain.
    pub(super) fn is_unable(&self, voter: &str) -> bool {
        lock(&self.unable).get(voter).is_some_and(|at| at.elapsed() < HELLO)
    }

    pub(crate) async fn run(&self, node: &Arc<Node>) {
        let (mut greetings, mut asked, mut due) = (JoinSet::new(), BTreeMap::new(), Instant::now());
        let (mut complaints, mut next_complaint) = (JoinSet::new(), Instant::now());
        // The voters whose last greeting has failed.
        let mut failed = BTreeSet::<String>::new();
        loop {
            let wanted = async move {
                sleep_until(due).await;
                self.wanted.notified().await;
            };
            tokio::select! {
                () = wanted => {
                    due = Instant::now() + ROUND;
                    let voters = node.rosters.current().map(|it| it.voters).unwrap_or_default();
                    lock(&self.answered).retain(|name, _| voters.values().any(|it| it == name));
                    lock(&self.unable).retain(|name, _| voters.values().any(|it| it == name));
                    failed.retain(|name| voters.values().any(|it| it == name));
                    if complaints.is_empty() && due >= next_complaint {
                        complaints = self.complain(node, &names(&voters), &failed);
                        next_complaint = due + COMPLAINT_PAUSE * u32::from(!complaints.is_empty());
                    }
                    for (id, name) in voters {
                        asked.entry(name.clone()).or_insert_with(|| {
                            greetings.spawn(Arc::clone(node).hello(id, name));
                            Instant::now()
                        });
                    }
                }
                Some(_) = complaints.join_next() => {}
                Some(Ok((name, condition))) = greetings.join_next() => {
                    let is_prompt = asked.remove(&name).is_some_and(|at| at.elapsed() < HELLO);
                    if is_prompt && condition.is_err() {
                        lock(&self.unable).insert(name.clone(), Instant::now());
                    }
                    let Ok(condition) = condition else {
                        failed.insert(name);
                        continue;
                    };
                    failed.remove(&name);
                    lock(&self.answered).insert(name.clone(), Instant::now());
                    if condition.leads {
                        self.leader.send_if_modified(|leader| leader.replace(name) != *leader);
                    }
                }
            }
        }
    }

    /// Names the voters that this node can't reach, one of which may lead. The others would not notice a
    /// firewall that spares their open connections.
    fn complain(
        &self,
        node: &Arc<Node>,
        voters: &[String],
        failed: &BTreeSet<String>,
    ) -> JoinSet<()> {
        let lacks_leader = self.leader.borrow().is_none();
        let is_live = |name: &str| node.cluster.member(name).is_some_and(|it| it.state.is_live());
        let is_doubtful =
            |it: &&String| node.is_blocked(it) || (lacks_leader && failed.contains(*it));
        let (doubtful, others): (Vec<_>, Vec<_>) =
            voters.iter().filter(|it| is_live(it)).partition(is_doubtful);
        let mut requests = JoinSet::new();
        for to in others.into_iter().filter(|voter| !node.lacks(voter, 5)) {
            for &voter in &doubtful {
                let (node, to, request) =
                    (Arc::clone(node), to.clone(), Request::Doubt(voter.clone()));
                requests.spawn(async move { drop(node.request(&to, request, HELLO).await) });
            }
        }
        requests
    }
}
