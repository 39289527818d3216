//! Scenarios with a few nodes.

use std::time::Duration;

use crate::world::{Carrier, World, address, count, name, random_probes, results};
use mingle_proto::{
    Cause, Change, Command, Config, Counter, Done, Event, Evidence, ExchangeId, Input, Local,
    Recipient, RequestError, RequestId, SendFailure, StreamPing, Via,
};
use mingle_wire::{
    Alive, Dead, Delegate, Incarnation, Mark, Message, Parties, SeqNo, State, Suspect, Versions,
    memberlist,
};

const SECOND: Duration = Duration::from_secs(1);

fn encoded(message: Message<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    bytes
}

fn incarnation(number: u32) -> Incarnation {
    Incarnation::new(number).unwrap()
}

fn evidence(world: &World, viewer: usize, of: usize, change: Change) -> Evidence {
    let found = world.events.iter().find_map(|(_, at, event)| match event {
        Event::Member { change: c, member, evidence } if *c == change => {
            (*at == viewer && member.name() == name(of)).then(|| evidence.clone())
        }
        _ => None,
    });
    found.expect("the change happened")
}

#[test]
fn a_node_that_joins_is_known_to_all_within_seconds() {
    let mut world = World::new(5, &Config::lan());
    for i in 1..5 {
        world.join(i, i - 1);
    }
    world.run(3 * SECOND);
    assert!(world.all_see_all());
    let prints: Vec<u64> = world.nodes.iter().map(|node| node.view_fingerprint()).collect();
    assert!(prints.windows(2).all(|pair| pair[0] == pair[1]), "{prints:x?}");
    assert_eq!(results(&world, 1), [Ok(Done::Joined { members: 1 })]);
    assert_eq!(world.changes(4, 0), [Change::Joined]);
}

#[test]
fn joining_an_unreachable_address_fails() {
    let mut world = World::new(2, &Config::lan());
    world.up[1] = false;
    world.join(0, 1);
    world.run(11 * SECOND);
    assert!(matches!(results(&world, 0)[..], [Err(RequestError::Exchange { .. })]));
}

#[test]
fn a_lone_node_cannot_join_itself() {
    let mut world = World::new(1, &Config::lan());
    world.join(0, 0);
    world.run(SECOND);
    assert_eq!(results(&world, 0), [Err(RequestError::Ourselves { to: address(0) })]);
}

#[test]
fn a_member_of_a_cluster_cannot_join_itself() {
    let mut world = World::joined(3, &Config::lan());
    world.join(0, 0);
    world.run(SECOND);
    let expected = Err(RequestError::Ourselves { to: address(0) });
    assert_eq!(results(&world, 0).last(), Some(&expected));
}

#[test]
fn a_crashed_member_is_suspected_before_it_is_declared_dead() {
    let mut world = World::joined(5, &Config::lan());
    world.up[4] = false;
    world.run(20 * SECOND);
    for viewer in 0..4 {
        assert_eq!(world.state(viewer, 4), Some(State::Dead));
        let changes = world.changes(viewer, 4);
        assert_eq!(changes, [Change::Suspected, Change::Failed], "as node {viewer} saw it");
    }
    let raised: u64 = (0..4).map(|i| count(&world, i, Counter::SuspicionsRaised)).sum();
    assert!(raised >= 1);
}

#[test]
fn the_evidence_of_a_death_names_the_accusers_and_the_duration() {
    let mut world = World::joined(5, &Config::lan());
    world.up[4] = false;
    world.run(40 * SECOND);
    let declared = (0..4).find(|&i| count(&world, i, Counter::DeathsDeclared) > 0).unwrap();
    let evidence = evidence(&world, declared, 4, Change::Failed);
    let Cause::SuspicionExpired { accusers, ran } = evidence.cause else {
        panic!("{evidence:?}");
    };
    assert!(ran >= 4 * SECOND, "no suspicion is shorter than its minimum: {ran:?}");
    assert!(!accusers.is_empty() && accusers.iter().all(|a| **a != *"n4"));
    assert_eq!((evidence.before, evidence.via), (Some(State::Suspect), Via::Own));
}

/// Such a confirmation shortens the suspicion to a time that has already passed.
#[test]
fn a_suspicion_that_a_late_confirmation_ends_does_not_count_as_our_own_lag() {
    for size in 4..12 {
        let mut world = World::joined(size, &Config::lan());
        world.set_rule(|from, to, _| (from < 2) == (to < 2));
        world.run(60 * SECOND);
        let failures = world.events.iter().filter_map(|(at, node, event)| match event {
            Event::Member { change: Change::Failed, evidence, .. } => Some((at, node, evidence)),
            _ => None,
        });
        let late: Vec<_> = failures.filter(|(.., evidence)| !evidence.lag.is_zero()).collect();
        assert!(late.is_empty(), "of {size}: {late:?}");
    }
}

#[test]
fn the_evidence_of_a_suspicion_describes_the_failed_probe() {
    let mut world = World::joined(5, &random_probes());
    world.up[4] = false;
    world.run(10 * SECOND);
    let accuser = (0..4).find(|&i| count(&world, i, Counter::SuspicionsRaised) > 0).unwrap();
    let evidence = evidence(&world, accuser, 4, Change::Suspected);
    let Cause::ProbeFailed(report) = evidence.cause else { panic!("{evidence:?}") };
    assert_eq!((report.helpers, report.nacks_expected, report.nacks), (3, 3, 3));
    assert_eq!(report.stream, StreamPing::Silent);
    assert_eq!(report.waited, SECOND);
    assert!(evidence.last_ack.is_some_and(|age| age < 10 * SECOND));
}

#[test]
fn only_missing_nacks_raise_the_health_score() {
    let mut world = World::joined(5, &Config::lan());
    world.up[4] = false;
    world.run(8 * SECOND);
    assert!((0..4).any(|i| count(&world, i, Counter::ProbesFailed) > 0));
    assert!((0..4).all(|i| world.nodes[i].health() == 0));
    world.set_rule(|from, to, _| from != 0 && to != 0);
    world.run(4 * SECOND);
    assert!(world.nodes[0].health() > 0);
}

#[test]
fn helpers_reach_members_that_direct_pings_do_not() {
    let config = Config { stream_pings: false, ..Config::lan() };
    let mut world = World::joined(4, &config);
    world.set_rule(|from, to, _| (from, to) != (0, 1) && (from, to) != (1, 0));
    world.run(30 * SECOND);
    assert!(count(&world, 2, Counter::IndirectPingsReceived) > 0);
    assert!(world.all_see_all());
    assert!((0..4).all(|i| count(&world, i, Counter::SuspicionsRaised) == 0));
}

#[test]
fn stream_pings_keep_members_alive_if_packets_are_lost() {
    let mut world = World::joined(3, &Config::lan());
    world.set_rule(|_, _, carrier| carrier == Carrier::Stream);
    world.run(60 * SECOND);
    assert!(world.all_see_all());
    assert!(count(&world, 0, Counter::ProbesAnsweredOnStream) > 10);
}

#[test]
fn a_live_node_refutes_an_accusation_everywhere() {
    let mut world = World::joined(4, &Config::lan());
    let accusation = Suspect { incarnation: Incarnation::FIRST, node: "n1", from: "n3" };
    world.inject(0, address(3), &encoded(Message::Suspect(accusation)));
    assert_eq!(world.state(0, 1), Some(State::Suspect));
    world.run(5 * SECOND);
    assert!(world.all_see_all());
    assert_eq!(world.nodes[2].member("n1").unwrap().incarnation, incarnation(2));
    assert_eq!(world.changes(0, 1), [Change::Suspected, Change::Recovered]);
    assert!(world.events.iter().any(|(_, at, e)| *at == 1 && matches!(e, Event::Refuted { .. })));
    assert!(world.nodes.iter().all(|node| node.suspected() == 0));
}

#[test]
fn pings_inform_a_suspect_of_the_suspicion() {
    let mut world = World::joined(3, &Config::lan());
    world.up[2] = false;
    world.run(4 * SECOND);
    assert_eq!(world.state(0, 2), Some(State::Suspect));
    world.packets.clear();
    world.run(4 * SECOND);
    let buddies = world.packets.iter().filter(|(_, from, to, body)| {
        let messages: Vec<_> = memberlist::messages(body).filter_map(Result::ok).collect();
        let informs =
            matches!(messages[..], [Message::Ping(_), Message::Suspect(s)] if s.node == "n2");
        *from == 0 && *to == address(2) && informs
    });
    assert!(buddies.count() > 0);
}

#[test]
fn a_member_that_leaves_is_not_reported_as_failed() {
    let mut world = World::joined(4, &Config::lan());
    world.command(3, Command::Leave { request: RequestId(9) });
    world.run(3 * SECOND);
    let [Ok(Done::Left { confirmed })] = &results(&world, 3)[..] else { panic!("not left") };
    assert_eq!(confirmed.len(), 3);
    world.up[3] = false;
    world.run(20 * SECOND);
    for viewer in 0..3 {
        assert_eq!(world.changes(viewer, 3), [Change::Left]);
        assert_eq!(evidence(&world, viewer, 3, Change::Left).cause, Cause::Goodbye);
    }
}

#[test]
fn a_leaving_node_does_not_notify_dead_members() {
    let mut world = World::joined(3, &Config::local());
    world.up[2] = false;
    world.run(12 * SECOND);
    assert_eq!(world.state(0, 2), Some(State::Dead));
    world.packets.clear();
    world.command(0, Command::Leave { request: RequestId(7) });
    world.run(SECOND);
    let wasted = world.packets.iter().filter(|&&(_, from, to, _)| from == 0 && to == address(2));
    assert_eq!(wasted.count(), 0);
    assert_eq!(world.state(1, 0), Some(State::Left));
}

#[test]
fn a_view_has_its_owner_in_it_long_after_it_has_left() {
    let mut world = World::joined(2, &Config::lan());
    world.set_rule(|_, _, _| false);
    world.command(0, Command::Leave { request: RequestId(90) });
    world.run(3600 * SECOND);
    world.heal();
    world.join(1, 0);
    world.run(SECOND);
    assert_eq!(world.state(1, 0), Some(State::Left), "the node reports that it left");
}

#[test]
fn a_lone_node_leaves_at_once_and_cannot_leave_twice() {
    let mut world = World::new(1, &Config::lan());
    world.command(0, Command::Leave { request: RequestId(1) });
    world.command(0, Command::Leave { request: RequestId(2) });
    let left = Ok(Done::Left { confirmed: Vec::new() });
    assert_eq!(results(&world, 0), [left, Err(RequestError::Leaving)]);
}

#[test]
fn a_node_refutes_a_forged_leave_message() {
    let mut world = World::joined(4, &Config::lan());
    let forged = Dead { incarnation: Incarnation::FIRST, node: "n1", from: "n1" };
    world.inject(0, address(3), &encoded(Message::Dead(forged)));
    assert_eq!(world.state(0, 1), Some(State::Left));
    world.run(40 * SECOND);
    assert!(world.all_see_all());
}

#[test]
fn a_forced_leave_does_not_depend_on_gossip() {
    let mut world = World::joined(12, &Config::lan());
    world.up[11] = false;
    world.run(20 * SECOND);
    world.command(0, Command::ForceLeave { request: RequestId(9), name: "n11" });
    world.run(SECOND / 50);
    assert!((0..11).all(|viewer| world.state(viewer, 11) == Some(State::Left)));
}

#[test]
fn a_dead_member_marked_as_left_is_no_longer_contacted() {
    let mut world = World::joined(4, &Config::local());
    let force = |name| Command::ForceLeave { request: RequestId(9), name };
    world.command(0, force("n3"));
    world.command(0, force("nobody"));
    world.up[3] = false;
    world.run(20 * SECOND);
    world.command(0, force("n3"));
    world.run(3 * SECOND);
    for viewer in 0..3 {
        assert_eq!(world.state(viewer, 3), Some(State::Left), "n{viewer}");
    }
    assert_eq!(evidence(&world, 0, 3, Change::Left).cause, Cause::Forced);
    assert_eq!(evidence(&world, 1, 3, Change::Left).cause, Cause::Goodbye);
    world.command(0, force("n3"));
    let not_dead = |name: &str, state| Err(RequestError::NotDead { name: name.into(), state });
    let refused = [not_dead("n3", Some(State::Alive)), not_dead("nobody", None)];
    let done = || Ok(Done::ForcedOut);
    assert_eq!(results(&world, 0), [&refused[..], &[done(), done()]].concat());
    world.packets.clear();
    world.run(60 * SECOND);
    assert!(world.packets.iter().all(|&(_, _, to, _)| to != address(3)), "not contacted");
}

#[test]
fn a_live_member_marked_as_left_returns() {
    let mut world = World::joined(3, &Config::local());
    world.set_rule(|from, to, _| (from == 2) == (to == 2));
    world.run(20 * SECOND);
    world.command(0, Command::ForceLeave { request: RequestId(9), name: "n2" });
    world.run(SECOND);
    assert_eq!(world.state(1, 2), Some(State::Left));
    world.heal();
    world.run(60 * SECOND);
    assert!(world.all_see_all());
}

#[test]
fn one_join_reunites_two_sides_that_declared_each_other_dead() {
    for reap_time in [30 * SECOND, 300 * SECOND] {
        let config = Config { reap_time, ..Config::lan() };
        let mut world = World::joined(3, &config);
        world.set_rule(|from, to, _| from != 2 && to != 2);
        world.run(100 * SECOND);
        assert_ne!(world.state(0, 2), Some(State::Alive));
        assert_ne!(world.state(2, 0), Some(State::Alive));
        world.heal();
        world.join(2, 0);
        world.run(10 * SECOND);
        assert!(world.all_see_all(), "with a reap time of {reap_time:?}");
        assert!(world.nodes[0].member("n2").unwrap().incarnation > Incarnation::FIRST);
    }
}

#[test]
fn with_memberlist_rules_a_join_reunites_two_sides_only_after_reaping() {
    for (reap_time, heals) in [(30 * SECOND, true), (300 * SECOND, false)] {
        let config = Config { reap_time, ..Config::lan().with_memberlist_rules() };
        let mut world = World::joined(3, &config);
        world.set_rule(|from, to, _| from != 2 && to != 2);
        world.run(100 * SECOND);
        world.heal();
        world.join(2, 0);
        world.run(10 * SECOND);
        assert_eq!(world.all_see_all(), heals);
    }
}

#[test]
fn a_node_accuses_no_members_after_a_pause() {
    let mut world = World::joined(4, &Config::lan());
    world.run_without(0, 3 * SECOND);
    world.run(20 * SECOND);
    assert!(world.all_see_all());
    assert_eq!(count(&world, 0, Counter::LateWakeups), 1);
    assert_eq!(count(&world, 0, Counter::SuspicionsRaised), 0);
}

#[test]
fn a_paused_node_that_was_declared_dead_returns_by_itself() {
    let mut world = World::joined(4, &Config::lan());
    world.run_without(3, 30 * SECOND);
    assert_eq!(world.state(0, 3), Some(State::Dead));
    world.run(60 * SECOND);
    assert!(world.all_see_all());
    assert!((0..3).all(|of| !world.changes(3, of).contains(&Change::Failed)));
}

#[test]
fn old_claims_do_not_revive_a_reaped_member() {
    let mut world = World::joined(3, &Config { reap_time: 30 * SECOND, ..Config::lan() });
    let old = world.nodes[0].member("n2").unwrap();
    world.up[2] = false;
    world.run(100 * SECOND);
    assert!(world.nodes[0].member("n2").is_none());
    let last = world.changes(0, 2);
    assert_eq!(last, [Change::Suspected, Change::Failed, Change::Reaped]);
    let news = Alive {
        incarnation: old.incarnation,
        node: "n2",
        address: old.address(),
        meta: old.meta(),
        versions: old.versions(),
    };
    world.packets.clear();
    world.inject(0, address(1), &encoded(Message::Alive(news)));
    assert!(world.packets.is_empty(), "a correction goes only to the member itself");
    world.inject(0, address(2), &encoded(Message::Alive(news)));
    assert!(world.nodes[0].member("n2").is_none());
    assert_eq!(count(&world, 0, Counter::ClaimsBuried), 2);
    let correction = &world.packets[0];
    assert_eq!(correction.2, address(2), "the member itself is corrected");
    assert!(correction.3.len() <= encoded(Message::Alive(news)).len(), "not longer");
    world.inject(0, address(2), &encoded(Message::Alive(news)));
    assert_eq!(count(&world, 0, Counter::Corrections), 1, "corrections are rate limited");
}

#[test]
fn a_node_that_restarts_at_the_first_incarnation_learns_its_old_one() {
    let config = Config { reap_time: 30 * SECOND, ..Config::lan() };
    let mut world = World::joined(3, &config);
    let accusation = Suspect { incarnation: incarnation(40), node: "n2", from: "n1" };
    world.inject(2, address(1), &encoded(Message::Suspect(accusation)));
    world.run(3 * SECOND);
    world.up[2] = false;
    world.run(100 * SECOND);
    assert!(world.nodes[0].member("n2").is_none(), "reaped");
    let local = Local::new("n2", address(2).into());
    world.nodes[2] = mingle_proto::Node::new(config, local, 5, world.now).unwrap();
    world.up[2] = true;
    world.join(2, 0);
    world.run(10 * SECOND);
    assert!(world.all_see_all());
    assert!(world.nodes[0].member("n2").unwrap().incarnation > incarnation(40));
}

#[test]
fn a_name_at_two_addresses_is_a_conflict_and_the_first_keeps_it() {
    let config = Config::lan();
    let mut world = World::joined(3, &config);
    let twin = world.add(&config, Local::new("n1", address(9).into()));
    world.join(twin, 0);
    world.run(10 * SECOND);
    assert_eq!(world.nodes[0].member("n1").unwrap().address(), address(1).into());
    assert!(count(&world, 0, Counter::Conflicts) > 0);
    let reports_conflict = |node| {
        world.events.iter().any(|(_, at, event)| {
            *at == node
                && matches!(event, Event::Conflict { other, .. } if *other == address(9).into())
        })
    };
    assert!(reports_conflict(0), "a node that receives both claims reports the conflict");
}

#[test]
fn a_dead_name_returns_at_a_new_address_only_with_mingle_rules() {
    for (config, expected) in
        [(Config::lan(), true), (Config::lan().with_memberlist_rules(), false)]
    {
        let config = Config { reap_time: 3600 * SECOND, ..config };
        let mut world = World::joined(3, &config);
        world.up[2] = false;
        world.run(60 * SECOND);
        let local = Local { incarnation: incarnation(9), ..Local::new("n2", address(7).into()) };
        let back = world.add(&config, local);
        world.join(back, 0);
        world.run(10 * SECOND);
        let member = world.nodes[0].member("n2").unwrap();
        let came_back = member.state == State::Alive && member.address() == address(7).into();
        assert_eq!(came_back, expected);
    }
}

#[test]
fn incompatible_versions_reject_the_whole_push_pull() {
    let config = Config::lan();
    let mut world = World::joined(2, &config);
    let versions = Versions::ours(Delegate { min: 9, max: 9, current: 9 }, Mark::Plain);
    let stranger = world.add(&config, Local { versions, ..Local::new("n2", address(2).into()) });
    world.join(stranger, 0);
    world.run(5 * SECOND);
    assert!(world.nodes[0].member("n2").is_none());
    assert!(world.nodes[2].member("n0").is_none());
    assert_eq!(count(&world, 0, Counter::PushPullsIncompatible), 1);
    assert!(results(&world, 2)[0].is_err());
}

#[test]
fn addresses_outside_the_allowed_networks_are_rejected() {
    let config = Config { cidrs_allowed: vec!["10.0.0.0/30".parse().unwrap()], ..Config::lan() };
    let mut world = World::new(4, &config);
    for i in 1..4 {
        world.join(i, 0);
    }
    world.run(5 * SECOND);
    assert!(world.nodes[0].member("n2").is_some());
    assert!(world.nodes[0].member("n3").is_none(), "10.0.0.4 is outside of 10.0.0.0/30");
    assert!(count(&world, 0, Counter::NetworksRefused) > 0);
}

#[test]
fn meta_that_is_stated_again_is_no_news() {
    let mut world = World::joined(2, &Config::lan());
    let before = world.nodes[1].local();
    world.command(1, Command::SetMeta { request: RequestId(1), meta: before.meta() });
    world.run(2 * SECOND);
    assert_eq!(world.nodes[1].local(), before);
    assert_eq!(results(&world, 1), [Ok(Done::MetaSet)]);
    assert!(world.changes(0, 1).is_empty());
}

#[test]
fn new_meta_reaches_all_members_as_an_update() {
    let mut world = World::joined(4, &Config::lan());
    world.command(2, Command::SetMeta { request: RequestId(1), meta: b"fresh" });
    world.run(3 * SECOND);
    for viewer in 0..4 {
        assert_eq!(world.nodes[viewer].member("n2").unwrap().meta(), b"fresh");
        assert_eq!(world.changes(viewer, 2), [Change::Updated]);
    }
    let long = [0; 513];
    world.command(2, Command::SetMeta { request: RequestId(2), meta: &long });
    assert!(matches!(results(&world, 2)[1], Err(RequestError::TooLong { limit: 512, .. })));
    assert_eq!(world.nodes[2].local().meta(), b"fresh", "a rejected meta changes nothing");
}

#[test]
fn a_node_without_gossip_skips_gossip_ticks_but_keeps_their_phase() {
    let config = Config::lan();
    let mut world = World::joined(3, &config);
    world.wakes.fill(0);
    world.run(60 * SECOND);
    // A node wakes twice a second for its probes, and every 30 s for a push/pull.
    assert!(world.wakes.iter().all(|&wakes| wakes <= 130), "{:?}", world.wakes);
    let mut phases = Vec::new();
    for (meta, wait) in [(b"a", 1_137), (b"b", 4_911), (b"c", 7_003)] {
        world.run(Duration::from_millis(wait));
        world.packets.clear();
        let since = world.now;
        world.command(0, Command::SetMeta { request: RequestId(1), meta });
        world.run(SECOND);
        let gossip = |(_, from, _, body): &&(_, usize, _, Vec<u8>)| {
            let first = memberlist::messages(body).next();
            *from == 0 && matches!(first, Some(Ok(Message::Alive(_))))
        };
        let &(at, ..) = world.packets.iter().find(gossip).expect("the new meta is sent");
        assert!(at.since(since) <= config.gossip_interval, "{since:?} {at:?}");
        phases.push(u128::from(at.as_nanos()) % config.gossip_interval.as_nanos());
    }
    assert!(phases.windows(2).all(|pair| pair[0] == pair[1]), "one phase: {phases:?}");
}

#[test]
fn user_messages_are_sent_in_packets_and_on_streams() {
    let mut world = World::joined(2, &Config::lan());
    let to = Recipient::Member("n1");
    world.command(0, Command::Send { request: RequestId(1), to, payload: b"small" });
    let big = vec![7; 100_000];
    world.command(0, Command::SendStream { request: RequestId(2), to, payload: &big });
    world.command(0, Command::Send { request: RequestId(3), to, payload: &big[..2000] });
    let nobody = Recipient::Member("nobody");
    world.command(0, Command::Send { request: RequestId(4), to: nobody, payload: b"x" });
    world.run(SECOND);
    let got = world.events.iter().filter_map(|(_, at, event)| match event {
        Event::UserMessage { via, payload, .. } if *at == 1 => Some((*via, payload.clone())),
        _ => None,
    });
    let got: Vec<_> = got.collect();
    assert_eq!(got[0], (Via::Packet(address(0)), b"small".to_vec()));
    assert_eq!(got[1], (Via::Stream(address(0)), big));
    let results = results(&world, 0);
    assert!(results.contains(&Ok(Done::Sent)));
    assert!(results.iter().any(|r| matches!(r, Err(RequestError::TooLong { limit: 1399, .. }))));
    assert!(results.iter().any(|r| matches!(r, Err(RequestError::NoSuchMember { .. }))));
}

/// A driver without long-lived streams passes such messages to the node.
#[test]
fn a_stream_message_for_another_node_is_rejected() {
    let mut world = World::joined(2, &Config::lan());
    for (number, recipient, taken) in [(101, "n0", 1), (102, "gone", 1), (103, "", 2)] {
        let mut body = Vec::new();
        Parties::new(recipient, "n1").encode_strict(SeqNo(1), b"hello", &mut body);
        let (exchange, from) = (ExchangeId::Theirs(number), address(1));
        world.input(0, Input::Exchange { exchange, from, body: &body });
        assert_eq!(count(&world, 0, Counter::UserMessagesReceived), taken, "for {recipient:?}");
    }
    assert_eq!(count(&world, 0, Counter::ExchangesRefused), 1);
}

#[test]
fn streams_are_persistent_only_to_live_mingle_nodes() {
    let ours = Versions::current(Delegate::NONE, Mark::Mingle);
    let plain = Versions::ours(Delegate::NONE, Mark::Plain);
    for (here, there) in [(ours, ours), (ours, plain), (plain, ours)] {
        let mut world = World::new(0, &Config::lan());
        for (node, versions) in [here, there].into_iter().enumerate() {
            let local = Local::new(name(node), address(node).into());
            world.add(&Config::lan(), Local { versions, ..local });
        }
        world.join(1, 0);
        world.run(SECOND);
        let is_persistent = [here, there] == [ours; 2];
        let persistent = |to| world.nodes[0].persistent_stream_address(to);
        assert_eq!(persistent(Recipient::Member("n1")), is_persistent.then_some(address(1)));
        assert_eq!(persistent(Recipient::Address(address(1))), is_persistent.then_some(address(1)));
        assert_eq!(persistent(Recipient::Member("nobody")), None);
        assert_eq!(persistent(Recipient::Address(address(7))), None);
        world.command(1, Command::Leave { request: RequestId(9) });
        world.run(5 * SECOND);
        assert_eq!(world.nodes[0].persistent_stream_address(Recipient::Member("n1")), None);
    }
}

#[test]
fn a_join_exchanges_the_state_of_both_applications() {
    let mut world = World::new(2, &Config::lan());
    world.user_states = vec![b"of n0".to_vec(), b"of n1".to_vec()];
    world.join(1, 0);
    world.run(SECOND);
    let state_at = |node: usize| {
        world.events.iter().find_map(|(_, at, event)| match event {
            Event::UserState { join, state, .. } if *at == node => Some((*join, state.clone())),
            _ => None,
        })
    };
    assert_eq!(state_at(0), Some((true, b"of n1".to_vec())));
    assert_eq!(state_at(1), Some((true, b"of n0".to_vec())));
}

#[test]
fn an_ack_reports_its_payload_and_the_round_trip_time() {
    let mut world = World::joined(2, &Config::lan());
    world.command(1, Command::SetAckPayload(b"coordinate"));
    world.run(3 * SECOND);
    let pong = world.events.iter().find_map(|(_, at, event)| match event {
        Event::Pong { member, rtt, payload } if *at == 0 => Some((member.clone(), *rtt, payload)),
        _ => None,
    });
    let (member, rtt, payload) = pong.unwrap();
    assert_eq!((member.name(), rtt), ("n1", Duration::from_millis(2)));
    assert_eq!(payload, b"coordinate");
}

#[test]
fn a_failed_send_ends_the_wait_for_an_ack() {
    let mut world = World::joined(3, &Config::lan());
    world.set_rule(|from, to, carrier| carrier == Carrier::Stream || (from, to) != (0, 1));
    let before = count(&world, 0, Counter::Probes);
    let mut is_reported = false;
    for _ in 0..30 {
        world.run(Duration::from_millis(100));
        if count(&world, 0, Counter::Probes) > before && !is_reported {
            let kind = SendFailure::Unreachable;
            world.input(0, Input::SendFailed { to: address(1), kind });
            is_reported = count(&world, 2, Counter::IndirectPingsReceived) > 0;
        }
    }
    world.run(10 * SECOND);
    assert!(world.all_see_all());
    assert!(count(&world, 0, Counter::SendsFailed) > 0);
}

#[test]
fn a_full_table_rejects_and_counts_new_members() {
    let config = Config { max_members: 3, ..Config::lan() };
    let mut world = World::new(4, &config);
    for i in 1..4 {
        world.join(i, 0);
    }
    world.run(5 * SECOND);
    assert_eq!(world.nodes[0].members().count(), 3);
    assert!(count(&world, 0, Counter::MembersRefused) > 0);
}

#[test]
fn claims_above_the_last_incarnation_change_nothing() {
    let mut world = World::joined(2, &Config::lan());
    let accusation = Suspect { incarnation: Incarnation::LAST, node: "n1", from: "n0" };
    let mut body = encoded(Message::Suspect(accusation));
    let last = Incarnation::LAST.get().to_be_bytes();
    let place = body.windows(4).position(|four| four == last).unwrap();
    body[place..place + 4].copy_from_slice(&u32::MAX.to_be_bytes());
    world.inject(0, address(1), &body);
    assert_eq!(world.state(0, 1), Some(State::Alive));
    assert_eq!(world.nodes[0].counters().refused_in_all(), 1);
}

/// The member is removed in the same wake-up in which its probe falls back to a stream.
#[test]
fn a_stream_ping_to_a_removed_member_leaves_no_exchange_behind() {
    let reap_time = Duration::from_millis(100);
    let mut world = World::new(1, &Config { reap_time, ..Config::lan().with_memberlist_rules() });
    let versions = Versions::ours(Delegate::SERF, Mark::Plain);
    let mut dialled = 0;
    for number in 1..=2000 {
        let news = Alive {
            incarnation: incarnation(number),
            node: "n1",
            address: address(1).into(),
            meta: b"",
            versions,
        };
        world.inject(0, address(1), &encoded(Message::Alive(news)));
        let probes = count(&world, 0, Counter::Probes);
        while count(&world, 0, Counter::Probes) == probes {
            world.run(Duration::from_millis(10));
        }
        world.run(Duration::from_millis(450));
        let verdict = Dead { incarnation: incarnation(number), node: "n1", from: "n2" };
        world.inject(0, address(2), &encoded(Message::Dead(verdict)));
        world.run_without(0, Duration::from_millis(200));
        world.run(3 * SECOND);
        assert!(world.nodes[0].member("n1").is_none(), "the member is removed");
        dialled = count(&world, 0, Counter::ExchangesRefused);
    }
    assert_eq!(dialled, 0, "every exchange was completed");
}
