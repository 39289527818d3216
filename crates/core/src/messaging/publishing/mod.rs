//! Messages for any number of members: sent directly, passed on along a tree, or kept for later.

mod kept;
pub(crate) mod numbers;
mod patience;
pub(crate) mod receipt;
pub(crate) mod sending;
pub(crate) mod subscriber;
pub(crate) mod topics;
pub(crate) mod transfer;
