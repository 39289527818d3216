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
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// A client that receives events and queries.
pub(crate) struct Client {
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
    pub(crate) async fn next(&mut self) -> Option<StreamEvent> {
        let next = timeout(KEEP_ALIVE, self.waiting.as_mut()?.next()).await;
        self.open.retain(|query| !query.is_over());
        let event = match next {
            Ok(Some(Delivery::Notice(Notice::User(sent)))) => {
                StreamEvent::UserEvent(Box::new((&*sent).into()))
            }
            Ok(Some(Delivery::Notice(Notice::Query(query)))) => self.ask(query),
            Ok(Some(Delivery::Missed(missed))) => StreamEvent::Gap(GapEvent { missed }),
            Ok(None) => {
                self.waiting = None;
                StreamEvent::End
            }
            // Clients do not subscribe to members here.
            Ok(Some(Delivery::Notice(Notice::Member(..)))) | Err(_) => StreamEvent::Still,
        };
        Some(event)
    }

    fn ask(&mut self, query: Arc<ReceivedQuery>) -> StreamEvent {
        if self.open.len() >= MAX_OPEN {
            let oldest = self.open.remove(0);
            oldest.fail("its listener has too many unanswered queries".to_owned());
        }
        let view = query.view();
        self.open.push(query);
        StreamEvent::Query(Box::new(view))
    }
}
