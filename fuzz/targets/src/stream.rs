use mingle_wire::memberlist::{decode_stream, parties};
use mingle_wire::{Envelope, Parties, Side, StreamDecoder, StreamError, StreamMessage};

use crate::bytes::Bytes;
use crate::envelopes;

/// Uses the input as a stream that arrives in chunks.
///
/// The first byte selects the settings, and the next ones the sizes of the chunks. The chunks must
/// give the same messages as the whole stream. Messages must survive being encoded and decoded
/// again, and being sealed and opened.
pub fn stream(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let settings = bytes.byte();
    let envelope = envelopes::choose(settings & 0x0f);
    let side = if settings & 0x10 == 0 { Side::Dialer } else { Side::Listener };
    let count = bytes.byte() & 7;
    let cuts = bytes.take(count.into());
    if settings & 0x20 == 0 {
        check_chunks(envelope, side, cuts, bytes.rest());
        check_encoding(bytes.rest());
    } else {
        check_sealing(envelope, side, cuts, bytes.rest());
    }
}

fn check_chunks(envelope: &Envelope, side: Side, cuts: &[u8], stream: &[u8]) -> Vec<Vec<u8>> {
    let whole = read(envelope, side, std::iter::once(stream));
    let chunks = read(envelope, side, chunks(cuts, stream));
    assert_eq!(whole.messages, chunks.messages, "chunks gave other messages than the whole stream");
    // If a stream has several errors, the chunks may decide which one is found first.
    assert_eq!(whole.result.is_ok(), chunks.result.is_ok(), "{whole:?}, but in chunks {chunks:?}");
    for message in &whole.messages {
        assert!(decode_stream(message).is_ok(), "a returned message does not decode");
    }
    whole.messages
}

#[derive(Debug)]
struct Read {
    messages: Vec<Vec<u8>>,
    result: Result<(), StreamError>,
}

fn read<'s>(envelope: &Envelope, side: Side, chunks: impl Iterator<Item = &'s [u8]>) -> Read {
    let mut decoder = StreamDecoder::new(side);
    let mut messages = Vec::new();
    for chunk in chunks {
        decoder.push(chunk);
        loop {
            match decoder.poll(envelope) {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break,
                Err(error) => return Read { messages, result: Err(error) },
            }
        }
    }
    Read { messages, result: decoder.finish() }
}

/// Splits a stream into chunks, repeating the given sizes. Without sizes, each chunk is one byte.
fn chunks<'s>(cuts: &'s [u8], stream: &'s [u8]) -> impl Iterator<Item = &'s [u8]> {
    let mut sizes = cuts.iter().map(|&cut| usize::from(cut) + 1).cycle();
    let mut rest = stream;
    std::iter::from_fn(move || {
        let size = sizes.next().unwrap_or(1).min(rest.len());
        let (chunk, remaining) = rest.split_at(size);
        rest = remaining;
        (!chunk.is_empty()).then_some(chunk)
    })
}

fn check_encoding(bytes: &[u8]) {
    let Ok(message) = decode_stream(bytes) else { return };
    let mut encoded = Vec::new();
    message.encode(&mut encoded);
    let again = decode_stream(&encoded).expect("an encoded message decodes");
    match (message, again) {
        (StreamMessage::PushPull(before), StreamMessage::PushPull(after)) => {
            assert_eq!((before.join, before.user_state), (after.join, after.user_state));
            assert_eq!(before.differences(), after.differences());
            let valid = before.records().filter(Result::is_ok);
            assert!(after.records().eq(valid), "encoding changed the valid records");
        }
        (before, after) => assert_eq!(before, after),
    }
    if let StreamMessage::Numbered { number, payload } = message {
        let names = parties(bytes).expect("the message was decoded before");
        for encode in [Parties::encode, Parties::encode_strict] {
            let mut encoded = Vec::new();
            encode(&names, number, payload, &mut encoded);
            assert_eq!((decode_stream(&encoded), parties(&encoded)), (Ok(message), Ok(names)));
        }
    }
}

/// Seals a valid message twice on one stream, and checks that both copies come out unchanged.
fn check_sealing(envelope: &Envelope, side: Side, cuts: &[u8], message: &[u8]) {
    if decode_stream(message).is_err() || envelope.skip_inbound_label_check {
        return;
    }
    let mut canonical = Vec::new();
    decode_stream(message).expect("the message was decoded before").encode(&mut canonical);
    let mut stream = Vec::new();
    envelope.seal_stream(&canonical, side, [7; 12], &mut stream);
    // Only the first message of a dialer has a label in front.
    envelope.seal_stream(&canonical, Side::Listener, [8; 12], &mut stream);
    let messages = check_chunks(envelope, side, cuts, &stream);
    assert_eq!(messages, [canonical.as_slice(), &canonical]);
}
