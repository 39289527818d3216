//! Connects a replica to the members of a cluster, with the node's sockets and keys.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use mingle_rumor::{Machine, Pieces};
use mingle_wire::Checksum;
use mingle_wire::State;
use mingle_wire::messaging::Opening;
use mingle_wire::native::Replicated;
use tokio::sync::{Semaphore, mpsc};

use super::Cluster;
use crate::events::Events;
use crate::history::event::EventKind;
use crate::messaging::{self, ByteStream, ByteStreams, supports_messages};
use crate::queues::work::WorkQueues;
use crate::replication::{
    Core, Link, Listed, OpenError, Packet, Replicator, Server, check_name, read_all, read_request,
    write_all,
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

    fn stream_name(&self) -> String {
        format!("mingle.{}", self.name)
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
        if dialect >= Some(2) {
            machine.add_peer(address);
        } else {
            machine.add_old_peer(address);
        }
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

impl Link for ClusterLink {
    fn send(&self, to: SocketAddr, body: &[u8]) {
        let Self { shared, name, .. } = self;
        let packet = Replicated::new(name, &shared.published.name, body);
        // This fails only after the node has stopped.
        let _ = shared.traffic.send_body((to, Checksum::Add), |it| packet.encode(it));
    }

    async fn request(&self, to: SocketAddr, request: &[u8], limit: usize) -> io::Result<Pieces> {
        let member = lock(&self.listed).get(&to).cloned().ok_or(io::ErrorKind::NotFound)?;
        let name = &self.stream_name();
        let records = messaging::dial(&self.shared, &member, Opening::Bytes { name }).await;
        let records = records.map_err(io::Error::other)?;
        let mut stream = ByteStream::new(records, member.name().into(), &self.shared, None);
        write_all(&mut stream, &request.to_vec().into()).await?;
        read_all(&mut stream, limit).await
    }

    async fn listen(self: Arc<Self>, core: &Arc<Core>) {
        let mut events = Events::new(&self.shared);
        let mut streams = ByteStreams::new(&self.streams, &self.stream_name());
        let (mut packets, mut addresses) = (self.packets.lock().await, Addresses::default());
        let mut server = Server::new();
        loop {
            // Events come first, so that the sender of a packet is listed.
            tokio::select! {
                biased;
                () = core.closed() => return server.stop().await,
                Some(event) = events.next() => self.on_event(event.kind, &mut addresses, core),
                Some(stream) = streams.next() => {
                    let Some(&from) = addresses.by_name.get(stream.member()) else { continue };
                    let transfers = Arc::clone(&server.transfers);
                    server.serve(core, answer(Arc::clone(core), from, stream, transfers));
                }
                Some(packet) = packets.recv() => self.on_packet(&packet, &mut addresses, core),
            }
        }
    }
}

async fn answer(
    core: Arc<Core>,
    from: SocketAddr,
    mut stream: ByteStream,
    transfers: Arc<Semaphore>,
) -> io::Result<()> {
    let request = read_request(&mut stream).await?;
    let _permit = transfers.acquire().await;
    let response = core.input().machine.handle_request_shared(from, &request);
    write_all(&mut stream, &response.ok_or(io::ErrorKind::InvalidData)?).await
}
