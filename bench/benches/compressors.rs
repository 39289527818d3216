//! The cost and the gain of each compressor of typed messages, for 64 KiB of JSON.

use std::hint::black_box;
use std::io;
use std::time::Duration;

use criterion::{Criterion, Throughput};
use mingle::messaging::{Compressor, Lz4, Snappy};
use serde_json::json;

const LENGTH: usize = 64 << 10;

fn main() {
    let mut criterion = Criterion::default()
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(2))
        .configure_from_args();
    let message = orders();
    for compressor in [&Off as &dyn Compressor, &Lz4, &Snappy] {
        measure(&mut criterion, compressor, &message);
    }
    criterion.final_summary();
}

/// Returns a list of orders, in which the keys repeat and most values do not.
fn orders() -> Vec<u8> {
    let order = |number: u64| {
        let random = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let status = match random % 7 {
            0 => "cancelled",
            1 | 2 => "paid",
            _ => "shipped",
        };
        json!({
            "id": format!("{random:016x}"),
            "customer": format!("customer-{}@example.com", random % 9973),
            "created": 1_790_000_000 + number * 37 + random % 31,
            "status": status,
            "items": [{ "sku": format!("A-{}", random % 499), "cents": random % 20_011 }],
        })
    };
    let orders = Vec::from_iter((1..=1000).map(order));
    let mut bytes = serde_json::to_vec(&orders).expect("orders are plain data");
    assert!(bytes.len() >= LENGTH, "there are too few orders");
    bytes.truncate(LENGTH);
    bytes
}

fn measure(criterion: &mut Criterion, compressor: &dyn Compressor, message: &[u8]) {
    let compress = || compressor.compress(black_box(message)).expect("it is short enough");
    let compressed = compress();
    // A node also allocates a buffer for each message.
    let decompress = || {
        let mut plain = vec![0; LENGTH];
        compressor.decompress(black_box(&compressed), &mut plain).expect("it is not damaged");
        plain
    };
    assert!(decompress() == message, "the message has changed");
    println!("{}: {LENGTH} bytes become {}", compressor.name(), compressed.len());

    let mut group = criterion.benchmark_group(compressor.name());
    group.throughput(Throughput::Bytes(LENGTH as u64));
    group.bench_function("compress", |bencher| bencher.iter(compress));
    group.bench_function("decompress", |bencher| bencher.iter(decompress));
}

/// Copies the message, as a baseline. A node without compression does not even do that.
struct Off;

impl Compressor for Off {
    fn name(&self) -> &str {
        "off"
    }

    fn compress(&self, plain: &[u8]) -> io::Result<Vec<u8>> {
        Ok(plain.to_vec())
    }

    fn decompress(&self, compressed: &[u8], plain: &mut [u8]) -> io::Result<usize> {
        plain.copy_from_slice(compressed);
        Ok(plain.len())
    }
}
