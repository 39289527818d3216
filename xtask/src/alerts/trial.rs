//! The test itself: starts the clusters, induces the faults, and waits for the alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process;
use std::slice::from_ref;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde_json::Value;

use super::faults::{CASES, Case, HEALTHY, prepare};
use super::prometheus::{Alert, Prometheus};
use super::{TESTS, syntax};
use crate::agent::loopback::names;
use crate::shell::root;
use crate::wait::until;

/// The time limit for the whole test.
const LIMIT: Duration = Duration::from_secs(175);
/// The time before the first fault, during which no alert may fire. An alert with a delay of ten
/// minutes needs this long.
const QUIET: Duration = Duration::from_secs(20);
/// The time limit for an alert to fire after its fault: twice the delay of the slowest alert.
const FIRES_WITHIN: Duration = Duration::from_secs(120);

/// Runs the test.
///
/// # Errors
///
/// Fails if an alert does not fire or has no test, or if one fires without a fault.
pub(super) fn run(program: &Path, folder: &Path) -> Result<()> {
    end_after(LIMIT);
    prepare()?;
    let numbered = || (1..).zip(&CASES);
    let places: Vec<_> =
        numbered().map(|(number, case)| (case.cluster, case.places(number))).collect();
    let prometheus = Prometheus::start(folder, &places)?;
    let start = |(number, case): (u8, &Case)| case.start(program, folder, number);
    let mut grounds = numbered().map(start).collect::<Result<Vec<_>>>()?;
    let rules = prometheus.alerts()?;
    cover(&rules, &fs::read_to_string(root().join(TESTS))?)?;
    let agents: usize = grounds.iter().map(|ground| ground.agents.len()).sum();

    println!("{agents} agents are running; no alert may fire for {} s", QUIET.as_secs());
    thread::sleep(QUIET);
    let fired = prometheus.fired()?;
    ensure!(fired.is_empty(), "alerts fired before any fault: {}", shown(&fired));

    for (case, ground) in CASES.iter().zip(&mut grounds) {
        case.induce(ground)?;
    }
    wait_for_alerts(&prometheus)?;
    wait_for_names(&prometheus)?;
    // Some metrics exist only after a fault, such as those of a job. Other faults stop an agent.
    let agents = grounds.iter().flat_map(|ground| &ground.agents);
    let pages: Vec<_> = agents.filter_map(|agent| agent.metrics().ok()).collect();
    syntax::check(&rules, &pages.iter().flat_map(|page| names(page)).collect(), folder)?;
    let fired = prometheus.fired()?;
    let healthy: Vec<_> = fired.into_iter().filter(|alert| alert.cluster == HEALTHY).collect();
    ensure!(healthy.is_empty(), "alerts fired in the cluster without a fault: {}", shown(&healthy));
    println!("every alert fired with its fault, and none fired without one");
    Ok(())
}

/// Ends this process after the time limit. All other processes of the test end with it.
fn end_after(limit: Duration) {
    thread::spawn(move || {
        thread::sleep(limit);
        eprintln!("xtask: the test did not finish within {} s", limit.as_secs());
        process::exit(1);
    });
}

/// Checks that each alert has a fault in [`CASES`] or a unit test.
fn cover(rules: &[Value], tests: &str) -> Result<()> {
    let induced: BTreeSet<_> = CASES.iter().flat_map(|case| case.fires).copied().collect();
    let known: BTreeSet<_> = rules.iter().filter_map(|rule| rule["name"].as_str()).collect();
    let tested =
        |name: &str| tests.contains(&format!("alertname=\"{name}\", alertstate=\"firing\""));
    for name in &known {
        ensure!(induced.contains(name) || tested(name), "no fault or test covers {name}");
    }
    match induced.difference(&known).next() {
        Some(name) => bail!("there is no alert {name}"),
        None => Ok(()),
    }
}

fn wait_for_alerts(prometheus: &Prometheus) -> Result<()> {
    let began = Instant::now();
    let wanted: BTreeSet<_> =
        CASES.iter().flat_map(|case| case.fires.iter().map(|name| alert(name, case))).collect();
    let mut seen: BTreeMap<Alert, Duration> = BTreeMap::new();
    while !wanted.iter().all(|alert| seen.contains_key(alert)) {
        let missing: Vec<_> =
            wanted.iter().filter(|alert| !seen.contains_key(alert)).cloned().collect();
        ensure!(began.elapsed() < FIRES_WITHIN, "these alerts did not fire: {}", shown(&missing));
        thread::sleep(Duration::from_millis(500));
        for (alert, annotations) in prometheus.firing()? {
            if seen.contains_key(&alert) {
                continue;
            }
            let after = began.elapsed();
            let summary = annotations["summary"].as_str().unwrap_or_default();
            let also = if wanted.contains(&alert) { "" } else { ", too" };
            println!("{:5.1} s  {}{also}: {summary}", after.as_secs_f64(), shown(from_ref(&alert)));
            syntax::rendered(&annotations)?;
            seen.insert(alert, after);
        }
    }
    Ok(())
}

/// Waits until each outage has exactly one alert that names it.
fn wait_for_names(prometheus: &Prometheus) -> Result<()> {
    for case in &CASES {
        for words in case.says {
            let says_it = |(alert, annotations): &(Alert, Value)| {
                let summary = annotations["summary"].as_str().unwrap_or_default();
                alert.cluster == case.cluster && summary.contains(words)
            };
            until(&format!("exactly one alert in {} says {words:?}", case.cluster), || {
                Ok(prometheus.firing()?.into_iter().filter(says_it).count() == 1)
            })?;
        }
    }
    Ok(())
}

fn alert(name: &str, case: &Case) -> Alert {
    Alert { name: name.to_owned(), cluster: case.cluster.to_owned() }
}

fn shown(alerts: &[Alert]) -> String {
    let shown: Vec<_> =
        alerts.iter().map(|alert| format!("{} in {}", alert.name, alert.cluster)).collect();
    shown.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_without_a_fault_or_a_test_is_found() {
        let mut rules: Vec<_> = CASES
            .iter()
            .flat_map(|case| case.fires)
            .map(|name| serde_json::json!({ "name": name }))
            .collect();
        cover(&rules, "").unwrap();
        rules.push(serde_json::json!({ "name": "MingleNew" }));
        let error = cover(&rules, "ALERTS{alertname=\"MingleNew\", alertstate=\"pending\"}")
            .unwrap_err()
            .to_string();
        assert_eq!(error, "no fault or test covers MingleNew");
        let tests = "ALERTS{alertname=\"MingleNew\", alertstate=\"firing\"}";
        cover(&rules, tests).unwrap();
        let error = cover(&rules[1..], tests).unwrap_err().to_string();
        assert!(error.starts_with("there is no alert "), "{error}");
    }
}
