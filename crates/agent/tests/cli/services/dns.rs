//! DNS with good, bad and large questions.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};

use hickory_proto::op::{Edns, Message, Query, ResponseCode};
use hickory_proto::rr::RecordType::{A, AAAA, AXFR, SRV, TXT};
use hickory_proto::rr::{Name, RecordType};

use super::get;
use crate::process::{Agent, DEADLINE, free};

pub(super) fn question(name: &str, kind: RecordType, size: Option<u16>) -> Vec<u8> {
    let mut message = Message::query();
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message.edns = size.map(|size| Edns::new().set_max_payload(size).clone());
    message.to_vec().unwrap()
}

/// Sends datagrams, and returns the first answer with its length.
pub(super) fn by_udp(agent: &Agent, datagrams: &[&[u8]]) -> (Message, usize) {
    let (socket, mut answer) = (UdpSocket::bind("127.0.0.1:0").unwrap(), vec![0; 1 << 16]);
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    for datagram in datagrams {
        socket.send_to(datagram, agent.ready["dns"].as_str().unwrap()).unwrap();
    }
    let length = socket.recv(&mut answer).unwrap();
    (Message::from_vec(&answer[..length]).unwrap(), length)
}

#[test]
fn names_that_exist_have_records_or_none_and_others_do_not_exist() {
    let services = [
        "web:80,check=none,tag=V1.2,weight=7",
        "web:81,id=6,address=::1,check=none",
        "sick:1,ttl=1h",
    ];
    let services = services.map(|it| format!("--service={it}"));
    let flags = ["--dns", "0", "--dns-domain", "Consul.", "--dns-ttl", "3s"];
    let agent =
        Agent::start("A.example", &[&flags[..], &services.each_ref().map(String::as_str)].concat());
    for (name, kind, code, expected) in [
        ("WEB.service.consul.", A, ResponseCode::NoError, "127.0.0.1"),
        ("web.service.dc1.consul.", AAAA, ResponseCode::NoError, "::1"),
        ("v1.2.web.service.consul.", SRV, ResponseCode::NoError, "1 7 80 7f000001.addr.consul."),
        ("7f000001.addr.consul.", A, ResponseCode::NoError, "127.0.0.1"),
        ("a.example.node.consul.", A, ResponseCode::NoError, "127.0.0.1"),
        ("a.example.node.consul.", AAAA, ResponseCode::NoError, ""),
        ("example.node.consul.", A, ResponseCode::NoError, ""),
        ("service.consul.", A, ResponseCode::NoError, ""),
        ("sick.service.consul.", A, ResponseCode::NoError, ""),
        ("_web._udp.consul.", A, ResponseCode::NoError, "127.0.0.1"),
        ("_web._blue.service.consul.", SRV, ResponseCode::NoError, ""),
        ("db.service.consul.", A, ResponseCode::NXDomain, ""),
        ("b.node.consul.", A, ResponseCode::NXDomain, ""),
        ("*.consul.", A, ResponseCode::NXDomain, ""),
        ("web.service.mingle.", A, ResponseCode::Refused, ""),
        (".", A, ResponseCode::Refused, ""),
        ("consul.", AXFR, ResponseCode::Refused, ""),
    ] {
        let (answer, _) = by_udp(&agent, &[&question(name, kind, None)]);
        let records: String = answer.answers.iter().map(|record| record.data.to_string()).collect();
        assert_eq!((answer.metadata.response_code, &*records), (code, expected), "{name}");
        assert_eq!(answer.queries[0].name.to_ascii(), name);
        let has_authority = code != ResponseCode::Refused && expected.is_empty();
        assert_eq!(answer.authorities.len(), usize::from(has_authority), "{name}");
        assert!(answer.all_sections().all(|record| record.ttl == 3));
    }
}

#[test]
fn a_long_answer_is_cut_with_the_flag_and_whole_by_tcp() {
    let services =
        (0..64).map(|n| format!("--service=web:80,id={n},address=10.0.0.{n},check=none"));
    let flags = Vec::from_iter(services.chain(["--dns=0".to_owned()]));
    let agent = Agent::start("a", &Vec::from_iter(flags.iter().map(String::as_str)));
    for (kind, size, least) in
        [(A, None, 28), (SRV, None, 6), (SRV, Some(1232), 16), (SRV, Some(8192), 64)]
    {
        let (answer, length) = by_udp(&agent, &[&question("web.service.mingle.", kind, size)]);
        assert!(length <= size.unwrap_or(512).into() && answer.answers.len() >= least, "{answer}");
        assert_eq!(answer.metadata.truncation, kind == SRV && answer.answers.len() < 64);
        assert_eq!(answer.additionals.len(), if kind == SRV { answer.answers.len() } else { 0 });
    }
    let first = |_| {
        by_udp(&agent, &[&question("web.service.mingle.", A, None)]).0.answers[0].data.to_string()
    };
    assert!(BTreeSet::from_iter((0..20).map(first)).len() > 1);

    let mut stream = TcpStream::connect(agent.ready["dns"].as_str().unwrap()).unwrap();
    let asked = question("_web._tcp.service.mingle.", SRV, None);
    let asked = [&u16::try_from(asked.len()).unwrap().to_be_bytes()[..], &asked].concat();
    stream.write_all(&[&asked[..], &asked, b"\xff\xff"].concat()).unwrap();
    let mut answers = Vec::new();
    stream.read_to_end(&mut answers).unwrap();
    let first = usize::from(u16::from_be_bytes([answers[0], answers[1]]));
    let second = Message::from_vec(&answers[first + 4..]).unwrap();
    assert_eq!((second.answers.len(), second.metadata.truncation), (64, false));
}

#[test]
fn bad_messages_are_counted_and_an_agent_that_has_not_joined_fails() {
    let agent = Agent::start("a", &["--dns", "0", "--retry-join", &free()[0].to_string()]);
    let good = question("web.service.mingle.", A, None);
    let mut answer = good.clone();
    answer[2] |= 0x80;
    let pointer_loop = [&good[..12], b"\xc0\x0c\0\x01\0\x01"].concat();
    let huge = [&good[..12], &[63; 60_000]].concat();
    for bad in [&good[..good.len() - 3], &pointer_loop, &huge] {
        let (answer, length) = by_udp(&agent, &[b"", b"short", &answer, bad]);
        assert_eq!((answer.metadata.response_code, length), (ResponseCode::FormErr, 12));
    }
    assert_eq!(by_udp(&agent, &[&good]).0.metadata.response_code, ResponseCode::ServFail);
    assert!(
        get(&agent, "/metrics").contains("mingle_dns_questions_total{result=\"refused\"} 12\n")
    );
}

#[test]
fn host_names_are_aliases_and_those_in_the_own_domain_are_followed() {
    let longest = &format!("{}a.", "a.".repeat(126));
    let instances = [
        ("db", "DB.example.org."),
        ("long", longest),
        ("mixed", "db.example.org"),
        ("mixed", "10.0.0.1"),
        ("gone", "none.node.mingle"),
        ("gone", "10.0.0.2"),
        ("far", "db.service.mingle"),
        ("near", "a.node.mingle"),
        ("near", "none.node.mingle"),
        ("near", "service.mingle"),
        ("lost", "none.service.mingle"),
        ("own", "own.service.mingle"),
        ("ping", "pong.service.mingle"),
        ("pong", "ping.service.mingle"),
    ];
    let flags = instances.iter().enumerate().map(|(id, (name, address))| {
        format!("--service={name}:80,check=none,id={id},address={address}")
    });
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("tagged.json");
    let tagged = r#"{"service": {"name": "tagged", "port": 80, "address": "db.example.org",
        "tagged_addresses": {"lan_ipv4": {"address": "10.0.0.3", "port": 80}}}}"#;
    std::fs::write(&file, tagged).unwrap();
    let more = ["--dns=0".to_owned(), format!("--service-file={}", file.display())];
    let flags: Vec<_> = flags.chain(more).collect();
    let agent = Agent::start("a", &Vec::from_iter(flags.iter().map(String::as_str)));
    for (name, kind, expected) in [
        ("db", A, "DB.example.org."),
        ("db", SRV, "1 1 80 DB.example.org."),
        ("long", A, longest),
        ("mixed", A, "10.0.0.1"),
        ("mixed", AAAA, ""),
        ("mixed", TXT, ""),
        ("gone", AAAA, ""),
        ("tagged", A, "10.0.0.3"),
        ("tagged", AAAA, ""),
        ("far", AAAA, "db.service.mingle. DB.example.org."),
        ("near", A, "a.node.mingle. 127.0.0.1"),
        ("lost", A, "none.service.mingle."),
        ("own", A, "127.0.0.1"),
        ("ping", A, "pong.service.mingle. 127.0.0.1"),
    ] {
        let mut owner = format!("{name}.service.mingle.");
        let (answer, _) = by_udp(&agent, &[&question(&owner, kind, None)]);
        let mut data = Vec::new();
        for record in &answer.answers {
            assert_eq!(record.name.to_ascii(), owner);
            owner = record.data.to_string();
            data.push(owner.to_ascii_lowercase());
        }
        assert_eq!(data.join(" "), expected.to_ascii_lowercase(), "{name}");
        assert_eq!(answer.metadata.response_code == ResponseCode::NXDomain, name == "lost");
    }
    // The hosts are tried in random order. A cache would apply a missing host to A queries too.
    for _ in 0..20 {
        let (answer, _) = by_udp(&agent, &[&question("near.service.mingle.", AAAA, None)]);
        assert_eq!(answer.answers[0].data.to_string(), "a.node.mingle.");
    }
    assert!(get(&agent, "/metrics").contains(r#"mingle_dns_questions_total{result="unknown"} 1"#));
}
