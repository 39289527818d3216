//! The agent's metrics. `/metrics` and OTLP export the same list.

mod named;

use std::sync::atomic::{AtomicU64, Ordering};

pub use mingle::metrics::{Family, Label, Sample, Values};
use mingle::{Cluster, Kind, Stat, Stats};
use mingle_council::JobStatus;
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
    families.push(named::checks(agent.cluster.name(), &agent.offers));
    families.extend(named::services_down(agent.cluster.name(), &agent.catalogue.services));
    families.extend(jobs(&agent.council.local_jobs()));
    families.push(members(&views::counts(&agent.cluster)));
    families.extend(named::members_down(&agent.cluster));
    families.extend(sealed(&agent.cluster, &stats));
    families.extend(key_wear(agent));
    families.extend(stats.families(|name| !is_labelled_here(name)));
    families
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
            "requests_rejected",
            "Requests of clients that were rejected because of their token or their origin.",
            Kind::Counter,
        )
        .with(None, agent.audit.rejected.load(Ordering::Relaxed)),
        Family::new(
            "audit_rejections_unlogged",
            "Rejections that the audit log has left out because of its rate limit.",
            Kind::Counter,
        )
        .with(None, agent.audit.unlogged.load(Ordering::Relaxed)),
        Family::new(
            "log_lines_dropped",
            "Log lines, including those of the audit log, dropped because stderr was not read in time.",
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

fn services(catalogue: &Catalogue, offers: &Offers) -> [Family; 3] {
    let (all, own) = (catalogue.services.all(), offers.views());
    let by_status = |name, help, count: &dyn Fn(mingle_services::Status) -> usize| {
        let add = |family: Family, status: mingle_services::Status| {
            family.with(Some(Label::new("status", status.as_str())), count(status) as u64)
        };
        mingle_services::Status::ALL.into_iter().fold(Family::new(name, help, Kind::Gauge), add)
    };
    let mut dns = Family::new("dns_questions", "DNS queries, by result.", Kind::Counter);
    let DnsCounters { answered, truncated, unknown, refused, failed } = &catalogue.dns;
    let names = ["answered", "truncated", "unknown", "refused", "failed"];
    for (name, count) in names.into_iter().zip([answered, truncated, unknown, refused, failed]) {
        dns.add(Some(Label::new("result", name)), count.load(Ordering::Relaxed));
    }
    [
        by_status("service_instances", "Instances of all members, by status.", &|status| {
            all.values().flat_map(|all| all.iter()).filter(|it| it.status() == status).count()
        }),
        by_status("service_offers", "Services of this agent, by status.", &|status| {
            own.iter().filter(|offer| offer.status == status.as_str()).count()
        }),
        dns,
    ]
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

fn key_wear(agent: &Agent) -> Vec<Family> {
    let Some((key, wear)) = agent.primary_key_wear() else { return Vec::new() };
    let gauge = |name, help, value| {
        Family::new(name, help, Kind::Gauge).with([Label::new("key", key.clone())], value)
    };
    vec![
        gauge(
            "key_probe_messages",
            "Estimated pings and acks of all members under the primary AES-GCM key; kept across restarts.",
            wear.probes,
        ),
        gauge(
            "key_other_messages",
            "Other messages of this agent under the primary AES-GCM key; kept across restarts.",
            wear.other,
        ),
    ]
}

/// The second name is the old name of the first.
const SEALED: [&str; 2] = ["messages_sealed", "messages_sealed_under_key"];

/// Returns `true` for the library's metrics that the agent exports with labels of its own.
fn is_labelled_here(name: &str) -> bool {
    ["members", "members_live"].contains(&name) || SEALED.contains(&name)
}
