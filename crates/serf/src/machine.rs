use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Cause, Change, Event, Evidence, Instant, Member, Node, Via};
use mingle_wire::native::Forget;
use mingle_wire::{Capabilities, State, Versions};

use crate::clock::Clock;
use crate::leavers::Leavers;
use crate::message::{ConflictResponse, Intent, IntentKind, Message, Query, time_in_state};
use crate::recent::Recent;

/// The lowest delegate version that current Serf agents are compatible with (Serf's
/// `ProtocolVersionMin`).
const MIN_VERSION: u8 = 2;
/// Maximum number of Serf agents that an intent is sent to. They forward it to the others.
const MAX_RECIPIENTS: usize = 256;
/// Number of times that a leave intent is sent, because packets can be lost.
const LEAVE_INTENTS: u32 = 2;
/// Minimum time between two join intents.
const MIN_JOIN_INTERVAL: Duration = Duration::from_secs(1);
/// Number of agents that another node's leave intent is forwarded to. They forward it in turn.
const FORWARD_COUNT: usize = 3;
/// The lead of a prune intent over the clock. Agents advance the time of a member that has left with
/// each push/pull between them, and ignore an intent that is not later.
const PRUNE_LEAD: u64 = 16;
/// The query that agents send if two nodes claim the same name (Serf's `resolveNodeConflict`).
const CONFLICT: &str = "_serf_conflict";

/// A user message that the driver must send.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Packets {
    /// The recipients. Each receives the message in a separate packet.
    pub to: Vec<SocketAddr>,
    /// The encoded message.
    pub payload: Vec<u8>,
}

/// Handles the Serf messages that a mingle node exchanges with the agents in its cluster.
#[derive(Clone, Debug)]
pub struct Serf {
    clock: Clock,
    /// The version of the node's view when it was last searched for agents.
    view: Option<u64>,
    /// `true` if a live member has an agent's version bytes. Other applications may use them too.
    has_agents: bool,
    /// `true` once a Serf message or state has arrived, which proves that there are real agents.
    has_received: bool,
    /// `true` if the agents have been informed that the node is in the cluster.
    is_announced: bool,
    /// The time of the next join intent, if one is scheduled.
    next_join: Option<Instant>,
    /// The time of the last join intent.
    last_join: Option<Instant>,
    leaving: Option<Leaving>,
    /// Recently answered queries, by time and id.
    answered: Recent<(u64, u32)>,
    /// Recently forwarded leave intents, by time and node.
    forwarded: Recent<(u64, Box<str>)>,
    leavers: Leavers,
    /// The members that agents have pruned, until the driver has taken them.
    pruned: VecDeque<Box<str>>,
    outputs: VecDeque<Packets>,
}

/// Progress of leaving. Agents must receive the leave intent before memberlist's own leave message.
#[derive(Clone, Copy, Debug)]
struct Leaving {
    time: u64,
    /// The time of the next step; `None` once the node may send memberlist's leave message.
    next: Option<Instant>,
    /// The number of times that the intent must still be sent.
    intents: u32,
}

/// Returns `true` if a node with these version bytes looks like a Serf agent.
const fn is_agent(versions: Versions) -> bool {
    speaks_serf(versions) && !Capabilities::of(versions).mingle
}

const fn speaks_serf(versions: Versions) -> bool {
    let [.., delegate_max, _] = versions.0;
    delegate_max >= MIN_VERSION
}

/// Returns the addresses of the live Serf agents.
fn agents(node: &Node) -> Vec<SocketAddr> {
    let agents = node.members().filter(|member| {
        matches!(member.state, State::Alive | State::Suspect) && is_agent(member.versions())
    });
    agents.map(|agent| agent.address().socket_addr()).collect()
}

impl Serf {
    /// Creates the state machine for `node`, which has just started.
    ///
    /// The clock starts at the node's incarnation, which rises with every restart. Serf agents
    /// remember old intents, so new ones need a later time.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        Self {
            clock: Clock::new(node.local_incarnation().get().into()),
            view: None,
            has_agents: false,
            has_received: false,
            is_announced: false,
            next_join: None,
            last_join: None,
            leaving: None,
            answered: Recent::default(),
            forwarded: Recent::default(),
            leavers: Leavers::default(),
            pruned: VecDeque::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Handles a user message that the node received. It may belong to another application.
    pub fn receive(&mut self, now: Instant, node: &Node, payload: &[u8]) {
        if !self.has_agents {
            return;
        }
        let Some(message) = Message::decode(payload) else { return };
        self.has_received = true;
        match message {
            Message::Intent(intent) => self.on_intent(now, node, intent, payload),
            Message::Query(query) => self.on_query(now, node, query),
        }
    }

    /// Handles the application state of a push/pull. It may belong to another application.
    pub fn merge(&mut self, state: &[u8]) {
        if let Some(time) = time_in_state(state) {
            self.has_received = true;
            // The state contains the time of the next message, not of the last one.
            self.clock.witness(time.saturating_sub(1));
        }
    }

    /// Handles an intent. If it claims that this node leaves, a join intent refutes it, as in
    /// Serf's `handleNodeLeaveIntent`.
    fn on_intent(&mut self, now: Instant, node: &Node, intent: Intent<'_>, payload: &[u8]) {
        self.clock.witness(intent.time);
        if intent.kind == IntentKind::Join {
            return self.leavers.join(intent.node, intent.time);
        }
        if intent.node == node.local().name() {
            if self.leaving.is_none() {
                self.join_soon(now);
            }
            return;
        }
        let Some(member) = node.member(intent.node) else { return };
        self.forward(now, node, intent, payload);
        if member.state.is_live() && is_agent(member.versions()) {
            self.leavers.leave(now, intent.node, intent.time);
        } else if !member.state.is_live() && intent.kind == IntentKind::Prune {
            self.pruned.push_back(intent.node.into());
        }
    }

    /// Handles a change of a member that the node has reported.
    pub fn member_changed(&mut self, member: &Member) {
        if !member.state.is_live() {
            self.leavers.remove(member.name());
        }
    }

    /// Returns `true` if this member is a Serf agent that has announced that it is leaving.
    #[must_use]
    pub fn is_leaving(&self, name: &str) -> bool {
        self.leavers.contains(name)
    }

    /// Returns the event about the next member for which [`Serf::is_leaving`] has changed.
    pub fn poll_update(&mut self, node: &Node) -> Option<Event> {
        let mut changed = std::iter::from_fn(|| self.leavers.pop_changed());
        let member = changed.find_map(|name| node.member(&name))?;
        let evidence = Evidence {
            incarnation: member.incarnation,
            before: Some(member.state),
            cause: Cause::Announced,
            via: Via::Own,
            last_ack: node.last_ack_age(member.name()),
            lag: Duration::ZERO,
        };
        Some(Event::Member { change: Change::Updated, member, evidence })
    }

    /// Returns the next member that is gone and that an agent has pruned. The node should forget it.
    pub fn poll_pruned(&mut self) -> Option<Box<str>> {
        self.pruned.pop_front()
    }

    /// Asks the agents to erase a member that the node has forgotten (`serf force-leave -prune`).
    pub fn prune(&mut self, node: &Node, forget: &Forget<'_>) {
        if !self.has_agents {
            return;
        }
        // The clock of a mingle node begins at its incarnation.
        self.clock.witness(forget.incarnation.get().into());
        let time = self.clock.tick().saturating_add(PRUNE_LEAD);
        self.clock.witness(time);
        self.send_to_agents(node, Intent { kind: IntentKind::Prune, time, node: forget.node });
    }

    /// Forwards a leave intent, because the agent sends it to only a few members itself. The others
    /// would report the agent as failed if memberlist's leave message reached them first.
    fn forward(&mut self, now: Instant, node: &Node, intent: Intent<'_>, payload: &[u8]) {
        if !self.forwarded.admit(now, (intent.time, intent.node.into())) {
            return;
        }
        let mut to = agents(node);
        // Start at a different agent on each node, so that together the nodes reach all of them.
        let local = node.local();
        let add = |sum: u64, byte: u8| sum.wrapping_mul(31).wrapping_add(byte.into());
        let draw = local.name().bytes().fold(intent.time, add);
        let first = draw.checked_rem(to.len() as u64).and_then(|first| usize::try_from(first).ok());
        to.rotate_left(first.unwrap_or_default());
        to.truncate(FORWARD_COUNT);
        self.outputs.push_back(Packets { to, payload: payload.to_vec() });
    }

    fn join_soon(&mut self, now: Instant) {
        let earliest = self.last_join.map_or(now, |joined| joined + MIN_JOIN_INTERVAL);
        self.next_join.get_or_insert(earliest.max(now));
    }

    /// Answers a query about a name's owner, unless this node claims or does not know the name.
    fn on_query(&mut self, now: Instant, node: &Node, query: Query<'_>) {
        if query.name != CONFLICT || query.filters > 0 {
            return;
        }
        let (local, disputed) = (node.local(), str::from_utf8(query.payload));
        let disputed = disputed.ok().filter(|&name| name != local.name());
        let Some(member) = disputed.and_then(|name| node.member(name)) else { return };
        if !self.answered.admit(now, (query.time, query.id)) {
            return;
        }
        let payload = ConflictResponse { query, from: local.name(), member: &member }.encode();
        self.outputs.push_back(Packets { to: vec![query.respond_to.socket_addr()], payload });
    }

    /// Informs Serf agents that the node leaves on purpose. Send memberlist's leave message only
    /// after [`Serf::may_send_leave`] returns `true`. That is at once without Serf agents, and
    /// otherwise after two gossip intervals.
    pub fn leave(&mut self, now: Instant, node: &Node) {
        self.advance(now, node);
        if self.leaving.is_none() {
            let intents = if self.has_agents { LEAVE_INTENTS } else { 0 };
            let time = self.clock.tick();
            self.leaving = Some(Leaving { time, next: Some(now), intents });
            self.next_join = None;
            self.advance(now, node);
        }
    }

    /// Returns `true` once the agents have had enough time to receive the leave intent.
    #[must_use]
    pub fn may_send_leave(&self) -> bool {
        self.leaving.is_some_and(|leaving| leaving.next.is_none())
    }

    /// Checks for new agents if the node's view has changed, and sends the intents that are due.
    pub fn advance(&mut self, now: Instant, node: &Node) {
        if self.view != Some(node.view_version()) {
            self.view = Some(node.view_version());
            self.has_agents = speaks_serf(node.local().versions()) && node.versions().any(is_agent);
        }
        self.leavers.expire(now);
        let has_real_agents = self.has_agents && self.has_received;
        if has_real_agents && !self.is_announced && self.leaving.is_none() {
            // The agents may remember that this node left before its restart.
            self.join_soon(now);
        }
        self.is_announced = has_real_agents;
        if self.next_join.is_some_and(|due| due <= now) {
            self.next_join = None;
            self.last_join = Some(now);
            let time = self.clock.tick();
            self.send_intent(node, IntentKind::Join, time);
        }
        if let Some(leaving) = self.leaving.filter(|it| it.next.is_some_and(|due| due <= now)) {
            self.leaving = Some(self.continue_leaving(leaving, now, node));
        }
    }

    fn continue_leaving(&mut self, leaving: Leaving, now: Instant, node: &Node) -> Leaving {
        let Some(intents) = leaving.intents.checked_sub(1) else {
            return Leaving { next: None, ..leaving };
        };
        self.send_intent(node, IntentKind::Leave, leaving.time);
        Leaving { next: Some(now + node.config().gossip_interval), intents, ..leaving }
    }

    fn send_intent(&mut self, node: &Node, kind: IntentKind, time: u64) {
        self.send_to_agents(node, Intent { kind, time, node: node.local().name() });
    }

    fn send_to_agents(&mut self, node: &Node, intent: Intent<'_>) {
        let mut to = agents(node);
        to.truncate(MAX_RECIPIENTS);
        if !to.is_empty() {
            self.outputs.push_back(Packets { to, payload: intent.encode() });
        }
    }

    /// Returns when [`Serf::advance`] must be called next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let leaving = self.leaving.and_then(|leaving| leaving.next);
        self.next_join.into_iter().chain(leaving).chain(self.leavers.next_expiry()).min()
    }

    /// Returns the next message to send, or `None` if all have been returned.
    pub fn poll_output(&mut self) -> Option<Packets> {
        self.outputs.pop_front()
    }

    /// Number of queries not answered and leave intents not forwarded because of the rate limit.
    #[must_use]
    pub const fn refused(&self) -> u64 {
        self.answered.refused() + self.forwarded.refused()
    }
}

#[cfg(test)]
mod tests {
    use mingle_proto::{Config, Input, Local};
    use mingle_wire::{Delegate, Incarnation, Mark, msgpack::Writer};

    use super::*;
    use crate::leavers::PATIENCE;
    use crate::recent::MAX_MESSAGES;

    const NOW: Instant = Instant::from_nanos(1_000_000_000);

    fn local(name: &str, mark: Mark) -> Local {
        let port = 7000 + u16::from(name.as_bytes()[0]);
        let address = SocketAddr::from(([10, 0, 0, 1], port)).into();
        let incarnation = Incarnation::new(500).unwrap();
        let versions = Versions::ours(Delegate::SERF, mark);
        Local { incarnation, versions, ..Local::new(name, address) }
    }

    fn member(name: &str, mark: Mark) -> Member {
        Node::new(Config::lan(), local(name, mark), 0, NOW).unwrap().local()
    }

    /// Creates the mingle node `m` in a cluster of `members`, and advances its state machine once.
    fn cluster_of(members: &[Member]) -> (Node, Serf, Vec<Packets>) {
        let node = Node::among(Config::lan(), local("m", Mark::Mingle), 0, NOW, members).unwrap();
        let mut serf = Serf::new(&node);
        serf.merge(&state(1));
        serf.advance(NOW, &node);
        let sent = drain(&mut serf);
        (node, serf, sent)
    }

    /// Encodes the state that an agent adds to a push/pull, with this Lamport time.
    fn state(time: u64) -> Vec<u8> {
        let mut state = vec![2];
        Writer::new(&mut state).map(1).str("LTime").u64(time);
        state
    }

    fn drain(serf: &mut Serf) -> Vec<Packets> {
        std::iter::from_fn(|| serf.poll_output()).collect()
    }

    fn intent(packets: &Packets) -> (IntentKind, u64) {
        match Message::decode(&packets.payload) {
            Some(Message::Intent(Intent { kind, time, node: "m" })) => (kind, time),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn agents_receive_the_leave_intent_before_the_node_leaves() {
        let agent = member("s", Mark::Plain);
        let (node, mut serf, sent) = cluster_of(&[agent.clone(), member("o", Mark::Mingle)]);
        assert_eq!(sent.iter().map(intent).collect::<Vec<_>>(), [(IntentKind::Join, 500)]);
        let mut now = NOW;
        serf.leave(now, &node);
        for _ in 0..2 {
            let [packets] = &drain(&mut serf)[..] else { panic!() };
            assert_eq!(packets.to, [agent.address().socket_addr()]);
            assert_eq!(intent(packets), (IntentKind::Leave, 501));
            assert!(!serf.may_send_leave());
            now = serf.poll_timeout().unwrap();
            serf.advance(now, &node);
        }
        assert!(serf.may_send_leave() && drain(&mut serf).is_empty());
        assert_eq!(
            (now.since(NOW), serf.poll_timeout()),
            (2 * Config::lan().gossip_interval, None)
        );
    }

    #[test]
    fn without_agents_nothing_is_sent_and_the_node_leaves_at_once() {
        let (node, mut serf, sent) = cluster_of(&[member("o", Mark::Mingle)]);
        assert_eq!((sent, serf.poll_timeout()), (vec![], None));
        serf.leave(NOW, &node);
        assert!(serf.may_send_leave() && drain(&mut serf).is_empty());
    }

    #[test]
    fn no_join_intent_is_sent_before_a_serf_message_arrives() {
        let members = [member("s", Mark::Plain)];
        let node = Node::among(Config::lan(), local("m", Mark::Mingle), 0, NOW, &members).unwrap();
        let mut serf = Serf::new(&node);
        serf.receive(NOW, &node, b"a message of the application");
        serf.advance(NOW, &node);
        assert_eq!((drain(&mut serf), serf.poll_timeout()), (vec![], None));
        serf.leave(NOW, &node);
        assert_eq!(
            drain(&mut serf).iter().map(intent).collect::<Vec<_>>(),
            [(IntentKind::Leave, 500)]
        );
    }

    #[test]
    fn a_node_refutes_leave_intents_unless_it_is_leaving() {
        let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
        let claim = Intent { kind: IntentKind::Leave, time: 900, node: "m" }.encode();
        let other = Intent { kind: IntentKind::Leave, time: 901, node: "o" }.encode();
        serf.receive(NOW, &node, &other);
        assert_eq!(serf.poll_timeout(), None);
        serf.receive(NOW, &node, &claim);
        let due = serf.poll_timeout().unwrap();
        assert_eq!(due, NOW + MIN_JOIN_INTERVAL, "join intents are rate limited");
        serf.advance(due, &node);
        assert_eq!(
            drain(&mut serf).iter().map(intent).collect::<Vec<_>>(),
            [(IntentKind::Join, 902)]
        );
        serf.leave(due, &node);
        drain(&mut serf);
        serf.receive(due, &node, &claim);
        while let Some(due) = serf.poll_timeout() {
            serf.advance(due, &node);
        }
        serf.receive(due + MIN_JOIN_INTERVAL, &node, &claim);
        serf.advance(due + 2 * MIN_JOIN_INTERVAL, &node);
        assert!(drain(&mut serf).iter().all(|sent| intent(sent).0 == IntentKind::Leave));
    }

    #[test]
    fn a_leave_intent_is_forwarded_once_to_a_few_agents() {
        let agents: Vec<_> = "pqrst".chars().map(|c| member(&c.to_string(), Mark::Plain)).collect();
        let (node, mut serf, _) = cluster_of(&agents);
        let leaves = |node, time| Intent { kind: IntentKind::Leave, time, node }.encode();
        let mut recipients = Vec::new();
        for time in 900..905 {
            serf.receive(NOW, &node, &leaves("p", time));
            serf.receive(NOW, &node, &leaves("p", time));
            let [Packets { to, payload }] = &drain(&mut serf)[..] else {
                panic!("the intent is forwarded once")
            };
            assert_eq!((to.len(), payload), (FORWARD_COUNT, &leaves("p", time)));
            recipients.extend(to.clone());
        }
        recipients.sort_unstable();
        recipients.dedup();
        assert_eq!(recipients.len(), agents.len(), "repeated intents reach all agents");
        let first = |name| {
            let node =
                Node::among(Config::lan(), local(name, Mark::Mingle), 0, NOW, &agents).unwrap();
            let mut serf = Serf::new(&node);
            serf.advance(NOW, &node);
            serf.receive(NOW, &node, &leaves("p", 900));
            drain(&mut serf)[0].to[0]
        };
        assert_ne!(first("m"), first("n"), "different nodes choose different agents");
        serf.receive(NOW, &node, &leaves("unknown", 1));
        assert_eq!(drain(&mut serf), []);
    }

    #[test]
    fn an_agent_is_leaving_from_its_leave_intent_until_a_later_join_intent() {
        use IntentKind::{Join, Leave};
        let (node, mut serf, _) =
            cluster_of(&[member("s", Mark::Plain), member("o", Mark::Mingle)]);
        // Each row has the intent, whether the member is leaving afterwards, and the updates.
        let table = [
            (Leave, 5, "s", true, 1),
            (Leave, 5, "s", true, 0),
            (Join, 4, "s", true, 0),
            (Join, 6, "s", false, 1),
            (Leave, 5, "s", false, 0),
            (Leave, 7, "s", true, 1),
            (Leave, 8, "o", false, 0),
            (Leave, 9, "unknown", false, 0),
        ];
        for (kind, time, name, is_leaving, updates) in table {
            serf.receive(NOW, &node, &Intent { kind, time, node: name }.encode());
            let polled = std::iter::from_fn(|| serf.poll_update(&node)).count();
            assert_eq!((serf.is_leaving(name), polled), (is_leaving, updates), "{kind:?} {time}");
        }
    }

    #[test]
    fn a_leave_intent_ends_with_the_agent_or_expires() {
        let agent = member("s", Mark::Plain);
        let (node, mut serf, _) = cluster_of(std::slice::from_ref(&agent));
        let leaves = |time| Intent { kind: IntentKind::Leave, time, node: "s" }.encode();
        serf.receive(NOW, &node, &leaves(9));
        serf.member_changed(&Member { state: State::Left, ..agent });
        assert!(!serf.is_leaving("s") && serf.poll_update(&node).is_none());
        serf.receive(NOW, &node, &leaves(1));
        assert!(serf.is_leaving("s") && serf.poll_update(&node).is_some());
        assert_eq!(serf.poll_timeout(), Some(NOW + PATIENCE));
        serf.advance(NOW + PATIENCE, &node);
        assert!(!serf.is_leaving("s") && serf.poll_update(&node).is_some());
        assert_eq!(serf.poll_timeout(), None);
    }

    #[test]
    fn only_a_prune_intent_about_a_member_that_is_gone_makes_the_node_forget() {
        let members = [member("s", Mark::Plain), member("d", Mark::Plain)];
        let (mut node, mut serf, _) = cluster_of(&members);
        let mut dead = Vec::new();
        let claim = mingle_wire::Dead { incarnation: members[1].incarnation, node: "d", from: "s" };
        mingle_wire::Message::Dead(claim).encode(&mut dead);
        let from = members[0].address().socket_addr();
        node.handle(NOW, Input::Packet { from, received: NOW, body: &dead });
        // The node believes a verdict that nothing announced when its ping has got no answer.
        node.handle(NOW + node.config().probe_timeout, Input::Timeout);
        let (leave, prune) = (IntentKind::Leave, IntentKind::Prune);
        for (kind, name) in [(leave, "d"), (prune, "s"), (prune, "m"), (prune, "x"), (prune, "d")] {
            serf.receive(NOW, &node, &Intent { kind, time: 9, node: name }.encode());
        }
        assert_eq!([serf.poll_pruned(), serf.poll_pruned()], [Some("d".into()), None]);
    }

    #[test]
    fn the_clock_catches_up_with_other_agents() {
        let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
        serf.merge(&state(800));
        serf.leave(NOW, &node);
        assert_eq!(intent(&drain(&mut serf)[0]), (IntentKind::Leave, 800));
    }

    fn conflict_query(id: u32, name: &str) -> Vec<u8> {
        let mut payload = vec![4];
        let mut writer = Writer::new(&mut payload);
        writer
            .map(6)
            .str("Addr")
            .bytes(&[10, 0, 0, 9])
            .str("ID")
            .u64(id.into())
            .str("LTime")
            .u64(3);
        writer.str("Name").str(CONFLICT).str("Payload").bytes(name.as_bytes()).str("Port").u64(9);
        payload
    }

    #[test]
    fn a_name_conflict_query_is_answered_once() {
        let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
        for name in ["m", "unknown"] {
            serf.receive(NOW, &node, &conflict_query(1, name));
            assert_eq!(drain(&mut serf), [], "{name}");
        }
        serf.receive(NOW, &node, &conflict_query(1, "s"));
        serf.receive(NOW, &node, &conflict_query(1, "s"));
        let [Packets { to, payload }] = &drain(&mut serf)[..] else { panic!() };
        assert_eq!(to, &["10.0.0.9:9".parse().unwrap()]);
        let port = member("s", Mark::Plain).address().port;
        let port = [&b"\xa4Port\xcd"[..], &port.to_be_bytes()].concat();
        assert!(payload.windows(port.len()).any(|part| part == port));
    }

    #[test]
    fn floods_of_queries_and_intents_are_limited_and_counted() {
        let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
        for id in 0..100 {
            serf.receive(NOW, &node, &conflict_query(id, "s"));
        }
        assert_eq!((drain(&mut serf).len(), serf.refused()), (MAX_MESSAGES, 36));
        serf.receive(NOW + Duration::from_secs(10), &node, &conflict_query(100, "s"));
        assert_eq!(drain(&mut serf).len(), 1);
        for time in 0..100 {
            let intent = Intent { kind: IntentKind::Leave, time, node: "s" };
            serf.receive(NOW, &node, &intent.encode());
        }
        assert_eq!((drain(&mut serf).len(), serf.refused()), (MAX_MESSAGES, 72));
    }

    #[test]
    fn an_agent_that_joins_later_receives_a_join_intent() {
        let (mut node, mut serf, sent) = cluster_of(&[]);
        assert_eq!(sent, []);
        let mut alive = Vec::new();
        let agent = member("s", Mark::Plain);
        let (address, versions) = (agent.address(), agent.versions());
        let (incarnation, node_name, meta) = (agent.incarnation, agent.name(), agent.meta());
        let claim = mingle_wire::Alive { incarnation, node: node_name, address, meta, versions };
        mingle_wire::Message::Alive(claim).encode(&mut alive);
        let from = address.socket_addr();
        node.handle(NOW, Input::Packet { from, received: NOW, body: &alive });
        serf.advance(NOW, &node);
        assert_eq!(
            drain(&mut serf).iter().map(intent).collect::<Vec<_>>(),
            [(IntentKind::Join, 500)]
        );
    }
}
