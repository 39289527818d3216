//! Packets: sealing, opening and sending them.

pub(crate) mod buffers;
pub(crate) mod bundles;
pub(crate) mod nonces;
pub(crate) mod sealer;
pub(crate) mod sender;

/// The default packet size, as in memberlist.
pub(crate) const PACKET_SIZE: usize = 1400;
