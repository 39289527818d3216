//! Decides when a suspect is dead. Nothing here can see the node, which collects the facts and sends
//! the packets.

mod load;

pub(crate) use load::{Delays, LateRefutations, Load};
