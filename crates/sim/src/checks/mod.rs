//! Checkers: invariants that must hold at every step of a simulated world, whatever faults occur.
//!
//! A step is one input that a node handles, with everything that the node sends and reports because
//! of it. `now` is the world's time, and `shown` the time on the node's own clock.
//!
//! [`Checker`] lists the checkers. In worlds of up to [`SMALL`] nodes all of them run, and each
//! node's view is reconstructed from its events alone. In larger worlds, only checkers run whose
//! cost per step does not grow with the world. In a crowd, only one node is real, so checkers that
//! need to see every claim are skipped. The tallies report what was skipped.

mod answers;
mod bounds;
mod broadcasts;
mod corrections;
mod deadlines;
mod departures;
mod differences;
mod evidence;
mod exchanges;
mod fingerprints;
mod formulas;
mod gossip;
mod health;
mod incarnations;
mod inquiries;
mod lags;
mod links;
mod names;
mod neighbours;
mod order;
mod packets;
mod pings;
mod probing;
mod progress;
mod refutations;
mod requests;
mod rests;
mod results;
mod resurrection;
mod shadows;
mod shown;
mod silences;
#[cfg(test)]
pub(crate) mod tests;
mod transmits;
mod verdicts;
mod view_claims;
mod views;

use std::net::SocketAddr;

use mingle_proto::{
    Change, Command, Config, Event, Evidence, ExchangeId, Input, Instant, Member, Node, RequestId,
};
use mingle_wire::SECOND_DIALECT;
use serde::Serialize;

pub use results::Tally;

use crate::network::Traffic;
use crate::observers::{Observer, Sent, Stop, Turn};
use crate::scenario::{Fault, Scenario};
use broadcasts::Broadcasts;
use differences::Differences;
use exchanges::Exchanges;
use incarnations::Incarnations;
use progress::Progress;
use requests::Requests;
use results::{Checker, Depth, Results};
use shadows::Shadows;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The name of the checker that reported it.
    pub checker: &'static str,
    /// The time at which it happened, in nanoseconds of the world's time.
    pub at: u64,
    /// The number of the node that broke the invariant.
    pub host: u32,
    /// A description of what happened and what was expected.
    pub what: String,
}

/// The largest world, in nodes, in which all checkers run. Each member of each reconstructed view
/// takes about 32 bytes, and checking a step takes about as long as the node takes to handle it.
const SMALL: u32 = 300;

/// The state of all checkers.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    results: Results,
    is_large: bool,
    /// The configuration of each node.
    configs: Vec<Config>,
    incarnations: Incarnations,
    progress: Progress,
    requests: Requests,
    exchanges: Exchanges,
    differences: Differences,
    shadows: Shadows,
    broadcasts: Broadcasts,
    /// `true` if the node is handling a timeout.
    is_woken: bool,
    packets: u64,
}

/// In large worlds, only one packet out of this many is decoded.
const DECODED_ONE_IN: u64 = 64;

impl Checks {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let nodes = u64::from(scenario.nodes);
        let peers = scenario.crowd.map_or(0, |crowd| u64::from(crowd.peers));
        let is_large = nodes * (nodes + peers) > u64::from(SMALL).pow(2);
        let shadows = Shadows::new(scenario.crowd.is_some());
        Self { is_large, shadows, ..Self::default() }
    }

    /// Returns the violations found so far.
    pub(crate) fn findings(&self) -> &[Finding] {
        self.results.findings()
    }

    pub(crate) fn has_findings(&self) -> bool {
        !self.results.findings().is_empty()
    }

    /// Returns how often each checker had something to check, and whether it was skipped.
    pub(crate) fn tallies(&self, traffic: &Traffic) -> Vec<Tally> {
        let tally = |&checker: &Checker| {
            let checked = match checker {
                Checker::Corruption => traffic.packets_corrupted + traffic.streams_corrupted,
                _ => self.results.checked(checker),
            };
            let skipped = match checker.depth() {
                Depth::Any => false,
                Depth::Small => self.is_large,
                Depth::Real => self.is_large || self.shadows.has_crowd(),
            };
            Tally { checker: checker.name(), checked, skipped }
        };
        Checker::ALL.iter().map(tally).collect()
    }

    fn member_changed(
        &mut self,
        (host, shown): (u32, Instant),
        change: Change,
        member: &Member,
        evidence: &Evidence,
    ) {
        let Some(config) = self.configs.get(host as usize) else { return };
        evidence::member_changed(&mut self.results, config, change, member, evidence);
        if !self.is_large {
            self.shadows.member_changed(
                &mut self.results,
                config,
                (host, shown),
                change,
                member,
                evidence,
            );
        }
    }
}

impl Observer for Checks {
    fn started(&mut self, now: Instant, host: u32, shown: Instant, node: &Node) {
        self.results.at(now, host);
        if self.configs.len() <= host as usize {
            self.configs.resize(host as usize + 1, node.config().clone());
        }
        self.configs[host as usize].clone_from(node.config());
        self.incarnations.started(host, node);
        self.progress.started(host, node);
        if !self.is_large {
            self.broadcasts.started(host, node);
            self.shadows.started(host, shown, node);
        }
    }

    fn stopped(&mut self, now: Instant, host: u32, _how: Stop) {
        self.results.at(now, host);
        self.requests.stopped(host);
        self.exchanges.stopped(host);
        self.shadows.stopped(host);
        self.broadcasts.stopped(host);
    }

    fn fault(&mut self, _now: Instant, fault: &Fault) {
        self.requests.fault(fault);
        if let Fault::Forge { .. } | Fault::Hostile { .. } = fault {
            self.shadows.expect_forgers();
        }
    }

    fn calm(&mut self, now: Instant) {
        self.requests.calm(now);
    }

    fn asked(&mut self, now: Instant, host: u32, request: RequestId, what: &Command<'_>) {
        self.results.at(now, host);
        self.requests.asked(&self.results, host, request, what);
    }

    fn before(&mut self, now: Instant, host: u32, input: &Input<'_>) {
        self.results.at(now, host);
        self.is_woken = matches!(input, Input::Timeout);
        self.exchanges.before(host, input);
        if !self.is_large {
            self.shadows.before(host, input);
            self.differences.before(input);
        }
    }

    fn sent(&mut self, now: Instant, packet: Sent<'_>) {
        self.results.at(now, packet.host);
        packets::sent(&mut self.results, &packet);
        self.packets += 1;
        if packet.body.first() == Some(&SECOND_DIALECT) {
            packets::read_native(&mut self.results, &packet);
            if !self.is_large {
                self.shadows.sent_native(&packet);
            }
        } else if !self.is_large {
            self.shadows.sent(&mut self.results, &packet);
        } else if self.packets.is_multiple_of(DECODED_ONE_IN) {
            packets::read(&mut self.results, &packet);
        }
    }

    fn sent_message(&mut self, now: Instant, host: u32, to: SocketAddr, body: &[u8]) {
        self.results.at(now, host);
        if !self.is_large {
            let message = packets::sent_message(&mut self.results, body);
            if let Some(message) = message {
                self.shadows.sent_message((host, to), &message, body);
            }
            self.differences.sent_message(body);
        }
    }

    fn exchange(&mut self, now: Instant, host: u32, exchange: ExchangeId, turn: Turn) {
        self.results.at(now, host);
        self.exchanges.turn(&mut self.results, host, exchange, turn);
        self.shadows.turn(exchange, turn);
        if turn == Turn::Dial {
            self.differences.dialled(exchange);
        }
    }

    fn event(&mut self, now: Instant, host: u32, shown: Instant, event: &Event) {
        self.results.at(now, host);
        match event {
            Event::Member { change, member, evidence } => {
                self.member_changed((host, shown), *change, member, evidence);
            }
            Event::Refuted { incarnation, evidence } => {
                evidence::refuted(&mut self.results, *incarnation, evidence);
            }
            Event::Completed { request, result } => {
                self.requests.completed(&mut self.results, host, *request);
                if !self.is_large {
                    self.broadcasts.completed(&mut self.results, host, *request, result);
                }
            }
            Event::Broadcast { origin, payload, .. } if !self.is_large => {
                self.broadcasts.received(&mut self.results, (host, shown), origin, payload);
            }
            _ => {}
        }
        if !self.is_large {
            self.shadows.event(&mut self.results, host, event);
        }
    }

    fn handled(&mut self, now: Instant, host: u32, shown: Instant, node: &Node) {
        self.results.at(now, host);
        self.incarnations.handled(&mut self.results, host, node);
        bounds::handled(&mut self.results, node);
        self.requests.handled(&mut self.results, host, node.config());
        self.progress.handled(&mut self.results, (host, self.is_woken), shown, node);
        if self.is_woken {
            self.progress.woken(&mut self.results, host, shown, node);
        }
        self.exchanges.handled(&mut self.results, host, node);
        if !self.is_large {
            self.shadows.handled(&mut self.results, host, shown, node);
            self.differences.handled(&mut self.results, shown, node);
        }
    }

    fn corruption_accepted(&mut self, now: Instant, host: u32, to: SocketAddr) {
        self.results.at(now, host);
        self.results.check(Checker::Corruption, false, || {
            format!("{to} accepted data from this node that was corrupted in transit")
        });
    }
}
