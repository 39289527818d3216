//! The part that both sides of a session have in common: a stream of frames.

use std::sync::Arc;
use std::task::{Context, Poll};

use mingle_wire::messaging::MAX_RECORD;

use crate::messaging::record_streams::records::{Broken, Records};
use crate::shared::Shared;
use crate::stats::Tally;

/// Sends and receives frames, as many in a record as are ready.
pub(super) struct FrameStream {
    records: Records,
    shared: Arc<Shared>,
    outgoing: Vec<u8>,
    incoming: Vec<u8>,
}

/// The stream has ended. The reason has been counted.
pub(super) struct Ended;

/// The frames that were sent.
pub(super) struct Sent {
    pub(super) length: usize,
}

impl Sent {
    pub(super) const fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Returns `true` if the record may not have had room for everything.
    pub(super) const fn is_full(&self) -> bool {
        self.length >= MAX_RECORD / 2
    }
}

impl FrameStream {
    pub(super) fn new(records: Records, shared: Arc<Shared>) -> Self {
        Self { records, shared, outgoing: Vec::new(), incoming: Vec::new() }
    }

    /// Sends the frames that `write` adds. It gets no buffer while the stream has not accepted the
    /// last frames.
    pub(super) fn send(
        &mut self,
        context: &mut Context<'_>,
        write: impl FnOnce(Option<&mut Vec<u8>>),
    ) -> Result<Sent, Ended> {
        let is_ready = self.flush(context)?;
        self.outgoing.clear();
        write(is_ready.then_some(&mut self.outgoing));
        if !self.outgoing.is_empty() {
            self.records.put(&self.outgoing);
            self.flush(context)?;
        }
        Ok(Sent { length: self.outgoing.len() })
    }

    /// Ends this node's direction of the stream after the last frames.
    pub(super) fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        self.records.poll_shutdown(context).map_err(|error| self.broken(&error.into()))
    }

    /// Returns `true` if the stream has accepted everything.
    fn flush(&mut self, context: &mut Context<'_>) -> Result<bool, Ended> {
        match self.records.poll_flush(context) {
            Poll::Ready(Err(error)) => Err(self.broken(&error.into())),
            flushed => Ok(flushed.is_ready()),
        }
    }

    /// Passes the next frames to `take`, which returns `false` if the peer broke the protocol.
    pub(super) fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        take: impl FnOnce(&[u8]) -> bool,
    ) -> Poll<Result<(), Ended>> {
        self.incoming.clear();
        self.records.poll_record(context, &mut self.incoming).map(|record| match record {
            Ok(true) if take(&self.incoming) => Ok(()),
            Ok(true) => {
                self.shared.traffic.tallies.count(Tally::StreamMessagesRefused);
                Err(Ended)
            }
            Ok(false) => Err(Ended),
            Err(broken) => Err(self.broken(&broken)),
        })
    }

    fn broken(&self, broken: &Broken) -> Ended {
        self.records.note(broken);
        Ended
    }
}
