//! Probes ask peers about the times to live that a restart has made uncertain.

use std::net::SocketAddr;

use mingle_proto::Instant;
use mingle_reconcile::{Id, Replica};

use super::{LISTED, Machine, Output};
use crate::message::{Extension, Message};
use crate::pulls::Via;

/// The most bytes of a probe or a reply on a stream.
pub(super) const STREAM_ROOM: usize = 64 << 10;
/// The number of guesses to ask about with each periodic probe, even if that takes several packets.
const ROUND: usize = 32;

/// The progress of the questions, which go round and round through all guesses.
#[derive(Clone, Debug, Default)]
pub(super) struct Inquiry {
    last_answered: Option<Id>,
    /// The number of answers that the present round still needs.
    wanted: usize,
}

impl Inquiry {
    pub(super) fn begin(&mut self, replica: &Replica) {
        self.wanted = replica.guesses().min(ROUND);
    }
}

impl Machine {
    pub(super) fn send_probe(&mut self, to: SocketAddr) {
        let bytes = self.encode_probe(to, Via::Packet);
        self.outputs.push_back(Output::Packet { to, bytes });
    }

    pub(super) fn encode_probe(&mut self, to: SocketAddr, via: Via) -> Vec<u8> {
        let digest = self.replica.seen().digest(if via == Via::Stream { LISTED } else { 0 });
        let probe = self.message((to, 0), digest, self.new_probe());
        if self.replica.guesses() == 0 {
            return self.count_sent(probe.encode(0));
        }
        // An answer is several times as long as its question.
        let room = self.room_for_times(&probe, via);
        let room = room.min((room / 4).max(64));
        let question = self.replica.ask_times(self.inquiry.last_answered, room);
        self.encode_with_times(probe, &question)
    }

    pub(super) fn encode_reply(
        &mut self,
        reply: Message<'_>,
        via: Via,
        question: &[u8],
    ) -> Vec<u8> {
        if question.is_empty() {
            return self.count_sent(reply.encode(0));
        }
        let answer = self.replica.answer_times(question, self.room_for_times(&reply, via));
        self.counters.invalid += u64::from(answer.is_err());
        self.encode_with_times(reply, &answer.unwrap_or_default())
    }

    fn room_for_times(&self, message: &Message<'_>, via: Via) -> usize {
        let room = if via == Via::Packet { self.room } else { STREAM_ROOM };
        // The length in front of the times can grow by two bytes.
        room.saturating_sub(message.encode(0).len() + 2)
    }

    fn encode_with_times(&mut self, message: Message<'_>, times: &[u8]) -> Vec<u8> {
        let extension = message.extension.map(|extension| Extension { times, ..extension });
        self.count_sent(Message { extension, ..message }.encode(0))
    }

    pub(super) fn on_answer(&mut self, peer: SocketAddr, via: Via, asked: Instant, answer: &[u8]) {
        if answer.is_empty() {
            return;
        }
        let Ok(learned) = self.replica.learn_times(answer, asked) else {
            self.counters.invalid += 1;
            return;
        };
        self.inquiry.last_answered = learned.last;
        self.inquiry.wanted = self.inquiry.wanted.saturating_sub(learned.answered);
        // A peer that knew better about some items probably does about the others too.
        let continues = learned.corrected > 0 || self.inquiry.wanted > 0;
        if continues && via == Via::Packet && self.replica.guesses() > 0 {
            self.send_probe(peer);
        }
    }
}
