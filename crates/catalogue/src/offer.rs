//! The services of the local member, and the pace at which it announces changes.

use std::sync::Arc;
use std::time::Duration;

use crate::announcement::Announcement;
use crate::definitions::List;
use crate::{Check, MAX_CHECKS, MAX_RESTART, Service, Status};

/// The most services of one member.
pub const MAX_SERVICES: usize = 64;
/// The most bytes in the definitions of one member.
pub const MAX_BYTES: usize = 64 << 10;

/// All services of the local member, checked and encoded.
#[derive(Clone, Debug)]
pub struct Offer {
    pub(crate) list: Arc<List>,
    statuses: Box<[Status]>,
    /// The statuses of its checks.
    checks: Box<[Status]>,
    restart: Option<Duration>,
}

/// The reason why a member cannot offer these services.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OfferError {
    /// A definition is invalid.
    #[error("the service {id:?} is invalid: {flaw}")]
    Invalid {
        /// The id of the service.
        id: String,
        /// The cause and the remedy.
        flaw: String,
    },
    /// There are more than [`MAX_SERVICES`].
    #[error("a member can offer {MAX_SERVICES} services, and these are {0}; remove some")]
    TooMany(usize),
    /// The definitions take more than [`MAX_BYTES`].
    #[error(
        "the services of a member may take {MAX_BYTES} bytes, and these take {0}; shorten their \
         tags and metadata, and the notes of their checks"
    )]
    TooLong(usize),
    /// There are more than [`MAX_CHECKS`].
    #[error("a member can list {MAX_CHECKS} checks, and these are {0}; remove some")]
    TooManyChecks(usize),
}

impl Offer {
    /// Checks services. Their order does not matter, so equal machines share one definition.
    ///
    /// # Errors
    ///
    /// Fails if a service is invalid, if two have the same id, or if they exceed a limit.
    pub fn new(services: impl IntoIterator<Item = (Service, Status)>) -> Result<Self, OfferError> {
        let mut all = Vec::from_iter(services);
        if all.len() > MAX_SERVICES {
            return Err(OfferError::TooMany(all.len()));
        }
        all.sort_by(|(one, _), (other, _)| one.id.cmp(&other.id));
        let mut last = None;
        for (service, _) in &all {
            let is_repeated = last.replace(&service.id) == Some(&service.id);
            let repeated = || "two services have this id; give each its own".to_owned();
            if let Some(flaw) = service.flaw().or_else(|| is_repeated.then(repeated)) {
                return Err(OfferError::Invalid { id: service.id.clone(), flaw });
            }
        }
        let (services, statuses): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        Self::of(List::encode(services), statuses.into(), Box::default())
    }

    /// Lists all checks of the services and of the member. They only explain the statuses of the services,
    /// and do not change them.
    ///
    /// # Errors
    ///
    /// Fails if they exceed a limit.
    pub fn with_checks(
        self,
        checks: impl IntoIterator<Item = (Check, Status)>,
    ) -> Result<Self, OfferError> {
        let mut all = Vec::from_iter(checks);
        if all.len() > MAX_CHECKS {
            return Err(OfferError::TooManyChecks(all.len()));
        }
        all.sort_by(|(one, _), (other, _)| one.id.cmp(&other.id));
        let (checks, statuses): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        let offer = Self::of(self.list.with_checks(checks), self.statuses, statuses.into())?;
        Ok(offer.with_restart(self.restart))
    }

    /// Announces a restart, for which other members keep these instances. `None` ends it.
    ///
    /// The time is rounded up to seconds, and limited to [`MAX_RESTART`]. Zero begins no restart, but
    /// continues that of the member's previous run, whose instances then stay instead of these.
    #[must_use]
    pub fn with_restart(self, grace: Option<Duration>) -> Self {
        let seconds = |grace: Duration| grace.as_secs() + u64::from(grace.subsec_nanos() > 0);
        let restart = grace.map(|grace| Duration::from_secs(seconds(grace.min(MAX_RESTART))));
        Self { restart, ..self }
    }

    fn of(list: List, statuses: Box<[Status]>, checks: Box<[Status]>) -> Result<Self, OfferError> {
        if list.bytes.len() > MAX_BYTES {
            return Err(OfferError::TooLong(list.bytes.len()));
        }
        Ok(Self { list: Arc::new(list), statuses, checks, restart: None })
    }

    /// Returns the tag that announces it, or `None` if it has no services, checks or restart.
    #[must_use]
    pub fn tag(&self) -> Option<String> {
        self.announcement().map(|announcement| announcement.to_string())
    }

    /// Returns the number of services that are not draining.
    fn serving(&self) -> usize {
        self.statuses.iter().filter(|&&status| status != Status::Draining).count()
    }

    pub(crate) fn announcement(&self) -> Option<Announcement> {
        let Self { list, statuses, checks, restart } = self.clone();
        (statuses.len() + checks.len() > 0 || restart.is_some()).then_some(Announcement {
            hash: list.hash,
            statuses,
            checks,
            restart,
        })
    }
}

/// Decides when the local member changes its tag. Each change costs every member a little, and Serf
/// agents an event, so they are limited to one a second.
#[derive(Debug, Default)]
pub(crate) struct Announcer {
    /// The offer that waits for its turn.
    waiting: Option<Offer>,
    /// The offer in the tag. Members fetch its definitions, even while a newer one waits.
    announced: Option<Offer>,
    /// `true` if the last announcement has failed, so that the tag is unknown.
    has_failed: bool,
    /// The time until which earlier changes have used up the rate.
    paid_until: Duration,
    /// The time of the last change.
    last: Duration,
}

const INTERVAL: Duration = Duration::from_secs(1);
/// The changes that need not wait after a quiet time, such as a new service and its first check.
const BURST: u32 = 3;
/// The interval for a change that removes or drains a service, for which a machine that stops is waiting.
/// Such changes cannot go on without others, which add services.
const WITHDRAWAL: Duration = Duration::from_millis(100);

impl Announcer {
    pub(crate) fn offer(&mut self, offer: Offer) {
        let is_new = offer.announcement() != self.announced.as_ref().and_then(Offer::announcement);
        self.waiting = (is_new || self.has_failed).then_some(offer);
    }

    /// Repeats the last announcement, unless a newer one waits.
    pub(crate) fn repeat(&mut self) {
        self.has_failed = true;
        self.waiting = self.waiting.take().or_else(|| self.announced.clone());
    }

    pub(crate) const fn announced(&self) -> Option<&Offer> {
        self.announced.as_ref()
    }

    pub(crate) fn due(&self) -> Option<Duration> {
        let (waiting, due) =
            (self.waiting.as_ref()?, self.paid_until.saturating_sub(INTERVAL * (BURST - 1)));
        let size = |offer: &Offer| offer.statuses.len() + offer.serving();
        let withdraws =
            self.announced.as_ref().is_some_and(|announced| size(waiting) < size(announced));
        Some(if withdraws { due.min(self.last + WITHDRAWAL) } else { due })
    }

    /// Returns the offer to announce now.
    pub(crate) fn poll(&mut self, now: Duration) -> Option<&Offer> {
        self.due().filter(|&due| due <= now)?;
        self.paid_until = (self.paid_until.max(now) + INTERVAL).min(now + INTERVAL * BURST);
        self.last = now;
        (self.announced, self.has_failed) = (self.waiting.take(), false);
        self.announced.as_ref()
    }
}
