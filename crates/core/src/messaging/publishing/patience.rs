//! Keeps one silent relay from using up the time limit of a published message.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;

use crate::history::member::Member;
use crate::host::runtime::timeout;
use crate::messaging::failover::SHARES;

/// The milliseconds of silence after which a message also takes another route.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience(u32);

/// Tells an encoded patience from the length of a transfer's head.
const MARK: u32 = 1 << 31;
/// The least patience. It limits the rate of a relay's signs of life.
const LEAST: u32 = 20;
/// The first dialect whose relays accept a patience.
const DIALECT: u8 = 4;

impl Patience {
    pub(super) fn of_limit(within: Duration) -> Self {
        Self(u32::try_from((within / SHARES).as_millis()).unwrap_or(u32::MAX).clamp(LEAST, !MARK))
    }

    /// Returns `None` if the member is too old to read it.
    pub(super) fn encode_for(self, member: &Member) -> Option<[u8; 4]> {
        (member.versions().dialect() >= Some(DIALECT)).then(|| (self.0 | MARK).to_be_bytes())
    }

    pub(super) fn decode(word: u32) -> Option<Self> {
        (word & MARK != 0).then(|| Self((word & !MARK).max(LEAST)))
    }

    fn time(self) -> Duration {
        Duration::from_millis(self.0.into())
    }

    /// Returns how long these members may be silent. Distant ones get up to twice the time.
    pub(super) fn with(self, members: &[Arc<Member>]) -> Duration {
        let distance = members.iter().map(|it| it.round_trips.measured_handshakes()).max();
        self.time() + distance.unwrap_or_default().min(self.time())
    }

    /// Returns the longest pause that a relay may leave between two signs of life.
    pub(super) fn pause(self) -> Duration {
        self.time() / 3
    }
}

/// Reports an attempt whose member is silent, so that other members take over its part.
pub(super) struct Bypass {
    pub(super) attempt: u32,
    /// The permitted silence; `None` if there is no limit.
    pub(super) after: Option<Duration>,
    /// `None` after the report.
    pub(super) report: Option<UnboundedSender<u32>>,
}

impl Bypass {
    /// Waits for a reaction of the member, also after the report.
    pub(super) async fn watch<R>(&mut self, reaction: impl Future<Output = R>) -> R {
        let mut reaction = pin!(reaction);
        if let (Some(after), Some(report)) = (self.after, &self.report) {
            if let Ok(result) = timeout(after, &mut reaction).await {
                return result;
            }
            // The transfer may have ended.
            let _ = report.send(self.attempt);
            self.report = None;
        }
        reaction.await
    }

    pub(super) const fn is_taken(&self) -> bool {
        self.report.is_none()
    }
}
