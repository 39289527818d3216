use std::fmt::Write;
use std::sync::Arc;

use mingle::{Cluster, Key, Keyring};

use super::{cell, check, prose};
use crate::agent::metrics::{Family, Values, families};
use crate::agent::{Agent, Security};
use crate::settings::choices::Profile;
use crate::settings::endpoint::ListenAddress;

const INTRODUCTION: &str = "\
# Metrics and alerts

`GET /metrics` exposes these metrics and the [counters](counters.md) to Prometheus. Builds with the `otel` feature can also export them to an OpenTelemetry collector. `GET /v1/stats` returns the library's counters and gauges as JSON.

A histogram has the series `_bucket`, `_sum` and `_count`; its buckets go from 0.25 ms to 4.1 s. Prometheus rounds `mingle_view_fingerprint`, which has 64 bits: to compare two agents by hand, use the hexadecimal number in `mingle info`.

";

const COUNTERS: &str = "\
# Counters

These [metrics](metrics.md) have the Prometheus type `counter`.

| Metric | Description |
|---|---|
";

#[tokio::test]
async fn the_pages_of_the_metrics_are_current() {
    let folder = tempfile::tempdir().expect("there is room for a folder");
    let keyring = Keyring::new(vec![Key::from_bytes(&[7; 32]).expect("it has 32 bytes")]);
    let builder = Cluster::builder("a").bind("127.0.0.1:0").keyring(keyring).state(folder.path());
    let cluster = builder.start().await.expect("it starts on the loopback");
    let _store = mingle_store::Store::open(&cluster, "default").await.expect("it has no file");
    let http = ListenAddress::Address(([127, 0, 0, 1], 0).into());
    let council = mingle_council::Council::join(&cluster).await.expect("it has no file");
    let agent = Arc::new(Agent::new(cluster, council, http, Profile::Lan, Security::Encrypted));
    let head = "| Metric | Type | Labels | Description |\n|---|---|---|---|\n";
    let mut text = format!("{INTRODUCTION}{head}");
    let mut counters = COUNTERS.to_owned();
    // Only debug builds count allocations.
    for family in families(&agent).await.iter().filter(|it| !it.name.starts_with("mingle_heap_")) {
        let is_counter = matches!(family.values, Values::Counters(_));
        add(if is_counter { &mut counters } else { &mut text }, family);
    }
    add_alerts(&mut text);
    agent.cluster.stop().await;
    check("metrics.md", &text);
    check("counters.md", &counters);
}

fn add(text: &mut String, Family { name, help, values }: &Family) {
    let (kind, samples) = match values {
        Values::Counters(samples) => ("counter", samples.as_slice()),
        Values::Gauges(samples) => ("gauge", samples.as_slice()),
        Values::Histogram(_) => ("histogram", [].as_slice()),
    };
    let labels: Vec<_> = samples.iter().flat_map(|sample| &sample.labels).collect();
    let label = labels.first().map(|label| label.name).unwrap_or_default();
    let labels = match label {
        // This agent has no checks and no outages, so it has no samples that would show the labels.
        "" if name == "mingle_check_status" => "`member`, `service`, `service_id`, `check`".into(),
        "" if name == "mingle_service_down" => "`service`".to_owned(),
        "" if name == "mingle_member_down" => "`member`".to_owned(),
        "" => String::new(),
        // Their values differ from agent to agent.
        "version" | "key" | "replica" => format!("`{label}`"),
        "kind" => "[`kind`](../operating/doctor.md)".to_owned(),
        _ => {
            let values: Vec<_> = labels.iter().map(|label| format!("`{}`", label.value)).collect();
            format!("`{label}`: {}", values.join(", "))
        }
    };
    let help = cell(&prose(help));
    let _ = match values {
        Values::Counters(_) if labels.is_empty() => writeln!(text, "| `{name}` | {help} |"),
        Values::Counters(_) => writeln!(text, "| `{name}` | {help} Label {labels} |"),
        Values::Gauges(_) | Values::Histogram(_) => {
            writeln!(text, "| `{name}` | {kind} | {labels} | {help} |")
        }
    };
}

/// Adds the alerts that come with mingle, from the file with their rules.
fn add_alerts(text: &mut String) {
    text.push_str(
        "\n## \
         Alerts\n\n[deploy/prometheus/mingle.rules.yml](../../deploy/prometheus/mingle.rules.yml) \
         defines these alerts and explains each threshold. Each alert links to its section in \
         [Troubleshooting](../operating/troubleshooting.md).\n\n| Alert | Severity | Condition \
         |\n|---|---|---|\n",
    );
    let rules = include_str!("../../../../deploy/prometheus/mingle.rules.yml");
    for rule in rules.split("- alert: ").skip(1) {
        let field = |name: &str| {
            let mut lines = rule.lines().map(str::trim);
            let value = lines.find_map(|line| line.strip_prefix(name));
            value.unwrap_or_else(|| panic!("the alert has {name}: {rule}")).trim().trim_matches('"')
        };
        let name = rule.lines().next().unwrap_or_default();
        let summary = field("summary:").replace("{{ $labels.instance }}", "An agent");
        // Where a label may be missing, the page shows the words that stand in for it.
        let summary = summary.replace("{{ or $labels.member $labels.instance }}", "an agent");
        let summary = ["member", "service", "check"].into_iter().fold(summary, |text, label| {
            text.replace(&format!("{{{{ or $labels.{label} `"), "").replace("` }}", "")
        });
        let _ = writeln!(text, "| `{name}` | {} | {} |", field("severity:"), cell(&summary));
    }
}
