//! The services that this agent offers: those of its settings, and those that requests have added.

use std::collections::BTreeMap;
use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::Cluster;
use mingle::error::MetaError;
use mingle::sync::lock;
use mingle_services::{Service, Services, Status};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};

use super::monitor::Monitor;
use super::results::{ResultFile, Results};
use super::saved::{self, Saved};
use super::{Catalogue, TARGET};
use crate::api::services::{CheckDefinition, Form, OfferView, ServiceDefinition};
use crate::error::{Code, Error};
use crate::exit::Failure;
use crate::output;
use crate::settings::services::Definition;
use crate::settings::services::check;

pub(crate) struct Offers {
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
    unsaved: Mutex<Option<String>>,
    results: Option<ResultFile>,
}

/// The time after which a write that has failed is repeated.
const RETRY: Duration = Duration::from_secs(2);
/// The longest time for which a starting agent waits for the first results of its checks.
const FIRST_RESULTS: Duration = Duration::from_millis(500);

/// The services by id.
type Table = BTreeMap<String, Offer>;

#[derive(Clone)]
struct Offer {
    definition: Arc<Definition>,
    source: Source,
    is_drained: bool,
    address: SocketAddr,
    monitors: Vec<Arc<Monitor>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Settings,
    Request,
}

impl Offer {
    fn status(&self) -> Status {
        if self.is_drained { Status::Draining } else { self.health() }
    }

    fn health(&self) -> Status {
        self.monitors.iter().map(|monitor| monitor.status()).max().unwrap_or(Status::Passing)
    }

    /// Returns the status with which a new check begins. If that were critical, an edit on all machines
    /// would empty the load balancers for a moment.
    fn inherited(&self, check: &check::Check) -> Option<Status> {
        let same = self.monitors.iter().find(|it| it.check().id == check.id).map(|it| it.status());
        // A report may not come for a long time, and Consul knows a check only by its id.
        if check.takes_reports() || check.form == Form::Consul { same } else { Some(self.health()) }
    }

    fn removal(&self) -> Option<Instant> {
        let first = self.monitors.iter().filter_map(|monitor| monitor.removal()).min();
        first.filter(|_| self.source == Source::Request && !self.is_drained)
    }
}

impl Offers {
    pub(crate) fn new(cluster: &Cluster, catalogue: &Catalogue) -> Arc<Self> {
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
        })
    }

    /// Offers the services of the settings and of the last run, in one change.
    pub(crate) fn open(&self, settings: &[Definition]) -> Result<(), Failure> {
        let path = self.file.as_ref().map(|file| lock(file).clone()).unwrap_or_default();
        let saved = self.file.as_ref().map(|_| Saved::read(&path)).transpose()?.unwrap_or_default();
        let restored = |mut given: ServiceDefinition| {
            // The saved status is from the time of the request, and may be outdated.
            given.checks.iter_mut().flatten().for_each(|check| check.status = None);
            requested(given)
        };
        let added = saved.services.into_iter().map(restored).collect::<Result<Vec<_>, _>>();
        let added = added.map_err(|error| saved::refusal(&path, &error.detail))?;
        let has_added = !added.is_empty();
        let result = self.change(|table| {
            added.into_iter().for_each(|it| self.insert(table, it, Source::Request));
            self.insert_settings(table, settings);
            table.iter_mut().for_each(|(id, offer)| offer.is_drained = saved.drained.contains(id));
            *lock(&self.written) = to_save(table);
            Ok(())
        });
        result.map_err(|Error { detail, .. }| {
            if has_added { saved::refusal(&path, &detail) } else { Failure::Invalid(detail) }
        })
    }

    /// Waits a moment for the first results, and until the node's tag has them.
    pub(crate) async fn settle(&self) {
        let is_pending =
            || lock(&self.table).values().flat_map(|it| &it.monitors).any(|it| it.is_pending());
        let first_results = async {
            while is_pending() {
                self.changed.notified().await;
            }
        };
        let _ = timeout(FIRST_RESULTS, first_results).await;
        self.announce();
        // A failure becomes a warning of the agent.
        let _ = self.announced().await;
    }

    /// Announces the results of checks, and removes services that stay critical, until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            let due = lock(&self.table).values().filter_map(Offer::removal).min();
            tokio::select! {
                () = self.changed.notified() => self.announce(),
                () = async { match due { Some(due) => sleep_until(due).await, None => pending().await } } => {
                    self.remove_critical().await;
                }
                () = sleep(RETRY), if self.warning().is_some() => drop(self.save().await),
                () = self.cluster.stopped() => {
                    return lock(&self.table).values_mut().for_each(|offer| offer.monitors.clear());
                }
            }
        }
    }

    /// Writes the files a last time, and names what is lost if that fails.
    pub(crate) async fn close(self: &Arc<Self>) {
        if let Some(file) = &self.results {
            // If the agent has not left, other members go on using all statuses.
            let has_stayed = self.cluster.local().state.is_live();
            file.set(results(&lock(&self.table), |it| {
                it.check().takes_reports() || has_stayed && !it.is_pending()
            }));
            file.flush().await;
        }
        if self.warning().is_some() && self.save().await.is_err() {
            let wanted = to_save(&lock(&self.table));
            let ids = lock(&self.written).differences(&wanted).join(" ");
            warn!(target: TARGET, ids, "the last changes of these services are lost, because they can't be saved; repeat them after the next start");
        }
    }

    pub(crate) fn warning(&self) -> Option<String> {
        lock(&self.unsaved).clone()
    }

    /// Returns the id of a service as a user has typed it: in any case, if only one service matches.
    pub(crate) fn id(&self, typed: String) -> String {
        let table = lock(&self.table);
        match Vec::from_iter(table.keys().filter(|id| id.eq_ignore_ascii_case(&typed)))[..] {
            [only] => only.clone(),
            _ => typed,
        }
    }

    /// Replaces the services of the settings. Returns `true` if they differ from those before.
    pub(crate) async fn reload(self: &Arc<Self>, settings: &[Definition]) -> Result<bool, Failure> {
        let of_settings = |table: &Table| {
            let own = table.values().filter(|offer| offer.source == Source::Settings);
            Vec::from_iter(own.map(|offer| Arc::clone(&offer.definition)))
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
    pub(crate) async fn add(
        self: &Arc<Self>,
        given: ServiceDefinition,
    ) -> Result<OfferView, Error> {
        let definition = requested(given)?;
        let id = definition.service.id.clone();
        self.edit(&id, |table| self.register(table, definition.clone(), &definition.checks)).await
    }

    /// Adds a service as Consul does, which keeps the checks that the new definition does not name.
    pub(crate) async fn add_keeping_checks(
        self: &Arc<Self>,
        given: ServiceDefinition,
    ) -> Result<OfferView, Error> {
        let new = requested(given)?;
        self.edit(&new.service.id, |table| {
            let old = table.get(&new.service.id).filter(|old| old.source == Source::Request);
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
        if let Some(old) = table.get(&definition.service.id) {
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

    /// Changes the checks of a service that a request has added, for a client of Consul.
    pub(crate) async fn change_checks(
        self: &Arc<Self>,
        id: &str,
        change: impl FnOnce(&mut Vec<CheckDefinition>),
    ) -> Result<OfferView, Error> {
        self.edit(id, |table| {
            let offer = find(table, id)?;
            changeable(offer)?;
            let (given, mut all) = (&offer.definition.given, offer.definition.named_checks());
            change(&mut all);
            let definition = requested(ServiceDefinition {
                checks: Some(all),
                form: Form::Consul,
                ..given.clone()
            })?;
            self.insert(table, definition, Source::Request);
            Ok(())
        })
        .await
    }

    pub(crate) async fn remove(self: &Arc<Self>, id: &str) -> Result<OfferView, Error> {
        self.edit(id, |table| {
            changeable(find(table, id)?)?;
            table.remove(id);
            Ok(())
        })
        .await
    }

    pub(crate) async fn drain(
        self: &Arc<Self>,
        id: &str,
        is_drained: bool,
    ) -> Result<OfferView, Error> {
        self.edit(id, |table| find(table, id).map(|offer| offer.is_drained = is_drained)).await
    }

    /// Passes a report to the checks with a time to live of a service, or only to the one with this id.
    pub(crate) async fn report(
        &self,
        (id, check): (&str, Option<&str>),
        status: Status,
        output: &str,
    ) -> Result<OfferView, Error> {
        let status = check::result(status).map_err(Error::invalid)?;
        let offer = find(&mut lock(&self.table), id)?.clone();
        let takes_it = |monitor: &&Arc<Monitor>| {
            let own = monitor.check();
            own.takes_reports() && check.is_none_or(|check| check == own.id)
        };
        if offer.monitors.iter().filter(takes_it).inspect(|it| it.report(status, output)).count()
            == 0
        {
            let detail =
                format!("the service {id:?} takes no reports; give it a check such as ttl=30s");
            return Err(Error::new(Code::Conflict, detail));
        }
        let view = self.change(|_| Ok(self.view(&offer)))?;
        self.flush_results().await;
        Ok(view)
    }

    async fn flush_results(&self) {
        if let Some(file) = &self.results {
            file.flush().await;
        }
    }

    /// Waits until the last change is on its way to all members.
    pub(crate) async fn announced(&self) -> Result<(), Error> {
        Ok(self.services.announced().await?)
    }

    pub(crate) fn views(&self) -> Vec<OfferView> {
        lock(&self.table).values().map(|offer| self.view(offer)).collect()
    }

    /// Returns each service with its state.
    pub(crate) fn services(&self) -> Vec<(Service, OfferView)> {
        lock(&self.table)
            .values()
            .map(|it| (it.definition.service.clone(), self.view(it)))
            .collect()
    }

    fn view(&self, offer: &Offer) -> OfferView {
        let is_of_settings = offer.source == Source::Settings;
        let (written, Definition { service, given, .. }) =
            (lock(&self.written), &*offer.definition);
        let saved = (is_of_settings || written.services.contains(given))
            && written.drained.contains(&service.id) == offer.is_drained;
        OfferView {
            service: service.name.clone(),
            id: service.id.clone(),
            address: offer.address,
            status: offer.status().to_string(),
            source: if is_of_settings { "settings" } else { "request" }.to_owned(),
            saved,
            checks: offer.monitors.iter().map(|monitor| monitor.view()).collect(),
        }
    }

    /// Makes a change that a request has asked for, and saves it. Returns the service afterwards, or as
    /// it was if it is gone.
    async fn edit(
        self: &Arc<Self>,
        id: &str,
        change: impl FnOnce(&mut Table) -> Result<(), Error>,
    ) -> Result<OfferView, Error> {
        let (offer, is_new) = self.change(|table| {
            let before = table.get(id).cloned();
            change(table)?;
            let kept = |offer: &Offer| (Arc::clone(&offer.definition), offer.is_drained);
            let is_new = before.as_ref().map(kept) != table.get(id).map(kept);
            Ok((table.get(id).cloned().or(before).expect("it was added or found"), is_new))
        })?;
        if is_new {
            let what = if lock(&self.table).contains_key(id) { "changed" } else { "removed" };
            info!(target: TARGET, id, drained = offer.is_drained, "a request has {what} a service");
        }
        // The time of a removal may have changed.
        self.changed.notify_one();
        self.save().await?;
        self.flush_results().await;
        Ok(self.view(&offer))
    }

    /// Offers the same services again, with the latest results of their checks.
    fn announce(&self) {
        // No client waits for the result, and the next change offers all services again.
        let _ = self.offer(&lock(&self.table));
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
        Definition::check_together(table.values().map(|it| &*it.definition))
            .map_err(Error::invalid)?;
        self.services
            .offer_only(table.values().map(|it| (it.definition.service.clone(), it.status())))?;
        if let Some(file) = &self.results {
            file.set(results(table, |monitor| monitor.check().takes_reports()));
        }
        Ok(())
    }

    /// Adds or replaces a service. Checks that stay the same keep their status.
    fn insert(&self, table: &mut Table, definition: Definition, source: Source) {
        let service = &definition.service;
        let ip = service.address.unwrap_or_else(|| self.cluster.local().address().ip());
        let (address, old) = (SocketAddr::new(ip, service.port), table.remove(&service.id));
        let monitor = |check: &check::Check| {
            let kept = old.iter().flat_map(|old| &old.monitors).find(|it| it.runs(check, address));
            kept.cloned().unwrap_or_else(|| {
                let here = old.as_ref().filter(|old| old.address == address);
                let first = here.and_then(|old| old.inherited(check)).unwrap_or(check.first);
                let last = self
                    .results
                    .as_ref()
                    .filter(|_| old.is_none())
                    .and_then(|file| file.get(&check.id));
                Monitor::start(check.clone(), address, first, last, &self.changed).into()
            })
        };
        let monitors = definition.checks.iter().map(monitor).collect();
        let (id, is_drained) = (service.id.clone(), old.is_some_and(|old| old.is_drained));
        table.insert(
            id,
            Offer { definition: definition.into(), source, is_drained, address, monitors },
        );
    }

    fn insert_settings(&self, table: &mut Table, settings: &[Definition]) {
        let is_set = |id: &String| settings.iter().any(|it| it.service.id == *id);
        table.retain(|id, offer| offer.source == Source::Request || is_set(id));
        for definition in settings {
            let id = &definition.service.id;
            if table.get(id).is_some_and(|offer| offer.source == Source::Request) {
                warn!(target: TARGET, id, "the settings replace a service that a request had added");
            }
            self.insert(table, definition.clone(), Source::Settings);
        }
    }

    async fn remove_critical(self: &Arc<Self>) {
        let is_due =
            |(_, offer): &(String, Offer)| offer.removal().is_some_and(|at| at <= Instant::now());
        let removed = self.change(|table| {
            let due;
            (due, *table) = std::mem::take(table).into_iter().partition(is_due);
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
            let saved = to_save(&lock(&this.table));
            let failure = saved.write(&path).map(|()| *lock(&this.written) = saved).err().map(|error| {
                let is_full = error.kind() == std::io::ErrorKind::StorageFull;
                format!(
                    "changes of services are in effect, but a restart would undo them, because {:?} \
                     can't be written: {}; {}, and the agent saves them",
                    *path,
                    output::reason(&error),
                    if is_full { "free disk space" } else { "repair its folder" }
                )
            });
            let before = std::mem::replace(&mut *lock(&this.unsaved), failure.clone());
            let Some(detail) = failure else { return Ok(()) };
            if before.is_none() {
                warn!(target: TARGET, "{detail}");
                this.changed.notify_one();
            }
            Err(Error::new(Code::DiskFailed, detail))
        });
        writing.await.expect("writing a file does not panic")
    }
}

fn results(table: &Table, is_kept: impl Fn(&Monitor) -> bool) -> Results {
    let monitors =
        table.values().flat_map(|offer| &offer.monitors).filter(|monitor| is_kept(monitor));
    monitors.map(|monitor| (monitor.check().id.clone(), monitor.last_result())).collect()
}

fn to_save(table: &Table) -> Saved {
    let added = table.values().filter(|offer| offer.source == Source::Request);
    let drained = table.iter().filter(|(_, offer)| offer.is_drained).map(|it| it.0.clone());
    Saved::new(added.map(|offer| offer.definition.given.clone()).collect(), drained.collect())
}

/// Checks a definition from a request. A command in it would let any client run code as the agent's user.
fn requested(given: ServiceDefinition) -> Result<Definition, Error> {
    let definition = Definition::new(given).map_err(Error::invalid)?;
    if definition.has_command() {
        return Err(Error::invalid(
            "a request cannot make the agent run a command; put the service into its settings, or use \
             a check with http, tcp or ttl",
        ));
    }
    Ok(definition)
}

fn find<'a>(table: &'a mut Table, id: &str) -> Result<&'a mut Offer, Error> {
    let detail =
        format!("this agent has no service with the id {id:?}; see \"mingle services own\"");
    table.get_mut(id).ok_or_else(|| Error::new(Code::UnknownService, detail))
}

fn changeable(offer: &Offer) -> Result<(), Error> {
    let detail = format!(
        "the service {:?} comes from the agent's settings; change it there and run \"mingle reload\", \
         or drain it",
        offer.definition.service.id
    );
    if offer.source == Source::Settings { Err(Error::new(Code::Conflict, detail)) } else { Ok(()) }
}

impl From<mingle_services::Error> for Error {
    fn from(error: mingle_services::Error) -> Self {
        match error {
            mingle_services::Error::Tag(MetaError::OpaqueMeta) => Self::new(
                Code::TagsDisabled,
                "services are announced in a tag; restart the agent without --delegate none",
            ),
            mingle_services::Error::Tag(MetaError::Stopped | MetaError::Request(_)) => {
                Self::new(Code::Stopping, error.to_string())
            }
            mingle_services::Error::NoAddress(_) => {
                Self::invalid(format!("{error} with address=IP"))
            }
            _ => Self::invalid(error.to_string()),
        }
    }
}
