//! The agent's metrics. `/metrics` and OTLP export the same list.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

use mingle::replication::FirstSync;
use mingle::{Cluster, Histogram, Kind, Stat, Stats};
use mingle_council::{JobStatus, LocalStatus};
use mingle_store::Status;
use tokio::runtime::Handle;

use crate::agent::findings::KINDS;
use crate::agent::handlers::Counters;
use crate::agent::messages::Messages;
use crate::agent::services::{Catalogue, DnsCounters, Offers};
use crate::agent::views;
use crate::agent::{Agent, Security};
use crate::api::MemberCounts;
use crate::api::findings::Finding;
use crate::settings::keys;

/// A metric with one sample, or with several that have different labels.
pub struct Family {
    /// The stable Prometheus name, with prefix and suffix.
    pub name: String,
    /// A description in one line.
    pub help: &'static str,
    pub values: Values,
}

pub enum Values {
    /// Values that only grow.
    Counters(Vec<Sample>),
    /// Values that grow and shrink.
    Gauges(Vec<Sample>),
    Histogram(Histogram),
}

pub struct Sample {
    pub label: Option<Label>,
    pub value: u64,
}

/// The label of a sample.
pub struct Label {
    pub name: &'static str,
    pub value: Cow<'static, str>,
}

/// Returns the present values of all metrics, in a stable order.
pub async fn families(agent: &Agent) -> Vec<Family> {
    let stats = agent.cluster.stats().await;
    let findings = agent.findings(&stats).await;
    let mut families = itself(agent, &findings);
    #[cfg(feature = "count-allocations")]
    families
        .extend(super::heap::gauges().map(|(name, help, live)| Family::gauge(name, help, live)));
    families.extend(handlers(&agent.handlers.counters, &agent.messages));
    families.extend(services(&agent.catalogue, &agent.offers));
    families.extend(replicas(&agent.cluster.replicas()));
    families.extend(council(&agent.council.local()));
    families.extend(jobs(&agent.council.local_jobs()));
    families.push(members(&views::counts(&agent.cluster)));
    families.extend(sealed(&agent.cluster, &stats));
    add_stats(&mut families, &stats);
    families.extend(stats.histograms().map(|histogram| Family {
        name: format!("{PREFIX}{}", histogram.name),
        help: histogram.help,
        values: Values::Histogram(histogram.clone()),
    }));
    families
}

const PREFIX: &str = "mingle_";

impl Family {
    fn new(name: &str, help: &'static str, kind: Kind) -> Self {
        match kind {
            Kind::Counter => Self {
                name: format!("{PREFIX}{name}_total"),
                help,
                values: Values::Counters(Vec::new()),
            },
            Kind::Gauge => {
                Self { name: format!("{PREFIX}{name}"), help, values: Values::Gauges(Vec::new()) }
            }
        }
    }

    fn gauge(name: &str, help: &'static str, value: u64) -> Self {
        Self::new(name, help, Kind::Gauge).with(None, value)
    }

    fn with(mut self, label: Option<Label>, value: u64) -> Self {
        self.add(label, value);
        self
    }

    fn add(&mut self, label: Option<Label>, value: u64) {
        match &mut self.values {
            Values::Counters(samples) | Values::Gauges(samples) => {
                samples.push(Sample { label, value });
            }
            Values::Histogram(_) => unreachable!("a histogram has no single samples"),
        }
    }
}

impl Label {
    fn new(name: &'static str, value: impl Into<Cow<'static, str>>) -> Self {
        Self { name, value: value.into() }
    }
}

fn itself(agent: &Agent, findings: &[Finding]) -> Vec<Family> {
    let version = Label::new("version", env!("CARGO_PKG_VERSION"));
    let insecure = u64::from(agent.security == Security::Open);
    let runtimes = [Some(Handle::current()), agent.gossip.clone()].into_iter().flatten();
    let tasks: usize = runtimes.map(|runtime| runtime.metrics().num_alive_tasks()).sum();
    let tasks = u64::try_from(tasks).unwrap_or(u64::MAX);
    vec![
        Family::new("build_info", "Always 1; the label has the version of the agent.", Kind::Gauge)
            .with(Some(version), 1),
        Family::gauge(
            "uptime_seconds",
            "Seconds since the agent started.",
            agent.started.elapsed().as_secs(),
        ),
        Family::gauge(
            "insecure",
            "1 if other hosts can reach the gossip port and gossip is not encrypted.",
            insecure,
        ),
        Family::gauge(
            "warnings",
            "Problems that an operator should fix; /v1/self lists them.",
            findings.len() as u64,
        ),
        by_kind(findings),
        Family::gauge("tasks", "Tasks that are alive in the agent's runtimes.", tasks),
        Family::new(
            "http_connections_refused",
            "HTTP connections closed because too many requests of their kind were in progress.",
            Kind::Counter,
        )
        .with(None, agent.access.connections_refused.load(Ordering::Relaxed)),
        Family::new(
            "serf_rpc_connections_dropped",
            "Connections of --serf-rpc closed because they were too many, too slow, or sent invalid messages.",
            Kind::Counter,
        )
        .with(None, agent.rpc_dropped.load(Ordering::Relaxed)),
        Family::new(
            "log_lines_dropped",
            "Log lines dropped because stderr was not read in time.",
            Kind::Counter,
        )
        .with(None, agent.logs.dropped()),
    ]
}

fn by_kind(findings: &[Finding]) -> Family {
    let mut family = Family::new("findings", "The same problems, by kind.", Kind::Gauge);
    for (kind, _) in KINDS {
        let count = findings.iter().filter(|finding| finding.kind == *kind).count();
        family.add(Some(Label::new("kind", *kind)), count as u64);
    }
    family
}

fn handlers(counters: &Counters, messages: &Messages) -> [Family; 5] {
    let counter = |name, help, value: &AtomicU64| {
        Family::new(name, help, Kind::Counter).with(None, value.load(Ordering::Relaxed))
    };
    let mut runs =
        Family::new("handler_runs", "Commands of event handlers, by result.", Kind::Counter);
    let results = [
        ("succeeded", &counters.succeeded),
        ("failed", &counters.failed),
        ("killed", &counters.killed),
    ];
    for (result, count) in results {
        runs.add(Some(Label::new("result", result)), count.load(Ordering::Relaxed));
    }
    [
        runs,
        counter(
            "handler_events_dropped",
            "Events and queries dropped because their handler was too slow.",
            &counters.missed,
        ),
        counter(
            "handler_output_dropped_bytes",
            "Bytes of output that handlers wrote beyond the limit.",
            &counters.output_dropped,
        ),
        counter(
            "user_events_refused",
            "User events and queries from members with an invalid name or payload.",
            &messages.refused,
        ),
        counter(
            "user_events_late",
            "User events dropped because they could have undone later ones of their sender.",
            &messages.late,
        ),
    ]
}

/// Returns the metrics of services. Members choose their names, so no label has one.
fn services(catalogue: &Catalogue, offers: &Offers) -> [Family; 10] {
    let (services, own) = (&catalogue.services, offers.views());
    let (all, counters) = (services.all(), services.counters());
    let by_status = |name, help, count: &dyn Fn(mingle_services::Status) -> usize| {
        let add = |family: Family, status: mingle_services::Status| {
            family.with(Some(Label::new("status", status.as_str())), count(status) as u64)
        };
        mingle_services::Status::ALL.into_iter().fold(Family::new(name, help, Kind::Gauge), add)
    };
    let counter = |name, help, value| Family::new(name, help, Kind::Counter).with(None, value);
    let mut dns = Family::new("dns_questions", "DNS queries, by result.", Kind::Counter);
    let DnsCounters { answered, truncated, unknown, refused, failed } = &catalogue.dns;
    let names = ["answered", "truncated", "unknown", "refused", "failed"];
    for (name, count) in names.into_iter().zip([answered, truncated, unknown, refused, failed]) {
        dns.add(Some(Label::new("result", name)), count.load(Ordering::Relaxed));
    }
    let down = all.values().filter(|instances| instances.healthy().next().is_none()).count();
    [
        Family::gauge("services", "Services that have instances.", all.len() as u64),
        Family::gauge("services_down", "Services without a healthy instance.", down as u64),
        by_status("service_instances", "Instances of all members, by status.", &|status| {
            all.values().flat_map(|all| all.iter()).filter(|it| it.status() == status).count()
        }),
        by_status("service_offers", "Services of this agent, by status.", &|status| {
            own.iter().filter(|offer| offer.status == status.as_str()).count()
        }),
        Family::gauge(
            "services_cut_off",
            "1 while the agent is partitioned, and lists the last known instances.",
            services.cut_off().is_some_and(|_| !all.is_empty()).into(),
        ),
        Family::gauge(
            "service_definitions_missing",
            "Definitions that members announce, and that have not arrived.",
            counters.missing as u64,
        ),
        counter(
            "service_changes",
            "Changes of its services that this agent has announced.",
            counters.announcements,
        ),
        counter(
            "service_fetches_failed",
            "Requests for definitions that failed.",
            counters.fetches_failed,
        ),
        counter(
            "service_definitions_refused",
            "Definitions of members that were invalid or above a limit.",
            counters.refused,
        ),
        dns,
    ]
}

/// Returns the metrics of stores and kept messages.
fn replicas(all: &[Status]) -> Vec<Family> {
    let family = |kind, name, help, value: fn(&Status) -> u64| {
        let add = |family: Family, status: &Status| {
            family.with(Some(Label::new("replica", status.name.clone())), value(status))
        };
        all.iter().fold(Family::new(&format!("replica_{name}"), help, kind), add)
    };
    let gauge = |name, help, value: fn(&Status) -> u64| family(Kind::Gauge, name, help, value);
    let counter = |name, help, value: fn(&Status) -> u64| family(Kind::Counter, name, help, value);
    vec![
        gauge("items", "Keys of a store, or retained messages.", |it| it.items as u64),
        gauge("bytes", "Size of the items.", |it| it.bytes as u64),
        gauge("limit_bytes", "Size at which writes fail.", |it| it.limit as u64),
        gauge("version", "Writes by all members; equal on members that agree.", |it| it.writes),
        gauge("writers", "Ids under which members have written.", |it| it.writers as u64),
        gauge("contacts", "Other replicas that respond, up to 64.", |it| it.contacts as u64),
        gauge("behind", "1 while the writes of others exceed the limit by far.", |it| {
            it.is_behind.into()
        }),
        gauge("syncing", "1 during a known, unfinished first sync.", |it| {
            (it.first_sync == FirstSync::Receiving).into()
        }),
        gauge("lag_seconds", "Time for which known writes have been missing.", |it| {
            it.lag.as_secs()
        }),
        gauge("transfer_received_bytes", "Progress of the current download.", |it| {
            it.transfer.map_or(0, |transfer| transfer.received)
        }),
        gauge("transfer_size_bytes", "Size of the current download; 0 if unknown.", |it| {
            it.transfer.and_then(|transfer| transfer.total).unwrap_or(0)
        }),
        gauge("file_failing", "1 while the file cannot be written.", |it| {
            it.disk_error.is_some().into()
        }),
        counter("file_errors", "Writes to the file that failed.", |it| it.disk_errors),
        counter("writes_lost", "Own writes that lost to concurrent ones.", |it| it.lost),
        counter("repairs", "Items that differed from a peer, and were repaired.", |it| {
            it.counters.repairs
        }),
        counter("stamps_refused", "Writes received from the future.", |it| it.stamps_refused),
        counter("sent_bytes", "Bytes sent, without headers.", |it| it.counters.bytes_sent),
        counter("streams_failed", "Pulls on streams that failed.", |it| it.counters.streams_failed),
        counter("messages_refused", "Messages that were invalid or above a limit.", |it| {
            let counters = it.counters;
            it.refused + counters.invalid + counters.too_large + counters.confirmations_dropped
        }),
    ]
}

fn council(status: &LocalStatus) -> [Family; 8] {
    [
        ("council_voters", "Voters of the council; 0 if there is none.", status.voters.len()),
        ("council_voting", "1 if this agent votes.", status.votes.into()),
        (
            "council_failing",
            "1 if this agent should vote in the council, but can't.",
            status.problem.is_some().into(),
        ),
        (
            "council_leading",
            "1 if this agent leads the council and has quorum.",
            status.leads.into(),
        ),
        ("council_holders", "Locks and elections with a holder; only on voters.", status.holders),
        ("council_waiters", "Clients that wait for one of them; only on voters.", status.waiters),
        (
            "council_disk_slow",
            "1 while this voter's disk is too slow for the council.",
            status.slow_disk.is_some().into(),
        ),
        (
            "council_disk_write_microseconds",
            "Duration of this voter's last write, with its two syncs.",
            status.last_write.as_micros().try_into().unwrap_or(usize::MAX),
        ),
    ]
    .map(|(name, help, value)| Family::gauge(name, help, value as u64))
}

fn jobs(all: &[JobStatus]) -> [Family; 3] {
    let gauge = |name, help, value: fn(&JobStatus) -> u64| {
        // Prometheus has a label `job` of its own.
        let add = |family: Family, job: &JobStatus| {
            family.with(Some(Label::new("name", job.last.name.clone())), value(job))
        };
        all.iter().fold(Family::new(name, help, Kind::Gauge), add)
    };
    [
        gauge(
            "job_last_success_timestamp_seconds",
            "Start of the last successful run of the job in the label name, or 0; only on voters.",
            |job| job.last_success.unwrap_or_default().as_secs(),
        ),
        gauge(
            "job_last_run_failed",
            "1 if the job's last finished run failed or was lost; only on voters.",
            |job| job.has_failed.into(),
        ),
        gauge(
            "job_overdue",
            "1 if a whole period of the job has passed without a success; only on voters.",
            |job| job.is_overdue.into(),
        ),
    ]
}

fn members(counts: &MemberCounts) -> Family {
    let by_state = [
        ("alive", counts.alive),
        ("suspect", counts.suspect),
        ("dead", counts.dead),
        ("left", counts.left),
    ];
    let mut members = Family::new("members", "Members known, by state.", Kind::Gauge);
    for (state, count) in by_state {
        members.add(Some(Label::new("state", state)), count);
    }
    members
}

/// Labels the counters of sealed messages with the key, because operators add up the use of a key
/// over all agents and their restarts.
fn sealed(cluster: &Cluster, stats: &Stats) -> Vec<Family> {
    let keys = cluster.list_keys();
    let Some(key) = keys.first() else { return Vec::new() };
    let sealed = stats.iter().filter(|stat| SEALED.contains(&stat.name));
    let family = |stat: &Stat| {
        let key = Label::new("key", keys::fingerprint(key));
        Family::new(stat.name, stat.help, stat.kind).with(Some(key), stat.value)
    };
    sealed.map(family).collect()
}

/// The second name is the old name of the first.
const SEALED: [&str; 2] = ["messages_sealed", "messages_sealed_under_key"];

/// Adds the library's metrics, except those that the agent labels itself.
fn add_stats(families: &mut Vec<Family>, stats: &Stats) {
    let labelled = |name| ["members", "members_live"].contains(&name) || SEALED.contains(&name);
    let mut described = "";
    for stat in stats.iter().filter(|stat| !labelled(stat.name)) {
        if described != stat.name {
            families.push(Family::new(stat.name, stat.help, stat.kind));
            described = stat.name;
        }
        let label = if stat.name == "changes" { "change" } else { "reason" };
        let label = stat.reason.map(|reason| Label::new(label, reason));
        families.last_mut().expect("one was pushed").add(label, stat.value);
    }
}
