//! The exact bytes of the packets that mingle nodes exchange among themselves.

use mingle_wire::native::{Doubt, Forget, Native, Part, SPREAD_OVERHEAD, Spread, UrgentClaim};
use mingle_wire::{DecodeError, Incarnation, Opinion, SECOND_DIALECT};

use crate::samples::hex;

const SPREAD: Native<'static> = Native::Spread(Spread {
    ticket: 0x0102_0304,
    part: Part { first: 5, last: 4 },
    origin: "web-1",
    number: 0x1122_3344_5566_7788,
    payload: b"\xff\x00hi",
});

#[test]
fn the_encoding_of_native_packets_does_not_change() {
    let table = [
        (SPREAD, "d201 01020304 00000005 00000004 1122334455667788 05 7765622d31 ff006869"),
        (Native::Taken { ticket: 7 }, "d202 00000007"),
        (Native::Through { ticket: 7, reached: 258 }, "d203 00000007 00000102"),
        (
            Native::Doubt(Doubt {
                incarnation: Incarnation::FIRST.next(),
                port_closed: true,
                node: "web-1",
                from: "db",
            }),
            "d204 00000002 01 05 7765622d31 02 6462",
        ),
    ];
    for (message, encoded) in table {
        let encoded = hex(&encoded.replace(' ', ""));
        let mut written = Vec::new();
        message.encode(&mut written);
        assert_eq!(written, encoded, "{message:?}");
        assert_eq!(Native::decode(&encoded), Ok(message));
    }
}

#[test]
fn the_encoding_of_opinions_does_not_change_and_every_truncation_is_rejected() {
    let incarnation = Incarnation::FIRST.next();
    let table = [
        (
            Opinion::NoConnection { incarnation, node: "web-1", from: "db" },
            "d210 00000002 05 7765622d31 02 6462",
        ),
        (Opinion::Question { number: 7, from: "a" }, "d211 00000007 01 61"),
        (Opinion::Answer { number: 7, is_well: true, sees_dead: false }, "d212 00000007 01"),
        (Opinion::Answer { number: 7, is_well: false, sees_dead: true }, "d212 00000007 02"),
    ];
    for (opinion, encoded) in table {
        let encoded = hex(&encoded.replace(' ', ""));
        let mut written = Vec::new();
        opinion.encode(&mut written);
        assert_eq!(written, encoded, "{opinion:?}");
        assert_eq!(Opinion::decode(&encoded), Ok(opinion));
        assert!((0..encoded.len()).all(|length| Opinion::decode(&encoded[..length]).is_err()));
    }
}

#[test]
fn truncated_and_unknown_packets_are_rejected() {
    let mut whole = Vec::new();
    SPREAD.encode(&mut whole);
    let least = SPREAD_OVERHEAD + "web-1".len();
    for length in 2..least {
        assert_eq!(Native::decode(&whole[..length]), Err(DecodeError::Truncated), "{length}");
    }
    assert!(Native::decode(&whole[..least]).is_ok(), "an empty payload is valid");
    let table: [(&[u8], DecodeError); 6] = [
        (&[SECOND_DIALECT], DecodeError::UnsupportedType),
        (&[SECOND_DIALECT, 9], DecodeError::UnsupportedType),
        (&[1, 1, 1], DecodeError::UnsupportedType),
        (&[SECOND_DIALECT, 3, 0, 0, 0, 1, 0], DecodeError::Truncated),
        (&[SECOND_DIALECT, 4, 0, 0, 0, 0, 0], DecodeError::Incarnation),
        (&[SECOND_DIALECT, 4, 0, 0, 0, 1, 0, 0], DecodeError::EmptyName),
    ];
    for (body, expected) in table {
        assert_eq!(Native::decode(body), Err(expected), "{body:?}");
    }
    let name = SPREAD_OVERHEAD;
    whole[name] = 0xff;
    assert_eq!(Native::decode(&whole), Err(DecodeError::NotUtf8));
    whole[name - 1] = 0;
    assert_eq!(Native::decode(&whole), Err(DecodeError::EmptyName));
}

#[test]
fn urgent_claims_are_told_apart_from_broadcasts_of_applications() {
    let urgent = UrgentClaim { port_closed: true, claim: b"\x05claim" };
    let payload = urgent.to_broadcast();
    assert_eq!(payload, hex("d26d67750100 01 05636c61696d"));
    assert_eq!(UrgentClaim::of_broadcast(&payload), Some(urgent));
    for other in [&b""[..], b"hi", &payload[..6], b"\xd2mgu\x01\x00\x02x", b"\xd2mgm\x01\x00\x01x"]
    {
        assert_eq!(UrgentClaim::of_broadcast(other), None, "{other:?}");
    }
}

#[test]
fn a_request_to_forget_has_a_fixed_encoding_and_is_refused_if_cut_off() {
    let seven = Incarnation::new(7).unwrap();
    let forget = Forget::new("db", seven, "10.0.0.1:7946".parse().unwrap());
    let payload = forget.to_broadcast();
    assert_eq!(payload, hex("d26d67660100 00000007 00000000000000000000ffff0a000001 1f0a 026462"));
    assert_eq!(Forget::of_broadcast(&payload), Some(forget));
    for length in 0..payload.len() {
        assert_eq!(Forget::of_broadcast(&payload[..length]), None, "{length}");
    }
    let forget = Forget::new("db", seven, "[fd00::1]:7946".parse().unwrap());
    assert_eq!(Forget::of_broadcast(&forget.to_broadcast()), Some(forget));
}
