//! Spread messages among listed peers, without a cluster.
//!
//! [`Rumors`] needs no membership and detects no failures. Your program or a
//! [registry](crate::registry) lists the peers, and they pull the messages that they lack from each
//! other. Each peer keeps a message for some time, so a peer that was cut off or starts late still gets it:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::rumors::Rumors;
//! use mingle::{Item, Key};
//!
//! let peer = Rumors::builder("prices").bind("127.0.0.1:0").key(Key::from_bytes(&[7; 32])?);
//! let early = peer.clone().start().await?;
//! early.publish("apples cost 30").await?;
//!
//! let late = peer.peers([early.local_addr()]).start().await?;
//! let Some(Item::Item(rumor)) = late.subscribe().next().await else { panic!("no message") };
//! assert_eq!(rumor.message, "apples cost 30");
//! # Ok(())
//! # }
//! ```
//!
//! Peers need a [key](RumorsBuilder::key), a passphrase (feature `passphrase`), or an explicit
//! [`RumorsBuilder::unencrypted`]. With a [state folder](RumorsBuilder::state), messages survive a
//! restart. If your program has a [`Cluster`], use [`Publishing::keep`](crate::messaging::Publishing::keep)
//! or [`RumorsBuilder::among`].
//!
//! [`Cluster`]: crate::Cluster

mod builder;
mod peers;
mod sockets;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

pub use builder::RumorsBuilder;
use bytes::Bytes;
use futures_core::Stream;

use crate::messaging::Received;
use crate::queues::fanout::Item;
use crate::registry::peers::Peers;
use crate::replication::{Full, HoldError, OpenError, Reader, Replicator, Status};

/// Spreads messages among peers that the application lists, without membership.
///
/// Peers keep each message for some time, so that those that were cut off or start late still get it.
/// The [module](self) has an example.
///
/// The handle is cheap to clone. The peer stops with [`Rumors::stop`], or with the last handle.
#[derive(Clone, Debug)]
pub struct Rumors {
    replicator: Replicator,
    local_addr: SocketAddr,
    keep: Duration,
    /// `None` among a cluster.
    peers: Option<Arc<Peers>>,
}

/// The reason why [`Rumors::publish`] failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The message was not published, because there is no room to keep it.
    #[error("the message can't be retained: {0}; wait until others expire, or raise the limit")]
    Full(#[from] Full),
    /// The message was published, but a crash of this peer could lose it.
    #[error(transparent)]
    NotSaved(#[from] HoldError),
    /// The message was not published, because this peer has stopped.
    #[error("the peer has stopped")]
    Stopped,
}

/// The topic of all messages. The name of the replica already separates different uses.
const TOPIC: &str = "-";

impl Rumors {
    /// Creates a builder. All peers need the same name, of lower-case letters, digits, `-` and `_`.
    pub fn builder(name: impl Into<String>) -> RumorsBuilder {
        RumorsBuilder::new(name.into())
    }

    /// Publishes a message to all peers, including this one. With a state folder, it returns when the
    /// message is on the disk. It never waits for other peers.
    ///
    /// # Errors
    ///
    /// Fails if the kept messages have reached their limit, or if the disk fails.
    pub async fn publish(&self, message: impl Into<Bytes>) -> Result<(), PublishError> {
        // A task that publishes in a loop would otherwise never yield to others.
        tokio::task::coop::consume_budget().await;
        let (core, message) = (self.replicator.core(), message.into());
        let id = {
            let mut state = core.lock_open().ok_or(PublishError::Stopped)?;
            state.machine.replica_mut().publish(TOPIC, message, self.keep)?
        };
        Ok(core.stored(id).await?)
    }

    /// Subscribes to messages, beginning with the first that no subscription has received.
    #[must_use]
    pub fn subscribe(&self) -> RumorSubscriber {
        RumorSubscriber(Reader::new(self.replicator.core(), TOPIC))
    }

    /// Returns the number of kept messages that no subscription has received.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.replicator.core().lock().machine.pending()
    }

    /// Replaces the list of [`RumorsBuilder::peers`]. The peers of registries stay.
    ///
    /// # Errors
    ///
    /// Fails if one of them is not an address, or if the peers are the members of a cluster.
    pub fn set_peers(
        &self,
        peers: impl IntoIterator<Item = impl ToString>,
    ) -> Result<(), OpenError> {
        let list = self.peers.as_ref().ok_or(OpenError::SetByCluster { setting: "set_peers" })?;
        Ok(list.set(peers.into_iter().map(|peer| peer.to_string()).collect())?)
    }

    /// Returns the address on which this peer listens.
    #[must_use]
    pub const fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Returns the number and size of kept messages, counters and problems.
    #[must_use]
    pub fn status(&self) -> Status {
        self.replicator.status()
    }

    /// Returns the number of requests to [registries](RumorsBuilder::registry) that failed, timed out
    /// or returned an invalid list.
    #[must_use]
    pub fn registry_failures(&self) -> u64 {
        self.peers.as_deref().map_or(0, Peers::registry_failures)
    }

    /// Stops this peer, and returns when its state is saved and its own sockets are closed.
    /// It first waits up to a second for a peer to get the last messages.
    pub async fn stop(&self) {
        self.replicator.close().await;
    }
}

/// Receives each message once, in the order of its publisher: [`Rumors::subscribe`].
///
/// An [`Item::Gap`] stands for messages that expired before they were read. After a crash, it also
/// stands for the one message that the program may have been handling. This is also a [`Stream`].
#[derive(Debug)]
pub struct RumorSubscriber(Reader);

impl RumorSubscriber {
    /// Waits for the next message. Returns `None` when the peer has stopped.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Item<Received<Bytes>>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for RumorSubscriber {
    type Item = Item<Received<Bytes>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Poll::Ready(ready!(self.0.poll(context)).map(|next| match next {
            Item::Item(item) => {
                Item::Item(Received { message: item.value.clone(), from: item.origin.node.clone() })
            }
            Item::Gap { missed } => Item::Gap { missed },
        }))
    }
}
