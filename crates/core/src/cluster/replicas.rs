//! Connects a replica to the members of a cluster, with the node's sockets and keys.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_rumor::Machine;
use mingle_wire::State;
use mingle_wire::messaging::Opening;
use mingle_wire::native::Replicated;
use tokio::sync::mpsc;

use super::Cluster;
use crate::events::Events;
use crate::history::event::EventKind;
use crate::host::runtime::JoinSet;
use crate::messaging::{self, ByteStream, ByteStreams, NotSent, supports_messages};
use crate::placement::zone;
use crate::queues::work::WorkQueues;
use crate::replication::{
    Core, Link, Listed, OpenError, Packet, Purpose, Replicator, Server, Uploads, check_name,
    read_push, read_request,
};
use crate::shared::Shared;
use crate::sync::lock;

impl Replicator {
    /// Opens a replica for up to `limit` bytes, with the content of its file in the state folder.
    /// `kind` separates the names of different libraries.
    ///
    /// # Errors
    ///
    /// Fails if the name is invalid or already open, or if the file can't be read.
    pub async fn open(
        cluster: &Cluster,
        kind: &str,
        name: &str,
        limit: usize,
    ) -> Result<Self, OpenError> {
        check_name(kind).and_then(|()| check_name(name))?;
        let core = cluster.layers.replicas.open(format!("{kind}.{name}"), limit).await?;
        Ok(Self::new(core, Some(cluster.node.clone())))
    }
}

/// The first dialect in which replicas push along a tree.
const PUSH_DIALECT: u8 = 3;
/// The first dialect in which transfers resume, and the tree follows zones.
const ZONE_DIALECT: u8 = 4;
/// The dialect whose replicas compare their content.
const CONTENT_DIALECT: u8 = 5;
const SEED_SEARCH: Duration = Duration::from_secs(10);

/// The link of one replica, whose peers are the members.
pub(super) struct ClusterLink {
    shared: Arc<Shared>,
    streams: Arc<WorkQueues<ByteStream>>,
    /// The name of the replica.
    name: String,
    packets: tokio::sync::Mutex<mpsc::Receiver<Packet>>,
    /// The other live members that run mingle.
    listed: Arc<Listed>,
}

impl ClusterLink {
    pub(super) fn new(
        shared: &Arc<Shared>,
        streams: &Arc<WorkQueues<ByteStream>>,
        core: &Core,
        packets: mpsc::Receiver<Packet>,
    ) -> Self {
        let (shared, streams, name) = (Arc::clone(shared), Arc::clone(streams), core.name.clone());
        Self { shared, streams, name, packets: packets.into(), listed: Arc::clone(&core.listed) }
    }

    fn stream_name(&self, purpose: Purpose) -> String {
        match purpose {
            Purpose::Pull => format!("mingle.{}", self.name),
            Purpose::Feed => format!("mingle.{}/feed", self.name),
        }
    }

    async fn answer(
        self: Arc<Self>,
        uploads: Arc<Uploads>,
        from: SocketAddr,
        mut stream: ByteStream,
    ) -> io::Result<()> {
        let request = read_request(&mut stream).await?;
        uploads.respond(&*self, from, request, stream).await
    }

    async fn read_feed(
        self: Arc<Self>,
        mut stream: ByteStream,
        pushes: mpsc::Sender<Packet>,
    ) -> Option<()> {
        stream.reject_removed_keys();
        let sender = self.shared.published.timeline.member(stream.member())?;
        loop {
            let push = read_push(&mut stream).await.ok()?;
            pushes.send((Arc::clone(&sender), push)).await.ok()?;
        }
    }

    /// Updates the list of peers.
    fn on_event(&self, kind: EventKind, addresses: &mut Addresses, core: &Core) {
        let names: Vec<String> = match kind {
            EventKind::Snapshot(members) => {
                let present = members.iter().map(|member| member.name().to_owned());
                present.chain(addresses.by_name.keys().cloned()).collect()
            }
            EventKind::Member(change) => vec![change.member.name().to_owned()],
            _ => return,
        };
        let machine = &mut core.input().machine;
        for name in names.into_iter().filter(|name| *name != self.shared.published.name) {
            self.update(name, Evidence::View, addresses, machine);
        }
        self.update_tree(addresses, machine);
    }

    /// Passes a packet to the machine, which knows peers only by their addresses. Two members can have
    /// one address until the older one is declared dead, so the sender takes that place first.
    fn on_packet(&self, (sender, bytes): &Packet, addresses: &mut Addresses, core: &Core) {
        let (machine, from) = (&mut core.input().machine, sender.address());
        let is_listed = || lock(&self.listed).get(&from).map(|there| there.name() == sender.name());
        if is_listed() != Some(true) && sender.name() != self.shared.published.name {
            self.update(sender.name().to_owned(), Evidence::Packet, addresses, machine);
            self.update_tree(addresses, machine);
        }
        if is_listed() != Some(false) {
            machine.handle_packet(from, bytes);
        }
    }

    fn update_tree(&self, addresses: &Addresses, machine: &mut Machine) {
        let all_push = addresses.without_pushes.is_empty();
        let local = self.shared.published.timeline.member(&self.shared.published.name);
        machine.set_zone(local.as_ref().map(|local| local.tags()).as_ref().and_then(zone));
        machine.set_tree(local.filter(|_| all_push).map(|local| local.address()));
    }

    fn update(
        &self,
        name: String,
        evidence: Evidence,
        addresses: &mut Addresses,
        machine: &mut Machine,
    ) {
        let member = self.shared.published.timeline.member(&name);
        let member = member.filter(|member| member.state.is_live() && supports_messages(member));
        let mut listed = lock(&self.listed);
        // Another member may have taken over the old address.
        if let Some(old) = addresses.by_name.remove(&name)
            && member.as_ref().is_none_or(|member| member.address() != old)
            && listed.get(&old).is_some_and(|there| there.name() == name)
        {
            listed.remove(&old);
            addresses.without_pushes.remove(&old);
            machine.remove_peer(old);
        }
        let Some(member) = member else { return };
        let address = member.address();
        // A suspect must not displace the member that now answers at its address.
        let is_there = member.state == State::Alive || evidence == Evidence::Packet;
        if is_there || !listed.contains_key(&address) {
            let previous = listed.insert(address, member);
            if previous.is_some_and(|previous| previous.name() != name) {
                // The new member has confirmed nothing yet.
                machine.remove_peer(address);
            }
        }
        addresses.by_name.insert(name, address);
        let dialect = listed[&address].versions().dialect();
        if dialect >= Some(PUSH_DIALECT) {
            addresses.without_pushes.remove(&address);
        } else {
            addresses.without_pushes.insert(address);
        }
        if dialect >= Some(ZONE_DIALECT) {
            machine.add_peer_in_zone(address, zone(&listed[&address].tags()));
        } else if dialect >= Some(2) {
            machine.add_peer(address);
        } else {
            machine.add_old_peer(address);
        }
        machine.set_comparing(address, dialect >= Some(CONTENT_DIALECT));
    }
}

/// The reason to believe that a member is at its address.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    View,
    Packet,
}

/// The addresses of the listed members.
#[derive(Default)]
struct Addresses {
    by_name: BTreeMap<String, SocketAddr>,
    without_pushes: BTreeSet<SocketAddr>,
}

/// Sends a packet of the replica with this name.
pub(super) fn send(shared: &Shared, name: &str, to: SocketAddr, body: &[u8]) {
    let packet = Replicated::new(name, &shared.published.name, body);
    // This fails only after the node has stopped.
    let _ = shared.traffic.send_routed(to, |it| packet.encode(it));
}

impl Link for ClusterLink {
    type Stream = ByteStream;

    fn send(&self, to: SocketAddr, body: &[u8]) {
        send(&self.shared, &self.name, to, body);
    }

    fn doubt(&self, peer: SocketAddr) {
        let member = lock(&self.listed).get(&peer).cloned();
        member.into_iter().for_each(|member| self.shared.traffic.routes.doubt(&member));
    }

    async fn dial(&self, to: SocketAddr, purpose: Purpose) -> io::Result<ByteStream> {
        let member = lock(&self.listed).get(&to).cloned().ok_or(io::ErrorKind::NotFound)?;
        let name = &self.stream_name(purpose);
        let records = messaging::dial(&self.shared, &member, Opening::Bytes { name }).await;
        let records = records.map_err(|why| match why {
            NotSent::Unreachable { kind } => io::Error::new(kind, why),
            NotSent::NoSubscriber { .. } | NotSent::OtherNode => {
                io::Error::new(io::ErrorKind::ConnectionRefused, why)
            }
            _ => io::Error::other(why),
        })?;
        Ok(ByteStream::new(records, member.name().into(), &self.shared, None))
    }

    fn has_missing_peers(&self) -> bool {
        let (view, gone) = self.shared.published.timeline.everybody();
        // With the `wan` profile, a suspicion can last for minutes.
        view.iter().any(|member| member.state == State::Suspect)
            || gone.into_iter().any(|(_, entry)| entry.counts())
    }

    fn is_alone(&self) -> bool {
        // The node may have lost its list of members too, so its seeds get time to respond.
        let has_waited = self.shared.clock.now() >= mingle_proto::Instant::ORIGIN + SEED_SEARCH
            || self.shared.lifetime.seeds.texts().0.is_empty();
        has_waited && !self.shared.published.live_others().iter().any(|it| supports_messages(it))
    }

    async fn listen(self: Arc<Self>, core: &Arc<Core>) {
        let mut events = Events::new(&self.shared);
        let [mut pulls, mut feeds] = [Purpose::Pull, Purpose::Feed]
            .map(|purpose| ByteStreams::new(&self.streams, &self.stream_name(purpose)));
        let (mut packets, mut addresses) = (self.packets.lock().await, Addresses::default());
        let (mut server, mut readers) = (Server::new(core), JoinSet::new());
        let (fed, mut pushes) = mpsc::channel(1);
        loop {
            // Events come first, so that the sender of a packet is listed.
            tokio::select! {
                biased;
                () = core.closed() => break,
                Some(event) = events.next() => self.on_event(event.kind, &mut addresses, core),
                Some(stream) = pulls.next() => {
                    let Some(&from) = addresses.by_name.get(stream.member()) else { continue };
                    let uploads = Arc::clone(&server.uploads);
                    server.serve(Arc::clone(&self).answer(uploads, from, stream));
                }
                Some(stream) = feeds.next() => {
                    readers.spawn(Arc::clone(&self).read_feed(stream, fed.clone()));
                }
                Some(packet) = packets.recv() => self.on_packet(&packet, &mut addresses, core),
                Some(push) = pushes.recv() => self.on_packet(&push, &mut addresses, core),
                Some(_) = readers.join_next() => {}
            }
        }
        tokio::join!(server.stop(), readers.shutdown());
    }
}
