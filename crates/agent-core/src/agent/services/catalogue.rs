//! The services of all members, once the agent knows them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use mingle::{Cluster, placement};
use mingle_services::Services;
use tokio::time::timeout;

use super::summaries::{Summaries, Summary};
use crate::advice::Advice;
use crate::agent::findings::Kind;
use crate::api::findings::Finding;
use crate::error::{Code, Error};
use crate::text::counted;

pub struct Catalogue {
    cluster: Cluster,
    /// The handle, which may not know the services of others yet. Front ends use [`Catalogue::read`].
    pub(in crate::agent) services: Services,
    /// `true` if the settings name members to join.
    pub has_seeds: AtomicBool,
    is_complete: AtomicBool,
    prefers_zone: AtomicBool,
    summaries: Summaries,
    pub dns: DnsCounters,
}

/// The numbers of DNS questions by their result.
#[derive(Debug, Default)]
pub struct DnsCounters {
    pub answered: AtomicU64,
    pub truncated: AtomicU64,
    pub unknown: AtomicU64,
    pub refused: AtomicU64,
    pub failed: AtomicU64,
}

/// The time that the first reader after a join waits for definitions.
const CATCH_UP: Duration = Duration::from_secs(2);
/// The time in which an agent without seeds looks for the members in its state file.
const REJOIN: Duration = Duration::from_secs(10);

impl Catalogue {
    pub fn open(cluster: &Cluster) -> Self {
        let (has_seeds, is_complete, prefers_zone, summaries, dns) = Default::default();
        let (cluster, services) = (cluster.clone(), Services::open(cluster).with_hosts());
        Self { cluster, services, has_seeds, is_complete, prefers_zone, summaries, dns }
    }

    pub fn prefer_zone(&self, percent: u8) {
        self.services.prefer_zone(percent);
        self.prefers_zone.store(true, Ordering::Relaxed);
    }

    /// Fails if the agent has seeds, and has not met any other member.
    pub(crate) fn check_joined(&self) -> Result<(), Error> {
        if self.has_seeds.load(Ordering::Relaxed) && !self.has_joined() {
            let detail = "the agent has not joined a cluster: no address from --join, --retry-join or \
                 --retry-join-file has responded yet; see the agent's log";
            return Err(Error::new(Code::NotJoined, detail));
        }
        Ok(())
    }

    fn has_joined(&self) -> bool {
        // The only seed of a cluster never joins. It is ready when others have come, even if they have left again.
        self.cluster.joined().now_or_never() == Some(true)
            || self.cluster.members().len() > 1
            || self.cluster.is_last()
    }

    /// Fails for a while after a restart. An agent without seeds may be the last one of its cluster.
    fn check_rejoined(&self) -> Result<(), Error> {
        let remembers = self.cluster.state_file().is_some_and(|file| file.remembered > 0);
        if remembers && self.cluster.uptime() < REJOIN && !self.has_joined() {
            let detail =
                "the agent has just started, and is still looking for other members; try again";
            return Err(Error::new(Code::NotJoined, detail));
        }
        Ok(())
    }

    /// Fails until the agent has met its cluster, or must assume that it is alone.
    pub fn check_met(&self) -> Result<(), Error> {
        self.check_joined().and_then(|()| self.check_rejoined())
    }

    /// Returns the services. Before the first join it fails, because a load balancer would take an empty
    /// list for the truth.
    pub async fn read(&self) -> Result<&Services, Error> {
        if !self.is_complete.load(Ordering::Relaxed) {
            self.check_met()?;
            // A member that does not answer must not hide all others. Its definitions are a warning.
            let _ = timeout(CATCH_UP, self.services.caught_up()).await;
            self.is_complete.store(true, Ordering::Relaxed);
        }
        Ok(&self.services)
    }

    /// Returns all services, ordered by name. Call [`Catalogue::read`] first.
    pub fn summaries(&self) -> Vec<Arc<Summary>> {
        self.summaries.of(&self.services)
    }

    pub fn findings(&self) -> impl Iterator<Item = Finding> {
        let cut_off = self.services.cut_off().filter(|_| !self.services.all().is_empty());
        let cut_off = cut_off.map(|cut_off| {
            let cause = format!(
                "this agent is partitioned from {}, and lists their last known instances for at \
                 most {}s more",
                counted(cut_off.silent, "member"),
                cut_off.left.as_secs()
            );
            Advice::new(cause, "check its network")
        });
        let counters = self.services.counters();
        let missing = (counters.overdue > 0).then(|| {
            let cause = format!(
                "service definitions have not arrived ({} in all), so their instances are old or missing",
                counters.missing
            );
            Advice::new(cause, "if this persists, check that TCP connections reach their members")
        });
        let unannounced = self.services.announced().now_or_never().and_then(Result::err);
        let unannounced = unannounced.filter(|_| self.cluster.local().state.is_live());
        let unannounced =
            unannounced.map(|error| Advice::new(error.to_string(), "see \"mingle tags\""));
        let lacks_zone = self.prefers_zone.load(Ordering::Relaxed)
            && placement::zone(&self.cluster.local().tags()).is_none();
        let zone = lacks_zone.then(|| {
            Advice::new(
                "this agent has lost its zone tag, so --prefer-zone has no effect",
                "run \"mingle tags --set zone=NAME\"",
            )
        });
        let texts = [
            (Kind::CutOff, cut_off),
            (Kind::ServicesIncomplete, missing),
            (Kind::ZoneLost, zone),
            (Kind::ServicesIncomplete, unannounced),
        ];
        texts.into_iter().filter_map(|(kind, advice)| Some(kind.advise(&advice?)))
    }
}
