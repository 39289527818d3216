//! Packets and streams between hosts.

mod congestion;
mod links;
mod socket;
mod streams;
mod uplinks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use fastrand::Rng;
use tokio::sync::Notify;

use self::congestion::Feedback;
pub use self::links::Cut;
pub(crate) use self::links::DELAY;
use self::links::Links;
pub(crate) use self::socket::Socket;
use self::streams::{End, EndId};
pub(crate) use self::uplinks::Direction;
pub use self::uplinks::Uplink;
use self::uplinks::Uplinks;
use crate::shared::Millis;

#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) links: Links,
    pub(crate) uplinks: Uplinks,
    now: Millis,
    random: Rng,
    /// All hosts, even those without power.
    hosts: BTreeSet<IpAddr>,
    ports: BTreeMap<SocketAddr, Port>,
    ends: BTreeMap<EndId, End>,
    /// The things in transit, by their time and a number, each with the host that it goes to.
    agenda: BTreeMap<(Millis, u64), (IpAddr, Arrival)>,
    /// The same by host, so that a step of one host need not search the traffic of all.
    arrivals: BTreeSet<(IpAddr, Millis)>,
    /// The number of writes to streams, for each host.
    stream_writes: BTreeMap<IpAddr, u64>,
    last_number: u64,
    checksum: crc32fast::Hasher,
}

#[derive(Debug)]
enum Arrival {
    Packet {
        from: SocketAddr,
        port: u16,
        bytes: Vec<u8>,
    },
    /// The next segments from this end of a stream.
    Segments(EndId),
    Feedback(EndId, Feedback),
}

/// A port that a process has bound, for packets and streams.
#[derive(Debug, Default)]
struct Port {
    packets: VecDeque<(SocketAddr, Vec<u8>)>,
    has_packets: Arc<Notify>,
    /// The streams that wait to be accepted.
    backlog: VecDeque<(EndId, SocketAddr)>,
    has_backlog: Arc<Notify>,
}

/// The most packets that wait at a port, and the most streams. Further ones are lost.
const MAX_WAITING: usize = 1024;
/// The first port that a host chooses itself.
const FIRST_FREE_PORT: u16 = 32_768;
/// The bytes of the IP and UDP headers.
const HEADERS: usize = 28;

impl Network {
    pub(crate) fn new(random: Rng) -> Self {
        Self {
            links: Links::default(),
            uplinks: Uplinks::default(),
            now: 0,
            random,
            hosts: BTreeSet::new(),
            ports: BTreeMap::new(),
            ends: BTreeMap::new(),
            agenda: BTreeMap::new(),
            arrivals: BTreeSet::new(),
            stream_writes: BTreeMap::new(),
            last_number: 0,
            checksum: crc32fast::Hasher::new(),
        }
    }

    pub(crate) fn hosts(&self) -> Vec<IpAddr> {
        self.hosts.iter().copied().collect()
    }

    pub(crate) fn checksum(&self) -> u32 {
        self.checksum.clone().finalize()
    }

    pub(crate) fn stream_writes(&self, host: IpAddr) -> u64 {
        self.stream_writes.get(&host).copied().unwrap_or(0)
    }

    pub(crate) fn power_on(&mut self, host: IpAddr) {
        self.hosts.insert(host);
        self.links.powered.insert(host);
    }

    /// Forgets the streams of a host, without a word to their peers.
    pub(crate) fn power_off(&mut self, host: IpAddr) {
        self.links.powered.remove(&host);
        self.ends.retain(|_, end| end.host != host);
    }

    /// Does what the system does when the process of a host ends.
    pub(crate) fn close_sockets(&mut self, host: IpAddr) {
        self.ports.retain(|address, _| address.ip() != host);
        let ends = self.ends.iter().filter(|(_, end)| end.host == host).map(|(&id, _)| id);
        ends.collect::<Vec<_>>().into_iter().for_each(|id| self.close(id));
    }

    pub(crate) fn next_arrival(&self) -> Option<Millis> {
        self.agenda.first_key_value().map(|(&(time, _), _)| time)
    }

    /// Returns the latest time for the next step of a host, or of the test.
    ///
    /// The clock of a process cannot go back, so a packet that is sent after its step waits for the
    /// next one. The wait never exceeds the longest delay of the network.
    pub(crate) fn next_look(&self, host: Option<IpAddr>) -> Millis {
        let latest = self.now + self.links.delay.end().min(DELAY.end());
        let first = host.and_then(|host| self.arrivals.range((host, 0)..(host, latest)).next());
        first.map_or(latest, |&(_, time)| time)
    }

    /// Delivers everything that arrives until this time.
    pub(crate) fn advance_to(&mut self, now: Millis) {
        if std::mem::replace(&mut self.now, now) / 1000 < now / 1000 {
            self.probe_idle_streams();
        }
        while let Some(first) = self.agenda.first_entry().filter(|first| first.key().0 <= now) {
            self.arrivals.remove(&(first.get().0, first.key().0));
            match first.remove() {
                (to, Arrival::Packet { from, port, bytes }) => {
                    self.deliver(from, (to, port).into(), bytes);
                }
                (_, Arrival::Segments(id)) => self.transmit(id),
                (_, Arrival::Feedback(id, feedback)) => self.on_feedback(id, &feedback),
            }
        }
    }

    fn schedule(&mut self, time: Millis, to: IpAddr, arrival: Arrival) {
        let number = self.next_number();
        self.agenda.insert((time, number), (to, arrival));
        self.arrivals.insert((to, time));
    }

    pub(crate) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn draw_delay(&mut self) -> Millis {
        self.random.u64(self.links.delay.clone())
    }

    /// Returns the time at which something arrives that is sent to this host now.
    fn draw_arrival(&mut self, to: IpAddr) -> Millis {
        let arrival = self.now + self.draw_delay();
        self.links.held_until.get(&to).map_or(arrival, |&until| until.max(arrival))
    }

    /// Returns the time that a packet spends between sites; `None` if it is dropped there.
    fn cross(&mut self, from: IpAddr, to: IpAddr, bytes: usize) -> Option<Millis> {
        self.uplinks.cross(self.now, (from, to), bytes, &mut self.random)
    }

    fn draw_loss(&mut self, from: IpAddr, to: IpAddr) -> bool {
        (self.links.loss > 0.0 && self.random.f64() < self.links.loss)
            || (self.links.has(from, to, &[Cut::HeavyLoss]) && self.random.u8(..3) > 0)
    }

    fn add_to_checksum(&mut self, bytes: &[u8]) {
        self.checksum.update(&self.now.to_le_bytes());
        self.checksum.update(bytes);
    }

    fn bind(&mut self, host: IpAddr, port: u16) -> io::Result<SocketAddr> {
        let ports = if port == 0 { FIRST_FREE_PORT..=u16::MAX } else { port..=port };
        let mut addresses = ports.map(|port| SocketAddr::new(host, port));
        let free = addresses.find(|address| !self.ports.contains_key(address));
        let address = free.ok_or(io::ErrorKind::AddrInUse)?;
        self.ports.insert(address, Port::default());
        Ok(address)
    }

    fn unbind(&mut self, address: SocketAddr) {
        let backlog = self.ports.remove(&address).into_iter().flat_map(|port| port.backlog);
        backlog.for_each(|(id, _)| self.close(id));
    }

    fn send(&mut self, from: SocketAddr, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        self.links.check_interface(from.ip(), to.ip())?;
        self.add_to_checksum(bytes);
        if self.links.passes_packet(from.ip(), to.ip(), bytes.len())
            && !self.draw_loss(from.ip(), to.ip())
            && let Some(delay) = self.cross(from.ip(), to.ip(), HEADERS + bytes.len())
        {
            let (time, bytes) = (self.draw_arrival(to.ip()) + delay, bytes.to_vec());
            self.schedule(time, to.ip(), Arrival::Packet { from, port: to.port(), bytes });
        }
        Ok(())
    }

    fn deliver(&mut self, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        if let Some(port) = self.ports.get_mut(&to).filter(|port| port.packets.len() < MAX_WAITING)
        {
            port.packets.push_back((from, bytes));
            port.has_packets.notify_one();
        }
    }
}
