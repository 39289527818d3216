//! Random bytes for a node that is starting.

use crate::error::StartError;
use crate::host;

/// Returns bytes that nobody can guess.
pub(crate) fn entropy<const N: usize>() -> Result<[u8; N], StartError> {
    let mut bytes = [0; N];
    host::try_fill_random(&mut bytes).map_err(|_| StartError::Entropy)?;
    Ok(bytes)
}
