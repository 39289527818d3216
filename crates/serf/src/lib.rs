//! The parts of Serf's protocol that let a mingle node share a cluster with Serf agents.
//!
//! This is [`mingle_serf_core`] with regular expressions, and that crate explains how to drive
//! [`Serf`]. Applications should use the `mingle` crate, which includes this support.

#[doc(inline)]
pub use mingle_serf_core::*;
