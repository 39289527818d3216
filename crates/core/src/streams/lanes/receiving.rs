//! The listener's side of a lane, which receives and acknowledges messages.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::{ExchangeEnd, Via};
use mingle_wire::{Ack, DecodeError, Parties, SeqNo, StreamError, StreamMessage, memberlist};
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;
use tracing::debug;

use super::{KEEPS, REFUSED};
use crate::host::runtime::timeout;
use crate::stats::Tally;
use crate::streams::exchange::{Detail, Open, Outcome, ReadError};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::lanes::receiving";

/// The time after which an idle stream is closed. The dialer closes it much earlier, so that no
/// message gets lost.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The longest delay that slow subscribers can cause for messages that arrived together. After it,
/// they lose their oldest messages.
const MAX_DELAY: Duration = Duration::from_secs(1);

/// Receives messages until the stream ends. `body` is the first one. Messages that arrive together
/// get one ack, so a message without an ack may have arrived too.
///
/// The first message may name its recipient. If that is another node, it is refused.
pub(crate) async fn receive(mut open: Open, mut body: Vec<u8>, within: Duration) -> Outcome {
    open.record_persistent();
    let Parties { recipient, sender, .. } = memberlist::parties(&body).unwrap_or_default();
    if !recipient.is_empty() && recipient != open.shared.published.name {
        open.shared.traffic.tallies.count(Tally::MessagesForOthers);
        debug!(
            target: TARGET,
            peer = %open.peer, recipient, sender, "rejected a message for another node"
        );
        return refuse(open, within).await;
    }
    let sender = (!sender.is_empty()).then(|| sender.into());
    let slot = Arc::clone(&open.shared.traffic.limits.their_lanes).try_acquire_owned().ok();
    let keeps = slot.is_some();
    slot.into_iter().for_each(|slot| open.move_to(slot));
    let mut last = SeqNo(0);
    loop {
        last = match take_all(&mut open, sender.as_ref(), body, last).await {
            Ok(last) => last,
            Err(error) => return open.on_read_error(error).await,
        };
        let acknowledged = async {
            if keeps {
                acknowledge(&mut open, last, KEEPS).await
            } else {
                acknowledge_and_close(&mut open, last, &[]).await
            }
        };
        match timeout(within, acknowledged).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return open.broken(&error),
            Err(_) => return too_slow(&open),
        }
        if !keeps {
            return Outcome::Ended(ExchangeEnd::Closed, Detail::None);
        }
        open.free_buffers();
        if open.decoder.buffered() == 0 {
            match timeout(IDLE_TIMEOUT, open.fill()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return open.on_read_error(error).await,
                Err(_) => return too_slow(&open),
            }
        }
        // The rest of a message must arrive within the usual time limit, because it takes up
        // buffers.
        body = match timeout(within, rest(&mut open)).await {
            Ok(Ok(body)) => body,
            Ok(Err(error)) => return open.on_read_error(error).await,
            Err(_) => return too_slow(&open),
        };
    }
}

/// Waits for the rest of a message, and opens it with the current keys.
async fn rest(open: &mut Open) -> Result<Vec<u8>, ReadError> {
    loop {
        open.sealing = open.shared.traffic.sealer.current();
        if let Some(body) = open.decode().await? {
            return Ok(body);
        }
        open.fill().await?;
    }
}

/// Passes this message and all that arrived with it to subscribers. Returns the last number.
async fn take_all(
    open: &mut Open,
    sender: Option<&Arc<str>>,
    body: Vec<u8>,
    mut last: SeqNo,
) -> Result<SeqNo, ReadError> {
    let until = Instant::now() + MAX_DELAY;
    let mut next = Some(body);
    while let Some(body) = next {
        last = SeqNo(last.0.wrapping_add(1));
        let Ok(StreamMessage::Numbered { number, payload }) = memberlist::decode_stream(&body)
        else {
            return Err(refused());
        };
        if number != last {
            return Err(refused());
        }
        open.shared.published.messages.wait_for_room(until).await;
        open.shared.traffic.tallies.count(Tally::LaneMessagesIn);
        open.shared.deliver_message(open.peer, sender, Via::Stream(open.peer), payload);
        next = open.decode().await?;
    }
    Ok(last)
}

/// Returns the error for anything but the next numbered message.
const fn refused() -> ReadError {
    ReadError::Refused(StreamError::Message(DecodeError::Malformed))
}

/// Refuses the first message, and sends this node's name to the dialer.
async fn refuse(mut open: Open, within: Duration) -> Outcome {
    let shared = Arc::clone(&open.shared);
    let refused = acknowledge_and_close(&mut open, REFUSED, shared.published.name.as_bytes());
    match timeout(within, refused).await {
        Ok(Ok(())) => Outcome::Ended(ExchangeEnd::Closed, Detail::None),
        Ok(Err(error)) => open.broken(&error),
        Err(_) => too_slow(&open),
    }
}

async fn acknowledge(open: &mut Open, seq: SeqNo, payload: &[u8]) -> io::Result<()> {
    let mut ack = Vec::new();
    StreamMessage::Ack(Ack { seq, payload }).encode(&mut ack);
    open.write(&ack).await
}

async fn acknowledge_and_close(open: &mut Open, seq: SeqNo, payload: &[u8]) -> io::Result<()> {
    acknowledge(open, seq, payload).await?;
    open.stream.shutdown().await
}

fn too_slow(open: &Open) -> Outcome {
    open.shared.traffic.tallies.count(Tally::StreamsTimedOut);
    Outcome::Ended(ExchangeEnd::TimedOut, Detail::None)
}
