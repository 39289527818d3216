//! Machines that push along a tree.

use super::*;
use crate::directory::Role;

const STEP: Duration = Duration::from_millis(10);

/// Machines that all list each other. Messages arrive at once.
pub(super) struct Cluster {
    pub(super) machines: Vec<Machine>,
    /// A machine that neither sends nor receives.
    pub(super) cut_off: Option<usize>,
    packets: usize,
}

impl Cluster {
    pub(super) fn new(size: usize) -> Self {
        let machines = (0..size).map(|own| member(own, size, own as u64)).collect();
        let mut cluster = Self { machines, cut_off: None, packets: 0 };
        cluster.run(3 * IDLE);
        cluster
    }

    pub(super) fn run(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / STEP.as_millis() {
            self.machines.iter_mut().for_each(|machine| wait(machine, STEP));
            while (0..self.machines.len()).filter(|&from| self.deliver(from)).count() > 0 {}
        }
    }

    /// Returns `true` if the machine had outputs.
    fn deliver(&mut self, from: usize) -> bool {
        let outputs = outputs(&mut self.machines[from]);
        for output in &outputs {
            let Some((to, bytes)) = content(output) else { continue };
            let peer = &mut self.machines[usize::from(to.port())];
            if [from, to.port().into()].map(Some).contains(&self.cut_off) {
                continue;
            }
            if matches!(output, Output::Packet { .. }) {
                assert!(bytes.len() <= ROOM);
                self.packets += 1;
                peer.handle_packet(address(from), bytes);
            } else if matches!(output, Output::Feed { .. }) {
                assert!(bytes.len() <= MAX_PUSH);
                peer.handle_packet(address(from), bytes);
            } else {
                let response = peer.handle_request(address(from), bytes);
                self.machines[from].handle_response(to, response.as_deref());
            }
        }
        !outputs.is_empty()
    }

    fn put(&mut self, writer: usize, key: &str, length: usize) -> Id {
        self.machines[writer].replica.put(key, vec![1; length].into(), None).unwrap()
    }

    fn holders(&self, id: Id) -> usize {
        self.machines.iter().filter(|machine| machine.replica.seen().contains(id)).count()
    }

    fn pulls(&self) -> u64 {
        self.machines.iter().map(|machine| machine.counters.pulls).sum()
    }
}

pub(super) fn member(own: usize, size: usize, seed: u64) -> Machine {
    let mut machine = machine(seed);
    machine.assume_listed();
    machine.enable_transfers();
    (0..size)
        .filter(|&peer| peer != own)
        .for_each(|peer| machine.add_peer_in_zone(address(peer), None));
    machine.set_tree(Some(address(own)));
    machine
}

#[test]
fn a_write_takes_one_push_and_one_acknowledgement_for_each_peer() {
    let mut cluster = Cluster::new(60);
    cluster.put(0, "first", 1);
    cluster.run(3 * IDLE);
    // Without probes, only the packets for the write count.
    cluster.machines.iter_mut().for_each(|machine| machine.due.probe = machine.now() + HOUR);
    cluster.packets = 0;
    let id = cluster.put(7, "second", 1);
    cluster.run(IDLE);
    assert_eq!((cluster.holders(id), cluster.packets), (60, 2 * 59));
}

#[test]
fn writes_of_all_at_once_travel_together_and_need_no_pulls() {
    let mut cluster = Cluster::new(60);
    cluster.machines.iter_mut().for_each(|machine| machine.due.probe = machine.now() + HOUR);
    cluster.packets = 0;
    let ids: Vec<_> = (0..60).map(|writer| cluster.put(writer, &format!("{writer}"), 1)).collect();
    cluster.run(20 * STEP);
    assert!(ids.iter().all(|&id| cluster.holders(id) == 60));
    assert_eq!(cluster.pulls(), 0);
    assert!(cluster.packets < 60 * 60 / 2, "{} packets", cluster.packets);
}

#[test]
fn a_value_of_any_length_arrives_at_once() {
    let mut cluster = Cluster::new(12);
    for length in (1250..1450).chain(65_400..65_540).chain([100_000]) {
        let id = cluster.put(length % 12, "key", length);
        cluster.run(2 * STEP);
        assert_eq!(cluster.holders(id), 12, "{length} bytes");
    }
}

#[test]
fn a_push_that_was_stuck_in_a_connection_brings_nothing_that_has_expired() {
    for (ttl, arrives) in [(10, false), (60, true)] {
        let mut cluster = Cluster::new(2);
        cluster.put(0, "first", 1);
        cluster.run(3 * IDLE);
        let ttl = Some(Duration::from_secs(ttl));
        cluster.machines[0].replica.put("key", vec![1; 5000].into(), ttl).unwrap();
        let stuck = outputs(&mut cluster.machines[0]);
        cluster.cut_off = Some(0);
        cluster.run(Duration::from_secs(20));
        for (_, bytes) in stuck.iter().filter_map(content) {
            cluster.machines[1].handle_packet(address(0), bytes);
        }
        assert_eq!(cluster.machines[1].replica.get("key").is_some(), arrives);
        cluster.cut_off = None;
        let id = cluster.put(0, "later", 1);
        cluster.run(3 * IDLE);
        assert_eq!(cluster.holders(id), 2);
    }
}

#[test]
fn an_entry_from_a_peer_whose_clock_was_set_back_keeps_its_ttl() {
    let mut cluster = Cluster::new(2);
    cluster.put(0, "first", 1);
    cluster.run(15 * IDLE);
    let sender = &mut cluster.machines[0].replica;
    sender.advance(Now::new(sender.now().instant, sender.now().wall - 20_000));
    sender.put("key", vec![1].into(), Some(Duration::from_secs(10))).unwrap();
    for seconds in [1, 8] {
        cluster.run(Duration::from_secs(seconds));
        assert!(cluster.machines[1].replica.get("key").is_some(), "{seconds}");
    }
}

#[test]
fn a_feed_to_a_silent_peer_does_not_wait_for_the_slowest_link() {
    for silent in 1..12 {
        let mut cluster = Cluster::new(12);
        cluster.put(0, "first", 1);
        cluster.run(3 * IDLE);
        cluster.machines.iter_mut().for_each(|machine| machine.due.probe = machine.now() + HOUR);
        cluster.cut_off = Some(silent);
        let id = cluster.put(0, "large", 60_000);
        cluster.run(300 * STEP);
        assert_eq!(cluster.holders(id), 11, "without {silent}");
    }
}

#[test]
fn a_silent_peer_delays_only_the_first_write_for_the_others() {
    for silent in 1..30 {
        let mut cluster = Cluster::new(30);
        cluster.machines.iter_mut().for_each(|machine| machine.due.probe = machine.now() + HOUR);
        cluster.cut_off = Some(silent);
        let first = cluster.put(0, "first", 1);
        cluster.run(35 * STEP);
        assert_eq!(cluster.holders(first), 29, "without {silent}");
        let second = cluster.put(0, "second", 1);
        cluster.run(15 * STEP);
        assert_eq!(cluster.holders(second), 29, "without {silent}");
    }
}

#[test]
fn a_restarted_peer_takes_no_push_that_was_made_for_its_last_run() {
    let mut cluster = Cluster::new(2);
    let first = cluster.put(1, "first", 1);
    cluster.run(IDLE);
    cluster.put(0, "second", 1);
    let pushes = outputs(&mut cluster.machines[0]);
    cluster.machines[1] = member(1, 2, 99);
    for (_, bytes) in pushes.iter().filter_map(content) {
        cluster.machines[1].handle_packet(address(0), bytes);
    }
    assert_eq!(cluster.machines[1].replica.count(), 0, "it has a write without the one before");
    cluster.run(2 * STEP);
    assert_eq!((cluster.holders(first), cluster.machines[1].replica.count()), (2, 2));
}

#[test]
fn a_push_after_a_lost_one_of_its_flight_is_not_taken() {
    let mut cluster = Cluster::new(2);
    cluster.put(0, "start", 1);
    cluster.run(IDLE);
    cluster.machines.iter_mut().for_each(|machine| machine.due.probe = machine.now() + HOUR);
    let ids = ["first", "second"].map(|key| {
        let id = cluster.put(0, key, ROOM / 2);
        cluster.machines[0].record(None);
        id
    });
    let [_, Output::Packet { bytes, .. }] = &outputs(&mut cluster.machines[0])[..] else {
        panic!("the flight has two packets")
    };
    cluster.machines[1].handle_packet(address(0), bytes);
    assert_eq!(ids.map(|id| cluster.holders(id)), [1, 1]);
    cluster.run(2 * STEP);
    assert_eq!(ids.map(|id| cluster.holders(id)), [2, 2]);
    assert_eq!(cluster.machines[1].replica.count(), 3);
}

#[test]
fn a_pushed_write_is_saved_for_a_confirmation_or_a_stop_and_else_after_a_while() {
    let reasons: [fn(&mut Cluster, Id); 3] = [
        |cluster, id| cluster.machines[0].request_confirmation(address(1), id),
        |cluster, _| cluster.machines[1].close(),
        |cluster, _| cluster.run(Duration::from_secs(5)),
    ];
    for reason in reasons {
        let mut cluster = Cluster::new(2);
        cluster.machines.iter_mut().for_each(|machine| machine.open_file(None).unwrap());
        let id = cluster.put(0, "key", 1);
        cluster.run(STEP);
        assert_eq!(cluster.holders(id), 2);
        assert!(cluster.machines[0].must_save());
        assert!(!cluster.machines[1].must_save());
        reason(&mut cluster, id);
        cluster.run(STEP);
        assert!(cluster.machines[1].must_save());
    }
}

#[test]
fn other_writes_do_not_hide_a_lag_until_the_holder_is_gone() {
    let mut cluster = Cluster::new(3);
    cluster.put(0, "first", 1);
    cluster.run(IDLE);
    cluster.cut_off = Some(2);
    cluster.put(2, "unreachable", 1);
    let digest = cluster.machines[2].replica.seen().whole_digest();
    let news = cluster.machines[2].encode((address(0), 0), digest, Kind::News);
    cluster.machines[0].handle_packet(address(2), &news);
    for expected in [Some(cluster.machines[0].now()), None] {
        for _ in 0..8 {
            cluster.put(1, "busy", 1);
            cluster.run(IDLE / 2);
        }
        assert_eq!(cluster.machines[0].behind_since(), expected);
        cluster.machines[0].remove_peer(address(2));
    }
}

#[test]
fn a_neighbour_that_becomes_the_parent_is_told() {
    let mut cluster = Cluster::new(2);
    cluster.put(0, "first", 1);
    cluster.run(3 * IDLE);
    cluster.machines.iter_mut().for_each(|machine| machine.due.probe = machine.now() + HOUR);
    let root = cluster.machines.iter().position(|machine| machine.parent.is_none()).unwrap();
    // The root has just given up the other machine as its own parent, whose link still exists.
    cluster.machines[root].directory.get_mut(&address(1 - root)).unwrap().role = Role::Other;
    cluster.machines[1 - root].parent = None;
    cluster.machines.iter_mut().for_each(|machine| machine.has_new_tree = true);
    cluster.run(20 * STEP);
    let id = cluster.put(root, "second", 1);
    cluster.run(20 * STEP);
    assert_eq!(cluster.holders(id), 2);
}
