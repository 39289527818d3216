//! Exchange numbers are unique, nothing is sent on a closed exchange, and no exchange stays open
//! after its last message. Otherwise answers could reach the wrong exchange, and open ones would
//! pile up.

use std::collections::BTreeMap;

use mingle_proto::{ExchangeId, Input, Node};

use super::results::{Checker, Results};
use crate::observers::Turn;

/// The open exchanges of all nodes.
#[derive(Debug, Default)]
pub(super) struct Exchanges {
    open: BTreeMap<(u32, ExchangeId), Progress>,
    /// The exchanges that each node dialled.
    dialled: Vec<Dialled>,
    /// The exchange that a peer dialled in this step.
    theirs: Option<ExchangeId>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Dialled {
    /// The number of the latest exchange.
    last: Option<u64>,
    /// The number of open exchanges.
    open: usize,
}

/// The progress of an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The first message was sent, and the other side may answer.
    Asked,
    /// The other side has answered, and no message follows.
    Answered,
}

/// The maximum number of open exchanges that a node dialled. Beyond it, requests fail with
/// [`mingle_proto::RequestError::TooMany`].
const MAX_DIALS: usize = 1024;

impl Exchanges {
    pub(super) fn stopped(&mut self, host: u32) {
        self.open.retain(|&(of, _), _| of != host);
        if let Some(dialled) = self.dialled.get_mut(host as usize) {
            *dialled = Dialled::default();
        }
    }

    /// Updates the exchange that an input opens, answers or ends.
    pub(super) fn before(&mut self, host: u32, input: &Input<'_>) {
        self.theirs = None;
        match *input {
            Input::Exchange { exchange, .. } => {
                self.theirs = Some(exchange);
                self.open.insert((host, exchange), Progress::Asked);
            }
            Input::ExchangeMessage { exchange, .. } => {
                if let Some(progress) = self.open.get_mut(&(host, exchange)) {
                    *progress = Progress::Answered;
                }
            }
            Input::ExchangeEnded { exchange, .. }
            | Input::ConnectionRefused { exchange }
            | Input::ConnectionUnanswered { exchange, .. } => {
                self.end(host, exchange);
            }
            Input::Packet { .. }
            | Input::SendFailed { .. }
            | Input::Timeout
            | Input::Command(_) => {}
        }
    }

    fn end(&mut self, host: u32, exchange: ExchangeId) {
        if self.open.remove(&(host, exchange)).is_some()
            && let ExchangeId::Ours(_) = exchange
            && let Some(dialled) = self.dialled.get_mut(host as usize)
        {
            dialled.open = dialled.open.saturating_sub(1);
        }
    }

    pub(super) fn turn(
        &mut self,
        results: &mut Results,
        host: u32,
        exchange: ExchangeId,
        turn: Turn,
    ) {
        match turn {
            Turn::Dial => self.dial(results, host, exchange),
            Turn::Reply => {
                let theirs = matches!(exchange, ExchangeId::Theirs(_));
                let before = self.open.insert((host, exchange), Progress::Answered);
                let in_turn = theirs && before == Some(Progress::Asked);
                results.check(Checker::Exchanges, in_turn, || {
                    format!("the node answered {exchange:?}, whose state is {before:?}")
                });
            }
            Turn::Close => {
                let open = self.open.contains_key(&(host, exchange));
                results.check(Checker::Exchanges, open, || {
                    format!("the node closed {exchange:?}, which is not open")
                });
                self.end(host, exchange);
            }
        }
    }

    fn dial(&mut self, results: &mut Results, host: u32, exchange: ExchangeId) {
        let place = host as usize;
        if self.dialled.len() <= place {
            self.dialled.resize(place + 1, Dialled::default());
        }
        let dialled = &mut self.dialled[place];
        let number = match exchange {
            ExchangeId::Ours(number) => Some(number),
            ExchangeId::Theirs(_) => None,
        };
        let last = dialled.last;
        let new = number.is_some_and(|number| last.is_none_or(|last| number > last));
        results.check(Checker::Exchanges, new, || {
            format!("the node dialled {exchange:?} after {last:?}; expected a higher number")
        });
        dialled.last = number.max(last);
        dialled.open += 1;
        let open = dialled.open;
        results.check(Checker::Bounds, open <= MAX_DIALS, || {
            format!("the node has {open} dialled exchanges open; expected at most {MAX_DIALS}")
        });
        self.open.insert((host, exchange), Progress::Asked);
    }

    /// Checks that an exchange dialled by a peer is closed after the step, and that the node counts
    /// its own open exchanges correctly.
    pub(super) fn handled(&mut self, results: &mut Results, host: u32, node: &Node) {
        if let Some(theirs) = self.theirs.take() {
            let open = self.open.contains_key(&(host, theirs));
            results.check(Checker::Exchanges, !open, || {
                format!("the node left {theirs:?} open; expected it to close after the reply")
            });
        }
        let open = self.dialled.get(host as usize).map_or(0, |dialled| dialled.open);
        let counted = node.open_exchanges();
        results.check(Checker::Exchanges, counted == open, || {
            format!("the node counts {counted} open exchanges that it dialled; expected {open}")
        });
    }
}
