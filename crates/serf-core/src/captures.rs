//! Compares the encoding with captures of real agents.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use mingle_proto::{Config, Instant, Local, Member, Node};
use mingle_wire::memberlist::tags;
use mingle_wire::msgpack::Reader;
use mingle_wire::{Envelope, Key, Keyring, Scratch, StreamMessage, Versions, memberlist};

use crate::message::{IntentKind, Message, QueryMessage, Relay};
use crate::positions::Positions;
use crate::state::State;
use crate::{Clocks, Coordinate, KeyAnswer, KeyRequest, Query, Serf, Snapshot, conflict, filter};

/// Returns the last user message in a packet captured from real Serf agents.
fn captured(file: &str) -> Vec<u8> {
    let key = |first: u8| Key::from_bytes(&(first..first + 32).collect::<Vec<_>>()).unwrap();
    let keyring =
        Keyring::new(if file.starts_with("enc") { vec![key(0), key(32)] } else { vec![] });
    let envelope = Envelope { keyring, ..Envelope::default() };
    let mut payload = Vec::new();
    let opened =
        envelope.open_packet(&vector(&format!("serf/{file}")), &mut Scratch::default(), |body| {
            for message in memberlist::messages(body) {
                if let Ok(mingle_wire::Message::User(user)) = message {
                    payload = user.to_vec();
                }
            }
        });
    assert_eq!(opened.unwrap().refused, 0, "{file}");
    payload
}

fn vector(file: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../wire/vectors");
    std::fs::read(folder.join(file)).unwrap()
}

#[test]
fn captured_intents_decode_and_encode_to_the_same_bytes() {
    for (file, kind) in [
        ("crc-join.bin", IntentKind::Join),
        ("crc-leave.bin", IntentKind::Leave),
        ("crc-leave-prune.bin", IntentKind::Prune),
    ] {
        let payload = captured(file);
        let Some(Message::Intent(intent)) = Message::decode(&payload) else { panic!("{file}") };
        assert_eq!(intent.kind, kind);
        assert!(intent.node.starts_with("node-") && intent.time > 0, "{intent:?}");
        assert_eq!(intent.encode(), payload, "{file}");
    }
}

fn query_in(payload: &[u8]) -> QueryMessage<'_> {
    let Some(Message::Query(query)) = Message::decode(payload) else { panic!("{payload:?}") };
    query
}

#[test]
fn captured_events_and_queries_decode() {
    let payload = captured("crc-userevent.bin");
    let Some(Message::Event(event)) = Message::decode(&payload) else { panic!() };
    assert!(event.name == b"deploy" && event.time > 0 && !event.payload.is_empty(), "{event:?}");
    let payload = captured("enc32-query-conflict.bin");
    let query = query_in(&payload);
    assert!(query.name == b"_serf_conflict" && query.payload.starts_with(b"node-"), "{query:?}");
    let payload = captured("crc-query-filters-relay.bin");
    let query = query_in(&payload);
    assert_eq!((query.name, query.time, query.relays), (&b"uptime"[..], 2, 1));
    assert!(query.wants_ack && query.is_for_all && query.timeout >= Duration::from_secs(1));
    assert_eq!((query.from, &*query.respond_to.to_string()), ("node-a", "127.0.0.1:17946"));
    let selected = |name, role: &str| {
        let tags = BTreeMap::from([("role".to_owned(), role.to_owned())]);
        Vec::from_iter(query.filters.iter().map(|it| filter::selects(it, name, &tags).unwrap()))
    };
    assert_eq!([selected("node-b", "db"), selected("x", "")], [[true; 2], [false; 2]]);
}

/// Returns the query for which a member has sent this response, and the payload of that.
fn asked_for(response: &[u8]) -> (Query, &[u8]) {
    let (respond_to, timeout) = (SocketAddr::from(([127, 0, 0, 1], 1)).into(), Duration::ZERO);
    let (name, payload, from, relays, local) = Default::default();
    let mut query =
        Query { name, time: 0, payload, from, timeout, id: 0, respond_to, relays, local };
    let mut answer = &[][..];
    let read = Reader::new(&response[1..]).structure(&[], |reader, field| match field {
        b"From" => reader.str().map(|name| name.clone_into(&mut query.local)),
        b"ID" => reader.u32().map(|id| query.id = id),
        b"LTime" => reader.u64().map(|time| query.time = time),
        b"Payload" => reader.bytes().map(|bytes| answer = bytes),
        _ => reader.skip(),
    });
    read.unwrap();
    (query, answer)
}

#[test]
fn responses_and_relays_have_the_bytes_of_an_agent() {
    for (file, is_ack) in
        [("relay-ack.bin", true), ("relay-ack-debian.bin", true), ("relay-response.bin", false)]
    {
        let mut payload = captured(file);
        // Newer agents write the port as a signed number. All read both forms.
        let port = payload.windows(4).position(|it| it == b"Port").unwrap();
        payload[port + 4] = 0xcd;
        let Some(Message::Relay(Relay { to, name, response })) = Message::decode(&payload) else {
            panic!("{file}")
        };
        let (query, answer) = asked_for(response);
        let (from, relays) = (name.to_owned(), vec![to.socket_addr()]);
        let packets =
            Query { from, respond_to: to, relays, ..query }.packets((!is_ack).then_some(answer));
        assert_eq!(
            Vec::from_iter(packets.iter().map(|it| &it.payload)),
            [response, &payload],
            "{file}"
        );
    }
}

#[test]
fn an_answer_fills_the_limit_of_serf_and_no_more() {
    let (query, _) = asked_for(&captured("query-response.bin"));
    assert_eq!(query.answer(&vec![0; query.room()]).unwrap()[0].payload.len(), 1024);
    assert_eq!(query.answer(&vec![0; query.room() + 1]), None);
    let query = Query { local: "n".repeat(255), time: u64::MAX, id: u32::MAX, ..query };
    let (keys, reason) = ("k".repeat(44), "ü".repeat(999));
    for count in [0, 1, 12, 99] {
        let answer = KeyAnswer { is_done: true, message: &reason, keys: vec![&keys; count] };
        let bytes = answer.encode(query.room());
        let cut = KeyAnswer::decode(&bytes).unwrap();
        assert!(bytes.len() <= query.room() && cut.is_truncated() == (count > 0));
    }
}

#[test]
fn requests_about_keys_decode_and_their_answers_have_the_bytes_of_an_agent() {
    let request = |verb: &str| {
        let payload = captured(&format!("enc32-query-{verb}.bin"));
        let query = query_in(&payload);
        assert_eq!(crate::may_have_keys(&payload), verb != "list-keys");
        let name = str::from_utf8(query.name).unwrap();
        let request = KeyRequest::decode(name, query.payload).unwrap().unwrap();
        assert_eq!(request.encode(), (name, query.payload.to_vec()));
        request
    };
    let all = ["install-key", "use-key", "remove-key", "list-keys"].map(request);
    let [
        KeyRequest::Install(new),
        KeyRequest::Use(used),
        KeyRequest::Remove(old),
        KeyRequest::List,
    ] = &all
    else {
        panic!("{all:?}")
    };
    assert!(new == used && new != old);
    let conditional = KeyRequest::UseAmong(new.clone(), vec![old.fingerprint(), new.fingerprint()]);
    let (name, payload) = conditional.encode();
    assert_eq!(KeyRequest::decode(name, &payload), Some(Ok(conditional)));
    assert!(KeyRequest::decode("_serf_use-key", b"\x07\x81\xa3Key\xa1x").unwrap().is_err());
    let key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    for (file, is_done, message, keys) in [
        ("enc32-keyresponse-ok.bin", true, "", vec![]),
        ("enc32-keyresponse-list.bin", true, "", vec![key]),
        ("keyresponse-error.bin", false, "Keyring is empty (encryption not enabled)", vec![]),
    ] {
        let (answer, response) = (KeyAnswer { is_done, message, keys }, captured(file));
        assert_eq!(answer.encode(900), asked_for(&response).1, "{file}");
        let to = SocketAddr::from(([127, 0, 0, 1], 1)).into();
        let relayed = Relay { to, name: "a", response: &response }.encode();
        assert!(crate::may_have_keys(&response) && crate::may_have_keys(&relayed));
        assert!(KeyAnswer::decode(&answer.encode(900)) == Some(answer.clone()), "{file}");
    }
}

#[test]
fn messages_of_other_applications_are_not_taken_for_keys() {
    assert!(!crate::may_have_keys(b"\x05 rows with a PrimaryKey"));
}

#[test]
fn events_queries_and_responses_have_the_bytes_of_an_agent() {
    for file in [
        "crc-userevent",
        "crc-compound-userevents",
        "crc-query",
        "crc-query-filters-relay",
        "query-ack",
        "query-response",
    ] {
        let mut payload = captured(&format!("{file}.bin"));
        // Newer agents write the timeout as a signed number. All read both forms.
        if let Some(at) = payload.windows(8).position(|it| it == b"Timeout\xd2") {
            payload[at + 7] = 0xce;
        }
        let encoded = match Message::decode(&payload) {
            Some(Message::Event(event)) => event.encode(),
            Some(Message::Query(query)) => query.encode(),
            Some(Message::Response(response)) => response.encode(),
            other => panic!("{other:?}"),
        };
        assert_eq!(encoded.escape_ascii().to_string(), payload.escape_ascii().to_string());
    }
}

#[test]
fn coordinates_have_the_bits_of_an_agent() {
    // All numbers of the file in their order. A JSON parser may round the last bit differently.
    let text = String::from_utf8(vector("golden/vivaldi-golden.json")).unwrap();
    let words = text.split(|c: char| c.is_whitespace() || ",\"".contains(c));
    let mut numbers = words.filter_map(|word| word.trim_start_matches('n').parse::<f64>().ok());
    let coordinate = |numbers: &mut dyn Iterator<Item = f64>| {
        let mut next = || numbers.next().unwrap();
        Coordinate {
            vector: std::array::from_fn(|_| next()),
            error: next(),
            adjustment: next(),
            height: next(),
        }
    };
    let nanos =
        |number: Option<f64>| Duration::from_nanos(number.unwrap().to_string().parse().unwrap());
    let (mut positions, mut steps) = (Positions::new(0), 0);
    positions.vivaldi.own = coordinate(&mut numbers);
    while let Some(name) = numbers.next() {
        let (rtt, other) = (nanos(numbers.next()), coordinate(&mut numbers));
        positions.update(&name.to_string(), other, rtt);
        assert_eq!(positions.vivaldi.own, coordinate(&mut numbers), "{steps}");
        assert_eq!(positions.vivaldi.own.distance(&other), nanos(numbers.next()), "{steps}");
        steps += 1;
    }
    assert_eq!(steps, 60);
    let ack = vector("packet/ack-coordinate.bin");
    let Some(Ok(mingle_wire::Message::Ack(ack))) = memberlist::messages(&ack).next() else {
        panic!()
    };
    assert_eq!(Coordinate::decode(ack.payload).unwrap().encode(), ack.payload);
}

#[test]
fn a_captured_snapshot_has_clocks_and_has_members_until_the_agent_leaves() {
    let text = String::from_utf8(vector("golden/snapshot.txt")).unwrap();
    let Snapshot { members, clocks, damaged_lines, .. } =
        Snapshot::parse(text.split("leave").next().unwrap().as_bytes());
    assert_eq!(
        Vec::from_iter(members),
        [("node-a".to_owned(), "127.0.0.1:17946".parse().unwrap())]
    );
    assert_eq!((clocks, damaged_lines), (Some(Clocks { event: 2, query: 4 }), 0));
    assert_eq!(
        Snapshot::parse(text.as_bytes()),
        Snapshot { clocks, has_left: true, ..Snapshot::default() }
    );
}

/// Creates a member as other nodes see it.
fn member(name: &str, port: u16, meta: &[u8], versions: [u8; 6]) -> Member {
    let address = SocketAddr::from(([127, 0, 0, 1], port)).into();
    let (meta, versions) = (meta.to_vec(), Versions(versions));
    let local = Local { meta, versions, ..Local::new(name, address) };
    Node::new(Config::lan(), local, 0, Instant::ORIGIN).unwrap().local()
}

#[test]
fn answers_match_those_of_a_serf_agent() {
    let expected = captured("enc32-conflictresponse.bin");
    let tags =
        BTreeMap::from([("role", "db"), ("dc", "e")].map(|(k, v)| (k.to_owned(), v.to_owned())));
    let meta = tags::encode(&tags).unwrap();
    let member = member("node-b", 17947, &meta, [1, 5, 2, 2, 5, 5]);
    let (query, _) = asked_for(&expected);
    let response = query.packets(Some(&conflict::answer(&member, query.room()))).remove(0).payload;
    // Go writes tags in random order.
    let split = |bytes: &[u8]| {
        let at = bytes.windows(4).position(|four| four == b"Tags").unwrap() + 4;
        let meta = [&[0xff], &bytes[at..]].concat();
        (bytes[..at].to_vec(), tags::decode(&meta))
    };
    assert_eq!(split(&response), split(&expected));
    assert_eq!(response.len(), expected.len());
}

#[test]
fn an_answer_that_is_too_long_omits_the_tags() {
    let name = "n".repeat(255);
    let tags = BTreeMap::from([("t".to_owned(), "x".repeat(500))]);
    let long = member(&name, 1, &tags::encode(&tags).unwrap(), [1, 5, 2, 2, 5, 5]);
    let answer = conflict::answer(&long, 700);
    assert!(answer.len() <= 700 && answer.ends_with(b"Tags\x80"), "{}", answer.len());
}

#[test]
fn a_captured_state_decodes_and_survives_its_encoding() {
    let stream = vector("stream/pushpull-periodic-with-events.bin");
    let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(&stream) else { panic!() };
    let mut state = State::decode(view.user_state).unwrap();
    assert_eq!(Vec::from_iter(state.events.iter().map(|event| event.time)), [1, 2]);
    assert!(
        state.times[1] == 3 && state.events[0].name == b"deploy" && state.intents.len() > 1,
        "{state:?}"
    );
    state.intents[0].kind = IntentKind::Leave;
    state.events.push(state.events[1]);
    assert_eq!(State::decode(&state.encode()).unwrap(), state);
    for foreign in [&b"\x02something else"[..], b"", b"\x02\x80"] {
        assert_eq!(State::decode(foreign), None);
    }
}

#[test]
fn messages_of_other_applications_are_ignored() {
    for payload in [
        &b""[..],
        b"\0",
        b"\0\xc0",
        b"\x01hello",
        b"\x03\x80",
        b"\x09\x80",
        b"\x04\x80",
        b"hello",
        b"\x04\xc0",
    ] {
        assert_eq!(Message::decode(payload), None, "{payload:?}");
    }
}

#[test]
fn no_damaged_capture_causes_a_panic() {
    let stream = vector("stream/pushpull-periodic-with-events.bin");
    let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(&stream) else { panic!() };
    let files = [
        "crc-leave",
        "crc-userevent",
        "crc-query-filters-relay",
        "enc32-query-use-key",
        "relay-ack",
        "query-response",
    ];
    let all = files.map(|file| captured(&format!("{file}.bin")));
    let (now, versions) = (Instant::ORIGIN, [1, 5, 2, 2, 5, 5]);
    let local = Local {
        versions: Versions(versions),
        ..Local::new("node-b", member("b", 1, &[], versions).address())
    };
    let node = Node::among(Config::lan(), local, 0, now, &[member("node-c", 17946, &[], versions)])
        .unwrap();
    let mut reactions = 0;
    for whole in all.iter().map(Vec::as_slice).chain([view.user_state]) {
        for (place, byte) in
            (0..whole.len()).flat_map(|at| b"\0\\[{\x9f\xc0\xcf\xdd\xff".map(|it| (at, it)))
        {
            let (mut serf, mut damaged) = (Serf::new(&node, None, 0), whole.to_vec());
            damaged[place] = byte;
            for bytes in [&whole[..place], &damaged] {
                serf.merge(bytes);
                serf.receive(now, &node, bytes);
            }
            reactions += usize::from(serf.poll_output().is_some());
            assert!(serf.state(now, &node).is_none_or(|state| State::decode(&state).is_some()));
        }
    }
    assert!(reactions > 1000, "{reactions}");
}
