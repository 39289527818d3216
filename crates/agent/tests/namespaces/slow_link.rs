//! Four edge agents replicate a store and hold locks, behind a slow link to three voters at a hub.
//!
//! `--nocapture` shows the measurements. Times depend on the machine's load, so they are not checked.

use serde::Deserialize;

use super::{in_own_network, turn_for_leases};

const WRITES: u32 = 4;
const WRITE_BYTES: u32 = 1_000_000;
const MAX_COPIES: f64 = 1.3;

/// The output of `slow_link.sh`.
#[derive(Deserialize)]
struct Outcome {
    /// A plain TCP copy of the store's values.
    baseline: Cost,
    first_sync: Cost,
    writes: Cost,
    locks_lost: u32,
    joins: u32,
    deaths: u32,
}

#[derive(Deserialize)]
struct Cost {
    /// All traffic that reached the edge, including headers and gossip.
    bytes: f64,
    millis: f64,
}

fn run(transport: &str, store_bytes: u32, bits_per_second: u32) -> Outcome {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/namespaces");
    let out = in_own_network(&format!(
        "RELAY='{directory}/slow_link.py' BITS_PER_SECOND={bits_per_second} ONE_WAY_MS=50 QUEUE_MS=500
         TRANSPORT={transport} STORE_BYTES={store_bytes} WRITES={WRITES} WRITE_BYTES={WRITE_BYTES}
         . '{directory}/slow_link.sh'"
    ));
    serde_json::from_str(&out).expect(&out)
}

fn check(transport: &str) {
    let _turn = turn_for_leases();
    let is_long = std::env::var("MINGLE_TESTS").is_ok_and(|tests| tests == "long");
    let cases: &[_] = if is_long { &[(12, 2), (12, 4)] } else { &[(4, 2)] };
    for (megabytes, megabits) in cases {
        let store_bytes = megabytes * 1_000_000;
        let Outcome { baseline, first_sync, writes, locks_lost, joins, deaths } =
            run(transport, store_bytes, megabits * 1_000_000);
        let case = format!("{transport}, {megabytes} MB at {megabits} Mbit/s");
        let phases =
            [("first sync", first_sync, store_bytes), ("writes", writes, WRITES * WRITE_BYTES)];
        let copies = phases.map(|(phase, cost, payload)| {
            let scale = f64::from(payload) / f64::from(store_bytes);
            let copies = cost.bytes / (baseline.bytes * scale);
            let (seconds, ratio) = (cost.millis / 1000.0, cost.millis / (baseline.millis * scale));
            println!("{case}, {phase}: {copies:.2} copies, {seconds:.0} s ({ratio:.2} times TCP)");
            copies
        });
        assert!(joins > 0, "{case}: the logs show no joins, so they would show no deaths either");
        assert_eq!((locks_lost, deaths), (0, 0), "{case}: lost locks and false deaths");
        // Random data does not compress, so much less than one copy means a wrong measurement.
        let is_once = copies.iter().all(|copies| (0.8..=MAX_COPIES).contains(copies));
        assert!(is_once, "{case}: {copies:.2?} copies crossed the link");
    }
}

#[test]
fn data_crosses_once_and_locks_survive_over_udp() {
    check("udp");
}

#[test]
fn data_crosses_once_and_locks_survive_over_tls() {
    check("tls");
}

#[test]
#[cfg_attr(not(feature = "quic"), ignore = "needs --features mingle-agent/quic")]
fn data_crosses_once_and_locks_survive_over_quic() {
    check("quic");
}
