//! The uses of zones: traffic stays in its own, and the owners of a key spread over all.

use mingle::placement::{Candidate, Placement, is_same_zone, zone};

use crate::{Doubt, Instance, Instances, Status};

/// Returns the owners of all keys among the instances of a service, by their weights and their members' zones.
///
/// An instance with a warning keeps its keys, and a draining or critical one has none. The instances of a
/// member without a zone count as one zone, so that copies go to different machines. An instance with
/// a host name has no keys, because not all programs list it.
#[must_use]
pub fn placement(instances: &Instances) -> Placement<Instance> {
    let owns = |it: &&Instance| it.status() <= Status::Warning && it.service.host_name().is_none();
    Placement::new(instances.iter().filter(owns).map(|instance| {
        let Instance { member, member_tags, service, .. } = instance;
        // No zone begins with a space.
        let machine = format!(" {member}");
        Candidate::new(&format!("{member}/{}", service.id), instance.clone())
            .weight(service.weight.into())
            .zone(zone(member_tags).or(Some(&machine)))
    }))
}

/// Removes the healthy instances of other zones, if this percentage of the `selected` ones in `own` is healthy.
///
/// Instances of dead members do not count. They stay listed for a day after their machines were
/// replaced, and members that joined later do not know them.
pub(crate) fn prefer<'a>(
    own: &str,
    percent: u8,
    healthy: &mut Vec<&Instance>,
    selected: impl Iterator<Item = &'a Instance>,
) {
    let is_near = |instance: &&Instance| {
        zone(&instance.member_tags).is_some_and(|zone| is_same_zone(zone, own))
    };
    let near = healthy.iter().copied().filter(is_near).count();
    let total = selected.filter(|it| is_near(it) && it.doubt != Some(Doubt::Dead)).count();
    if near > 0 && 100 * near >= usize::from(percent) * total {
        healthy.retain(is_near);
    }
}
