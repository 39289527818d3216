//! Connects messaging, replication and Serf's layer to membership, which knows none of them.

use std::sync::Arc;
use std::time::Duration;

use mingle_wire::messaging::{Note, Publication};
use mingle_wire::native::Replicated;

use super::features::Features;
use super::replicas::{self, ClusterLink};
use super::shutdown::departure::Departure;
use crate::driver::extension::Extension;
use crate::driver::notices::Confirmation;
use crate::driver::{Hooks, Task, WeakCommands};
use crate::host::runtime::Runtime;
use crate::messaging::{self, Compression, Messaging};
use crate::replication::{self, ReplicaSet};
use crate::serf_layer::SerfLayer;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::streams::exchange::Open;

/// The protocols of one node that run on top of membership.
pub(super) struct Layers {
    pub(super) messaging: Arc<Messaging>,
    pub(super) replicas: Arc<ReplicaSet>,
    pub(super) serf: Arc<SerfLayer>,
    pub(super) departure: Departure,
    pub(super) features: Features,
}

impl Layers {
    pub(super) fn new(
        (shared, driver): (&Arc<Shared>, WeakCommands),
        replicas: replication::Plan,
        compression: Compression,
        serf: SerfLayer,
        runtime: Runtime,
    ) -> Self {
        // Replicas pull on byte streams, and messaging keeps messages in a replica. The links get only
        // the queues of the streams, because a reference to all of messaging would be a cycle.
        let streams = Arc::default();
        let (of_node, of_links) = (Arc::clone(shared), Arc::clone(&streams));
        let replicas = Arc::new(ReplicaSet::new(
            replicas,
            runtime.clone(),
            Box::new(move |core, packets| {
                replication::spawn(core, ClusterLink::new(&of_node, &of_links, core, packets));
            }),
        ));
        let messaging =
            Messaging::new(Arc::clone(shared), driver, streams, Arc::clone(&replicas), compression);
        Self {
            messaging: Arc::new(messaging),
            replicas,
            serf: Arc::new(serf),
            departure: Departure::new(),
            features: Features::new(runtime),
        }
    }
}

impl Hooks for Layers {
    fn extension(&self) -> Arc<dyn Extension> {
        Arc::<SerfLayer>::clone(&self.serf)
    }

    fn run(&self) -> Task {
        Box::pin(messaging::links::run(Arc::clone(&self.messaging)))
    }

    fn on_replica_packet(&self, packet: Replicated<'_>) {
        let Shared { published, traffic, .. } = &*self.messaging.shared;
        let sender = published.timeline.member(packet.sender);
        let from = sender.as_ref().map(|sender| sender.address());
        if sender.and_then(|sender| self.replicas.deliver(sender, packet)).is_none() {
            traffic.tallies.count(Tally::ReplicaPacketsIgnored);
            if let Some(to) = from.filter(|_| self.replicas.lacks(packet.replica))
                && let Some(answer) = mingle_rumor::answer_absent(packet.body)
            {
                replicas::send(&self.messaging.shared, packet.replica, to, &answer);
            }
        }
    }

    fn on_note(&self, note: Note<'_>) {
        messaging::notes::deliver(&self.messaging, note);
    }

    fn on_publication(&self, publication: &Publication<'_>, message: &[u8]) {
        self.messaging.topics.deliver_short(publication, message);
    }

    fn has_waiting_publications(&self) -> bool {
        self.messaging.topics.has_waiting_broadcasts()
    }

    fn on_departure(&self, member: &str) -> bool {
        self.features.all().iter().for_each(|it| it.on_departure(member));
        self.departure.on_notice(member)
    }

    fn on_departure_confirmed(&self, confirmation: Confirmation) {
        self.departure.on_confirmation(confirmation);
    }

    fn on_member_gone(&self, name: &str) {
        self.messaging.sessions.member_gone(name);
    }

    fn serve(&self, open: Open, body: Vec<u8>, within: Duration) -> Task {
        Box::pin(messaging::serve(Arc::clone(&self.messaging), open, body, within))
    }

    fn save(&self) -> Task {
        Box::pin(self.replicas.close())
    }

    fn close(&self) {
        self.serf.close();
        self.messaging.close();
        drop(self.replicas.close());
    }
}
