//! The agent's descriptions of itself.

use std::time::{Duration, SystemTime};

use mingle::transport::ReceiveBuffer;
use mingle::{StateFile, Stats};

use super::{Agent, findings, invitation, views};
use crate::api::{
    Listening, MissingView, ReceiveBufferView, SelfView, StateFileView, StatusEvent, TrafficView,
    ViewSummary,
};
use crate::output::timestamp_millis;
use crate::settings::grants::Grant;

impl Agent {
    /// Returns the agent's addresses, health, view of the cluster and warnings.
    pub async fn describe(&self) -> SelfView {
        let stats = self.cluster.stats().await;
        let number = |name| stats.get(name).unwrap_or_default();
        let (local, findings) = (self.cluster.local(), self.findings(&stats).await);
        SelfView {
            name: local.name().to_owned(),
            address: local.address(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            state: local.state.as_str().to_owned(),
            leaving: local.is_leaving(),
            rest: self.cluster.resting().as_ref().map(views::rest),
            incarnation: local.incarnation.get(),
            tags: local.tags(),
            health: number("health_score"),
            members: views::counts(&self.cluster),
            view: view_summary(&stats),
            missing: missing(&stats),
            encrypted: self.security.is_encrypted(),
            label: Some(self.label.clone()).filter(|label| !label.is_empty()),
            profile: self.profile.as_str().to_owned(),
            listening: Listening {
                gossip: self.cluster.local_addr(),
                transport: self.transport.as_str().to_owned(),
                http: self.http.to_string(),
                tls: self.access.tls().is_some(),
            },
            receive_buffer: self.cluster.receive_buffer().map(receive_buffer),
            state_file: self.cluster.state_file().as_ref().map(state_file),
            uptime_seconds: self.started.elapsed().as_secs(),
            join_command: invitation::join_command(self),
            stores: self.stores.views(),
            voters: self.council.local().voters,
            warnings: findings::texts(&findings),
            findings: Some(findings),
        }
    }

    /// Describes the agent to a client. Problems can name the keys, locks and services of any
    /// application, so a limited token learns only their kinds.
    pub async fn describe_for(&self, grant: &Grant) -> SelfView {
        let mut view = self.describe().await;
        if let Some(all) = view.findings.as_mut().filter(|_| grant.is_limited()) {
            for finding in all.iter_mut() {
                if !["member", "council"].contains(&finding.subject.kind.as_str()) {
                    finding.subject.names.clear();
                }
                finding.cause = format!("The agent has a problem of the kind {}.", finding.kind);
                finding.fix = "A token without prefixes shows the details.".to_owned();
                finding.text = format!("{} {}", finding.cause, finding.fix);
            }
            (view.warnings, view.stores) = (findings::texts(all), self.stores.views_for(grant));
        }
        view
    }

    /// Returns the present condition of the agent.
    pub async fn status(&self) -> StatusEvent {
        let stats = self.cluster.stats().await;
        let number = |name| stats.get(name).unwrap_or_default();
        let warnings = findings::texts(&self.findings(&stats).await);
        StatusEvent {
            at: timestamp_millis(SystemTime::now()),
            health: number("health_score"),
            members: views::counts(&self.cluster),
            view: view_summary(&stats),
            missing: missing(&stats),
            degraded: number("members_degraded"),
            queued: number("claims_queued"),
            lag_ms: views::milliseconds(Duration::from_micros(number("loop_lag_microseconds"))),
            traffic: TrafficView {
                datagrams_in: number("datagrams_in"),
                datagrams_out: number("datagrams_out"),
                datagram_bytes_in: number("datagram_bytes_in"),
                datagram_bytes_out: number("datagram_bytes_out"),
                stream_bytes_in: number("stream_bytes_in"),
                stream_bytes_out: number("stream_bytes_out"),
            },
            stores: self.stores.views(),
            voters: self.council.local().voters,
            warnings,
        }
    }
}

fn view_summary(stats: &Stats) -> ViewSummary {
    let number = |name| stats.get(name).unwrap_or_default();
    ViewSummary {
        version: number("view_version"),
        fingerprint: format!("{:016x}", number("view_fingerprint")),
        agreeing: number("view_agreeing"),
        told: number("view_told"),
    }
}

fn missing(stats: &Stats) -> MissingView {
    let number = |name| stats.get(name).unwrap_or_default();
    MissingView {
        failed: number("missing_failed"),
        seeds: number("missing_seeds"),
        remembered: number("missing_remembered"),
    }
}

fn receive_buffer(buffer: ReceiveBuffer) -> ReceiveBufferView {
    let bytes = |size| u64::try_from(size).unwrap_or(u64::MAX);
    let (asked_bytes, granted_bytes) = (bytes(buffer.asked), bytes(buffer.granted));
    ReceiveBufferView { asked_bytes, granted_bytes }
}

fn state_file(file: &StateFile) -> StateFileView {
    StateFileView {
        path: file.path.to_string_lossy().into_owned(),
        bytes: file.bytes,
        age_seconds: file.written.elapsed().as_secs(),
        error: file.error.map(|kind| kind.to_string()),
    }
}
