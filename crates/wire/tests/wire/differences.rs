//! Steps of an exchange of differences, and the short forms of messages.

use mingle_wire::differences::{BUCKETS, Differences, MAX_RANGES, Ranges, Step};
use mingle_wire::memberlist::{
    PushPullWriter, append_user_state, claimed, decode_message, decode_stream, messages,
    write_short_claims,
};
use mingle_wire::msgpack::Writer;
use mingle_wire::{
    Ack, Address, Alive, Dead, DecodeError, Incarnation, Ip, MAX_META, MAX_NAME, Message, Ping,
    SeqNo, Source, State, StreamMessage, Suspect, Versions,
};

/// Decodes this value of the field in the head of a push/pull.
fn decode(field: &[u8]) -> Result<Differences, DecodeError> {
    let mut body = vec![6];
    Writer::new(&mut body).map(1).str("Differences").bytes(field);
    let Ok(StreamMessage::PushPull(view)) = decode_stream(&body) else { panic!("no push/pull") };
    view.differences().expect("the field is not empty")
}

#[test]
fn a_step_has_the_documented_bytes() {
    let step = Differences::new(Step::Differ, Ranges::new(1, vec![5, 63]).unwrap(), vec![258]);
    assert_eq!(decode(&[2, 1, 0, 2, 0, 0, 0, 5, 0, 0, 0, 63, 0, 1, 0, 0, 1, 2]), Ok(step));
}

#[test]
fn each_step_survives_encoding_next_to_the_state_of_the_application() {
    for step in [Step::Compare((0..128).collect()), Step::Differ, Step::Records] {
        let step = Differences::new(step, Ranges::new(2, vec![0, 4095]).unwrap(), vec![7, 3]);
        let (mut body, mut again) = (Vec::new(), Vec::new());
        PushPullWriter::of_differences(&mut body, &step, 0).finish();
        append_user_state(&mut body, b"state");
        decode_stream(&body).unwrap().encode(&mut again);
        let Ok(StreamMessage::PushPull(view)) = decode_stream(&again) else { panic!("{step:?}") };
        assert_eq!((view.differences(), view.user_state), (Some(Ok(step)), &b"state"[..]));
    }
}

#[test]
fn steps_that_no_honest_node_sends_are_refused() {
    use DecodeError::{Malformed, TooLong, Truncated};
    for (field, error, why) in [
        (&[4, 0, 0, 0, 0, 0][..], Malformed, "an unknown step"),
        (&[3, 4, 0, 0, 0, 0], Malformed, "too deep"),
        (&[1, 3, 0, 0, 0, 0], Malformed, "sums at the last depth"),
        (&[3, 1, 0, 1, 0, 0, 0, 64, 0, 0], Malformed, "a range that does not exist"),
        (&[3, 1, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0], Malformed, "a range twice"),
        (&[3, 3, 0x10, 1], TooLong, "too many ranges"),
        (&[3, 0, 0, 0, 1, 1], TooLong, "too many dead members"),
        (&[3, 3, 0x10, 0], Truncated, "missing ranges"),
        (&[1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 9], Truncated, "missing sums"),
    ] {
        assert_eq!(decode(field), Err(error), "{why}");
    }
}

#[test]
fn a_bucket_whose_sum_differs_becomes_the_range_of_its_positions() {
    for place in [0, 0x1234_5678, u32::MAX] {
        let mut ranges = Ranges::all();
        for depth in 1..=3 {
            let (ours, mut theirs) = ([0; BUCKETS], [0; BUCKETS]);
            theirs[ranges.bucket_of(place).unwrap()] = 1;
            ranges = ranges.differing(&ours, &theirs).unwrap();
            assert_eq!(Some(&ranges), Ranges::new(depth, vec![place >> (32 - 6 * depth)]).as_ref());
            assert!(ranges.contains(place) && !ranges.contains(!place));
        }
    }
}

#[test]
fn more_differing_buckets_than_a_message_has_room_for_give_no_ranges() {
    let ranges = Ranges::new(2, (0..65).collect()).unwrap();
    let (ours, mut theirs) = (vec![0; 65 * BUCKETS], vec![0; 65 * BUCKETS]);
    theirs[..MAX_RANGES].fill(1);
    assert_eq!(ranges.differing(&ours, &theirs).map(|it| it.len()), Some(MAX_RANGES));
    theirs[MAX_RANGES] = 1;
    assert_eq!(ranges.differing(&ours, &theirs), None);
}

#[test]
fn short_pings_and_acks_decode_to_the_usual_messages() {
    let ips = [None, Some(Ip::V6([7; 16])), Some(Ip::V4([10, 0, 0, 1]))];
    let mut body = Vec::new();
    for address in ips.map(|ip| ip.map(|ip| Address { ip, port: 7946 })) {
        let ping = Ping { seq: SeqNo(258), node: "a", source: Source { address, node: "bc" } };
        body.clear();
        ping.encode_short(&mut body);
        assert_eq!(decode_message(&body), Ok(Message::Ping(ping)));
    }
    assert_eq!(body, b"\xd4\0\0\x01\x02\x01a\x02bc\x1f\x0a\x0a\0\0\x01");
    assert_eq!(decode_message(&body[..body.len() - 1]), Err(DecodeError::AddressLength));
    assert_eq!(decode_message(&body[..8]), Err(DecodeError::Truncated));
    let ack = Ack { seq: SeqNo(258), payload: b"payload" };
    body.clear();
    ack.encode_short(&mut body);
    assert_eq!(body, b"\xd5\0\0\x01\x02payload");
    assert_eq!(decode_message(&body), Ok(Message::Ack(ack)));
}

const SENDER: Address = Address { ip: Ip::V4([10, 0, 0, 2]), port: 7946 };

fn shortened(claims: &[Message<'_>]) -> Vec<u8> {
    let (mut parts, mut body) = (vec![Vec::new(); claims.len()], Vec::new());
    claims.iter().zip(&mut parts).for_each(|(claim, part)| claim.encode(part));
    write_short_claims(parts.iter().map(Vec::as_slice), SENDER, &mut body);
    body
}

#[test]
fn short_claims_decode_to_the_usual_messages_and_have_their_limits() {
    let (incarnation, node) = (Incarnation::new(258).unwrap(), "a");
    let alive = |ip, meta| {
        let (address, versions) = (Address { ip, port: 7946 }, Versions([1, 0xad, 2, 2, 5, 5]));
        Message::Alive(Alive { incarnation, node, address, meta, versions })
    };
    let claims = [
        alive(Ip::V4([10, 0, 0, 1]), b"m"),
        Message::Dead(Dead { incarnation, node, from: "b" }),
        alive(Ip::V6([7; 16]), &[1; MAX_META]),
        Message::Dead(Dead { incarnation, node, from: "" }),
        Message::Suspect(Suspect { incarnation, node, from: "b" }),
    ];
    assert_eq!(Vec::from_iter(messages(&shortened(&claims))), claims.map(Ok));

    let (own, mut long) = (alive(SENDER.ip, b"m"), Vec::new());
    own.encode(&mut long);
    assert_eq!(shortened(&[own]), long);

    let (alive, dead) = (shortened(&claims[..1]), shortened(&claims[1..2]));
    assert_eq!(alive, b"\xd7\0\0\x01\x02\x01a\x01\xad\x02\x02\x05\x05\x1f\x0a\x04\x0a\0\0\x01m");
    assert_eq!(dead, b"\xd8\0\0\x01\x02\x01ab");
    assert_eq!((claimed(&alive), claimed(&dead)), (Some(State::Alive), Some(State::Dead)));
    for (body, error) in [
        (alive[..18].to_vec(), DecodeError::Truncated),
        ([&alive[..15], b"\x05", &alive[16..]].concat(), DecodeError::AddressLength),
        ([&alive[..], &[1; MAX_META]].concat(), DecodeError::MetaTooLong),
        ([&dead[..], &[b'b'; MAX_NAME]].concat(), DecodeError::NameTooLong),
        ([&dead[..], b"\xff"].concat(), DecodeError::NotUtf8),
        (b"\xd8\0\0\0\0\x01ab".to_vec(), DecodeError::Incarnation),
    ] {
        assert_eq!(decode_message(&body), Err(error));
    }
}
