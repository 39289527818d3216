//! Finds the agents that differ from most others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::report::{Received, Report, Reports};
use crate::agent::findings::Kind;
use crate::api::findings::Finding;
use crate::output::cell;

pub(super) fn findings(reports: &Reports) -> Vec<Finding> {
    let mut findings = clocks(reports);
    for (members, [own, usual]) in deviations(reports, |report| Some(&report.version)) {
        let text = format!("mingle {own} runs here, and {usual} on others: finish the upgrade");
        findings.push(Kind::MixedVersions.about(members, text));
    }
    let flags: BTreeSet<_> = reports.values().flat_map(|it| it.report.timing.keys()).collect();
    for flag in flags {
        for (members, [own, usual]) in deviations(reports, |report| report.timing.get(flag)) {
            let text = format!(
                "{} is {own} here, and {usual} on others, so members disagree on when one is dead: \
                 give all the same --profile and timing, and restart those that change",
                cell(flag)
            );
            findings.push(Kind::TimingDiffers.about(members, text));
        }
    }
    findings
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
            let text = format!(
                "the clock is {} {side} that of {}, which affects jobs, certificates and the order \
                 of writes: check \"timedatectl\", and run \"timedatectl set-ntp true\"",
                humantime::format_duration(seconds),
                cell(median)
            );
            findings.push(Kind::ClocksApart.about([name], text));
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
    fn the_minority_has_the_finding() {
        let of = |version: &str| (Report { version: version.to_owned(), ..Report::default() }, 0);
        let found = findings(&reports(["0.4.0", "0.5.0", "0.4.0"].map(of)));
        let text = "mingle 0.5.0 runs here, and 0.4.0 on others: finish the upgrade";
        assert_eq!(found, [Kind::MixedVersions.about(["b"], text)]);
    }
}
