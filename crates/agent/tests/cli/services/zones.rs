//! Zones: traffic that stays in its own, and the owners of keys.

use std::collections::BTreeSet;
use std::fs;

use hickory_proto::rr::RecordType;

use super::dns::{by_udp, question};
use super::{get, json, refused, until};
use crate::process::{Agent, run, run_refused, wait};

/// Returns the last bytes of the addresses of `web` in DNS.
fn in_dns(agent: &Agent) -> String {
    let (answer, _) = by_udp(agent, &[&question("web.service.mingle.", RecordType::A, None)]);
    let addresses: BTreeSet<_> = answer.answers.iter().map(|it| it.data.to_string()).collect();
    addresses.iter().map(|address| address.trim_start_matches("10.0.0.")).collect()
}

fn service(number: u8) -> String {
    format!("--service=web:80,check=none,id={number},address=10.0.0.{number}")
}

#[test]
fn dns_and_handlers_stay_in_their_zone_until_too_few_there_are_healthy() {
    let folder = tempfile::tempdir().unwrap();
    let list = folder.path().join("list");
    let handler = format!("service:web=cut -f4 | tr -d '\\n' > {}", list.display());
    let flags = ["--zone", " Öst", "--prefer-zone", "50%", "--dns", "0", "--on", &handler];
    let proxy = Agent::start("proxy", &flags);
    let lists = |expected: &str| {
        wait(&format!("DNS lists {expected}"), || in_dns(&proxy) == expected);
        wait("the handler agrees", || fs::read_to_string(&list).is_ok_and(|it| it == expected));
    };
    let _far = Agent::start("y", &["--zone", "west", "--join", &proxy.gossip(), &service(4)]);
    lists("4");
    let flags = ["--tag", "zone=öst", "--join", &proxy.gossip()];
    let near = Agent::start("x", &[&flags[..], &[&service(1), &service(2), &service(3)]].concat());
    lists("123");
    near.ask(&["services", "drain", "1"]);
    lists("23");
    near.ask(&["services", "drain", "2"]);
    lists("34");
    assert!(proxy.ask(&["members"]).contains("zone=Öst"));
    proxy.ask(&["tags", "--set", "zone=west"]);
    lists("4");
    proxy.ask(&["tags", "--delete", "zone"]);
    assert!(proxy.ask(&["info"]).contains("--prefer-zone has no effect"));
}

#[test]
fn all_agents_name_the_same_owners_in_different_zones() {
    let a = Agent::start("a", &["--zone", "east", &service(1), &service(2)]);
    let b = Agent::start("b", &["--zone", "west", "--join", &a.gossip(), &service(3)]);
    for agent in [&a, &b] {
        until(agent, "web", "a/1=passing a/2=passing b/3=passing");
    }
    for key in ["1", "a b&c=d", "ü/..", "%41"] {
        let [here, there] = [&a, &b].map(|it| json(it, &["owner", "WEB", key, "--count", "2"]));
        assert_eq!(here, there);
        let zones = BTreeSet::from([0, 1].map(|place| here[place]["zone"].as_str()));
        assert_eq!(zones, BTreeSet::from([Some("east"), Some("west")]), "{key}");
    }
    b.ask(&["services", "drain", "3"]);
    let output =
        run(&["owner", "web", "1", "--count", "3", "--format", "{member}", "--http", &b.http]);
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "a\na\n");
    assert!(String::from_utf8(output.stderr).unwrap().contains("only 2 of 3 owners"));
    assert!(refused(&a, &["owner", "db", "1"], 1).contains("no healthy instance"));
    assert!(refused(&a, &["owner", "web", &"k".repeat(70_000)], 2).contains("too long"));
    for query in ["", "?key=", "?key=1&count=0", "?key=1&count=65536", "?key=1&count=many"] {
        assert!(get(&a, &format!("/v1/services/web/owners{query}")).starts_with("HTTP/1.1 400"));
    }
}

#[test]
fn settings_of_zones_that_cannot_work_are_refused() {
    for (flags, remedy) in [
        (&["--prefer-zone", "50%"][..], "add --zone"),
        (&["--zone", "a", "--tag", "zone=b"], "remove one"),
        (&["--zone", "\"a\""], "remove them"),
        (&["--zone", "a", "--delegate", "none"], "remove --delegate none"),
    ] {
        assert!(run_refused(&[&["agent"], flags].concat(), 2).contains(remedy), "{flags:?}");
    }
    let output = run(&["agent", "--zone", "a", "--prefer-zone", "0.5"]);
    assert!(String::from_utf8(output.stderr).unwrap().contains("such as 50%"));
}
