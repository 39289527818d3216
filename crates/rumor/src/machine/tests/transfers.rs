//! A new node downloads from peers that are slow, stall or trickle.

use super::pushing::member;
use super::*;
use crate::pulls::Source;
use crate::transfers::Terms;

const STEP: Duration = Duration::from_millis(100);
const SIZE: usize = 1_000_000;

/// Machine 0 is new, and the others have the same data. Packets arrive immediately.
struct Download {
    machines: Vec<Machine>,
    /// The bytes per step from the first peers that it asks, in that order. The last speed repeats.
    speeds: Vec<u64>,
    asked: Vec<SocketAddr>,
    /// The responses in transit, each with the bytes that have arrived.
    responses: BTreeMap<SocketAddr, (Vec<u8>, u64)>,
    bytes: u64,
}

impl Download {
    fn new(speeds: &[u64]) -> Self {
        let mut machines = Vec::from_iter((0..6).map(|own| member(own, 6, own as u64)));
        let mut writer = machine(99).replica;
        let id = writer.put("large", vec![1; SIZE].into(), Some(HOUR)).unwrap();
        let delta = writer.save(&[id.writer.at(0)]);
        machines[1..].iter_mut().for_each(|machine| machine.replica.merge(&delta).unwrap());
        Self {
            machines,
            speeds: speeds.into(),
            asked: Vec::new(),
            responses: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Returns the seconds until the new node has a key.
    fn until(&mut self, key: &str) -> usize {
        let steps = (0..20_000).position(|_| {
            self.step();
            self.machines[0].replica.get(key).is_some()
        });
        steps.expect("the key never arrives") / 10
    }

    fn step(&mut self) {
        self.machines.iter_mut().for_each(|machine| wait(machine, STEP));
        for from in (0..6).cycle().take(24) {
            outputs(&mut self.machines[from]).into_iter().for_each(|it| self.deliver(from, it));
        }
        assert!(self.responses.len() <= 3);
        self.responses.retain(|&peer, (response, received)| {
            let turn = self.asked.iter().position(|&it| it == peer).unwrap();
            let (speed, total) =
                (self.speeds[turn.min(self.speeds.len() - 1)], response.len() as u64);
            (*received, self.bytes) = (total.min(*received + speed), self.bytes + speed);
            self.machines[0].handle_progress(peer, *received, Some(total));
            if *received == total {
                self.machines[0].handle_response(peer, Some(response));
            }
            *received < total
        });
    }

    fn deliver(&mut self, from: usize, output: Output) {
        match output {
            Output::Packet { to, bytes } | Output::Feed { to, bytes } => {
                self.machines[usize::from(to.port())].handle_packet(address(from), &bytes);
            }
            Output::Request { to, bytes } | Output::Transfer { to, bytes } => {
                let peer = &mut self.machines[usize::from(to.port())];
                let response = peer.handle_request(address(from), &bytes);
                if from > 0 {
                    return self.machines[from].handle_response(to, response.as_deref());
                }
                if !self.asked.contains(&to) {
                    self.asked.push(to);
                }
                self.responses.insert(to, (response.unwrap(), 0));
            }
            Output::Cancel { to } if from == 0 => _ = self.responses.remove(&to),
            Output::Cancel { .. } | Output::EndFeed { .. } => {}
        }
    }
}

#[test]
fn a_slow_transfer_is_neither_aborted_nor_repeated() {
    let mut download = Download::new(&[100]);
    assert_eq!(download.until("large"), 1000);
    assert!(download.bytes < 1_030_000, "{} bytes", download.bytes);
}

#[test]
fn a_slow_transfer_does_not_extend_a_ttl() {
    let mut download = Download::new(&[1000]);
    download.until("large");
    let expiry = download.machines[0].replica.next_expiry().unwrap().since(Instant::ORIGIN);
    assert!((HOUR..=HOUR + STEP).contains(&expiry), "{expiry:?}");
}

#[test]
fn peers_that_stall_or_trickle_do_not_block_the_others() {
    for bad in [&[0][..], &[1], &[500], &[0, 0, 0], &[1, 5, 25], &[25, 0, 1]] {
        let mut download = Download::new(&[bad, &[100_000]].concat());
        let seconds = download.until("large");
        assert!(seconds < if bad.len() == 1 { 10 } else { 180 }, "{bad:?}: {seconds} s");
        download.step();
        assert!(download.responses.is_empty(), "{bad:?}: a partial transfer is kept");
    }
}

#[test]
fn a_rival_that_takes_most_of_the_link_gives_way_to_a_transfer_that_resumes() {
    let mut download = Download::new(&[10_000]);
    while download.bytes < 750_000 {
        download.step();
    }
    download.speeds = vec![0];
    while download.asked.len() < 2 {
        download.step();
    }
    download.speeds = vec![2000, 10_000];
    download.until("large");
    assert!(download.bytes < 1_500_000, "{} bytes", download.bytes);
}

#[test]
fn a_first_sync_reports_its_state() {
    let mut download = Download::new(&[10_000]);
    assert_eq!(download.machines[0].first_sync(), FirstSync::Searching);
    (0..50).for_each(|_| download.step());
    let new = &download.machines[0];
    assert_eq!(new.first_sync(), FirstSync::Receiving);
    assert_eq!(new.progress().map(|it| it.received), Some(500_000));
    assert_eq!(new.behind_since(), Some(Instant::ORIGIN + STEP));
    download.until("large");
    (0..10).for_each(|_| download.step());
    let new = &download.machines[0];
    assert_eq!(
        (new.first_sync(), new.progress(), new.behind_since()),
        (FirstSync::Complete, None, None)
    );
}

#[test]
fn a_download_from_a_removed_peer_does_not_delay_the_others() {
    let mut download = Download::new(&[10_000, 100_000]);
    while download.bytes < 100_000 {
        download.step();
    }
    download.speeds[0] = 0;
    download.machines[0].remove_peer(download.asked[0]);
    assert!(download.until("large") < 3);
}

#[test]
fn peers_that_wait_for_a_download_learn_that_a_nearby_copy_has_replaced_it() {
    let (waiter, near, far) = (1, 2, 3);
    let mut machines = Download::new(&[]).machines;
    let [new, peers @ ..] = &mut machines[..] else { unreachable!() };
    for (peer, millis) in [(waiter, 1), (near, 1), (far, 50)] {
        new.note_round_trip(address(peer), Duration::from_millis(millis));
    }
    let mut pull = |new: &mut Machine, from: usize| {
        let peer = &mut peers[from - 1];
        let (token, digest) = (peer.token(address(0)), peer.replica.seen().digest(LISTED));
        let source = Source::new(address(from), token, digest, Via::Stream, new.now());
        new.start_pull(source, Terms::default());
        let request = outputs(new).into_iter().find(|it| matches!(it, Output::Transfer { .. }));
        peer.handle_request(address(0), content(&request.unwrap()).unwrap().1).unwrap()
    };
    let tells_waiter = |new: &mut Machine, is_meant: fn(Kind<'_>) -> bool| {
        let all = outputs(new);
        let mut own = all.iter().filter_map(content).filter(|(to, _)| *to == address(waiter));
        own.any(|(_, bytes)| is_meant(Message::decode(bytes, 0).unwrap().kind))
    };
    let slow = pull(new, far);
    wait(new, IDLE);
    new.handle_progress(address(far), 1000, Some(slow.len() as u64));
    assert!(tells_waiter(new, |kind| matches!(kind, Kind::Fetching(_))));
    let fast = pull(new, near);
    // An announcement reaches only a few peers of a real cluster.
    new.due.announcement = new.now() + HOUR;
    new.handle_response(address(near), Some(&fast));
    assert!(new.transfers.is_empty());
    assert!(tells_waiter(new, |kind| kind == Kind::News));
}
