//! Decides whether a suspicion may end after `silence_tolerance`: no observer could connect to the
//! member, all members know that rule, and few are silent. Otherwise a paused process or a short
//! outage of the network would count as a dead machine.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Change, Config, ExchangeId, Input, Member};
use mingle_wire::{Opinion, State};

use super::names::{NameId, Names};
use super::views::View;

/// What each node has seen of the machines of its suspects.
#[derive(Debug, Default)]
pub(super) struct Silences {
    /// The exchange that the node dials next.
    dialling: Option<ExchangeId>,
    /// The addresses of the open exchanges, by (dialler, exchange).
    dialled: BTreeMap<(u32, ExchangeId), SocketAddr>,
    /// The running suspicions, by (observer, member).
    suspects: BTreeMap<(u32, NameId), Suspect>,
}

#[derive(Debug)]
struct Suspect {
    address: SocketAddr,
    /// The number of connections to it that got no reaction.
    unanswered: u32,
    /// The other nodes that have reported the same.
    reports: BTreeSet<NameId>,
}

impl Silences {
    pub(super) fn stopped(&mut self, host: u32) {
        self.dialled.retain(|&(of, _), _| of != host);
        self.suspects.retain(|&(of, _), _| of != host);
    }

    /// Notes the exchange whose first message follows.
    pub(super) fn dials(&mut self, exchange: ExchangeId) {
        self.dialling = Some(exchange);
    }

    pub(super) fn sent_message(&mut self, host: u32, to: SocketAddr) {
        if let Some(exchange) = self.dialling.take() {
            self.dialled.insert((host, exchange), to);
        }
    }

    pub(super) fn before(&mut self, host: u32, input: &Input<'_>) {
        let (Input::ExchangeMessage { exchange, .. }
        | Input::ExchangeEnded { exchange, .. }
        | Input::ConnectionRefused { exchange }
        | Input::ConnectionUnanswered { exchange, .. }) = *input
        else {
            return;
        };
        let to = self.dialled.remove(&(host, exchange));
        if let Input::ConnectionUnanswered { .. } = input {
            let of_host = self.suspects.range_mut((host, NameId::at(0))..(host + 1, NameId::at(0)));
            let there = of_host.filter(|(_, suspect)| Some(suspect.address) == to);
            there.for_each(|(_, suspect)| suspect.unanswered += 1);
        }
    }

    pub(super) fn received(&mut self, names: &mut Names, host: u32, opinion: Opinion<'_>) {
        if let Opinion::NoConnection { node, from, .. } = opinion
            && let Some(suspect) = self.suspects.get_mut(&(host, names.id(node)))
        {
            suspect.reports.insert(names.id(from));
        }
    }

    /// Handles an event about a member. `view` is the view before it. Returns the shorter length
    /// that a suspicion may have had, if it ends with this event.
    pub(super) fn member_changed(
        &mut self,
        config: &Config,
        view: &View,
        key: (u32, NameId),
        (change, member): (Change, &Member),
    ) -> Option<Duration> {
        if member.state == State::Suspect {
            if matches!(change, Change::Suspected | Change::Renewed) {
                let address = member.address().socket_addr();
                let reports = BTreeSet::new();
                self.suspects.insert(key, Suspect { address, unanswered: 0, reports });
            }
            return None;
        }
        let suspect = self.suspects.remove(&key).filter(|suspect| suspect.unanswered >= 2)?;
        let count = |state| view.others().filter(|(_, other)| other.state == state).count();
        let (alive, silent) = (count(State::Alive), count(State::Suspect));
        let all_agree = suspect.reports.len() >= alive.min(2);
        let are_few = silent == 1 || silent * 10 <= 1 + alive + silent;
        let is_new = member.versions().dialect() >= Some(2);
        let tolerance = match (config.silence_tolerance, config.pause_tolerance) {
            (Some(tolerance), _) => Some(tolerance).filter(|it| !it.is_zero()),
            (None, Some(_)) => None,
            (None, None) => Some(config.probe_interval.mul_f64(2.5)),
        };
        tolerance.filter(|_| all_agree && are_few && is_new)
    }
}
