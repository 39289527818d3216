use mingle_wire::Opinion;
use mingle_wire::memberlist::{MAX_PART, MAX_PARTS, append_part, decode_message, messages};
use mingle_wire::native::Native;

/// Uses the input as the body of a packet.
///
/// Decoding must end. Every decoded message must survive being encoded and decoded again, both
/// alone and in a compound. The same applies to packets of the second dialect.
pub fn packet(body: &[u8]) {
    if let Ok(native) = Native::decode(body) {
        let mut encoded = Vec::new();
        native.encode(&mut encoded);
        assert_eq!(Native::decode(&encoded), Ok(native), "encoded as {encoded:02x?}");
    }
    if let Ok(opinion) = Opinion::decode(body) {
        let mut encoded = Vec::new();
        opinion.encode(&mut encoded);
        assert_eq!(Opinion::decode(&encoded), Ok(opinion), "encoded as {encoded:02x?}");
    }
    let mut encoded = Vec::new();
    let mut again = Vec::new();
    let mut count = 0;
    let mut iterator = messages(body);
    for message in &mut iterator {
        count += 1;
        let Ok(message) = message else { continue };
        encoded.clear();
        message.encode(&mut encoded);
        assert_eq!(decode_message(&encoded), Ok(message), "encoded as {encoded:02x?}");
        if encoded.len() <= MAX_PART {
            append_part(&mut again, &encoded);
        }
    }
    assert!(count <= MAX_PARTS, "{count} messages in {} bytes", body.len());
    assert_eq!(iterator.next(), None, "a finished iterator yields nothing more");
    if again.is_empty() {
        return;
    }
    let short = |message: &_| encoded_length(message) <= MAX_PART;
    let expected = messages(body).flatten().filter(short).map(Ok);
    assert!(
        messages(&again).eq(expected),
        "a compound of {count} messages, encoded as {again:02x?}"
    );
}

fn encoded_length(message: &mingle_wire::Message<'_>) -> usize {
    match message {
        mingle_wire::Message::User(payload) => payload.len() + 1,
        mingle_wire::Message::Ack(ack) => ack.payload.len() + 32,
        _ => 0,
    }
}
