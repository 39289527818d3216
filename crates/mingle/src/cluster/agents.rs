//! The handle for the events and queries of Serf agents.

use mingle_proto::RequestError;
use mingle_serf::{Heard, Query};

use super::Cluster;
use crate::error::SendError;
use crate::queues::fanout::{Item, Subscription};

/// Receives the events and queries of the Serf agents in a cluster, and answers them.
///
/// ```no_run
/// # async fn serve(cluster: mingle::Cluster) -> Result<(), Box<dyn std::error::Error>> {
/// use mingle::Item;
/// use mingle::serf::{Agents, Heard};
///
/// let mut agents = Agents::listen(&cluster);
/// while let Some(item) = agents.next().await {
///     match item {
///         Item::Item(Heard::Event(event)) => println!("serf event {:?}", event.name),
///         Item::Item(Heard::Query(query)) if query.name == "load" => {
///             Agents::answer(&cluster, &query, b"0.42")?;
///         }
///         _ => {}
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// A node passes them on and acknowledges queries without this too.
#[derive(Debug)]
pub struct Agents(Subscription<Heard>);

impl Agents {
    /// Subscribes to everything that arrives from now on.
    #[must_use]
    pub fn listen(cluster: &Cluster) -> Self {
        Self(cluster.node.shared.published.serf.subscribe())
    }

    /// Waits for the next event or query. Returns `None` when the node has stopped.
    pub async fn next(&mut self) -> Option<Item<Heard>> {
        self.0.next().await
    }

    /// Sends an answer in a packet, which may get lost. The agent takes the first one that comes in time.
    ///
    /// # Errors
    ///
    /// Fails if it is longer than [`Query::room`], or if the node has stopped.
    pub fn answer(cluster: &Cluster, query: &Query, payload: &[u8]) -> Result<(), SendError> {
        let (length, limit, remedy) =
            (payload.len(), query.room(), "Serf takes no more, so shorten it");
        let packets =
            query.answer(payload).ok_or(RequestError::TooLong { length, limit, remedy })?;
        cluster.node.shared.traffic.send_to_serf(packets.into_iter())
    }
}
