//! Scripts for one catalogue, whose peers are other catalogues.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use mingle_catalogue::Presence::{Alive, Ended, Leaving, Silent, Suspect};
use mingle_catalogue::Status::{Critical, Passing};
use mingle_catalogue::{
    Catalogue, Check, Fetch, Member, Offer, OfferError, Output, Presence, Service, Status,
};

const IP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));

fn web(port: u16, status: Status) -> Offer {
    Offer::new([(Service::new("web", port), status)]).unwrap()
}

/// A catalogue, and the offers that it can fetch.
struct Script {
    here: Catalogue,
    now: Duration,
    owners: Vec<Catalogue>,
    fetches: Vec<Fetch>,
    tags: Vec<(u64, Option<String>)>,
}

impl Script {
    /// Begins with members `m0`, `m1` and so on that offer `web` on port 80.
    fn new(others: usize) -> Self {
        let (here, now) = (Catalogue::new("here", IP, 1), Duration::ZERO);
        let mut script = Self { here, now, owners: vec![], fetches: vec![], tags: vec![] };
        script.publish(&web(80, Passing));
        (0..others).for_each(|member| script.set(member, Alive));
        script
    }

    fn publish(&mut self, offer: &Offer) {
        let mut owner = Catalogue::new("owner", IP, 1);
        owner.offer(self.now, offer.clone());
        self.owners.push(owner);
    }

    fn set(&mut self, member: usize, presence: Presence) {
        self.announce(member, presence, &web(80, Passing));
    }

    fn announce(&mut self, member: usize, presence: Presence, offer: &Offer) {
        let (name, tag) = (&format!("m{member}"), offer.tag());
        self.here.handle_member(self.now, Member::new(name, IP, presence, tag.as_deref()));
        self.wait(0);
    }

    fn wait(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        loop {
            match self.here.poll_output(self.now) {
                Some(Output::Announce(tag)) => self.tags.push((self.now.as_secs(), tag)),
                Some(Output::Fetch(fetch)) => {
                    let lists = self.owners.iter().flat_map(|it| it.definitions(&fetch.hashes));
                    self.here.handle_definitions(self.now, &fetch, lists.collect());
                    self.fetches.push(fetch);
                }
                None if self.now == end => return,
                None => self.now = self.here.poll_timeout().map_or(end, |due| due.min(end)),
            }
        }
    }

    /// Returns the first letter of the status of each instance.
    fn statuses(&self) -> String {
        self.here.instances("web").iter().map(|it| &it.status().as_str()[..1]).collect()
    }
}

#[test]
fn an_instance_follows_its_member() {
    let mut script = Script::new(4);
    assert_eq!((script.statuses().as_str(), script.fetches.len()), ("pppp", 1));
    script.set(0, Suspect);
    assert_eq!(script.statuses(), "pppp");
    script.wait(1);
    script.set(1, Leaving);
    script.set(2, Ended);
    assert_eq!(script.statuses(), "wdcp");
    assert_eq!(script.here.instances("web").healthy().count(), 1);
    script.announce(3, Alive, &web(80, Critical));
    let instances = script.here.instances("web");
    assert_eq!(Vec::from_iter(instances.healthy().map(|it| &*it.member)), ["m0"]);
    (0..4).for_each(|member| script.here.remove_member(script.now, &format!("m{member}")));
    assert_eq!((script.here.services().count(), script.here.counters().definitions), (0, 0));
    assert_eq!(script.here.poll_timeout(), None);
}

#[test]
fn a_version_rises_only_with_its_own_service() {
    let mut script = Script::new(1);
    let both = |db| Offer::new([(Service::new("web", 80), Passing), (Service::new("db", 1), db)]);
    let versions = |script: &Script| ["web", "db"].map(|it| script.here.instances(it).version());
    let (first, mut last) = (versions(&script)[0], versions(&script)[1]);
    script.publish(&both(Passing).unwrap());
    script.here.take_changed();
    for offer in [both(Passing).unwrap(), both(Critical).unwrap(), web(80, Passing)] {
        script.announce(0, Alive, &offer);
        assert_eq!(Vec::from_iter(script.here.take_changed()), ["db".into()]);
        let [web, db] = versions(&script);
        assert!(web == first && db > std::mem::replace(&mut last, db));
    }
}

#[test]
fn old_definitions_stay_until_new_ones_arrive_and_other_members_are_asked_too() {
    let mut script = Script::new(4);
    script.announce(0, Alive, &web(81, Critical));
    script.wait(29);
    assert_eq!((script.statuses().as_str(), script.here.counters().missing), ("pppp", 1));
    script.wait(600);
    assert_eq!(script.statuses(), "wppp");
    assert!(script.fetches.len() < 80 && script.fetches[1..].iter().any(|it| &*it.from != "m0"));
    script.publish(&web(81, Critical));
    script.wait(10);
    assert_eq!((script.statuses().as_str(), script.here.counters().missing), ("cppp", 0));
}

#[test]
fn a_node_that_is_cut_off_keeps_instances_for_five_minutes() {
    let mut script = Script::new(4);
    script.here.handle_failed_probe(1);
    script.set(0, Suspect);
    assert_eq!(script.here.cut_off(script.now), None);
    script.wait(10);
    script.set(0, Silent);
    script.set(1, Ended);
    script.set(2, Suspect);
    script.wait(289);
    assert_eq!(script.statuses(), "pppp");
    assert_eq!(script.here.cut_off(script.now).unwrap().left.as_secs(), 1);
    script.wait(1);
    assert_eq!((script.statuses().as_str(), script.here.cut_off(script.now)), ("ccwp", None));
}

#[test]
fn a_node_that_gets_responses_drops_any_number_of_members() {
    for presence in [Silent, Ended] {
        let mut script = Script::new(9);
        for member in 0..8 {
            script.here.handle_failed_probe(4);
            script.set(member, presence);
            script.here.handle_contact();
        }
        script.wait(0);
        assert_eq!(
            (script.statuses().as_str(), script.here.cut_off(script.now)),
            ("ccccccccp", None)
        );
    }
}

#[test]
fn the_only_other_member_does_not_cut_a_node_off() {
    let mut script = Script::new(1);
    script.here.handle_failed_probe(1);
    script.set(0, Silent);
    assert_eq!(script.statuses(), "c");
}

#[test]
fn members_get_time_to_return_after_a_node_was_cut_off() {
    let mut script = Script::new(9);
    for member in 0..3 {
        script.here.handle_failed_probe(1);
        script.set(member, Silent);
        script.wait(20);
    }
    assert_eq!(script.statuses(), "ppppppppp");
    script.here.handle_contact();
    script.set(0, Alive);
    script.wait(9);
    assert_eq!(script.statuses(), "ppppppppp");
    script.wait(1);
    assert_eq!(script.statuses(), "pccpppppp");
}

#[test]
fn a_suspect_that_has_lost_its_traffic_does_not_get_it_back_when_the_others_fail() {
    let mut script = Script::new(3);
    let mut fail = |member, presence| {
        script.set(member, presence);
        script.wait(2);
        let healthy = script.here.instances("web").healthy();
        healthy.map(|instance| &*instance.member).collect::<String>()
    };
    assert_eq!(fail(0, Suspect), "m1m2");
    assert_eq!(fail(1, Suspect), "m2");
    assert_eq!(fail(2, Suspect), "m2");
    assert_eq!(fail(2, Silent), "");
    assert_eq!(fail(0, Alive), "m0");
}

#[test]
fn a_member_announces_once_a_second_and_ends_with_the_last_change() {
    let mut script = Script::new(0);
    for port in 1..=100 {
        script.here.offer(script.now, web(port, Passing));
        script.wait(u64::from(port % 50 == 0));
        assert_eq!(script.here.instances("web")[0].address().port(), port);
    }
    script.here.announce_again();
    script.wait(9);
    let expected = [(0, 1), (0, 2), (0, 3), (1, 50), (2, 100), (3, 100)];
    assert_eq!(script.tags, expected.map(|(at, port)| (at, web(port, Passing).tag())));
}

#[test]
fn the_tag_and_the_hash_never_change() {
    let service = Service::new("Web", 80).id("web-1").address(IP).tag("a").meta("b", "c").weight(2);
    let offer = Offer::new([(service, Passing), (Service::new("db", 1), Critical)]).unwrap();
    assert_eq!(offer.tag().unwrap(), "5fce2fb68eab7cb2.cp");
}

#[test]
fn invalid_services_are_refused_with_a_remedy() {
    let web = || Service::new("web", 80);
    let mut twice = web().meta("a", "1").meta("a", "2");
    assert_eq!(twice.meta, [("a".to_owned(), "2".to_owned())]);
    twice.meta.extend_from_within(..);
    for (services, expected) in [
        (vec![Service::new("a.b", 1)], "DNS cannot carry"),
        (vec![Service::new("", 1)], "DNS cannot carry"),
        (vec![Service::new(&"a".repeat(64), 1)], "DNS cannot carry"),
        (vec![web().id("a b")], "without spaces"),
        (vec![web().tag("a\nb")], "control character"),
        (vec![twice], "out of order"),
        (vec![web().meta("a", "\u{1b}")], "control character"),
        (vec![web().weight(0)], "use 1 or more"),
        (vec![web().address([0, 0, 0, 0].into())], "leave it out"),
        (vec![web(), web()], "give each its own"),
        (vec![web().tag("a".repeat(70_000))], "shorten"),
        (vec![web(); 65], "remove some"),
    ] {
        let error: OfferError =
            Offer::new(services.into_iter().map(|it| (it, Passing))).unwrap_err();
        assert!(error.to_string().contains(expected), "{expected}: {error}");
    }
}

#[test]
fn bad_tags_and_definitions_that_were_not_asked_for_are_counted() {
    let mut here = Catalogue::new("here", IP, 1);
    for (name, tag) in [("a", "nonsense"), ("b", "00ff.p")] {
        here.handle_member(Duration::ZERO, Member::new(name, IP, Alive, Some(tag)));
    }
    let Some(Output::Fetch(fetch)) = here.poll_output(Duration::ZERO) else { panic!("no fetch") };
    here.handle_definitions(Duration::ZERO, &fetch, vec![vec![0xff; 9], vec![]]);
    let counters = here.counters();
    assert_eq!((counters.refused, counters.fetches_failed, counters.definitions), (3, 1, 0));
}

#[test]
fn a_list_is_overdue_only_after_its_own_requests_have_failed() {
    let mut here = Catalogue::new("here", IP, 1);
    here.handle_member(Duration::ZERO, Member::new("a", IP, Alive, Some("00ff.p")));
    for (now, overdue) in [(Duration::ZERO, 0), (Duration::from_secs(1), 1)] {
        let Some(Output::Fetch(fetch)) = here.poll_output(now) else { panic!("no fetch") };
        here.handle_definitions(now, &fetch, Vec::new());
        assert_eq!(here.counters().overdue, overdue);
    }
    here.handle_member(Duration::from_secs(2), Member::new("a", IP, Alive, Some("00fe.p")));
    let counters = here.counters();
    assert_eq!((counters.missing, counters.fetches_failed, counters.overdue), (1, 2, 0));
}

#[test]
fn a_member_that_does_not_answer_delays_the_definitions_of_others_only_briefly() {
    let mut script = Script::new(0);
    for (name, port) in [("a", 1), ("b", 2), ("c", 3)] {
        let offer = web(port, Passing);
        script.publish(&offer);
        script.here.handle_member(script.now, Member::new(name, IP, Alive, offer.tag().as_deref()));
    }
    let Some(Output::Fetch(hanging)) = script.here.poll_output(script.now) else {
        panic!("no fetch")
    };
    assert_eq!(hanging.hashes.len(), 3);
    script.wait(1);
    assert_eq!(script.statuses(), "pp");
}

#[test]
fn the_member_that_passed_an_announcement_on_is_asked_first() {
    let (mut script, offer) = (Script::new(3), web(81, Passing));
    script.here.handle_member(script.now, Member::new("new", IP, Alive, offer.tag().as_deref()));
    for source in ["unknown", "here", "m1", "m2"] {
        script.here.handle_source("new", source);
    }
    script.fetches.clear();
    script.wait(1);
    assert_eq!((&*script.fetches[0].from, &*script.fetches[2].from), ("m1", "new"));
}

#[test]
fn a_peer_waits_for_a_missing_list_only_while_a_request_runs() {
    let (mut script, offer) = (Script::new(1), web(81, Passing));
    let (here, now) = (&mut script.here, script.now);
    here.handle_member(now, Member::new("new", IP, Alive, offer.tag().as_deref()));
    let Some(Output::Fetch(fetch)) = here.poll_output(now) else { panic!("no request") };
    assert!(here.awaits(&fetch.hashes));
    here.handle_definitions(now, &fetch, Vec::new());
    assert!(!here.awaits(&fetch.hashes), "the next attempt may be seconds away");
}

#[test]
fn a_list_that_this_node_has_heard_of_from_its_owner_is_fetched_first() {
    for first_hand in 1..=4 {
        let mut script = Script::new(1);
        for port in 1..=4 {
            let (name, tag) = (format!("new{port}"), web(port, Passing).tag());
            script.here.handle_member(script.now, Member::new(&name, IP, Alive, tag.as_deref()));
            script.here.handle_source(&name, if port == first_hand { &name } else { "m0" });
        }
        script.wait(0);
        assert_eq!(*script.fetches[1].from, format!("new{first_hand}"));
    }
}

#[test]
fn a_member_that_returns_with_other_services_does_not_revive_the_old_ones() {
    let (mut script, moved) = (Script::new(3), web(81, Passing));
    script.set(0, Ended);
    script.announce(0, Alive, &moved);
    assert_eq!(script.statuses(), "cpp");
    script.publish(&moved);
    script.wait(1);
    assert_eq!(script.statuses(), "ppp");
}

#[test]
fn an_owner_that_has_failed_is_not_asked_twice_in_a_row() {
    let mut script = Script::new(2);
    script.fetches.clear();
    script.announce(0, Alive, &web(81, Passing));
    script.wait(120);
    let asked = Vec::from_iter(script.fetches.iter().map(|fetch| &*fetch.from));
    assert_eq!(asked[..12], ["m0", "m1"].repeat(6));
}

#[test]
fn slow_answers_cause_fewer_requests() {
    let requests = |took: Duration| {
        let (mut here, mut now) = (Catalogue::new("here", IP, 1), Duration::ZERO);
        for port in 1..=100 {
            let (name, tag) = (format!("m{port}"), web(port, Passing).tag());
            here.handle_member(now, Member::new(&name, IP, Alive, tag.as_deref()));
        }
        let mut running = Vec::new();
        while now < Duration::from_secs(60) {
            for (_, fetch) in running.extract_if(.., |(end, _)| *end <= now) {
                here.handle_definitions(now, &fetch, Vec::new());
            }
            while let Some(Output::Fetch(fetch)) = here.poll_output(now) {
                running.push((now + took, fetch));
            }
            now += Duration::from_millis(10);
        }
        here.counters().fetches
    };
    let (fast, slow) = (requests(Duration::ZERO), requests(Duration::from_secs(1)));
    assert!(slow < fast / 3, "{slow} against {fast}");
}

#[test]
fn the_rate_of_requests_follows_the_health_score() {
    let mut script = Script::new(0);
    (1..500).for_each(|port| script.announce(port.into(), Alive, &web(port + 80, Passing)));
    let requests = [1, 3, 7, 0].map(|score| {
        script.fetches.clear();
        script.here.handle_health(score);
        script.wait(60);
        script.fetches.len()
    });
    assert!(matches!(requests, [110..=125, 15, 6, 110..=125]), "{requests:?}");
}

#[test]
fn few_members_of_a_large_cluster_turn_to_a_slow_owner_at_first() {
    let (mut script, mut early) = (Script::new(320), 0);
    for port in 100..200 {
        let tag = web(port, Passing).tag();
        script.here.handle_member(script.now, Member::new("new", IP, Alive, tag.as_deref()));
        script.here.handle_source("new", "m1");
        script.fetches.clear();
        script.wait(70);
        let attempt = script.fetches.iter().position(|fetch| &*fetch.from == "new");
        early += usize::from(attempt.expect("only the owner may have the list") == 2);
    }
    assert!((10..=30).contains(&early), "{early} of 100");
}

#[test]
fn a_member_that_returns_after_a_goodbye_needs_no_request() {
    let mut script = Script::new(1);
    script.here.handle_goodbye(script.now, "m0");
    script.here.handle_goodbye(script.now, "m0");
    assert_eq!(script.statuses(), "");
    script.set(0, Alive);
    assert_eq!((script.statuses().as_str(), script.fetches.len()), ("p", 1));
    script.here.handle_goodbye(script.now, "m0");
    assert_eq!((script.here.members().count(), script.here.counters().definitions), (2, 1));
    script.here.remove_member(script.now, "m0");
    assert_eq!((script.here.members().count(), script.here.counters().definitions), (1, 0));
}

#[test]
fn the_version_of_tags_ignores_statuses() {
    let mut script = Script::new(2);
    let tagged = Offer::new([(Service::new("web", 80).tag("blue"), Passing)]).unwrap();
    script.publish(&tagged);
    let mut changes_it = |change: &dyn Fn(&mut Script)| {
        let before = (script.here.version(), script.here.tags_version());
        change(&mut script);
        assert!(script.here.version() > before.0);
        script.here.tags_version() > before.1
    };
    assert!(!changes_it(&|script| script.announce(0, Alive, &web(80, Critical))));
    assert!(!changes_it(&|script| script.set(1, Ended)));
    assert!(changes_it(&|script| script.announce(0, Alive, &tagged)));
    assert!(changes_it(&|script| script.set(2, Alive)));
    assert!(changes_it(&|script| script.here.remove_member(script.now, "m2")));
    assert!(changes_it(&|script| {
        let (tag, tags) = (tagged.tag(), [("zone".to_owned(), "a".to_owned())].into());
        let member = Member { tags, ..Member::new("m0", IP, Alive, tag.as_deref()) };
        script.here.handle_member(script.now, member);
    }));
}

#[test]
fn an_outage_does_not_bring_back_an_instance_that_died_before_it() {
    let mut script = Script::new(5);
    script.set(0, Silent);
    script.set(1, Suspect);
    script.wait(1);
    script.here.handle_failed_probe(4);
    assert!(script.here.awaits_contact());
    (1..5).for_each(|member| script.set(member, Silent));
    script.wait(2);
    assert_eq!(script.statuses(), "ccppp");
}

#[test]
fn twenty_removals_in_a_row_take_two_seconds() {
    let (mut here, mut now) = (Catalogue::new("here", IP, 1), Duration::ZERO);
    for count in (0..=20).rev() {
        let services = (0..count).map(|id| (Service::new("web", 80).id(format!("{id}")), Passing));
        here.offer(now, Offer::new(services).unwrap());
        now = now.max(here.poll_timeout().unwrap());
        assert!(matches!(here.poll_output(now), Some(Output::Announce(_))));
    }
    assert!(now <= Duration::from_secs(2), "{now:?}");
}

#[test]
fn the_definitions_of_many_members_that_start_together_take_few_requests() {
    let mut script = Script::new(0);
    for port in 1..=200 {
        script.publish(&web(port, Passing));
        script.announce(port.into(), Alive, &web(port, Passing));
        script.now += Duration::from_millis(10);
    }
    script.wait(1);
    assert_eq!(script.statuses().len(), 200);
    assert!(script.fetches.len() <= 8 + 2 * 3, "{} requests", script.fetches.len());
}

#[test]
fn successful_requests_follow_each_other_once_announcements_have_stopped() {
    let (mut script, round_trip) = (Script::new(0), Duration::from_millis(50));
    for port in 1..=20 {
        script.publish(&web(port, Passing));
        let (name, tag) = (port.to_string(), web(port, Passing).tag());
        script.here.handle_member(script.now, Member::new(&name, IP, Alive, tag.as_deref()));
    }
    for _ in 0..20 {
        let Some(Output::Fetch(fetch)) = script.here.poll_output(script.now) else {
            panic!("it waits at {:?}", script.now)
        };
        script.now += 2 * round_trip;
        let owner = &script.owners[fetch.from.parse::<usize>().unwrap()];
        script.here.handle_definitions(script.now, &fetch, owner.definitions(&fetch.hashes));
    }
    assert_eq!(script.statuses().len(), 20);
}

#[test]
fn a_new_member_fetches_thousands_of_definitions_at_once() {
    let (mut script, mut seed) = (Script::new(0), Catalogue::new("seed", IP, 1));
    for port in 1..=3000 {
        let (name, offer) = (format!("m{port}"), web(port, Passing));
        let (tag, mut owner) = (offer.tag(), Catalogue::new(&name, IP, 1));
        owner.offer(script.now, offer);
        let member = Member::new(&name, IP, Alive, tag.as_deref());
        script.here.handle_member(script.now, member.clone());
        let now = Duration::from_secs(port.into());
        seed.handle_member(now, member);
        while let Some(Output::Fetch(fetch)) = seed.poll_output(now) {
            seed.handle_definitions(now, &fetch, owner.definitions(&fetch.hashes));
        }
    }
    script.owners = vec![seed];
    script.wait(0);
    assert_eq!(script.statuses().len(), 3000);
}

#[test]
fn instances_with_a_host_name_are_listed_only_on_request() {
    let mut script = Script::new(2);
    let named = |name| (Service::new(name, 80).host("db.example.org"), Passing);
    let offer = Offer::new([named("web"), named("db")]).unwrap();
    script.publish(&offer);
    let version = script.here.instances("web").version();
    script.announce(2, Alive, &offer);
    assert_eq!(
        (script.statuses().as_str(), script.here.instances("web").version()),
        ("pp", version)
    );
    assert_eq!((script.here.services().count(), script.here.services_with_hosts().count()), (1, 2));
    script.set(0, Ended);
    assert_eq!(script.statuses(), "cp");
    let all = script.here.instances_with_hosts("web").healthy();
    let all = Vec::from_iter(all.map(|it| it.endpoint().to_string()));
    assert_eq!(all, ["10.0.0.1:80", "db.example.org:80"]);
    script.set(2, Alive);
    assert_eq!(script.statuses(), "cpp");
    for name in ["a b", "a\n", "$(a)", "a;", "-a", "a..b", ".", "127.1", &"a.".repeat(128)] {
        assert!(Offer::new([(Service::new("web", 80).host(name), Passing)]).is_err(), "{name}");
    }
}

#[test]
fn the_statuses_of_checks_travel_in_the_tag_and_change_only_their_instances() {
    let mut script = Script::new(0);
    let offer = |statuses: [Status; 4]| {
        let services = ["db", "web"].map(|name| (Service::new(name, 80), Critical));
        let owners = [("a", Some("db")), ("b", Some("web")), ("c", Some("web")), ("d", None)];
        let checks = owners.map(|(id, service)| Check::new(id, service, "ttl"));
        Offer::new(services).unwrap().with_checks(checks.into_iter().zip(statuses)).unwrap()
    };
    let listed = |script: &Script| {
        let checks = script.here.instances("web")[0].checks().unwrap();
        Vec::from_iter(checks.map(|(check, status)| format!("{} {status}", check.id))).join(", ")
    };
    let [a, b, c, d] = Status::ALL;
    script.publish(&offer([a, b, c, d]));
    script.announce(0, Alive, &offer([a, b, c, d]));
    assert_eq!(listed(&script), "d critical, b warning, c draining");
    let version = script.here.instances("web").version();
    script.announce(0, Alive, &offer([d, b, c, d]));
    assert_eq!(script.here.instances("web").version(), version);
    script.announce(0, Alive, &offer([d, a, d, b]));
    assert_eq!(listed(&script), "d warning, b passing, c critical");
    assert_eq!(script.fetches.len(), 1);
}

fn restarting(offer: Offer, seconds: u64) -> Offer {
    offer.with_restart(Some(Duration::from_secs(seconds)))
}

#[test]
fn a_restart_keeps_the_last_statuses_until_its_deadline() {
    let mut script = Script::new(4);
    let [healthy, failing] = [Passing, Critical].map(|status| restarting(web(80, status), 60));
    assert!(healthy.tag().unwrap().ends_with(".p..r60"));
    script.announce(0, Leaving, &healthy);
    script.here.handle_goodbye(script.now, "m0");
    for presence in [Alive, Suspect, Ended, Ended] {
        script.announce(1, presence, &healthy);
    }
    script.announce(2, Leaving, &healthy);
    script.announce(2, Leaving, &failing);
    // This node has never seen it alive with that tag, which may be old.
    script.announce(3, Silent, &healthy);
    script.wait(59);
    assert_eq!(script.statuses(), "ppcc");
    script.announce(1, Ended, &healthy);
    script.here.handle_goodbye(script.now, "m0");
    script.wait(1);
    assert_eq!(script.statuses(), "ccc");
    assert!(script.here.instances("web").iter().all(|it| &*it.member != "m0"));
    script.announce(1, Alive, &healthy);
    script.announce(1, Ended, &healthy);
    assert_eq!(script.statuses(), "ccc", "the same tag begins no second restart");
}

#[test]
fn a_successor_ends_a_restart_unless_it_asks_to_continue_it() {
    let mut script = Script::new(4);
    let nothing = || Offer::new([]).unwrap();
    let (unready, other) = (restarting(nothing(), 0), web(81, Critical));
    script.publish(&unready);
    for member in 0..4 {
        script.announce(member, Leaving, &restarting(web(80, Passing), 60));
        script.here.handle_goodbye(script.now, &format!("m{member}"));
        script.announce(member, Alive, &unready);
    }
    assert_eq!((script.statuses().as_str(), script.fetches.len()), ("pppp", 1));
    script.announce(0, Alive, &nothing());
    script.announce(1, Alive, &other);
    assert_eq!(script.statuses(), "ppp", "the old definitions stay until the new ones arrive");
    script.publish(&other);
    script.here.handle_goodbye(script.now, "m3");
    script.wait(59);
    assert_eq!(script.statuses(), "cpp");
    script.wait(2);
    assert_eq!(script.statuses(), "c");

    // Its next restart has its own deadline.
    script.announce(1, Leaving, &restarting(web(80, Passing), 60));
    script.wait(59);
    assert_eq!(script.statuses(), "p");
}
