//! The promises of catalogues, judged by the nodes' own beliefs and by what each agent really offers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use mingle_catalogue::{Doubt, Instance, Status};
use mingle_proto::{Instant, Node};
use mingle_wire::{Incarnation, State};

use super::agents::{Agent, Agents};
use crate::observers::tape::labelled;
use crate::swarm::{Trouble, trouble};

/// The promise of the manual. It is written again here, so that a wrong constant is noticed.
const BOUND: Duration = Duration::from_secs(300);
/// The time for which a node may fail open after a member has responded, with the time between looks.
const RECOVERY: Duration = Duration::from_secs(12);

#[derive(Default)]
pub(super) struct Checks {
    /// The time since which an instance has been usable on a host, although its member is dead there.
    outliving: BTreeMap<(u32, u32), Instant>,
    /// The last time at which no member responded to each host.
    isolated: BTreeMap<u32, Instant>,
    /// The incarnations of the failed members whose instances each process has dropped.
    dropped: BTreeSet<(u32, Instant, Arc<str>, Incarnation)>,
    /// The number of looks in which an agent was cut off.
    pub(super) cut_off: usize,
}

fn instances(agent: &Agent) -> impl Iterator<Item = &Instance> {
    agent.catalogue.services().flat_map(|(_, all)| all.iter())
}

fn running(agents: &Agents) -> impl Iterator<Item = (u32, &Agent)> {
    (0..).zip(&agents.all).filter_map(|(host, agent)| Some((host, agent.as_ref()?)))
}

impl Checks {
    /// Checks what holds at all times.
    pub(super) fn look(&mut self, agents: &Agents) -> Result<(), Trouble> {
        let (now, before) = (agents.world.now, std::mem::take(&mut self.outliving));
        for (host, agent) in running(agents) {
            let node = agents.world.host(host).node.as_ref().expect("it runs");
            let is_cut_off = agent.catalogue.cut_off(agents.now()).is_some();
            self.cut_off += usize::from(is_cut_off);
            self.check_returns(host, agent, node)?;
            if node.is_isolated() {
                self.isolated.insert(host, now);
            }
            let is_alone = self.isolated.get(&host).is_some_and(|&at| now.since(at) <= RECOVERY);
            if is_cut_off && !is_alone {
                return trouble(
                    "outliving",
                    format!("n{host} fails open, although members respond"),
                );
            }
            for Instance { member, .. } in
                instances(agent).filter(|it| it.status() < Status::Draining)
            {
                let state = node.member(member).map_or(State::Left, |member| member.state);
                if state.is_live() {
                    continue;
                }
                let pair = (host, labelled(member).expect("it is a host"));
                let lasted = now.since(
                    *self.outliving.entry(pair).or_insert(*before.get(&pair).unwrap_or(&now)),
                );
                if state == State::Left || !is_cut_off || lasted > BOUND {
                    let what = format!(
                        "n{host} has used an instance of {member} for {lasted:?}, which is {state}"
                    );
                    return trouble("outliving", what);
                }
            }
            let (changes, time) =
                (agent.catalogue.counters().announcements, now.since(agent.started));
            if changes > 3 + time.as_secs() + agent.withdrawals {
                return trouble(
                    "pace",
                    format!("n{host} has announced {changes} changes in {time:?}"),
                );
            }
        }
        Ok(())
    }

    /// Checks that an instance that was dropped returns only with a new incarnation of its member.
    fn check_returns(&mut self, host: u32, agent: &Agent, node: &Node) -> Result<(), Trouble> {
        for Instance { member, doubt, .. } in instances(agent) {
            let Some(known) = node.member(member) else { continue };
            let key = (host, agent.started, Arc::clone(member), known.incarnation);
            if *doubt == Some(Doubt::Dead) {
                self.dropped.insert(key);
            } else if self.dropped.contains(&key) {
                return trouble("returning", format!("n{host} uses an instance of {member} again"));
            }
        }
        Ok(())
    }

    /// Checks that each catalogue has exactly what the running agents offer, once all faults are over.
    pub(super) fn conclude(agents: &Agents) -> Result<(), Trouble> {
        let offered = running(agents).flat_map(|(host, agent)| {
            let here = agents.world.host(host);
            agent.own.iter().map(|(service, status)| {
                (here.name.clone(), here.address.ip(), service.id.clone(), service.port, *status)
            })
        });
        let offered = BTreeSet::from_iter(offered.filter(|it| it.4 != Status::Critical));
        for (host, agent) in running(agents) {
            let listed = instances(agent).filter(|it| it.status() != Status::Critical).map(|it| {
                (
                    it.member.to_string(),
                    it.address().ip(),
                    it.service.id.clone(),
                    it.service.port,
                    it.status(),
                )
            });
            if let Some(wrong) = BTreeSet::from_iter(listed).symmetric_difference(&offered).next() {
                let verb = if offered.contains(wrong) { "lacks" } else { "lists" };
                return trouble("agreement", format!("n{host} {verb} {wrong:?} after all faults"));
            }
            let node = agents.world.host(host).node.as_ref().expect("it runs");
            let states = agents.world.hosts.iter().filter_map(|it| node.member(&it.name));
            let members = BTreeSet::from_iter(instances(agent).map(|it| &it.member)).len()
                + states.filter(|member| member.state == State::Left).count();
            let counters = agent.catalogue.counters();
            if counters.missing > 0 || counters.definitions > members {
                return trouble(
                    "definitions",
                    format!(
                        "n{host} lists {members} members with services or a goodbye, and has {counters:?}"
                    ),
                );
            }
        }
        Ok(())
    }
}
