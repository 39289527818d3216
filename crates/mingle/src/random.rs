//! Random bytes from the operating system.

use crate::error::StartError;

/// Returns random bytes from the operating system.
pub(crate) fn entropy<const N: usize>() -> Result<[u8; N], StartError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|_| StartError::Entropy)?;
    Ok(bytes)
}

/// Fills a nonce with random bytes from the operating system.
pub(crate) fn fill_nonce(nonce: &mut [u8]) {
    getrandom::fill(nonce).expect("the system provided entropy at the start, so it still does");
}

/// Returns a number that nobody can guess.
pub(crate) fn number() -> u64 {
    let mut bytes = [0; 8];
    fill_nonce(&mut bytes);
    u64::from_le_bytes(bytes)
}
