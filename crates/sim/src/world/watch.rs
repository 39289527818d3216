//! Passes everything that happens in a world to its checkers and other observers.

use std::net::SocketAddr;

use mingle_proto::{Command, Event, ExchangeId, Input, Instant, Node, RequestId};

use crate::checks::Checks;
use crate::observers::ledger::Ledger;
use crate::observers::measure::Measures;
use crate::observers::story::Story;
use crate::observers::tape::Tape;
use crate::observers::{Observer, Sent, Stop, Turn};
use crate::scenario::{Fault, Scenario};

/// All observers of a run.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    pub(crate) checks: Checks,
    pub(crate) measures: Measures,
    pub(crate) tape: Option<Tape>,
    pub(crate) story: Option<Story>,
    /// The observer of an experiment, which replaces all others. The checkers do not support
    /// processes that are partly stuck.
    pub(crate) ledger: Option<Ledger>,
    /// A copy of everything that observers receive, for testing them.
    #[cfg(test)]
    pub(crate) history: Option<crate::checks::tests::History>,
}

impl Watch {
    /// Creates the observers for a scenario.
    pub(crate) fn new(scenario: &Scenario) -> Self {
        Self {
            checks: Checks::new(scenario),
            measures: Measures::new(scenario),
            tape: None,
            story: None,
            ledger: None,
            #[cfg(test)]
            history: crate::checks::tests::History::under_way(),
        }
    }

    /// Returns whether the run should end early, because a checker has found an error.
    pub(crate) fn wants_to_stop(&self) -> bool {
        self.checks.has_findings()
    }
}

macro_rules! forward_to_all {
    ($($method:ident($($name:ident: $type:ty),*);)+) => {
        impl Observer for Watch {
            $(fn $method(&mut self, $($name: $type),*) {
                if let Some(ledger) = &mut self.ledger {
                    return ledger.$method($($name),*);
                }
                self.checks.$method($($name),*);
                self.measures.$method($($name),*);
                if let Some(tape) = &mut self.tape {
                    tape.$method($($name),*);
                }
                if let Some(story) = &mut self.story {
                    story.$method($($name),*);
                }
                #[cfg(test)]
                if let Some(history) = &mut self.history {
                    history.$method($($name),*);
                }
            })+
        }
    };
}

forward_to_all! {
    started(now: Instant, host: u32, shown: Instant, node: &Node);
    stopped(now: Instant, host: u32, how: Stop);
    fault(now: Instant, fault: &Fault);
    calm(now: Instant);
    asked(now: Instant, host: u32, request: RequestId, what: &Command<'_>);
    before(now: Instant, host: u32, input: &Input<'_>);
    sent(now: Instant, packet: Sent<'_>);
    sent_message(now: Instant, host: u32, to: SocketAddr, body: &[u8]);
    lost(now: Instant, host: u32, to: SocketAddr);
    exchange(now: Instant, host: u32, exchange: ExchangeId, turn: Turn);
    event(now: Instant, host: u32, shown: Instant, event: &Event);
    handled(now: Instant, host: u32, shown: Instant, node: &Node);
    corruption_accepted(now: Instant, host: u32, to: SocketAddr);
}
