//! Compares detection time and accuracy, from the results of both experiments.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Kind, Results, Trial};
use crate::base::statistics::{Interval, quantile, to_f64};
use crate::experiments::text::{aligned, rate, row, shown};
use crate::report::page::{Chart, Page, Scale, Series};

/// The detection time and the accuracy of a system.
#[derive(Clone, Debug)]
pub struct Place {
    name: String,
    /// The median time until an anomalous node is declared dead, in seconds.
    first: Interval,
    false_positives: u64,
    node_hours: f64,
}

/// Returns the place of each system that has results of both experiments. If a system has several
/// results, the first one counts.
///
/// False positives depend on how many nodes are anomalous and for how long. Therefore only those
/// combinations count that all systems have in common.
#[must_use]
pub fn places(results: &[Results]) -> Vec<Place> {
    let of = |kind| {
        results
            .iter()
            .filter(move |(experiment, _)| experiment.kind == kind)
            .flat_map(|(_, all)| all)
    };
    let mut found: Vec<(&String, &Vec<Trial>, &Vec<Trial>)> = Vec::new();
    for (name, threshold) in of(Kind::Threshold) {
        let interval = of(Kind::Interval).find(|(other, _)| other == name);
        if let Some((_, interval)) =
            interval.filter(|_| found.iter().all(|(other, ..)| *other != name))
        {
            found.push((name, threshold, interval));
        }
    }
    let combinations =
        |trials: &Vec<Trial>| trials.iter().map(combination).collect::<BTreeSet<_>>();
    let common = found
        .iter()
        .map(|(_, _, interval)| combinations(interval))
        .reduce(|common, other| &common & &other)
        .unwrap_or_default();
    let place = |(name, threshold, interval): (&String, &Vec<Trial>, &Vec<Trial>)| {
        let worlds: Vec<Vec<Duration>> =
            threshold.iter().map(|trial| trial.first.clone()).collect();
        let shared = || interval.iter().filter(|trial| common.contains(&combination(trial)));
        Some(Place {
            name: name.clone(),
            first: quantile(&worlds, 0.5)?,
            false_positives: shared().map(|trial| trial.false_positives).sum(),
            node_hours: shared().map(Trial::node_hours).sum(),
        })
    };
    found.into_iter().filter_map(place).filter(|place| place.node_hours > 0.0).collect()
}

fn combination(trial: &Trial) -> (u32, Duration, Duration) {
    (trial.concurrent, trial.duration, trial.gap)
}

/// Formats the places as a table.
#[must_use]
pub fn plane_table(places: &[Place]) -> String {
    let mut rows =
        vec![row(&["system", "first detection, s", "FP", "node-hours", "FP per node-hour"])];
    rows.extend(places.iter().map(|place| {
        vec![
            place.name.clone(),
            shown(place.first, 2),
            place.false_positives.to_string(),
            format!("{:.0}", place.node_hours),
            rate(to_f64(place.false_positives), place.node_hours),
        ]
    }));
    aligned(&rows)
}

/// Renders the places as an HTML page. `command` reproduces it.
#[must_use]
pub fn plane_page(places: &[Place], command: &str) -> String {
    let point = |(colour, place): (usize, &Place)| {
        let is_none = place.false_positives == 0;
        // Without events, show the bound that the rate is below with 95 % confidence (rule of
        // three).
        let events = if is_none { 3.0 } else { to_f64(place.false_positives) };
        let name = if is_none { format!("{}: none", place.name) } else { place.name.clone() };
        let point = (place.first.value, events / place.node_hours);
        Series { is_dashed: is_none, ..Series::new(name, vec![point], colour) }
    };
    let mut page = Page::made_by("Detection time and false positives", command);
    page.draw_named(&Chart {
        title: "Latency against false positives",
        caption: "Further left, failures are detected earlier. Further down, fewer healthy nodes are declared dead. A ring marks a \
                      system without false positives, whose rate is below the ring with 95 % confidence.",
        x: "median seconds until an anomalous node is declared dead",
        y: "false positives per node-hour",
        x_scale: Scale::Linear,
        y_scale: Scale::Logarithmic,
        lines: places.iter().enumerate().map(point).collect(),
    });
    page.preformatted(&plane_table(places));
    page.html()
}

#[cfg(test)]
mod tests {
    use super::super::{Experiment, System};
    use super::*;
    use crate::run::repeat::Progress;

    fn run(kind: Kind, concurrent: &[u32], systems: &[System]) -> Results {
        let experiment = Experiment {
            nodes: 16,
            concurrent: concurrent.to_vec(),
            durations: vec![Duration::from_secs(16)],
            gaps: vec![Duration::from_secs(1)],
            repetitions: 1,
            ..Experiment::of_the_paper(kind)
        };
        let of = |&system: &System| {
            let trials = experiment.run(system.into(), &Progress::default()).unwrap();
            (system.to_string(), trials)
        };
        let all = systems.iter().map(of).collect();
        (experiment, all)
    }

    #[test]
    fn places_need_both_experiments_and_count_common_combinations() {
        let both = [System::Swim, System::Mingle];
        let results = [
            run(Kind::Threshold, &[2], &both),
            run(Kind::Interval, &[2, 4], &[System::Swim]),
            run(Kind::Interval, &[4], &[System::Mingle, System::Memberlist]),
        ];
        let places = places(&results);
        let names: Vec<&str> = places.iter().map(|place| place.name.as_str()).collect();
        assert_eq!(names, ["SWIM", "mingle"]);
        assert!(places.iter().all(|place| place.first.value > 1.0 && place.node_hours < 1.0));
        assert_eq!(plane_table(&places).lines().count(), 3);
        assert!(plane_page(&places, "mingle-sim plane").contains("mingle"));
    }
}
