use mingle_messaging::{Answer, Caller, Event, Outgoing, Responder};
use mingle_proto::Instant;
use mingle_wire::messaging::{
    Note, Opening, Outcome, Publication, Purpose, Received, Transfer, frames,
};

/// Uses the input as a record of a session, and as the heads of published messages.
///
/// Decoding must end, and everything that was decoded must survive being encoded and decoded again.
/// Both sides of a session must accept or refuse the frames without a panic. A listener's output
/// must be valid for a caller.
pub fn messages(record: &[u8]) {
    for frame in frames(record).flatten() {
        let mut encoded = Vec::new();
        frame.encode(&mut encoded);
        assert!(frames(&encoded).eq([Ok(frame)]), "encoded as {encoded:02x?}");
    }
    if let Ok(decoded @ (opening, salt, keying)) = Opening::decode_with(record) {
        assert_eq!(Opening::decode_with(&opening.encode_with(&salt, keying)), Ok(decoded));
    }
    if let Some((publication, message)) = Publication::of_broadcast(record) {
        let encoded = publication.to_broadcast(message);
        assert_eq!(Publication::of_broadcast(&encoded), Some((publication, message)));
    }
    if let Some(note) = Note::decode(record) {
        let mut encoded = Vec::new();
        note.encode(&mut encoded);
        assert_eq!(encoded, record);
    }
    if let Ok(transfer) = Transfer::decode(record) {
        let mut encoded = Vec::new();
        transfer.encode(&mut encoded);
        assert_eq!(Transfer::decode(&encoded[4..]), Ok(transfer));
    }
    if let Ok(received) = Received::decode(record) {
        let mut encoded = Vec::new();
        received.encode(&mut encoded);
        assert_eq!(Received::decode(&encoded[4..]), Ok(received));
    }
    listen(record);
    call(record);
}

/// Passes the frames to a listener that answers every second call.
fn listen(record: &[u8]) {
    let mut responder = Responder::default();
    for (n, frame) in frames(record).flatten().enumerate() {
        let Ok(event) = responder.handle(Instant::ORIGIN, frame) else { return };
        if let Some(Event::Called(incoming)) = event {
            responder.taken(incoming.id);
            if n % 2 == 0 {
                let payload = incoming.payload.into();
                let answer = Answer { payload, ..Answer::empty(Outcome::Done) };
                assert!(responder.answer(incoming.id, answer), "the call is open");
            }
        }
    }
    while responder.has_output() {
        let mut written = Vec::new();
        responder.write(&mut written);
        let mut caller = Caller::<()>::default();
        for frame in frames(&written) {
            let frame = frame.expect("a listener writes valid frames");
            assert_eq!(caller.handle(frame), Ok(None), "nobody called");
        }
    }
}

/// Passes the frames to a caller that has some open calls.
fn call(record: &[u8]) {
    let mut caller = Caller::default();
    for waiter in 0..4_u32 {
        let purpose = Purpose::Request;
        let payload = vec![7; 20_000 * waiter as usize].into();
        let message = Outgoing { name: "a".into(), purpose, codec: 0, plain: 0, payload };
        caller.call(message, Instant::from_millis(1), waiter);
    }
    caller.write(Instant::ORIGIN, &mut Vec::new());
    let mut ended = 0;
    for frame in frames(record).flatten() {
        let Ok(end) = caller.handle(frame) else { break };
        ended += usize::from(end.is_some());
        caller.write(Instant::ORIGIN, &mut Vec::new());
    }
    assert_eq!(ended + caller.close().len(), 4, "each call ends once");
}
