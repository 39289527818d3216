//! The services and checks of this agent at one moment, and the statuses that follow from them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use mingle_services::{Check, Endpoint, Service, Status};
use tokio::time::Instant;

use super::monitor::Monitor;
use super::results::Results;
use super::saved::Saved;
use crate::api::services::{CheckView, Form};
use crate::output;
use crate::settings::services::consul::{NODE_MAINTENANCE, SERVICE_MAINTENANCE};
use crate::settings::services::{Definition, NodeCheck, Source, check, check_together};

#[derive(Clone, Default)]
pub(super) struct Table {
    /// The services by id.
    pub(super) services: BTreeMap<String, Offer>,
    /// The checks that count for all services, by id.
    pub(super) node_checks: BTreeMap<String, NodeMonitor>,
    /// The drain of all services.
    pub(super) maintenance: Option<Drain>,
    /// `true` once other agents have a copy for the successor, which would lack any later change.
    pub(super) is_handed_over: bool,
}

#[derive(Clone)]
pub(super) struct Offer {
    pub(super) definition: Arc<Definition>,
    pub(super) source: Source,
    pub(super) drain: Option<Drain>,
    pub(super) address: Endpoint,
    pub(super) monitors: Vec<Arc<Monitor>>,
}

#[derive(Clone)]
pub(super) struct NodeMonitor {
    pub(super) definition: Arc<NodeCheck>,
    pub(super) source: Source,
    pub(super) monitor: Arc<Monitor>,
}

#[derive(Clone)]
pub(super) struct Drain {
    /// Empty unless it is the maintenance of a client of Consul.
    pub(super) reason: String,
    since: SystemTime,
}

/// A check of this agent. Maintenance counts as one, as it does in Consul.
pub struct OwnCheck {
    pub check: Check,
    pub status: Status,
    pub output: String,
}

const MAINTENANCE: &str = "maintenance";

impl Table {
    pub(super) fn check(&self) -> Result<(), String> {
        let node_checks = self.node_checks.values().map(|it| &*it.definition);
        check_together(self.services.values().map(|it| &*it.definition), node_checks)
    }

    const fn is_drained(&self, offer: &Offer) -> bool {
        offer.drain.is_some() || self.maintenance.is_some()
    }

    /// Restarts the checks of everything that is no longer drained, and returns them. Their results
    /// may be those of a process that has stopped since, even if they arrived during the drain.
    ///
    /// TTL checks keep their reports, as clients of Consul expect: the next one may be hours away.
    pub(super) fn restart_resumed_checks(&mut self, before: &Self) -> Vec<Arc<Monitor>> {
        if self.maintenance.is_some() {
            return Vec::new();
        }
        let mut resumed = Vec::new();
        for (id, offer) in self.services.iter_mut().filter(|(_, offer)| offer.drain.is_none()) {
            let Some(old) = before.services.get(id).filter(|old| before.is_drained(old)) else {
                continue;
            };
            let is_old = |id: &str| old.monitors.iter().any(|monitor| monitor.check().id == id);
            resumed.extend(offer.monitors.iter_mut().filter(|monitor| is_old(&monitor.check().id)));
        }
        // After the drain of one service, other services still depend on the checks of the node.
        if before.maintenance.is_some() {
            resumed.extend(self.node_checks.values_mut().map(|check| &mut check.monitor));
        }
        resumed.retain(|monitor| !monitor.check().takes_reports());
        let restart = |monitor: &mut Arc<Monitor>| {
            *monitor = Arc::new(monitor.restarted());
            Arc::clone(monitor)
        };
        resumed.into_iter().map(restart).collect()
    }

    pub(super) fn status(&self, offer: &Offer) -> Status {
        if self.is_drained(offer) {
            return Status::Draining;
        }
        self.node_checks.values().map(|it| it.monitor.status()).fold(offer.health(), Status::max)
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = (Service, Status)> {
        self.services.values().map(|it| (it.definition.service.clone(), self.status(it)))
    }

    pub(super) fn monitors(&self) -> impl Iterator<Item = &Arc<Monitor>> {
        let of_node = self.node_checks.values().map(|it| &it.monitor);
        self.services.values().flat_map(|offer| &offer.monitors).chain(of_node)
    }

    pub(super) fn checks(&self) -> Vec<OwnCheck> {
        let of_node = self.node_checks.values().map(|it| own(&it.monitor, None));
        let of_services = self.services.iter().flat_map(|(id, offer)| {
            let checks = offer.monitors.iter().map(|monitor| own(monitor, Some(id)));
            checks.chain(offer.drain.as_ref().map(|drain| drain.as_check(Some(id))))
        });
        of_node
            .chain(self.maintenance.iter().map(|it| it.as_check(None)))
            .chain(of_services)
            .collect()
    }

    /// Returns the service, the ID and the status of each check. Those of a drained service count as
    /// draining, because they are expected to fail.
    pub(super) fn check_statuses(&self) -> Vec<(Option<Service>, String, Status)> {
        let of_node =
            self.node_checks.iter().map(|(id, it)| (None, id.clone(), it.monitor.status()));
        let of_services = self.services.values().flat_map(|offer| {
            offer.monitors.iter().map(move |monitor| {
                let status =
                    if self.is_drained(offer) { Status::Draining } else { monitor.status() };
                (Some(offer.definition.service.clone()), monitor.check().id.clone(), status)
            })
        });
        of_node.chain(of_services).collect()
    }

    /// Returns the checks for other members. A plain drain is not among them, so that it takes effect without new
    /// definitions.
    pub(super) fn listed_checks(&self) -> impl Iterator<Item = (Check, Status)> {
        let is_listed = |it: &OwnCheck| it.status != Status::Draining || !it.check.notes.is_empty();
        let listed = self.checks().into_iter().filter(is_listed).map(|it| (it.check, it.status));
        // Traefik watches checks, and would miss a new instance that has none. Consul's form follows Consul.
        let unchecked = self.services.iter().filter(|(_, offer)| {
            offer.monitors.is_empty() && offer.definition.given.form == Form::Native
        });
        let stand_in = |id| (Check::new(&format!("service:{id}"), Some(id), ""), Status::Passing);
        listed.chain(unchecked.map(move |(id, _)| stand_in(id.as_str())))
    }

    /// Returns everything that decides the status of a service.
    pub(super) fn views(&self, offer: &Offer) -> Vec<CheckView> {
        let id = &offer.definition.service.id;
        let own = offer.monitors.iter().map(|monitor| monitor.view(false));
        own.chain(offer.maintenance().map(|drain| drain.view(Some(id))))
            .chain(self.node_checks.values().map(|it| it.monitor.view(true)))
            .chain(self.maintenance.iter().map(|drain| drain.view(None)))
            .collect()
    }

    pub(super) fn results(&self, is_kept: impl Fn(&Monitor) -> bool) -> Results {
        let monitors = self.monitors().filter(|monitor| is_kept(monitor));
        monitors.map(|monitor| (monitor.check().id.clone(), monitor.last_result())).collect()
    }

    pub(super) fn to_save(&self) -> Saved {
        let added = self.services.values().filter(|offer| offer.source == Source::Request);
        let drained = |(id, it): (&String, &Offer)| Some((id.clone(), it.drain.clone()?.reason));
        let node_checks = self.node_checks.values().filter(|it| it.source == Source::Request);
        Saved {
            services: added.map(|offer| offer.definition.given.clone()).collect(),
            drained: self.services.iter().filter_map(drained).collect(),
            node_checks: node_checks.map(|it| it.definition.given.clone()).collect(),
            maintenance: self.maintenance.clone().map(|drain| drain.reason),
        }
    }
}

fn own(monitor: &Monitor, service: Option<&str>) -> OwnCheck {
    let check::Check { id, kind, name, notes, .. } = monitor.check();
    let mut check = Check::new(id, service, kind.as_str());
    (check.name, check.notes) = (name.as_str().into(), notes.as_str().into());
    OwnCheck { check, status: monitor.status(), output: monitor.output() }
}

impl Offer {
    fn health(&self) -> Status {
        self.monitors.iter().map(|monitor| monitor.status()).max().unwrap_or(Status::Passing)
    }

    /// Returns its drain if a client of Consul has asked for that.
    pub(super) fn maintenance(&self) -> Option<&Drain> {
        self.drain.as_ref().filter(|drain| !drain.reason.is_empty())
    }

    /// Returns the status with which a new check begins. If that were critical, an edit on all machines
    /// would empty the load balancers for a moment.
    pub(super) fn inherited(&self, check: &check::Check, address: &Endpoint) -> Option<Status> {
        let same = self.monitors.iter().find(|it| it.check().id == check.id).map(|it| it.status());
        match check.form {
            // Consul knows a check only by its id.
            Form::Consul => same,
            Form::Native if self.address != *address => None,
            // A report may not come for a long time.
            Form::Native if check.takes_reports() => same,
            Form::Native => Some(self.health()),
        }
    }

    pub(super) fn removal(&self) -> Option<Instant> {
        let first = self.monitors.iter().filter_map(|monitor| monitor.removal()).min();
        first.filter(|_| self.source == Source::Request && self.drain.is_none())
    }
}

impl Drain {
    pub(super) fn new(reason: &str) -> Self {
        Self { reason: reason.to_owned(), since: SystemTime::now() }
    }

    /// Begins a drain with a reason, or ends it. One that has begun keeps its first reason.
    pub(super) fn set(drain: &mut Option<Self>, reason: Option<&str>) {
        let kept = drain.take().filter(|it| !it.reason.is_empty());
        *drain = reason.map(|reason| kept.unwrap_or_else(|| Self::new(reason)));
    }

    fn as_check(&self, service: Option<&str>) -> OwnCheck {
        let mut check = Check::new(&id(service), service, MAINTENANCE);
        check.notes = self.reason.as_str().into();
        OwnCheck { check, status: Status::Draining, output: String::new() }
    }

    fn view(&self, service: Option<&str>) -> CheckView {
        let remedy =
            if service.is_some() { "mingle services resume" } else { "consul maint -disable" };
        CheckView {
            id: id(service),
            kind: MAINTENANCE.to_owned(),
            of_node: service.is_none(),
            status: Status::Critical.to_string(),
            since: output::timestamp(self.since),
            output: format!("{}\nend it with \"{remedy}\"", self.reason),
        }
    }
}

/// Returns the id of the check for the maintenance of a service, or of the node.
fn id(service: Option<&str>) -> String {
    service.map_or_else(|| NODE_MAINTENANCE.to_owned(), |id| format!("{SERVICE_MAINTENANCE}{id}"))
}
