use super::{Experiment, Kind, Trial, paper, tables};
use crate::base::statistics::to_f64;
use crate::report::page::{Chart, Page, Scale, Series};

/// Renders the tables and a chart as an HTML page. `command` reproduces it.
#[must_use]
pub fn page(experiment: &Experiment, all: &[(String, Vec<Trial>)], command: &str) -> String {
    let title = match experiment.kind {
        Kind::Threshold => "Lifeguard's Threshold experiment: how fast anomalies are detected",
        Kind::Interval => "Lifeguard's Interval experiment: healthy nodes declared dead",
    };
    let mut page = Page::made_by(title, command);
    match experiment.kind {
        Kind::Threshold => page.draw(&Chart {
            title: "Anomalous nodes that are not declared dead yet",
            caption: "The share of nodes that were not declared dead yet, by the time since their anomaly began. Nodes that were \
                      never declared dead are left out. Further left is faster.",
            x: "seconds since the anomaly began",
            y: "share",
            x_scale: Scale::FromZero,
            y_scale: Scale::FromZero,
            lines: survival(all),
        }),
        Kind::Interval => page.draw(&Chart {
            title: "False positives by the number of anomalous nodes",
            caption: "How often a node declared a healthy node dead, by the number of nodes that were anomalous at the same time. \
                      Lower is better. No point is drawn where this never happened.",
            x: "anomalous nodes",
            y: "false positives per node-hour",
            x_scale: Scale::Linear,
            y_scale: Scale::Logarithmic,
            lines: false_positives(all),
        }),
    }
    page.preformatted(&tables(experiment, all));
    page.html()
}

fn survival(all: &[(String, Vec<Trial>)]) -> Vec<Series> {
    let line = |(colour, (name, trials)): (usize, &(String, Vec<Trial>))| {
        let mut times: Vec<f64> =
            trials.iter().flat_map(|trial| &trial.first).map(|time| time.as_secs_f64()).collect();
        times.sort_by(f64::total_cmp);
        let left = |index: usize| 1.0 - to_f64(index as u64 + 1) / to_f64(times.len() as u64);
        let points = times.iter().enumerate().map(|(index, &time)| (time, left(index))).collect();
        Series::new(name, points, colour)
    };
    all.iter().enumerate().map(line).collect()
}

/// Returns our results, and as dashed lines the paper's figures of the same systems.
fn false_positives(all: &[(String, Vec<Trial>)]) -> Vec<Series> {
    let mut lines = Vec::new();
    for (colour, (name, trials)) in all.iter().enumerate() {
        let mut concurrent: Vec<u32> = trials.iter().map(|trial| trial.concurrent).collect();
        concurrent.sort_unstable();
        concurrent.dedup();
        let rate = |&many: &u32| {
            let of = || trials.iter().filter(move |trial| trial.concurrent == many);
            let events: u64 = of().map(|trial| trial.false_positives).sum();
            let hours: f64 = of().map(Trial::node_hours).sum();
            (f64::from(many), if hours > 0.0 { to_f64(events) / hours } else { 0.0 })
        };
        let points = concurrent.iter().map(rate).collect();
        lines.push(Series::new(name, points, colour));
        if let Some(points) = name.parse().ok().and_then(paper::by_concurrency) {
            let name = format!("{name}, the paper");
            lines.push(Series { name, points, is_dashed: true, colour });
        }
    }
    lines
}
