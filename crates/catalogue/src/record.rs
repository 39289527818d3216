//! The state of one member in a catalogue.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::announcement::Announcement;
use crate::definitions::List;
use crate::isolation::PATIENCE;
use crate::restart::Restart;
use crate::{Checks, Doubt, Hash, Instance, Status};

/// A member as membership sees it now.
#[derive(Clone, Debug)]
pub struct Member<'a> {
    /// Its name.
    pub name: &'a str,
    /// The IP address that it advertises.
    pub ip: IpAddr,
    /// Its state.
    pub presence: Presence,
    /// The tag that announces its services.
    pub tag: Option<&'a str>,
    /// Its other tags.
    pub tags: BTreeMap<String, String>,
}

impl<'a> Member<'a> {
    /// Returns a member without other tags.
    #[must_use]
    pub const fn new(name: &'a str, ip: IpAddr, presence: Presence, tag: Option<&'a str>) -> Self {
        Self { name, ip, presence, tag, tags: BTreeMap::new() }
    }
}

/// The state of a member that has not left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It is alive.
    Alive,
    /// It is alive, and has announced that it will leave.
    Leaving,
    /// It is suspect.
    Suspect,
    /// It is dead because it does not answer.
    Silent,
    /// It is dead because its port is closed, or it has withdrawn.
    Ended,
}

impl Presence {
    pub(crate) const fn answers(self) -> bool {
        matches!(self, Self::Alive | Self::Leaving)
    }

    pub(crate) const fn is_live(self) -> bool {
        !matches!(self, Self::Silent | Self::Ended)
    }
}

/// The time after which old definitions are in doubt.
const OUTDATED: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) ip: IpAddr,
    /// `None` for another member without services, to save memory.
    pub(crate) tags: Option<Arc<BTreeMap<String, String>>>,
    pub(crate) presence: Presence,
    /// `true` if it was leaving when it last answered.
    pub(crate) is_leaving: bool,
    /// The time at which it came into this presence.
    pub(crate) since: Duration,
    /// The time since which its instances count as suspect or dead.
    pub(crate) failed_at: Option<Duration>,
    pub(crate) announced: Option<Announcement>,
    /// The last announcement whose definitions are here. It stays until those of the next arrive.
    pub(crate) shown: Option<Shown>,
    /// The time since which `shown` differs from `announced`.
    pub(crate) behind_since: Option<Duration>,
    /// In a box, because few members have one.
    pub(crate) restart: Option<Box<Restart>>,
}

#[derive(Debug)]
pub(crate) struct Shown {
    pub(crate) list: Arc<List>,
    pub(crate) statuses: Box<[Status]>,
    pub(crate) checks: Option<Checks>,
}

impl Shown {
    pub(crate) fn new(list: &Arc<List>, announced: &Announcement) -> Self {
        let checks = list.checks.as_ref().map(|all| Checks::new(all, &announced.checks));
        Self { list: Arc::clone(list), statuses: announced.statuses.clone(), checks }
    }
}

impl Record {
    pub(crate) const fn new(ip: IpAddr, presence: Presence, since: Duration) -> Self {
        let is_leaving = matches!(presence, Presence::Leaving);
        Self {
            ip,
            tags: None,
            presence,
            is_leaving,
            since,
            failed_at: None,
            announced: None,
            shown: None,
            behind_since: None,
            restart: None,
        }
    }

    /// Takes the member's present tag.
    pub(crate) fn announce(&mut self, now: Duration, new: Option<Announcement>) {
        let is_restarting = self.is_restarting(now);
        match (new.as_ref().and_then(|it| it.restart), &mut self.restart) {
            (Some(Duration::ZERO), Some(restart)) if is_restarting => {
                restart.successor = new;
                return;
            }
            (None | Some(Duration::ZERO), _) => self.restart = None,
            (Some(_), Some(restart)) => restart.successor = None,
            // The tag of a silent member can be of any age.
            (Some(_), None) if !self.presence.answers() => {}
            (Some(grace), None) => self.restart = Some(Box::new(Restart::new(now + grace))),
        }
        self.announced = new;
    }

    pub(crate) fn is_restarting(&self, now: Duration) -> bool {
        self.restart.as_ref().is_some_and(|restart| now < restart.deadline)
    }

    /// Returns `true` if it has left, and stays only for its restart.
    pub(crate) fn has_left(&self) -> bool {
        self.restart.as_ref().is_some_and(|restart| restart.has_left)
    }

    /// Lets a successor's tag count once the deadline has passed.
    pub(crate) fn update_restart(&mut self, now: Duration) {
        let over =
            self.restart.take_if(|it| it.deadline <= now && it.successor.is_some() && !it.has_left);
        if let Some(restart) = over {
            self.announced = restart.successor;
        }
    }

    /// Returns the definitions to fetch. Those of a dead member are of no use.
    pub(crate) fn missing(&self) -> Option<Hash> {
        let is_missing = self.behind_since.is_some() && self.presence.is_live();
        self.announced.as_ref().filter(|_| is_missing).map(|announced| announced.hash)
    }

    /// Returns the times at which its doubt can change by itself.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = Duration> + use<> {
        let silent = (!self.presence.answers()).then(|| self.since + PATIENCE);
        let restart = self.restart.as_ref().map(|restart| restart.deadline);
        silent.into_iter().chain(self.behind_since.map(|since| since + OUTDATED)).chain(restart)
    }

    pub(crate) fn doubt(&self, now: Duration, is_excused: bool) -> Option<Doubt> {
        let is_outdated = self.behind_since.is_some_and(|since| since + OUTDATED <= now);
        match self.presence {
            _ if self.is_restarting(now) => Some(Doubt::Restarting),
            Presence::Silent | Presence::Ended if !is_excused => Some(Doubt::Dead),
            _ if self.is_leaving => Some(Doubt::Leaving),
            Presence::Silent | Presence::Ended => Some(Doubt::CutOff),
            Presence::Suspect if self.since + PATIENCE <= now => {
                Some(if is_excused { Doubt::CutOff } else { Doubt::Suspect })
            }
            _ => is_outdated.then_some(Doubt::Outdated),
        }
    }

    pub(crate) fn checks(&self) -> Option<&Checks> {
        self.shown.as_ref()?.checks.as_ref()
    }

    pub(crate) fn instances(&self, member: &Arc<str>, doubt: Option<Doubt>) -> Vec<Instance> {
        let Some(Shown { list, statuses, checks }) = &self.shown else { return Vec::new() };
        let statuses = statuses.iter().copied().chain(std::iter::repeat(Status::Critical));
        let instance = |(service, reported): (&Option<_>, _)| {
            let (member, service) = (Arc::clone(member), Arc::clone(service.as_ref()?));
            let member_tags = self.tags.clone().unwrap_or_default();
            let (member_ip, checks, failed_at) = (self.ip, checks.clone(), self.failed_at);
            Some(Instance {
                member,
                member_ip,
                member_tags,
                service,
                reported,
                doubt,
                checks,
                failed_at,
            })
        };
        list.services.iter().zip(statuses).filter_map(instance).collect()
    }
}
