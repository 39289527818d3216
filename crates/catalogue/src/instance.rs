//! The services of all members, as one node sees them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Check, Checks, Endpoint, Service};

/// The health of an instance. A greater value is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// It works.
    Passing,
    /// It may work, and gets traffic only if no instance is passing.
    Warning,
    /// It is about to stop, and gets no new traffic.
    Draining,
    /// It does not work.
    Critical,
}

impl Status {
    /// All values, from the best to the worst.
    pub const ALL: [Self; 4] = [Self::Passing, Self::Warning, Self::Draining, Self::Critical];

    /// Returns the name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Draining => "draining",
            Self::Critical => "critical",
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A reason not to rely on the status that a member has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Doubt {
    /// The member has been suspect for more than a second.
    Suspect,
    /// The member is dead.
    Dead,
    /// The member is leaving.
    Leaving,
    /// The member has had other services for 30 seconds, and their definitions have not arrived.
    Outdated,
    /// The member is silent, but this node is [cut off](crate::CutOff), so its last status stays.
    CutOff,
    /// The member has announced a restart, so its last status stays until it returns or its time is over.
    Restarting,
}

impl Doubt {
    /// Returns the best status that an instance with this doubt can have.
    #[must_use]
    pub const fn status(self) -> Status {
        match self {
            Self::CutOff | Self::Restarting => Status::Passing,
            Self::Suspect | Self::Outdated => Status::Warning,
            Self::Leaving => Status::Draining,
            Self::Dead => Status::Critical,
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Suspect => "its member does not respond",
            Self::Dead => "its member is dead",
            Self::Leaving => "its member is leaving",
            Self::Outdated => "its member has new definitions, which have not arrived here",
            Self::CutOff => "this is its last known status, because this node is cut off",
            Self::Restarting => "this is its last known status, because its member is restarting",
        })
    }
}

/// One member's offer of a service.
#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct Instance {
    /// The name of the member. Peers choose it, so escape it before you show it.
    pub member: Arc<str>,
    /// The IP address of the member.
    pub member_ip: IpAddr,
    /// The tags of the member, such as its zone. Escape them too.
    pub member_tags: Arc<BTreeMap<String, String>>,
    /// The definition.
    pub service: Arc<Service>,
    /// The status that the member has last reported.
    pub reported: Status,
    /// The reason why that may no longer be true.
    pub doubt: Option<Doubt>,
    /// All checks of the member, which its instances share.
    pub(crate) checks: Option<Checks>,
    /// The time since which the member counts as suspect or dead.
    pub(crate) failed_at: Option<Duration>,
}

/// The checks of the member's other services do not count, so that those wake no watcher of this one.
impl PartialEq for Instance {
    fn eq(&self, other: &Self) -> bool {
        let Self { member, member_ip, member_tags, service, reported, doubt, checks, failed_at: _ } =
            self;
        (member, member_ip, member_tags) == (&other.member, &other.member_ip, &other.member_tags)
            && (service, reported, doubt) == (&other.service, &other.reported, &other.doubt)
            && checks.is_some() == other.checks.is_some()
            && self.checks().into_iter().flatten().eq(other.checks().into_iter().flatten())
    }
}

impl Instance {
    /// Returns the address to which clients connect. If you have asked for instances with a
    /// [host name](Service::host), use [`Instance::endpoint`] instead.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.service.address.unwrap_or(self.member_ip), self.service.port)
    }

    /// Returns the host name or the IP address to which clients connect, with the port.
    #[must_use]
    pub fn endpoint(&self) -> Endpoint {
        self.service.endpoint(self.member_ip)
    }

    /// Returns the checks of its member and then its own, or `None` if the member lists no checks.
    #[must_use]
    pub fn checks(&self) -> Option<impl Iterator<Item = (&Check, Status)>> {
        self.checks.as_ref().map(|all| all.of(None).chain(all.of(Some(&self.service.id))))
    }

    /// Returns the status, with what this node knows about the member.
    #[must_use]
    pub fn status(&self) -> Status {
        self.doubt.map_or(self.reported, |doubt| self.reported.max(doubt.status()))
    }
}

/// All instances of a service at one moment, ordered by member and id. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Instances {
    pub(crate) all: Arc<Vec<Instance>>,
    pub(crate) version: u64,
}

impl Instances {
    /// Returns a number that rises with each change of these instances. Each node has its own.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns those that should get traffic: the passing ones, or else those with a warning.
    ///
    /// An instance of a suspect member that has lost its traffic to another instance does not get it back
    /// when that one fails too.
    pub fn healthy(&self) -> impl Iterator<Item = &Instance> + Clone {
        self.healthy_among(|_| true)
    }

    /// Returns the healthy ones as if only those existed that a condition selects.
    pub fn healthy_among(
        &self,
        selects: impl Fn(&Instance) -> bool + Clone,
    ) -> impl Iterator<Item = &Instance> + Clone {
        let selected = self.iter().filter(move |instance| selects(instance));
        let has_passing = selected.clone().any(|instance| instance.status() == Status::Passing);
        let wanted = if has_passing { Status::Passing } else { Status::Warning };
        let were_passing =
            selected.clone().filter(|it| !has_passing && it.reported == Status::Passing);
        let last_failure = were_passing.filter_map(|instance| instance.failed_at).max();
        selected.filter(move |instance| {
            let was_dropped = instance.failed_at.is_some_and(|at| Some(at) < last_failure);
            instance.status() == wanted && !was_dropped
        })
    }
}

impl Deref for Instances {
    type Target = [Instance];

    fn deref(&self) -> &[Instance] {
        &self.all
    }
}
