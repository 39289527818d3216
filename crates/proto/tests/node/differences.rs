//! Exchanges of differences, and short pings and acks.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use mingle_proto::{
    Activity, Change, Command, Config, Content, Counter, Event, ExchangeId, Input, Instant, Local,
    Member, Node, Output, RequestId, Room,
};
use mingle_wire::differences::{Differences, MAX_DEAD, Ranges, Step};
use mingle_wire::memberlist::{self, PushPullWriter};
use mingle_wire::{
    Alive, Dead, Incarnation, Message, NodeState, State, StreamMessage, Suspect, Versions,
};

use crate::world::{self, World};

fn address(number: u32) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from(0x0a01_0000 + number), 7946))
}

fn local(number: u32) -> Local {
    Local::new(format!("node-{number}"), address(number).into())
}

/// Returns the members that these nodes announce.
fn members(locals: impl Iterator<Item = Local>) -> Vec<Member> {
    locals.map(|it| Node::new(Config::lan(), it, 0, Instant::ORIGIN).unwrap().local()).collect()
}

/// A node whose only timers are those of exchanges.
#[derive(Clone)]
struct Peer {
    node: Node,
    now: Instant,
    /// The state that its application appends to views.
    state: &'static [u8],
    events: Vec<Event>,
}

impl Peer {
    fn new(number: u32, members: &[Member]) -> Self {
        let now = Instant::ORIGIN;
        let node = Node::among(Config::lan(), local(number), 1, now, members).unwrap();
        Self { node, now, state: b"", events: Vec::new() }
    }

    fn pair(count: u32) -> [Self; 2] {
        let members = members((0..count).map(local));
        [0, 1].map(|number| Self::new(number, &members))
    }

    /// Handles an input, and returns the view that the node writes.
    fn handle(&mut self, input: Input<'_>) -> Option<(ExchangeId, Vec<u8>)> {
        self.node.handle(self.now, input);
        let written = self.drain();
        while self.node.is_taking_view() {
            self.tick();
        }
        written
    }

    fn tick(&mut self) -> Option<(ExchangeId, Vec<u8>)> {
        self.now = self.node.poll_timeout_of(Activity::Exchanging).unwrap();
        self.node.handle_timeout_of(self.now, Activity::Exchanging);
        self.drain()
    }

    fn drain(&mut self) -> Option<(ExchangeId, Vec<u8>)> {
        let (mut buffer, mut written) = (Vec::new(), None);
        while let Some(output) = self.node.poll_output(Room::of_packet(1400), &mut buffer) {
            match output {
                Output::Dial { exchange, content, .. } | Output::Reply { exchange, content } => {
                    if let Content::PushPull { .. } = content {
                        memberlist::append_user_state(&mut buffer, self.state);
                    }
                    written.get_or_insert((exchange, buffer.clone()));
                }
                Output::Event(event) => self.events.push(event),
                Output::Packet { .. } | Output::Close { .. } => {}
            }
        }
        written
    }

    /// Passes the claims that put a member into this state.
    fn learn(&mut self, number: u32, state: State, incarnation: u32) {
        let Local { name, address, versions, .. } = local(number);
        let (node, incarnation) = (&*name, Incarnation::new(incarnation).unwrap());
        let claims = [
            Message::Alive(Alive { incarnation, node, address, meta: &[], versions }),
            Message::Suspect(Suspect { incarnation, node, from: "other" }),
            // The node would check another verdict first.
            Message::Dead(Dead { incarnation, node, from: Node::WITHDRAWN }),
            Message::Dead(Dead { incarnation, node, from: node }),
        ];
        for claim in &claims[..=state as usize] {
            let mut body = Vec::new();
            claim.encode(&mut body);
            let from = self::address(2);
            self.handle(Input::Packet { from, received: self.now, body: &body });
        }
        self.events.clear();
    }

    fn state_of(&self, number: u32) -> Option<State> {
        self.node.member(&local(number).name).map(|member| member.state)
    }

    /// Returns the state of each member, and the incarnations of the live ones.
    fn view(&self) -> Vec<(String, State, Option<Incarnation>)> {
        let belief = |it: Member| {
            (it.name().to_owned(), it.state, it.state.is_live().then_some(it.incarnation))
        };
        let mut view: Vec<_> = self.node.members().map(belief).collect();
        view.sort_unstable();
        view
    }
}

/// Passes views between two nodes until the dialer stops, and returns them in order.
fn converse([dialer, listener]: &mut [Peer; 2], first: (ExchangeId, Vec<u8>)) -> Vec<Vec<u8>> {
    let (mut next, mut bodies) = (Some(first), Vec::new());
    listener.now = listener.now.max(dialer.now);
    while let Some((exchange, body)) = next {
        let (theirs, from) = (ExchangeId::Theirs(1), address(0));
        let (_, answer) =
            listener.handle(Input::Exchange { exchange: theirs, from, body: &body }).unwrap();
        next = dialer.handle(Input::ExchangeMessage { exchange, body: &answer });
        bodies.extend([body, answer]);
    }
    bodies
}

/// Runs the periodic exchange of the first node with the second.
fn exchange(pair: &mut [Peer; 2]) -> Vec<Vec<u8>> {
    let first = pair[0].tick().unwrap();
    converse(pair, first)
}

fn step_of(body: &[u8]) -> Option<Differences> {
    let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(body) else {
        panic!("not a push/pull");
    };
    view.differences().map(Result::unwrap)
}

#[test]
fn ten_differences_among_100_000_members_cost_less_than_15_kb() {
    let mut pair = Peer::pair(100_000);
    for number in 1..=10 {
        pair[number as usize % 2].learn(number * 9_000, State::Alive, 2);
    }
    let bodies = exchange(&mut pair);
    let bytes: usize = bodies.iter().map(Vec::len).sum();
    println!("{bytes} bytes in {} messages", bodies.len());
    assert!(bytes < 15_000, "{bytes}");
    assert_eq!(pair[0].node.view_fingerprint(), pair[1].node.view_fingerprint());
}

#[test]
fn equal_views_take_one_step_that_carries_the_state_of_both_applications() {
    let mut pair = Peer::pair(1_000);
    (pair[0].state, pair[1].state) = (b"dialer", b"listener");
    let bodies = exchange(&mut pair);
    assert_eq!(bodies.len(), 2);
    assert!(bodies.concat().len() < 1_000);
    pair[1].learn(7, State::Alive, 2);
    pair[0].events.clear();
    assert!(exchange(&mut pair).len() > 2);
    for (peer, expected) in pair.iter().zip([&b"listener"[..], b"dialer"]) {
        let states = peer.events.iter().filter_map(|event| match event {
            Event::UserState { state, .. } => Some(&**state),
            _ => None,
        });
        assert_eq!(states.collect::<Vec<_>>(), [expected], "once for each exchange");
    }
}

/// The simulator checks the same, but only in clusters that need one level.
#[test]
fn differences_end_in_the_same_views_as_whole_views_at_every_depth() {
    const STATES: [State; 4] = [State::Alive, State::Suspect, State::Dead, State::Left];
    for (count, depth) in [(301, 1), (3_000, 2), (30_000, 3)] {
        let converged = Peer::pair(count);
        for round in 0..8_u32 {
            let mut pair = converged.clone();
            // The rounds have each pair of states at equal and different incarnations, for known
            // members and for new ones.
            for case in round * 16..(round + 1) * 16 {
                let [a, b] = [case % 4, case / 4 % 4].map(|state| STATES[state as usize]);
                let is_new = case / 16 % 2 == 1;
                let number = if is_new { count + case } else { 2 + case * (count / 130) };
                pair[0].learn(number, a, 1 + case / 32 % 2);
                if !is_new || case % 3 > 0 {
                    pair[1].learn(number, b, 1 + case / 64);
                }
            }
            let first = pair[0].tick().unwrap();
            let mut whole = pair.clone();
            let bodies = converse(&mut pair, first);
            assert_eq!(step_of(bodies.last().unwrap()).unwrap().ranges.depth(), depth);
            let join = Command::Join { request: RequestId(1), to: address(1) };
            let view = whole[0].handle(Input::Command(join)).unwrap();
            converse(&mut whole, view);
            for (partial, whole) in pair.iter().zip(&whole) {
                assert!(partial.view() == whole.view(), "{count} members, round {round}");
            }
        }
    }
}

#[test]
fn views_that_differ_only_in_gone_members_converge_and_revive_none() {
    let all = members((0..200).map(local));
    // The second node has joined after the last members were gone.
    let mut pair = [Peer::new(0, &all), Peer::new(1, &all[..100])];
    for number in 100..200 {
        pair[0].learn(number, if number % 2 == 0 { State::Dead } else { State::Left }, 1);
    }
    let (dead, left) = (State::Dead, State::Left);
    let cases = [[(dead, 1), (left, 1)], [(left, 1), (dead, 1)], [(dead, 1), (dead, 3)]];
    for (number, case) in (10..).zip(cases) {
        for (peer, (state, incarnation)) in pair.iter_mut().zip(case) {
            peer.learn(number, state, incarnation);
        }
    }
    assert_eq!(exchange(&mut pair).len(), 4, "the second step has the dialer's goodbye");
    assert_eq!(exchange(&mut pair).len(), 2, "nothing is left to send");
    for peer in &pair {
        assert_eq!([10, 11, 12].map(|it| peer.state_of(it).unwrap()), [left, left, dead]);
        assert_eq!(peer.node.live_count(), 97);
        let is_back = |it: &Event| matches!(it, Event::Member { change: Change::Joined, .. });
        assert!(!peer.events.iter().any(is_back));
    }
}

#[test]
fn a_death_at_a_higher_incarnation_in_a_view_does_not_revive_a_member_that_left() {
    let mut pair = Peer::pair(4);
    pair[0].learn(3, State::Left, 1);
    pair[1].learn(3, State::Dead, 2);
    let join = Command::Join { request: RequestId(1), to: address(1) };
    let view = pair[0].handle(Input::Command(join)).unwrap();
    converse(&mut pair, view);
    assert_eq!(pair[0].state_of(3), Some(State::Left));
}

#[test]
fn goodbyes_are_found_among_more_dead_members_than_a_step_lists() {
    let dead = 2..2 + 3 * u32::try_from(MAX_DEAD).unwrap();
    let mut pair = Peer::pair(1_000);
    for number in dead.clone() {
        pair[0].learn(number, State::Dead, 1);
        pair[1].learn(number, if number % 100 == 0 { State::Left } else { State::Dead }, 1);
    }
    for _ in 0..20 {
        // The node skips no exchange, because no ack has reported its view.
        assert!(exchange(&mut pair).concat().len() < 4_000);
    }
    assert!(pair[0].view() == pair[1].view());
}

#[test]
fn whole_views_follow_if_most_buckets_differ() {
    let mut pair = Peer::pair(500);
    (2..300).for_each(|number| pair[1].learn(number, State::Alive, 2));
    let is_step: Vec<_> = exchange(&mut pair).iter().map(|it| step_of(it).is_some()).collect();
    assert_eq!(is_step, [true, true, false, false]);
    assert!(pair[0].view() == pair[1].view());
}

#[test]
fn members_of_older_versions_get_whole_views_and_long_pings() {
    for pmax in [5, 0x85, 0x8d] {
        let older = |number| Local { versions: Versions([1, pmax, 2, 2, 5, 5]), ..local(number) };
        let mut peer = Peer::new(0, &members((1..100).map(older)));
        assert_eq!(step_of(&peer.tick().unwrap().1), None, "{pmax:#x}");
        peer.node.handle_timeout_of(peer.now + Duration::from_secs(1), Activity::Probing);
        let mut ping = Vec::new();
        let output = peer.node.poll_output(Room::of_packet(1400), &mut ping);
        assert!(matches!(output, Some(Output::Packet { .. })) && ping[0] == 0, "{pmax:#x}");
    }
}

/// Encodes an answer with the record of its sender, and with this step if there is one.
fn answer(step: Option<&Differences>) -> Vec<u8> {
    let Local { name, address, versions, incarnation, .. } = local(1);
    let mut body = Vec::new();
    let mut writer = match step {
        Some(step) => PushPullWriter::of_differences(&mut body, step, 1),
        None => PushPullWriter::new(&mut body, false, 1),
    };
    let alive = Alive { incarnation, node: &name, address, meta: &[], versions };
    writer.record(&NodeState { state: State::Alive, alive });
    writer.finish();
    body
}

#[test]
fn a_member_that_has_restarted_with_an_older_version_gets_the_whole_view() {
    let [mut peer, _] = Peer::pair(100);
    let (exchange, _) = peer.tick().unwrap();
    let (_, next) = peer.handle(Input::ExchangeMessage { exchange, body: &answer(None) }).unwrap();
    assert_eq!(step_of(&next), None);
}

#[test]
fn a_peer_that_always_reports_differences_cannot_keep_a_node_dialling() {
    let [converged, _] = Peer::pair(30_000);
    for (depths, expected) in [([1, 2, 3, 3], 4), ([1, 1, 1, 1], 3), ([0, 0, 0, 0], 2)] {
        let mut peer = converged.clone();
        let mut next = peer.tick();
        for depth in depths {
            let Some((exchange, _)) = next else { break };
            let ranges = Ranges::new(depth, vec![0]).unwrap();
            let body = answer(Some(&Differences::new(Step::Differ, ranges, vec![1, 2])));
            next = peer.handle(Input::ExchangeMessage { exchange, body: &body });
        }
        let dialled = peer.node.counters().get(Counter::ExchangesDialled);
        assert_eq!((next, dialled, peer.node.open_exchanges()), (None, expected, 0), "{depths:?}");
    }
}

#[test]
fn invalid_steps_are_counted_and_not_answered() {
    let [mut peer, _] = Peer::pair(100);
    let (exchange, from) = (ExchangeId::Theirs(1), address(1));
    let mut body = answer(Some(&Differences::new(Step::Differ, Ranges::all(), Vec::new())));
    assert_eq!(peer.handle(Input::Exchange { exchange, from, body: &body }), None);
    assert_eq!(peer.node.counters().get(Counter::ExchangesRefused), 1);
    let key = body.windows(11).position(|bytes| bytes == b"Differences").unwrap();
    // After the key come the length of the value, and the kind of step.
    body[key + 12] = 9;
    assert_eq!(peer.handle(Input::Exchange { exchange, from, body: &body }), None);
    assert_eq!(peer.node.counters().refused_in_all(), 1);
}

#[test]
fn a_new_node_does_not_gossip_the_large_view_that_it_has_joined() {
    let mut pair = [Peer::new(0, &[]), Peer::new(1, &members((1..5_000).map(local)))];
    let join = Command::Join { request: RequestId(1), to: address(1) };
    let view = pair[0].handle(Input::Command(join)).unwrap();
    converse(&mut pair, view);
    assert_eq!((pair[0].node.live_count(), pair[0].node.queued()), (5_000, 0));
    assert_eq!(pair[1].node.queued(), 1, "the cluster learns of the new node");
}

#[test]
fn an_idle_node_sends_a_short_ping_and_a_short_ack_each_second() {
    let mut world = World::joined(10, &Config::lan());
    world.run(Duration::from_secs(60));
    assert!(world.packets.iter().all(|(.., body)| memberlist::is_short(body)));
    let bytes: usize = world.packets.iter().map(|(.., body)| body.len()).sum();
    assert!((30..=36).contains(&(bytes / 10 / 60)), "{bytes}");
}

#[test]
fn a_member_that_misses_a_short_ping_gets_a_long_one() {
    let mut world = World::joined(3, &Config::lan());
    world.set_rule(|from, to, _| (from, to) != (0, 1));
    world.run(Duration::from_secs(30));
    let is_ping = |body: &[u8]| matches!(memberlist::decode_message(body), Ok(Message::Ping(_)));
    let pings = world
        .packets
        .iter()
        .filter(|(_, from, to, body)| (*from, *to) == (0, world::address(1)) && is_ping(body));
    let forms: Vec<_> = pings.map(|(.., body)| memberlist::is_short(body)).take(2).collect();
    assert_eq!(forms, [true, false]);
}
