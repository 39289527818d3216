//! Judges the council. A voter that this agent can't reach may still vote, so only the voters' own
//! reports show that quorum is lost.

use mingle_council::{Problem, Status};

use super::limits::Distance;
use super::report::Reports;
use crate::agent::Agent;
use crate::agent::findings::{self, Kind};
use crate::api::findings::Finding;

/// The responses of the voters to this agent.
pub(super) struct Voters {
    all: Vec<(String, Response)>,
    has_leader: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Response {
    Votes,
    /// The voter reports a problem.
    Fails,
    /// None, but the voter is alive.
    Unreachable,
    Dead,
}

/// Asks the voters, because one that is alive may still not vote. Returns `None` if all is well.
pub(super) async fn ask(Agent { cluster, council, .. }: &Agent) -> Option<Voters> {
    let ask = async || {
        let (Status { voters, leader, .. }, _) = council.status_in_pages().await.ok()?;
        let all = voters.into_iter().map(|voter| {
            let is_live = cluster.member(&voter.name).is_some_and(|it| it.state.is_live());
            let response = match voter.problem {
                None => Response::Votes,
                Some(Problem::Unreachable(_)) if is_live => Response::Unreachable,
                Some(Problem::Unreachable(_)) => Response::Dead,
                Some(_) => Response::Fails,
            };
            (voter.name, response)
        });
        Some(Voters { all: all.collect(), has_leader: leader.is_some() })
    };
    ask().await?.weigh(cluster.name(), |_| None)?;
    // An election or a busy voter needs a moment.
    tokio::time::sleep(Distance::to(cluster, council.local().voters).election()).await;
    ask().await
}

impl Voters {
    pub(super) fn judge(&self, own: &str, reports: &Reports) -> Option<Finding> {
        self.weigh(own, |voter| {
            let findings = &reports.get(voter)?.report.findings;
            Some(!findings.iter().any(|it| Kind::CouncilWithoutMajority.is(it)))
        })
    }

    /// `follows` returns whether a voter has a leader by its own report, if it has sent one.
    fn weigh(&self, own: &str, follows: impl Fn(&str) -> Option<bool>) -> Option<Finding> {
        let names = |is_one: &dyn Fn(&str, Response) -> bool| {
            let some = self.all.iter().filter(|(name, response)| is_one(name, *response));
            Vec::from_iter(some.map(|(name, _)| name.clone()))
        };
        let is_majority = |some: &[String]| 2 * some.len() > self.all.len();
        let (voters, mut missing) = (names(&|_, _| true), names(&|_, it| it != Response::Votes));
        let unreachable = names(&|_, it| it == Response::Unreachable);
        if self.has_leader {
            // The leader has a quorum, which may include voters that only this agent misses.
            let needs_them = !is_majority(&names(&|_, it| it == Response::Votes));
            missing.retain(|name| {
                !needs_them && (!unreachable.contains(name) || follows(name) != Some(true))
            });
            return findings::of_voters(&voters, &missing, true);
        }
        let may_be_led = names(&|name, response| match response {
            Response::Votes | Response::Unreachable => follows(name) != Some(false),
            Response::Fails | Response::Dead => false,
        });
        let has_witness =
            !names(&|_, it| matches!(it, Response::Votes | Response::Fails)).is_empty();
        if has_witness && (unreachable.is_empty() || !is_majority(&may_be_led)) {
            return findings::of_voters(&voters, &missing, false);
        }
        if may_be_led.iter().any(|name| follows(name) == Some(true)) {
            return Some(without_leader(own));
        }
        Some(Kind::CouncilWithoutMajority.on(
            [own],
            "The agent cannot reach a quorum of voters, so its lock requests fail. The council may still work for other members.",
            "Check that the voters run, and check the network to them. Running \"mingle doctor\" on a voter may show more.",
        ))
    }
}

pub(super) fn without_leader(member: &str) -> Finding {
    Kind::VoterMissing.on(
        [member],
        "The council works for other members, but the agent cannot reach a quorum of voters.",
        "Run \"mingle council status\", and check the network to the voters.",
    )
}

#[cfg(test)]
mod tests {
    use super::Response::{Dead, Unreachable, Votes};
    use super::*;

    #[test]
    fn only_the_reports_of_voters_show_that_quorum_is_lost() {
        let (led, unled) = (Some(true), Some(false));
        let table = [
            ([(Unreachable, None), (Votes, led), (Votes, led)], false, "works for other members"),
            ([(Unreachable, None), (Unreachable, None), (Votes, led)], false, "works for other"),
            ([(Unreachable, None), (Unreachable, None), (Votes, unled)], false, "may still work"),
            ([(Unreachable, None), (Votes, None), (Votes, None)], false, "may still work"),
            ([(Dead, None); 3], false, "may still work"),
            ([(Unreachable, None), (Votes, unled), (Votes, unled)], false, "has lost quorum"),
            ([(Dead, None), (Dead, None), (Votes, None)], false, "has lost quorum"),
            ([(Unreachable, None), (Unreachable, None), (Votes, led)], true, ""),
            ([(Unreachable, None), (Votes, led), (Votes, led)], true, "One more failure"),
        ];
        for (row, (voters, has_leader, expected)) in table.into_iter().enumerate() {
            let all =
                voters.iter().enumerate().map(|(name, it)| (name.to_string(), it.0)).collect();
            let follows = |name: &str| voters[name.parse::<usize>().unwrap()].1;
            let cause = Voters { all, has_leader }.weigh("d", follows).unwrap_or_default().cause;
            assert!(
                cause.contains(expected) && cause.is_empty() == expected.is_empty(),
                "{row}: {cause}"
            );
        }
    }
}
