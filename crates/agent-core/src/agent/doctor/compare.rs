//! Finds the agents that differ from most others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::report::{Received, Report, Reports};
use crate::agent::findings::{Kind, Wear, names, names_with};
use crate::api::findings::Finding;
use crate::output::cell;

pub(super) fn findings(reports: &Reports) -> Vec<Finding> {
    let mut findings = clocks(reports);
    findings.extend(versions(reports));
    findings.extend(worn_keys(reports));
    let flags: BTreeSet<_> = reports.values().flat_map(|it| it.report.timing.keys()).collect();
    for flag in flags {
        for (members, [own, usual]) in deviations(reports, |report| report.timing.get(flag)) {
            let cause = format!(
                "{} is {own} on {}, and {usual} on others, so members disagree on when a member is dead.",
                cell(flag),
                names(&members)
            );
            let fix =
                "Use the same --profile and timing as the other agents, and restart the agent.";
            findings.push(Kind::TimingDiffers.on(members, cause, fix));
        }
    }
    findings
}

/// Finds the members that still need the upgrade, even while they are the majority.
fn versions(reports: &Reports) -> Vec<Finding> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (name, Received { report: Report { version, .. }, .. }) in reports {
        let numbers: Vec<u64> = version.split('.').map_while(|part| part.parse().ok()).collect();
        groups.entry((numbers, cell(version))).or_default().push(name);
    }
    let Some(((_, newest), _)) = groups.pop_last() else { return Vec::new() };
    let finding = |((_, own), members): ((_, String), Vec<_>)| {
        let who = names_with(&members, ["runs", "run"]);
        let cause = format!("{who} mingle {own}, but the newest version in use is {newest}.");
        Kind::MixedVersions.about(members, cause, "Finish the rolling upgrade.")
    };
    groups.into_iter().map(finding).collect()
}

/// Adds up the use of each key, of which no single agent knows all.
fn worn_keys(reports: &Reports) -> Vec<Finding> {
    let mut keys = BTreeMap::<_, (Wear, Vec<_>)>::new();
    for (name, Received { report, .. }) in reports {
        if let Some((key, wear)) = &report.key_wear {
            let (sum, members) = keys.entry(key).or_default();
            *sum = sum.merge(*wear);
            members.push(name);
        }
    }
    keys.into_iter().filter_map(|(key, (wear, members))| wear.finding(key, members)).collect()
}

/// Returns the members with each value other than the usual one, and both values.
fn deviations<'a>(
    reports: &'a Reports,
    value: impl Fn(&'a Report) -> Option<&'a String>,
) -> Vec<(Vec<&'a String>, [String; 2])> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (name, Received { report, .. }) in reports {
        if let Some(value) = value(report) {
            groups.entry(value).or_default().push(name);
        }
    }
    let Some((&usual, _)) = groups.iter().max_by_key(|(_, members)| members.len()) else {
        return Vec::new();
    };
    groups.remove(usual);
    groups.into_iter().map(|(own, members)| (members, [cell(own), cell(usual)])).collect()
}

/// Synchronised clocks differ by far less.
const TOLERANCE_MS: i64 = 2000;

/// Finds the clocks that are certainly far from the median one.
fn clocks(reports: &Reports) -> Vec<Finding> {
    let mut offsets: Vec<_> = reports.iter().map(|(name, it)| (name, &it.offset_ms)).collect();
    offsets.sort_by_key(|(_, offset)| offset.start().midpoint(*offset.end()));
    let Some(&(median, usual)) = offsets.get(offsets.len().saturating_sub(1) / 2) else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    for (name, offset) in offsets {
        let ahead = (offset.start().saturating_sub(*usual.end()), "ahead of");
        let behind = (usual.start().saturating_sub(*offset.end()), "behind");
        let (least_ms, side) = ahead.max(behind);
        if least_ms > TOLERANCE_MS {
            let seconds = Duration::from_secs(least_ms.unsigned_abs().saturating_add(500) / 1000);
            let cause = format!(
                "The clock is {} {side} the clock of {}. Clock skew affects jobs, certificates and \
                 the order of writes.",
                humantime::format_duration(seconds),
                cell(median)
            );
            let fix = "Check \"timedatectl\", and run \"timedatectl set-ntp true\".";
            findings.push(Kind::ClocksApart.on([name], cause, fix));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reports(all: impl IntoIterator<Item = (Report, u64)>) -> Reports {
        let received = |(report, after)| Received::new(report, 0, Duration::from_millis(after));
        ('a'..).map(String::from).zip(all.into_iter().map(received)).collect()
    }

    #[test]
    fn a_slow_answer_is_no_wrong_clock() {
        let clock = |clock_ms, after| (Report { clock_ms, ..Report::default() }, after);
        let slow = [clock([1, 2], 3), clock([4000, 4001], 4002), clock([1, 2], 4900)];
        assert_eq!(findings(&reports(slow.into_iter().chain([clock([1, 3000], 3001)]))), []);
        for (wrong, words) in [(5001, "5s ahead of"), (-59_999, "1m behind"), (i64::MIN, "behind")]
        {
            let found =
                findings(&reports([clock([1; 2], 2), clock([wrong; 2], 2), clock([1; 2], 2)]));
            let [Finding { members, text, .. }] = &found[..] else { panic!("{found:?}") };
            assert_eq!(members, &["b"]);
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn the_older_version_has_the_finding() {
        let of = |version: &str| (Report { version: version.to_owned(), ..Report::default() }, 0);
        let found = findings(&reports(["0.9.0", "0.10.0", "0.9.0"].map(of)));
        let cause = "a, c run mingle 0.9.0, but the newest version in use is 0.10.0.";
        assert_eq!(
            found,
            [Kind::MixedVersions.about(["a", "c"], cause, "Finish the rolling upgrade.")]
        );
    }
}
