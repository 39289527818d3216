//! The services that this agent offers: those of its settings, and those that requests have added.

use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::Cluster;
use mingle::sync::lock;
use mingle_services::{Endpoint, Service, Services, Status};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};

use super::monitor::Monitor;
use super::results::{ResultFile, Results};
use super::saved::{self, Parcel, Saved};
use super::table::{Drain, NodeMonitor, Offer, OwnCheck, Table};
use super::{Catalogue, TARGET};
use crate::advice::Advice;
use crate::api::services::{CheckDefinition, Form, OfferView, ServiceDefinition};
use crate::error::{Code, Error};
use crate::exit::Failure;
use crate::output;
use crate::settings::services::{Definition, Definitions, NodeCheck, Source, check};
use crate::task::spawn;

pub struct Offers {
    cluster: Cluster,
    services: Services,
    table: Mutex<Table>,
    /// Wakes [`Offers::run`] after a check has changed its status.
    changed: Arc<Notify>,
    /// The file in the folder of `--state`. It is locked while it is written.
    file: Option<Mutex<PathBuf>>,
    /// The content of that file after its last successful write.
    written: Mutex<Saved>,
    /// The reason why the file lacks the last changes.
    unsaved: Mutex<Option<Advice>>,
    results: Option<ResultFile>,
    /// `true` until the agent has asked other agents for the registrations of its predecessor.
    awaits_handover: AtomicBool,
    /// The predecessor's results, while its checks are being started.
    inherited: Mutex<Results>,
    /// The reason why the list of checks does not fit beside the services.
    unlisted: Mutex<Option<Advice>>,
}

/// The time after which a write that has failed is repeated.
const RETRY: Duration = Duration::from_secs(2);
/// The longest time for which a starting agent, or a request that ends a drain, waits for the first
/// results of checks.
const FIRST_RESULTS: Duration = Duration::from_millis(500);

impl Offers {
    pub fn new(cluster: &Cluster, catalogue: &Catalogue) -> Arc<Self> {
        let file =
            cluster.state_file().map(|file| Mutex::new(file.path.with_extension("services")));
        let results =
            cluster.state_file().map(|file| ResultFile::open(file.path.with_extension("checks")));
        let (cluster, services) = (cluster.clone(), catalogue.services.clone());
        Arc::new(Self {
            cluster,
            services,
            table: Mutex::default(),
            changed: Arc::default(),
            file,
            written: Mutex::default(),
            unsaved: Mutex::default(),
            results,
            awaits_handover: AtomicBool::default(),
            inherited: Mutex::default(),
            unlisted: Mutex::default(),
        })
    }

    /// Offers the services of the settings and of the last run, in one change.
    pub fn open(&self, settings: &Definitions) -> Result<(), Failure> {
        let path = self.file.as_ref().map(|file| lock(file).clone()).unwrap_or_default();
        let saved = self.file.as_ref().map(|_| Saved::read(&path)).transpose()?.unwrap_or_default();
        let (added, checks) =
            restored(&saved).map_err(|error| saved::refusal(&path, &error.detail))?;
        let has_added = !added.is_empty() || !checks.is_empty();
        let result = self.change(|table| {
            added.into_iter().for_each(|it| self.insert(table, it, Source::Request));
            checks.into_iter().for_each(|it| self.insert_node_check(table, it, Source::Request));
            self.insert_settings(table, settings);
            for (id, offer) in &mut table.services {
                offer.drain = saved.drained.get(id).map(|reason| Drain::new(reason));
            }
            table.maintenance = saved.maintenance.as_deref().map(Drain::new);
            *lock(&self.written) = table.to_save();
            Ok(())
        });
        result.map_err(|Error { detail, .. }| {
            if has_added { saved::refusal(&path, &detail) } else { Failure::Invalid(detail) }
        })
    }

    /// Makes other members keep the predecessor's instances until [`Offers::take_over`], unless the state
    /// directory has survived. Call it before the node speaks.
    pub fn expect_handover(&self) {
        let has_file = self.file.as_ref().is_some_and(|file| lock(file).exists());
        let awaits = !has_file && self.services.announce_restart(Duration::ZERO).is_ok();
        self.awaits_handover.store(awaits, Ordering::Relaxed);
    }

    pub(crate) fn awaits_handover(&self) -> bool {
        self.awaits_handover.load(Ordering::Relaxed)
    }

    /// Returns the state for a successor, and rejects all further changes.
    pub(super) fn hand_over(&self) -> Parcel {
        let mut table = lock(&self.table);
        table.is_handed_over = true;
        Parcel { saved: table.to_save().text(), results: table.results(|it| !it.is_pending()) }
    }

    /// Adds the predecessor's registrations, if there are any, and ends its restart.
    pub(super) async fn take_over(self: &Arc<Self>, parcel: Option<Parcel>) {
        if let Some(Parcel { saved, results }) = parcel {
            *lock(&self.inherited) = results;
            let saved = Saved::parse(saved.as_bytes()).map_err(Error::invalid);
            match saved.and_then(|saved| self.inherit(&saved)) {
                Ok(count) => {
                    info!(target: TARGET, count, "took back the registrations from before the restart");
                }
                Err(Error { detail, .. }) => {
                    warn!(target: TARGET, why = detail, "can't take back the registrations from before the restart; repeat them");
                }
            }
            lock(&self.inherited).clear();
            // A failure is a warning, and the write is repeated.
            let _ = self.commit().await;
        }
        let monitors = lock(&self.table).monitors().cloned().collect();
        self.announce_first_results(monitors).await;
        // This fails only if the node has stopped.
        let _ = self.services.end_restart();
        self.awaits_handover.store(false, Ordering::Relaxed);
    }

    /// Returns the number of services that it has added. The settings and newer requests win.
    fn inherit(&self, saved: &Saved) -> Result<usize, Error> {
        let (mut added, mut checks) = restored(saved)?;
        self.change(|table| {
            added.retain(|it| !table.services.contains_key(&it.service.id));
            checks.retain(|it| !table.node_checks.contains_key(&it.check.id));
            let count = added.len();
            added.into_iter().for_each(|it| self.insert(table, it, Source::Request));
            checks.into_iter().for_each(|it| self.insert_node_check(table, it, Source::Request));
            for (id, offer) in table.services.iter_mut().filter(|(_, it)| it.drain.is_none()) {
                offer.drain = saved.drained.get(id).map(|reason| Drain::new(reason));
            }
            table.maintenance =
                table.maintenance.take().or_else(|| saved.maintenance.as_deref().map(Drain::new));
            Ok(count)
        })
    }

    /// Waits a moment for the first results, and until the node's tag has them.
    pub async fn settle(&self) {
        let monitors = lock(&self.table).monitors().cloned().collect();
        self.announce_first_results(monitors).await;
        // A failure becomes a warning of the agent.
        let _ = self.announced().await;
    }

    async fn announce_first_results(&self, monitors: Vec<Arc<Monitor>>) {
        let first_results = async {
            for monitor in monitors {
                monitor.first_result().await;
            }
        };
        let _ = timeout(FIRST_RESULTS, first_results).await;
        self.announce();
    }

    /// Announces the results of checks, and removes services that stay critical, until the node stops.
    pub async fn run(self: Arc<Self>) {
        loop {
            let due = lock(&self.table).services.values().filter_map(Offer::removal).min();
            tokio::select! {
                () = self.changed.notified() => self.announce(),
                () = async { match due { Some(due) => sleep_until(due).await, None => pending().await } } => {
                    self.remove_critical().await;
                }
                () = sleep(RETRY), if self.warning().is_some() => drop(self.save().await),
                () = self.cluster.stopped() => {
                    return lock(&self.table).monitors().for_each(|monitor| monitor.stop());
                }
            }
        }
    }

    /// Writes the files a last time, and names what is lost if that fails.
    pub async fn close(self: &Arc<Self>) {
        if let Some(file) = &self.results {
            // If the agent has not left, other members go on using all statuses.
            let has_stayed = self.cluster.local().state.is_live();
            file.set(
                lock(&self.table)
                    .results(|it| it.check().takes_reports() || has_stayed && !it.is_pending()),
            );
            file.flush().await;
        }
        if self.warning().is_some() && self.save().await.is_err() {
            let wanted = lock(&self.table).to_save();
            let ids = lock(&self.written).differences(&wanted).join(" ");
            warn!(target: TARGET, ids, "the last changes of these services are lost, because they can't be saved; repeat them after the next start");
        }
    }

    pub fn warning(&self) -> Option<Advice> {
        lock(&self.unsaved).clone()
    }

    pub(crate) fn unlisted(&self) -> Option<Advice> {
        lock(&self.unlisted).clone()
    }

    /// Returns the id of a service as a user has typed it: in any case, if only one service matches.
    pub fn id(&self, typed: String) -> String {
        let table = lock(&self.table);
        match Vec::from_iter(table.services.keys().filter(|id| id.eq_ignore_ascii_case(&typed)))[..]
        {
            [only] => only.clone(),
            _ => typed,
        }
    }

    /// Replaces the services of the settings. Returns `true` if they differ from those before.
    pub async fn reload(self: &Arc<Self>, settings: &Definitions) -> Result<bool, Failure> {
        let of_settings = |table: &Table| {
            let services = table.services.values().filter(|it| it.source == Source::Settings);
            let checks = table.node_checks.values().filter(|it| it.source == Source::Settings);
            let services = Vec::from_iter(services.map(|it| Arc::clone(&it.definition)));
            (services, Vec::from_iter(checks.map(|it| Arc::clone(&it.definition))))
        };
        let has_changed = self.change(|table| {
            let before = of_settings(table);
            self.insert_settings(table, settings);
            Ok(before != of_settings(table))
        });
        let has_changed = has_changed.map_err(|error| Failure::Invalid(error.detail))?;
        if has_changed {
            // A full disk must not stop a reload halfway. It is in the log.
            let _ = self.save().await;
        }
        Ok(has_changed)
    }

    /// Adds a service, or replaces one that a request has added.
    pub async fn add(self: &Arc<Self>, given: ServiceDefinition) -> Result<OfferView, Error> {
        let definition = requested(given)?;
        let id = definition.service.id.clone();
        self.edit(&id, |table| {
            self.register(table, definition.clone(), &definition.checks)?;
            let offer = find(table, &id)?;
            // To Consul, maintenance is one of the checks that this replaces.
            if definition.given.form == Form::Consul && offer.maintenance().is_some() {
                offer.drain = None;
            }
            Ok(())
        })
        .await
    }

    /// Adds a service as Consul does, which keeps the checks that the new definition does not name.
    pub async fn add_keeping_checks(
        self: &Arc<Self>,
        given: ServiceDefinition,
    ) -> Result<OfferView, Error> {
        let new = requested(given)?;
        self.edit(&new.service.id, |table| {
            let old =
                table.services.get(&new.service.id).filter(|old| old.source == Source::Request);
            let mut checks = new.named_checks();
            for check in old.into_iter().flat_map(|old| old.definition.named_checks()) {
                if checks.iter().all(|named| named.id != check.id) {
                    checks.push(CheckDefinition { status: None, ..check });
                }
            }
            let merged = requested(ServiceDefinition { checks: Some(checks), ..new.given.clone() });
            let explain = |error| {
                Error::invalid(format!(
                    "{error}, or drop its earlier checks with ?replace-existing-checks"
                ))
            };
            self.register(table, merged.map_err(explain)?, &new.checks)
        })
        .await
    }

    /// `named` are the checks of the request. Consul renews only those, so the others still notice a dead service.
    fn register(
        &self,
        table: &mut Table,
        definition: Definition,
        named: &[check::Check],
    ) -> Result<(), Error> {
        if let Some(old) = table.services.get(&definition.service.id) {
            changeable(old)?;
            old.monitors.iter().for_each(|monitor| monitor.begin_again());
            for check in named.iter().filter(|check| check.form == Form::Consul) {
                old.monitors
                    .iter()
                    .filter(|it| it.check().id == check.id)
                    .for_each(|it| it.renew());
            }
        }
        self.insert(table, definition, Source::Request);
        Ok(())
    }

    /// Adds or replaces a check of a service for a client of Consul, or removes it with `None`.
    pub async fn set_check(
        self: &Arc<Self>,
        service: &str,
        id: &str,
        given: Option<CheckDefinition>,
    ) -> Result<(), Error> {
        let change = |table: &mut Table| {
            let offer = find(table, service)?;
            changeable(offer)?;
            offer.monitors.iter().filter(|it| it.check().id == id).for_each(|it| it.renew());
            let mut all = offer.definition.named_checks();
            all.retain(|known| known.id.as_deref() != Some(id));
            all.extend(given);
            let (checks, old) = (Some(all), offer.definition.given.clone());
            let definition = requested(ServiceDefinition { checks, form: Form::Consul, ..old })?;
            self.insert(table, definition, Source::Request);
            Ok(())
        };
        self.edit(service, change).await.map(drop)
    }

    pub async fn remove(self: &Arc<Self>, id: &str) -> Result<OfferView, Error> {
        self.edit(id, |table| {
            changeable(find(table, id)?)?;
            table.services.remove(id);
            Ok(())
        })
        .await
    }

    /// Drains a service, or ends that with `None`. The reason is empty unless a client of Consul asks.
    pub async fn drain(
        self: &Arc<Self>,
        id: &str,
        reason: Option<&str>,
    ) -> Result<OfferView, Error> {
        self.edit(id, |table| find(table, id).map(|offer| Drain::set(&mut offer.drain, reason)))
            .await
    }

    /// Ends the drain of a service. Unlike Consul's maintenance mode, this also discards the reports
    /// of its TTL checks, because the old process reports until it stops.
    pub async fn resume(self: &Arc<Self>, id: &str) -> Result<OfferView, Error> {
        self.edit(id, |table| {
            let offer = find(table, id)?;
            if offer.drain.take().is_some() {
                for monitor in offer.monitors.iter_mut().filter(|it| it.check().takes_reports()) {
                    *monitor = Arc::new(monitor.restarted());
                }
            }
            Ok(())
        })
        .await
    }

    /// Drains all services, also later ones, or ends that with `None`.
    pub async fn drain_node(self: &Arc<Self>, reason: Option<&str>) -> Result<(), Error> {
        let restarted = self.request(|table| {
            let before = table.clone();
            Drain::set(&mut table.maintenance, reason);
            Ok(table.restart_resumed_checks(&before))
        })?;
        info!(target: TARGET, enabled = reason.is_some(), "a request changed the node's maintenance mode");
        self.commit().await?;
        self.announce_first_results(restarted).await;
        Ok(())
    }

    /// Adds or replaces the check of the node with this id, or removes it with `None`.
    pub async fn set_node_check(
        self: &Arc<Self>,
        id: &str,
        given: Option<CheckDefinition>,
    ) -> Result<(), Error> {
        let new = given.map(requested_check).transpose()?;
        self.request(|table| {
            if let Some(old) = table.node_checks.get(id) {
                if old.source == Source::Settings {
                    return Err(of_settings(&format!("the check {id:?}"), ""));
                }
                old.monitor.renew();
            }
            match new {
                Some(new) => self.insert_node_check(table, new, Source::Request),
                None => drop(table.node_checks.remove(id)),
            }
            Ok(())
        })?;
        self.commit().await
    }

    /// Passes a report to the checks with a time to live of a service.
    pub async fn report(&self, id: &str, status: Status, output: &str) -> Result<OfferView, Error> {
        let offer = find(&mut lock(&self.table), id)?.clone();
        let refusal =
            format!("the service {id:?} does not accept reports; give it a check such as ttl=30s");
        self.report_to(&offer.monitors, (status, output), refusal).await?;
        Ok(self.view(&lock(&self.table), &offer))
    }

    /// Passes a report to one check of a service or of the node.
    pub async fn report_to_check(
        &self,
        id: &str,
        status: Status,
        output: &str,
    ) -> Result<(), Error> {
        let monitor = lock(&self.table).monitors().find(|it| it.check().id == id).cloned();
        // Consul's clients look for these words, and then register again.
        let unknown = format!("Unknown check ID {id:?}; register its service");
        let monitor = monitor.ok_or_else(|| Error::new(Code::UnknownService, unknown))?;
        let refusal = format!("the check {id:?} does not accept reports; register it with a TTL");
        self.report_to(&[monitor], (status, output), refusal).await
    }

    async fn report_to(
        &self,
        monitors: &[Arc<Monitor>],
        (status, output): (Status, &str),
        refusal: String,
    ) -> Result<(), Error> {
        let status = check::result(status).map_err(Error::invalid)?;
        let takers = monitors.iter().filter(|monitor| monitor.check().takes_reports());
        if takers.inspect(|it| it.report(status, output)).count() == 0 {
            return Err(Error::new(Code::Conflict, refusal));
        }
        self.offer(&lock(&self.table))?;
        self.flush_results().await;
        Ok(())
    }

    async fn flush_results(&self) {
        if let Some(file) = &self.results {
            file.flush().await;
        }
    }

    /// Waits until the last change is on its way to all members.
    pub async fn announced(&self) -> Result<(), Error> {
        Ok(self.services.announced().await?)
    }

    pub fn views(&self) -> Vec<OfferView> {
        let table = lock(&self.table);
        table.services.values().map(|offer| self.view(&table, offer)).collect()
    }

    pub fn services(&self) -> Vec<Service> {
        lock(&self.table).services.values().map(|it| it.definition.service.clone()).collect()
    }

    pub fn checks(&self) -> Vec<OwnCheck> {
        lock(&self.table).checks()
    }

    pub(crate) fn check_statuses(&self) -> Vec<(Option<Service>, String, Status)> {
        lock(&self.table).check_statuses()
    }

    fn view(&self, table: &Table, offer: &Offer) -> OfferView {
        let is_of_settings = offer.source == Source::Settings;
        let (written, Definition { service, given, .. }) =
            (lock(&self.written), &*offer.definition);
        let saved = (is_of_settings || written.services.contains(given))
            && written.drained.contains_key(&service.id) == offer.drain.is_some();
        let ip = service.address.unwrap_or_else(|| self.cluster.local().address().ip());
        OfferView {
            service: service.name.clone(),
            id: service.id.clone(),
            address: SocketAddr::new(ip, service.port),
            host: service.host_name().map(str::to_owned),
            status: table.status(offer).to_string(),
            source: if is_of_settings { "settings" } else { "request" }.to_owned(),
            saved,
            checks: table.views(offer),
        }
    }

    /// Makes a change that a request has asked for, and saves it. Returns the service afterwards, or as
    /// it was if it is gone.
    async fn edit(
        self: &Arc<Self>,
        id: &str,
        change: impl FnOnce(&mut Table) -> Result<(), Error>,
    ) -> Result<OfferView, Error> {
        let (offer, is_new, restarted) = self.request(|table| {
            let before = table.clone();
            change(table)?;
            let restarted = table.restart_resumed_checks(&before);
            let (old, new) = (before.services.get(id), table.services.get(id));
            let kept = |offer: &Offer| (Arc::clone(&offer.definition), offer.drain.is_some());
            let is_new = old.map(kept) != new.map(kept);
            Ok((new.or(old).expect("it was added or found").clone(), is_new, restarted))
        })?;
        if is_new {
            let what =
                if lock(&self.table).services.contains_key(id) { "changed" } else { "removed" };
            info!(target: TARGET, id, drained = offer.drain.is_some(), "a request has {what} a service");
        }
        self.commit().await?;
        if !restarted.is_empty() {
            self.announce_first_results(restarted).await;
        }
        Ok(self.view(&lock(&self.table), &offer))
    }

    /// Saves a change that a request has made.
    async fn commit(self: &Arc<Self>) -> Result<(), Error> {
        // The time of a removal may have changed.
        self.changed.notify_one();
        // A crash must not leave a resumed service with the reports from before, so those are
        // replaced first. The task continues if the caller stops waiting.
        let this = Arc::clone(self);
        let saving = spawn(async move {
            this.flush_results().await;
            this.save().await
        });
        saving.await.expect("saving does not panic")
    }

    /// Offers the same services again, with the latest results of their checks.
    fn announce(&self) {
        // No client waits for the result, and the next change offers all services again.
        let _ = self.offer(&lock(&self.table));
    }

    /// Makes a client's change, unless it would be lost in the restart.
    fn request<T>(&self, change: impl FnOnce(&mut Table) -> Result<T, Error>) -> Result<T, Error> {
        self.change(|table| {
            if table.is_handed_over {
                let detail = "the agent is restarting; repeat the request when it is back";
                return Err(Error::new(Code::Stopping, detail));
            }
            change(table)
        })
    }

    /// Changes a copy of the table, and keeps that if it can be offered.
    fn change<T>(&self, change: impl FnOnce(&mut Table) -> Result<T, Error>) -> Result<T, Error> {
        let mut table = lock(&self.table);
        let mut new = table.clone();
        let result = change(&mut new)?;
        self.offer(&new)?;
        *table = new;
        Ok(result)
    }

    fn offer(&self, table: &Table) -> Result<(), Error> {
        table.check().map_err(Error::invalid)?;
        let listed = self.services.offer_with_checks(table.statuses(), table.listed_checks());
        if listed.is_err() {
            // A status must change even if the checks that explain it do not fit.
            self.services.offer_only(table.statuses())?;
        }
        let unlisted = listed.err().map(|error| {
            let cause = format!(
                "Consul's clients get the statuses of services, but not those of single checks or of \
                 the node, because {error}"
            );
            Advice::new(cause, "register fewer services or checks on this agent")
        });
        let before = std::mem::replace(&mut *lock(&self.unlisted), unlisted.clone());
        if let (None, Some(text)) = (before, unlisted) {
            warn!(target: TARGET, "{text}");
        }
        if let Some(file) = &self.results {
            file.set(table.results(|monitor| monitor.check().takes_reports()));
        }
        Ok(())
    }

    /// Adds or replaces a service. Checks that stay the same keep their status.
    fn insert(&self, table: &mut Table, definition: Definition, source: Source) {
        let (id, ip) = (definition.service.id.clone(), self.cluster.local().address().ip());
        let (address, old) = (definition.service.endpoint(ip), table.services.remove(&id));
        let monitor = |check: &check::Check| {
            let kept = old.iter().flat_map(|old| &old.monitors).find(|it| it.runs(check, &address));
            let inherited = old.as_ref().map(|old| old.inherited(check, &address));
            let first = inherited.map(|status| status.unwrap_or(check.first));
            kept.cloned().unwrap_or_else(|| self.start(check, &address, first))
        };
        let monitors = definition.checks.iter().map(monitor).collect();
        let (definition, drain) = (definition.into(), old.and_then(|old| old.drain));
        table.services.insert(id, Offer { definition, source, drain, address, monitors });
    }

    /// Adds or replaces a check of the node. It keeps the status of one with its id.
    fn insert_node_check(&self, table: &mut Table, definition: NodeCheck, source: Source) {
        let address = Endpoint::Ip((self.cluster.local().address().ip(), 0).into());
        let (check, id) = (&definition.check, definition.check.id.clone());
        let monitor = match table.node_checks.remove(&id) {
            Some(old) if old.monitor.runs(check, &address) => old.monitor,
            old => self.start(check, &address, old.map(|old| old.monitor.status())),
        };
        table
            .node_checks
            .insert(id, NodeMonitor { definition: definition.into(), source, monitor });
    }

    /// Starts a check with this status, or else with its result from before a restart.
    fn start(
        &self,
        check: &check::Check,
        address: &Endpoint,
        first: Option<Status>,
    ) -> Arc<Monitor> {
        let inherited = lock(&self.inherited).remove(&check.id);
        let last =
            inherited.or_else(|| self.results.as_ref()?.get(&check.id)).filter(|_| first.is_none());
        let first = first.unwrap_or(check.first);
        Monitor::start(check.clone(), address.clone(), first, last, &self.changed).into()
    }

    fn insert_settings(&self, table: &mut Table, settings: &Definitions) {
        let is_set = |id: &String| settings.services.iter().any(|it| it.service.id == *id);
        table.services.retain(|id, offer| offer.source == Source::Request || is_set(id));
        for definition in &settings.services {
            let id = &definition.service.id;
            if table.services.get(id).is_some_and(|offer| offer.source == Source::Request) {
                warn!(target: TARGET, id, "the settings replace a service that a request had added");
            }
            self.insert(table, definition.clone(), Source::Settings);
        }
        let is_set = |id: &String| settings.node_checks.iter().any(|it| it.check.id == *id);
        table.node_checks.retain(|id, check| check.source == Source::Request || is_set(id));
        for check in &settings.node_checks {
            let id = &check.check.id;
            if table.node_checks.get(id).is_some_and(|check| check.source == Source::Request) {
                warn!(target: TARGET, id, "the settings replace a check that a request had added");
            }
            self.insert_node_check(table, check.clone(), Source::Settings);
        }
    }

    async fn remove_critical(self: &Arc<Self>) {
        let is_due =
            |(_, offer): &(String, Offer)| offer.removal().is_some_and(|at| at <= Instant::now());
        let removed = self.change(|table| {
            let due;
            (due, table.services) =
                std::mem::take(&mut table.services).into_iter().partition(is_due);
            Ok(due)
        });
        for (id, _) in removed.expect("fewer services fit too") {
            warn!(target: TARGET, id, "removed a service that has been critical for its remove_after");
        }
        // A failure is a warning, and the write is repeated.
        let _ = self.save().await;
    }

    /// Writes the present table. The write continues if the caller stops waiting.
    async fn save(self: &Arc<Self>) -> Result<(), Error> {
        let this = Arc::clone(self);
        let writing = tokio::task::spawn_blocking(move || {
            let Some(path) = this.file.as_ref().map(lock) else { return Ok(()) };
            let saved = lock(&this.table).to_save();
            let failure = saved.write(&path).map(|()| *lock(&this.written) = saved).err().map(|error| {
                let is_full = error.kind() == std::io::ErrorKind::StorageFull;
                let cause = format!(
                    "changes of services are in effect, but a restart would undo them, because {:?} \
                     can't be written: {}",
                    *path,
                    output::reason(&error),
                );
                let fix = if is_full { "free disk space" } else { "repair its directory" };
                Advice::new(cause, format!("{fix}, and the agent saves them"))
            });
            let before = std::mem::replace(&mut *lock(&this.unsaved), failure.clone());
            let Some(detail) = failure else { return Ok(()) };
            if before.is_none() {
                warn!(target: TARGET, "{detail}");
                this.changed.notify_one();
            }
            Err(Error::new(Code::DiskFailed, detail.to_string()))
        });
        writing.await.expect("writing a file does not panic")
    }
}

/// Returns the services and the checks of the node that requests had added before a restart.
fn restored(saved: &Saved) -> Result<(Vec<Definition>, Vec<NodeCheck>), Error> {
    // The saved status is from the time of the request, and may be outdated.
    let service = |mut given: ServiceDefinition| {
        given.checks.iter_mut().flatten().for_each(|check| check.status = None);
        requested(given)
    };
    let check = |given| requested_check(CheckDefinition { status: None, ..given });
    Ok((
        saved.services.iter().cloned().map(service).collect::<Result<_, _>>()?,
        saved.node_checks.iter().cloned().map(check).collect::<Result<_, _>>()?,
    ))
}

fn requested(given: ServiceDefinition) -> Result<Definition, Error> {
    let definition = Definition::new(given).map_err(Error::invalid)?;
    definition.checks.iter().try_for_each(refuse_command).map(|()| definition)
}

fn requested_check(given: CheckDefinition) -> Result<NodeCheck, Error> {
    let definition = NodeCheck::new(given).map_err(Error::invalid)?;
    refuse_command(&definition.check).map(|()| definition)
}

/// A command in a request would let any client run code as the agent's user.
fn refuse_command(check: &check::Check) -> Result<(), Error> {
    if matches!(check.kind, check::Kind::Command(_)) {
        return Err(Error::invalid(
            "a request cannot make the agent run a command; put the check into its settings, or use \
             one with http, tcp, grpc or ttl",
        ));
    }
    Ok(())
}

fn find<'a>(table: &'a mut Table, id: &str) -> Result<&'a mut Offer, Error> {
    let detail =
        format!("this agent has no service with the id {id:?}; see \"mingle services own\"");
    table.services.get_mut(id).ok_or_else(|| Error::new(Code::UnknownService, detail))
}

fn changeable(offer: &Offer) -> Result<(), Error> {
    match offer.source {
        Source::Request => Ok(()),
        Source::Settings => Err(of_settings(
            &format!("the service {:?}", offer.definition.service.id),
            ", or drain it",
        )),
    }
}

fn of_settings(what: &str, alternative: &str) -> Error {
    let remedy = "change it there and run \"mingle reload\"";
    Error::new(
        Code::Conflict,
        format!("{what} comes from the agent's settings; {remedy}{alternative}"),
    )
}
