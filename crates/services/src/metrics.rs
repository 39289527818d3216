use std::time::Duration;

use mingle::monitoring::{Kind, Stats};
use mingle_catalogue::Catalogue;

/// Adds the metrics of a catalogue. Members choose the names of services, so no label has one.
pub(crate) fn report(catalogue: &Catalogue, now: Duration, stats: &mut Stats) {
    let (all, counters) = (catalogue.services_with_hosts().count(), catalogue.counters());
    let down = catalogue.services_with_hosts().filter(|(_, it)| it.healthy().next().is_none());
    let mut gauge = |name, help, value: usize| stats.report(Kind::Gauge, name, help, value as u64);
    gauge("services", "Services that have instances.", all);
    gauge("services_down", "Services without a healthy instance.", down.count());
    let help = "1 while this member is partitioned, and lists the last known instances.";
    gauge("services_cut_off", help, (all > 0 && catalogue.cut_off(now).is_some()).into());
    let help = "Definitions that members announce, and that have not arrived.";
    gauge("service_definitions_missing", help, counters.missing);
    let mut counter = |name, help, value| stats.report(Kind::Counter, name, help, value);
    let help = "Changes of its services that this member has announced.";
    counter("service_changes", help, counters.announcements);
    let help = "Requests for definitions that failed.";
    counter("service_fetches_failed", help, counters.fetches_failed);
    let help = "Definitions of members that were invalid or above a limit.";
    counter("service_definitions_refused", help, counters.refused);
}
