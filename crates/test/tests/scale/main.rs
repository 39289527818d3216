//! Starts and rolling restarts of large clusters. `MINGLE_TESTS=long` runs up to 1,000 hosts.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod fleet;
mod growth;
mod meter;
mod starvation;

fn is_long() -> bool {
    std::env::var("MINGLE_TESTS").is_ok_and(|tests| tests == "long")
}
