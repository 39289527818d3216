use std::sync::Arc;
use std::time::Duration;

use mingle_wire::messaging::{Note, Publication};
use mingle_wire::native::Replicated;

use super::Task;
use super::extension::Extension;
use super::notices::Confirmation;
use crate::streams::exchange::Open;

/// Receives the traffic and the changes that concern the protocols on top of membership.
///
/// The driver calls these methods on its own task, so they must not block. They are calls instead of
/// subscriptions, because a queue would let a later message overtake an earlier one.
pub(crate) trait Hooks: Send + Sync + 'static {
    /// Returns the protocol that also reads the node.
    fn extension(&self) -> Arc<dyn Extension>;

    /// Returns the work that lasts as long as the node runs.
    fn run(&self) -> Task;

    /// Receives a packet for a replica.
    fn on_replica_packet(&self, packet: Replicated<'_>);

    /// Receives a typed message that arrived in a packet of its own.
    fn on_note(&self, note: Note<'_>);

    /// Receives a published message that arrived as a broadcast.
    fn on_publication(&self, publication: &Publication<'_>, message: &[u8]);

    /// Returns `true` while such a message waits for a slow subscriber.
    fn has_waiting_publications(&self) -> bool;

    /// Notes that a member departs. Returns `true` unless this node has begun to depart too.
    fn on_departure(&self, member: &str) -> bool;

    /// Receives a member's confirmation of this node's departure.
    fn on_departure_confirmed(&self, confirmation: Confirmation);

    /// Notes that a member has failed or was forgotten, before subscribers get the event.
    fn on_member_gone(&self, name: &str);

    /// Serves a stream of records that a peer opened. `body` is its first message.
    fn serve(&self, open: Open, body: Vec<u8>, within: Duration) -> Task;

    /// Saves everything that belongs in the state folder. The node unlocks the folder afterwards.
    fn save(&self) -> Task;

    /// Ends all calls and subscriptions, even after a panic of the driver.
    fn close(&self);
}
