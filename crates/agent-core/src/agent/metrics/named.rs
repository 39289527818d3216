//! The metrics whose labels name a service, a check or a member.
//!
//! An agent names all of its own checks, but only a few of the outages that every agent knows.
//! Otherwise, a mass outage would create a series for each pair of members.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use mingle::join::Census;
use mingle::metrics::{Family, Label};
use mingle::{Cluster, Kind};
use mingle_services::{Services, Status};

use crate::agent::services::Offers;

/// The most outages of each kind that one agent names.
const MAX_NAMED: usize = 32;

pub(super) fn checks(member: &str, offers: &Offers) -> Family {
    let help = "A health check of this agent: 0 passing, 1 warning, 2 critical, 3 if its instance is \
                drained. A node check has no service.";
    let mut family = Family::new("check_status", help, Kind::Gauge);
    for (service, check, status) in offers.check_statuses() {
        let mut labels = vec![Label::new("member", member.to_owned())];
        if let Some(service) = service {
            labels.push(Label::new("service", service.name.clone()));
            labels.push(Label::new("service_id", service.id.clone()));
        }
        labels.push(Label::new("check", check));
        let value = match status {
            Status::Passing => 0,
            Status::Warning => 1,
            Status::Critical => 2,
            Status::Draining => 3,
        };
        family.add(labels, value);
    }
    family
}

pub(super) fn services_down(agent: &str, services: &Services) -> [Family; 2] {
    let mut down = services.all();
    down.retain(|_, instances| instances.healthy().next().is_none());
    let help = "1 for each service without a healthy instance, up to 32 services.";
    let mut family = Family::new("service_down", help, Kind::Gauge);
    let unnamed = add_some(&mut family, "service", agent, down.keys().map(|name| &**name));
    let help = "Services without a healthy instance that the limit leaves out of service_down.";
    [family, Family::gauge("services_down_unnamed", help, unnamed)]
}

pub(super) fn members_down(cluster: &Cluster) -> [Family; 2] {
    let dead = Census::local(cluster).dead;
    let permanent = dead.iter().filter(|member| member.grace_period().is_none());
    let help = "1 for each dead member that is not ephemeral, up to 32 members.";
    let mut family = Family::new("member_down", help, Kind::Gauge);
    let unnamed = add_some(&mut family, "member", cluster.name(), permanent.map(|it| it.name()));
    let help = "Dead members that the limit leaves out of member_down.";
    [family, Family::gauge("members_down_unnamed", help, unnamed)]
}

/// Adds a sample for up to [`MAX_NAMED`] names, and returns the number of the others.
///
/// Each agent prefers different names, so together they name far more than one agent can. An agent's
/// preference never changes, so a further outage replaces at most one of its series.
fn add_some<'a>(
    family: &mut Family,
    label: &'static str,
    agent: &str,
    names: impl Iterator<Item = &'a str>,
) -> u64 {
    let mut names = Vec::from_iter(names);
    names.sort_by_cached_key(|name| {
        let mut hasher = DefaultHasher::new();
        (agent, name).hash(&mut hasher);
        hasher.finish()
    });
    let unnamed = names.len().saturating_sub(MAX_NAMED);
    names.truncate(MAX_NAMED);
    names.sort_unstable();
    for name in names {
        family.add([Label::new(label, name.to_owned())], 1);
    }
    unnamed as u64
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use mingle::metrics::Values;

    use super::*;

    fn named(agent: usize, outages: usize) -> (BTreeSet<String>, u64) {
        let names: Vec<_> = (0..outages).map(|it| format!("dead-{it}")).collect();
        let (mut family, agent) = (Family::new("down", "", Kind::Gauge), format!("web-{agent}"));
        let unnamed = add_some(&mut family, "member", &agent, names.iter().map(String::as_str));
        let Values::Gauges(samples) = family.values else { panic!("{family:?}") };
        (samples.iter().map(|it| it.labels[0].value.to_string()).collect(), unnamed)
    }

    #[test]
    fn the_survivors_of_a_mass_outage_name_all_of_it_within_their_limit() {
        let mut all = BTreeSet::new();
        for agent in 0..300 {
            let (names, unnamed) = named(agent, 300);
            assert_eq!((names.len(), unnamed), (32, 268));
            all.extend(names);
        }
        assert_eq!(all.len(), 300);
    }

    #[test]
    fn a_further_outage_replaces_at_most_one_series() {
        for outages in 0..100 {
            let ((before, _), (after, _)) = (named(0, outages), named(0, outages + 1));
            assert!(before.difference(&after).count() <= usize::from(outages >= MAX_NAMED));
        }
    }
}
