//! The exact bytes of typed messages, and what their encryption protects.

use mingle_wire::messaging::{
    Accepted, Audience, Body, Call, Frame, MAX_RECORD, Note, Opening, Outcome, Publication,
    Purpose, Received, RecordReader, RecordWriter, Transfer, frames,
};
use mingle_wire::{Envelope, Key, Keyring, Label, Side};

use crate::samples::hex;

const BODY: Body = Body { length: 3, plain: 0, codec: 1 };
const PUBLICATION: Publication<'static> = Publication {
    publisher: "a",
    run: 2,
    audience: Audience::Selected,
    number: 3,
    name: "news",
    body: BODY,
};

#[test]
fn the_encoding_of_frames_does_not_change() {
    let call = Call { name: "price", purpose: Purpose::Request, left: 1000, body: BODY };
    let table = [
        (
            Frame::Call { id: 7, call, part: b"abc" },
            "01 00000007 00000017 05 7072696365 00 000003e8 00000003 00000000 01 616263",
        ),
        (Frame::Part { id: 7, part: b"abc" }, "02 00000007 00000003 616263"),
        (Frame::Cancel { id: 7 }, "03 00000007 00000000"),
        (
            Frame::Answer { id: 7, outcome: Outcome::Undecodable, body: BODY, part: b"abc" },
            "04 00000007 0000000d 05 00000003 00000000 01 616263",
        ),
        (Frame::Credit { name: "price", cost: 258 }, "05 00000102 00000006 05 7072696365"),
        (Frame::Blocked { name: "price" }, "06 00000000 00000006 05 7072696365"),
    ];
    for (frame, encoded) in table {
        let mut written = Vec::new();
        frame.encode(&mut written);
        assert_eq!(written, hex(&encoded.replace(' ', "")), "{frame:?}");
        assert!(frames(&written).eq([Ok(frame)]));
        for length in 1..written.len() {
            assert!(frames(&written[..length]).all(|frame| frame.is_err()), "{frame:?} {length}");
        }
    }
}

#[test]
fn the_encoding_of_openings_and_publications_does_not_change() {
    let salt = [9; 16];
    let bytes = Opening::Bytes { name: "backup" };
    assert_eq!(bytes.encode(&salt), [&[9; 16][..], &[2, 6], b"backup"].concat());
    for opening in [Opening::Session, bytes, Opening::Transfer] {
        assert_eq!(Opening::decode(&opening.encode(&salt)), Ok((opening, salt)));
    }
    let numbers = [Accepted::OtherNode, Accepted::Yes, Accepted::NoSubscriber, Accepted::TooMany];
    assert_eq!(numbers.map(|accepted| accepted.number().0), [0, 1, 2, 3]);

    let broadcast = PUBLICATION.to_broadcast(b"abc");
    let expected = "d26d676d0100 01 61 0000000000000002 01 0000000000000003 04 6e657773 \
                    00000003 00000000 01 616263";
    assert_eq!(broadcast, hex(&expected.replace(' ', "")));
    assert_eq!(Publication::of_broadcast(&broadcast), Some((PUBLICATION, &b"abc"[..])));
    for length in 0..broadcast.len() {
        assert_eq!(Publication::of_broadcast(&broadcast[..length]), None, "{length}");
    }

    let (note, mut packet) = (Note::new("a", "news", 1, b"abc"), Vec::new());
    note.encode(&mut packet);
    assert_eq!(packet, hex(&"d206 01 61 04 6e657773 01 616263".replace(' ', "")));
    assert_eq!((Note::decode(&packet), Note::decode(&packet[..9])), (Some(note), None));

    let transfer = Transfer { publication: PUBLICATION, receivers: vec!["b", "c"] };
    let mut encoded = Vec::new();
    transfer.encode(&mut encoded);
    assert_eq!(Transfer::decode(&encoded[4..]), Ok(transfer));
    assert_eq!(encoded[..4], u32::try_from(encoded.len() - 4).unwrap().to_be_bytes());
    let mut encoded = Vec::new();
    Received { missing: vec!["b"] }.encode(&mut encoded);
    assert_eq!(encoded, [0, 0, 0, 2, 1, b'b']);
}

fn encrypted(label: &str) -> Envelope {
    let keyring = Keyring::new(vec![Key::from_bytes(&[5; 32]).expect("the length is valid")]);
    Envelope { keyring, label: Label::new(label).expect("it is short"), ..Envelope::default() }
}

/// Returns the records that a side writes, one for each content.
fn records(envelope: &Envelope, salts: [&[u8]; 2], contents: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut writer = RecordWriter::new(Side::Dialer, salts, envelope);
    let write = |content: &&[u8]| {
        let mut record = Vec::new();
        writer.write(envelope, [7; 12], &mut record, |out| out.extend_from_slice(content));
        record
    };
    contents.iter().map(write).collect()
}

/// Reads the content of a stream that arrives in pieces of this length.
fn read(
    envelope: &Envelope,
    side: Side,
    salts: [&[u8]; 2],
    stream: &[u8],
    piece: usize,
) -> Option<Vec<u8>> {
    let mut reader = RecordReader::new(side, salts, envelope);
    let mut content = Vec::new();
    for piece in stream.chunks(piece) {
        reader.push(piece);
        while reader.poll(envelope, &mut content).ok()? {}
    }
    reader.is_between_records().then_some(content)
}

#[test]
fn records_arrive_in_pieces_of_any_length() {
    let long = vec![3; MAX_RECORD];
    let contents = [&b"one"[..], b"", &long, b"two"];
    for envelope in [Envelope::default(), encrypted("x")] {
        let stream = records(&envelope, [b"d", b"l"], &contents).concat();
        for piece in [1, 2, 5, 1000, stream.len()] {
            let content = read(&envelope, Side::Dialer, [b"d", b"l"], &stream, piece);
            assert!(content == Some(contents.concat()), "{piece}");
        }
    }
}

#[test]
fn encrypted_records_cannot_be_replayed_reordered_or_reflected() {
    let envelope = encrypted("x");
    let salts: [&[u8]; 2] = [b"d", b"l"];
    let sent = records(&envelope, salts, &[b"one", b"two"]);
    let opens = |envelope: &Envelope, side, salts, records: &[&[u8]]| {
        read(envelope, side, salts, &records.concat(), 1000).is_some()
    };
    assert!(opens(&envelope, Side::Dialer, salts, &[&sent[0], &sent[1]]));
    assert!(!opens(&envelope, Side::Dialer, salts, &[&sent[1], &sent[0]]), "reordered");
    assert!(!opens(&envelope, Side::Dialer, salts, &[&sent[0], &sent[0]]), "repeated");
    assert!(!opens(&envelope, Side::Dialer, salts, &[&sent[1]]), "one is missing");
    assert!(!opens(&envelope, Side::Listener, salts, &[&sent[0]]), "sent back");
    assert!(!opens(&envelope, Side::Dialer, [b"d", b"m"], &[&sent[0]]), "from another stream");
    assert!(!opens(&encrypted("y"), Side::Dialer, salts, &[&sent[0]]), "from another cluster");
    assert!(!opens(&Envelope::default(), Side::Dialer, salts, &[&sent[0]]), "without the key");
    let plain = records(&Envelope::default(), salts, &[b"one"]);
    assert!(!opens(&envelope, Side::Dialer, salts, &[&plain[0]]), "not encrypted");
}
