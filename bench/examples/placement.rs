//! Places a million keys on 1,000 members with weights from 1 to 4, and then adds a member.
//!
//! `cargo run --release -p mingle-bench --example placement` prints the time of a lookup, the largest
//! deviation of a share, and the keys that the join has moved.

use std::time::Instant;

use mingle::placement::{Candidate, Placement};

const MEMBERS: u16 = 1000;
const KEYS: u32 = 1_000_000;

fn weight(member: u16) -> f64 {
    f64::from(member % 4 + 1)
}

/// Returns the first of three owners of each key.
fn first_owners(members: u16) -> Vec<u16> {
    let placement = Placement::new((0..members).map(|member| {
        let zone = ["a", "b", "c"][usize::from(member % 3)];
        Candidate::new(&format!("node-{member}"), member).weight(weight(member)).zone(Some(zone))
    }));
    (0..KEYS).map(|key| *placement.owners(format!("user:{key}"), 3)[0]).collect()
}

fn main() {
    let start = Instant::now();
    let before = first_owners(MEMBERS);
    println!("a lookup of three owners takes {:.1?}", start.elapsed() / KEYS);

    let mut owned = vec![0.0; MEMBERS.into()];
    for &owner in &before {
        owned[usize::from(owner)] += 1.0;
    }
    let total: f64 = (0..MEMBERS).map(weight).sum();
    let deviation = |(member, owned): (u16, f64)| {
        let expected = f64::from(KEYS) * weight(member) / total;
        (owned - expected).abs() / expected.sqrt()
    };
    let largest = (0..).zip(owned).map(deviation).fold(0.0, f64::max);
    println!("all shares are within {largest:.1} standard deviations of their weights");

    let moved = before.into_iter().zip(first_owners(MEMBERS + 1)).filter(|(old, new)| old != new);
    let (to_it, others): (Vec<_>, Vec<_>) = moved.partition(|&(_, new)| new == MEMBERS);
    println!("a join moves {} keys to the new member, and {} to others", to_it.len(), others.len());
}
