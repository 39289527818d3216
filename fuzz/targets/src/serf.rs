//! The target `serf`: everything that the state machine for Serf reads from agents and files.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Config, Instant, Local, Node};
use mingle_serf::{Heard, KeyAnswer, KeyRequest, Serf, Snapshot};
use mingle_wire::{
    Delegate, Envelope, Mark, Message, Scratch, StreamMessage, Versions, memberlist,
};

/// Passes the input twice to a node that has a Serf agent as a member, both as it is and unwrapped.
///
/// # Panics
///
/// Panics if the second copy causes an event, or if another node cannot read the node's state.
pub fn serf(data: &[u8]) {
    let mut inputs = vec![data.to_vec()];
    let _ = Envelope::default().open_packet(data, &mut Scratch::default(), |body| {
        inputs.extend(memberlist::messages(body).filter_map(|message| match message {
            Ok(Message::User(payload)) => Some(payload.to_vec()),
            Ok(Message::Ack(ack)) => Some(ack.payload.to_vec()),
            _ => None,
        }));
    });
    if let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(data) {
        inputs.push(view.user_state.to_vec());
    }
    let now = Instant::ORIGIN;
    let start = |name: &str, port, mark, others: &[_]| {
        let local = Local::new(name, SocketAddr::from(([127, 0, 0, 1], port)).into());
        let local = Local { versions: Versions::current(Delegate::SERF, mark), ..local };
        Node::among(Config::lan(), local, 0, now, others).expect("the settings are valid")
    };
    let node =
        start("node-b", 17947, Mark::Mingle, &[start("node-a", 17946, Mark::Plain, &[]).local()]);
    let (snapshot, mut events) = (Snapshot::parse(data), Vec::new());
    let mut serf = Serf::new(&node, snapshot.clocks, 0);
    for _ in 0..2 {
        for input in &inputs {
            serf.merge(input);
            serf.receive(now, &node, input);
            serf.measured("node-a", Duration::from_millis(1), input);
            let _ = (KeyAnswer::decode(input), KeyRequest::decode("_serf_use-key", input));
        }
        serf.release_events();
        events.push(
            std::iter::from_fn(|| serf.poll_heard())
                .filter(|it| matches!(it, Heard::Event(_)))
                .count(),
        );
    }
    assert_eq!(events[1], 0, "an event has run twice");
    if let Some(state) = serf.state(now, &node) {
        let mut other = Serf::new(&node, None, 0);
        other.merge(&state);
        other.advance(now, &node);
        assert!(
            other.times()[1] >= serf.times()[1] || other.counters().untimely > 0,
            "the state is not read"
        );
    }
}
