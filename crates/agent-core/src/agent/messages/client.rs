use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::notice::{Notice, ReceivedQuery};
use super::queue::{Delivery, QueueReceiver};
use crate::api::{GapEvent, StreamEvent};

/// The most clients that receive events and queries.
pub(super) const MAX_CLIENTS: usize = 32;
/// The most queries that one client has not answered yet.
const MAX_OPEN: usize = 256;
/// The time without an event after which a keep-alive is sent, to detect clients that have gone.
pub const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// A client that receives events and queries.
pub struct Client {
    /// `None` after the end of the stream.
    waiting: Option<QueueReceiver>,
    /// The queries that the client may still answer. When it disconnects, the asking members learn
    /// that there is no answer.
    open: Vec<Arc<ReceivedQuery>>,
    _permit: OwnedSemaphorePermit,
}

impl Client {
    pub(super) fn new(waiting: QueueReceiver, permit: OwnedSemaphorePermit) -> Self {
        Self { waiting: Some(waiting), open: Vec::new(), _permit: permit }
    }

    /// Waits for the next event of the stream. Returns `None` after the end.
    pub async fn next(&mut self) -> Option<StreamEvent> {
        self.waiting.as_ref()?;
        Some(match timeout(KEEP_ALIVE, self.next_delivery()).await {
            Ok(Some(Delivery::Notice(Notice::User(event)))) => {
                StreamEvent::UserEvent(Box::new(super::notice::event_view(&event)))
            }
            Ok(Some(Delivery::Notice(Notice::Query(query)))) => {
                StreamEvent::Query(Box::new(query.view()))
            }
            Ok(Some(Delivery::Missed(missed))) => StreamEvent::Gap(GapEvent { missed }),
            Ok(None) => StreamEvent::End,
            // Clients do not subscribe to members here.
            Ok(Some(Delivery::Notice(Notice::Member(..)))) | Err(_) => StreamEvent::Still,
        })
    }

    /// Waits for the next item, and keeps a query open. Dropping the future loses nothing.
    pub async fn next_delivery(&mut self) -> Option<Delivery> {
        self.open.retain(|query| !query.is_over());
        let next = self.waiting.as_mut()?.next().await;
        match &next {
            Some(Delivery::Notice(Notice::Query(query))) => {
                if self.open.len() >= MAX_OPEN {
                    self.open
                        .remove(0)
                        .fail("its listener has too many unanswered queries".to_owned());
                }
                self.open.push(Arc::clone(query));
            }
            Some(_) => {}
            None => self.waiting = None,
        }
        next
    }
}
