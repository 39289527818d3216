//! Simulates stores and kept messages, with the state machine of `mingle-rumor`.
//!
//! These worlds have no membership protocol. Hosts write, remove and publish, while the network
//! splits, processes crash, disks fail and clocks jump. The `ledger` remembers every write, and
//! compares each replica with what it must contain.

mod costs;
mod ledger;
mod life;
mod trial;
mod world;

pub use costs::{Costs, Setup, costs};
pub use trial::{run, story};
