//! Reads the kernel's counters of traffic and memory.

use std::fs;

use anyhow::{Context, Result};

/// Returns the bytes on the loopback interface so far, with all headers.
pub(crate) fn traffic() -> Result<u64> {
    number_after("/proc/net/dev", "lo:")
}

/// Returns the resident memory of this process, in kB.
pub(crate) fn memory() -> Result<u64> {
    number_after("/proc/self/status", "VmRSS:")
}

fn number_after(file: &str, label: &str) -> Result<u64> {
    let text = fs::read_to_string(file)?;
    let number = text.split_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(number.with_context(|| format!("{file} has no {label}"))?.parse()?)
}
