//! One link breaks. After a moment, no operation may fail, even between its two members.

use mingle_test::Cut;
use tokio::time::sleep;

use super::{any_bystander, claim_victim, join, make_victim, require_progress, start_work};
use crate::conditions::A_LINK;
use crate::faults::LINK_FAULTS;
use crate::promises::{DETOUR, Promise};
use crate::recovery;
use crate::site::Site;

pub(super) async fn run(site: &Site) {
    if site.fleets[0].members().len() < 3 {
        return join(site).await;
    }
    start_work(site).await;
    let one = claim_victim(site);
    make_victim(site, one.run().name());
    let other = any_bystander(site);
    make_victim(site, other.run().name());
    site.victims.begin(A_LINK.to_owned());
    let [from, to] =
        if site.chance(50) { [&one.host, &other.host] } else { [&other.host, &one.host] };
    let (how, began) = (site.pick(&LINK_FAULTS).unwrap(), site.now());
    let outage = site.world.outage([from], [to], how);
    // The manual limits the time of the detour only on a LAN. A link that passes some traffic can be
    // chosen again, and one with a small MTU looks healthy until it gets a long message.
    let is_promised =
        !site.plan.topology.is_distant() && !matches!(how, Cut::HeavyLoss | Cut::LongPackets);
    if is_promised {
        sleep(DETOUR).await;
        let excused = site.victims.since(site.now()).into_iter();
        excused.filter(|name| name != A_LINK).for_each(|name| site.victims.end(name, site.now()));
    }
    sleep(site.time(5000..=20_000)).await;
    require_progress(site).await;
    if is_promised {
        site.checked(Promise::BrokenLinkIsBypassed);
    }
    drop(outage);
    recovery::after_disruption(site, site.now() - began).await;
}
