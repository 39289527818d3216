//! Members whose packets come from another IP address than the one they advertise.

use std::net::IpAddr;
use std::time::Duration;

use mingle_proto::{Command, Config, Local, RequestId};

use crate::world::{World, address};

fn reported(world: &World) -> Vec<(String, IpAddr)> {
    let members = world.nodes[0].behind_nat();
    members.map(|(member, from)| (member.name().to_owned(), from)).collect()
}

/// Returns node 0 and a member that it cannot reach at the advertised address.
fn behind_nat() -> (World, usize) {
    let config = Config::lan();
    let mut world = World::new(1, &config);
    let member = world.add(&config, Local::new("n1", address(9).into()));
    world.set_rule(move |_, to, _| to != member);
    world.join(member, 0);
    world.run(Duration::from_secs(10));
    assert_eq!(reported(&world), [("n1".to_owned(), address(member).ip())]);
    (world, member)
}

#[test]
fn a_member_with_several_addresses_is_not_reported_as_behind_nat() {
    let (mut world, _) = behind_nat();
    // The member now answers at its advertised address, although it still sends from another one.
    world.heal();
    world.run(Duration::from_secs(60));
    assert_eq!(reported(&world), []);
}

#[test]
fn a_member_behind_nat_is_no_longer_reported_after_it_has_left() {
    let (mut world, member) = behind_nat();
    world.command(member, Command::Leave { request: RequestId(1) });
    world.run(Duration::from_secs(1));
    assert_eq!(reported(&world), []);
}
