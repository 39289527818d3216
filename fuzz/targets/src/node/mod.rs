mod inputs;
mod oracle;

use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{
    Command, Config, ExchangeEnd, ExchangeId, Input, Instant, Local, Node, Recipient, RequestId,
    Rules, SeedKind, SendFailure,
};

use crate::bytes::Bytes;
use oracle::{Oracle, Transcript};

/// Uses the input as the history of a node.
///
/// The first byte selects the rules and the packet size. After that each byte is a step, followed
/// by its choices. Steps are packets, exchanges, commands, failures, and time that passes. `Oracle`
/// checks the node after each step. Some histories run a second time with checkpoints in between,
/// and must give the same output.
pub fn node(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let settings = bytes.byte();
    if settings & TWICE == TWICE {
        let once = run(settings, bytes, Transcript::Hashed, Restarts::Never);
        let again = run(settings, bytes, Transcript::Hashed, Restarts::Often);
        assert_eq!(once, again, "checkpoints changed the output");
    } else {
        run(settings, bytes, Transcript::Dropped, Restarts::Never);
    }
}

/// Histories with both of these bits set run twice.
const TWICE: u8 = 0xc0;

/// Selects whether the node is regularly saved to a checkpoint and restored while it runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Restarts {
    Never,
    Often,
}

/// Runs one history and returns a hash of the output.
fn run(settings: u8, mut bytes: Bytes<'_>, transcript: Transcript, restarts: Restarts) -> u64 {
    let mut run = Run::new(settings, transcript);
    for count in 0..MAX_STEPS {
        let Some(step) = bytes.next() else { break };
        run.step(step, &mut bytes);
        if restarts == Restarts::Often && count % 8 == 7 {
            run.node = Node::restore(&run.node.checkpoint()).expect("the checkpoint is valid");
        }
    }
    run.oracle.transcript()
}

/// Limits the number of steps, so that every input runs fast.
const MAX_STEPS: usize = 200;

struct Run {
    node: Node,
    now: Instant,
    oracle: Oracle,
    body: Vec<u8>,
    requests: u64,
    theirs: u64,
}

impl Run {
    fn new(settings: u8, transcript: Transcript) -> Self {
        let config = config(settings);
        let local = Local::new(inputs::NAMES[0], inputs::address(0));
        let node = Node::new(config, local, settings.into(), Instant::ORIGIN)
            .expect("the configuration is valid");
        let room = [1024, 1400, 65_507][usize::from(settings >> 3 & 3) % 3];
        let oracle = Oracle::new(&node, room, transcript);
        Self { node, now: Instant::ORIGIN, oracle, body: Vec::new(), requests: 0, theirs: 0 }
    }

    fn step(&mut self, step: u8, bytes: &mut Bytes<'_>) {
        let detail = step >> 4;
        match step & 0x0f {
            0 | 1 => self.wake(),
            2 => {
                self.pass(detail);
                self.wake();
            }
            3 => self.pass(detail),
            4..=7 => self.claims(detail, bytes),
            8 => self.answer(detail, bytes),
            9 => {
                let from = inputs::source(detail);
                self.packet(from, bytes.slice());
            }
            10 => self.incoming_exchange(detail, bytes),
            11 => {
                let body = bytes.slice();
                self.exchange(detail, body);
            }
            12 => self.exchange_answered(detail, bytes),
            13 => self.exchange_ended(detail, bytes.byte()),
            14 => {
                let (to, kind) = (inputs::source(detail), failure(bytes.byte()));
                self.handle(Input::SendFailed { to, kind }, 1);
            }
            _ => self.command(detail, bytes),
        }
    }

    fn handle(&mut self, input: Input<'_>, items: usize) {
        self.node.handle(self.now, input);
        self.oracle.check(&mut self.node, items);
    }

    fn pass(&mut self, detail: u8) {
        self.now = self.now + Duration::from_millis(PAUSES[usize::from(detail)]);
    }

    /// Advances the time to the next deadline, unless that has passed, and wakes the node. After a
    /// few calls the node must have nothing left to do at that time.
    fn wake(&mut self) {
        let due = self.node.poll_timeout().expect("a node always has a deadline");
        self.now = self.now.max(due);
        for _ in 0..4 {
            self.handle(Input::Timeout, 0);
            if self.node.poll_timeout().is_some_and(|next| next > self.now) {
                return;
            }
        }
        panic!("the node still has a deadline in the past at {:?}", self.now);
    }

    fn packet(&mut self, from: SocketAddr, body: &[u8]) {
        let items = mingle_wire::memberlist::messages(body).count();
        self.handle(Input::Packet { from, received: self.now, body }, items);
    }

    fn claims(&mut self, detail: u8, bytes: &mut Bytes<'_>) {
        let mut body = std::mem::take(&mut self.body);
        inputs::claims(detail & 3, bytes, &mut body);
        self.packet(inputs::source(detail), &body);
        self.body = body;
    }

    fn answer(&mut self, detail: u8, bytes: &mut Bytes<'_>) {
        let mut body = std::mem::take(&mut self.body);
        let back = bytes.byte();
        let seq = self.oracle.last_ping().wrapping_sub(u32::from(back >> 5));
        inputs::answer(back & 7, seq, bytes, &mut body);
        self.packet(inputs::source(detail), &body);
        self.body = body;
    }

    fn exchange(&mut self, detail: u8, body: &[u8]) {
        self.theirs += 1;
        let (exchange, from) = (ExchangeId::Theirs(self.theirs), inputs::source(detail));
        self.handle(Input::Exchange { exchange, from, body }, items(body));
    }

    fn incoming_exchange(&mut self, detail: u8, bytes: &mut Bytes<'_>) {
        let mut body = std::mem::take(&mut self.body);
        inputs::stream_message(bytes, self.oracle.last_ping(), &mut body);
        self.exchange(detail, &body);
        self.body = body;
    }

    fn exchange_answered(&mut self, detail: u8, bytes: &mut Bytes<'_>) {
        let exchange = self.dialled(detail);
        let mut body = std::mem::take(&mut self.body);
        inputs::stream_message(bytes, self.oracle.last_ping(), &mut body);
        self.handle(Input::ExchangeMessage { exchange, body: &body }, items(&body));
        self.body = body;
    }

    fn exchange_ended(&mut self, detail: u8, choice: u8) {
        let ends = [
            ExchangeEnd::Closed,
            ExchangeEnd::Unreachable,
            ExchangeEnd::TimedOut,
            ExchangeEnd::Broken,
            ExchangeEnd::NoRoom,
        ];
        let end = ends[usize::from(choice) % ends.len()];
        self.handle(Input::ExchangeEnded { exchange: self.dialled(detail), end }, 1);
    }

    /// Returns the id of an exchange that the node dialled recently or will dial next.
    fn dialled(&self, detail: u8) -> ExchangeId {
        ExchangeId::Ours(self.oracle.dials().wrapping_sub(u64::from(detail)))
    }

    fn command(&mut self, detail: u8, bytes: &mut Bytes<'_>) {
        let request = RequestId(self.requests);
        let choice = bytes.byte();
        let to = match choice & 0x80 {
            0 => Recipient::Member(inputs::NAMES[usize::from(detail)]),
            _ => Recipient::Address(inputs::source(detail)),
        };
        let address = inputs::source(detail);
        let command = match choice & 0x0f {
            0 if choice & 0x40 != 0 => Command::MarkLeaving { request },
            1 if choice & 0x40 != 0 => Command::AnnounceLeaving { request },
            2 if choice & 0x40 != 0 => {
                Command::Forget { request, name: inputs::NAMES[usize::from(detail)] }
            }
            0..=2 => Command::Join { request, to: inputs::source(detail) },
            3 if choice & 0x40 != 0 => Command::SpreadMeta,
            3 => Command::SetMeta { request, meta: inputs::meta(detail) },
            4 => Command::SetAckPayload(inputs::meta(detail)),
            5 => Command::Send { request, to, payload: bytes.slice() },
            6 => Command::SendStream { request, to, payload: bytes.slice() },
            7 => Command::Leave { request },
            8..=10 => Command::AddSeed { address, kind: SeedKind::Configured },
            11..=13 => Command::AddSeed { address, kind: SeedKind::Remembered },
            14 => Command::RemoveSeed { address },
            _ => Command::Broadcast { request, payload: bytes.slice() },
        };
        match command {
            Command::SetAckPayload(_) | Command::AddSeed { .. } | Command::RemoveSeed { .. } => {}
            _ => {
                self.requests += 1;
                self.oracle.requested(request);
            }
        }
        self.handle(Input::Command(command), 1);
    }
}

/// Milliseconds that can pass in one step, from none to a day.
const PAUSES: [u64; 16] = [
    0, 1, 10, 50, 100, 200, 500, 600, 1_000, 1_500, 5_000, 15_000, 31_000, 60_000, 3_600_000,
    86_400_000,
];

/// The table is small, so that the same members appear often. A setting limits the tombstones too.
fn config(settings: u8) -> Config {
    let rules = match settings & 3 {
        0 | 3 => Rules::MINGLE,
        1 => Rules::MEMBERLIST,
        _ => Rules { beliefs: Rules::MINGLE.beliefs, ..Rules::MEMBERLIST },
    };
    let few = settings & 4 != 0;
    Config {
        max_members: 8,
        max_tombstones: if few { 2 } else { u32::MAX },
        tombstone_time: Duration::from_secs(if few { 60 } else { 10 * 365 * 24 * 60 * 60 }),
        dead_node_reclaim_time: Duration::from_secs(u64::from(settings >> 5 & 1)),
        stream_pings: settings & 0x40 == 0,
        rules,
        ..Config::lan()
    }
}

const fn failure(byte: u8) -> SendFailure {
    match byte % 3 {
        0 => SendFailure::Unreachable,
        1 => SendFailure::NoRoom,
        _ => SendFailure::Other,
    }
}

/// Returns how many messages and records the body of an exchange contains.
fn items(body: &[u8]) -> usize {
    match mingle_wire::memberlist::decode_stream(body) {
        Ok(mingle_wire::StreamMessage::PushPull(view)) => 1 + view.records().count(),
        Ok(_) | Err(_) => 1,
    }
}
