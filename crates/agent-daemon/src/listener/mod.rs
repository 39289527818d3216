//! Accepts the connections of all front ends, and limits their number, their time and their buffers.

pub(crate) mod caller;
mod connections;
pub(crate) mod guards;
pub(crate) mod pieces;
mod port;
mod serving;
pub(crate) mod slots;
#[cfg(unix)]
mod socket;
mod stream;

pub(crate) use self::connections::{Connections, bind};
pub(crate) use self::port::Port;
pub(crate) use self::serving::serve;
