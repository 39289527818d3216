//! Accepts and serves the connections of the front ends that speak HTTP.

mod connections;
mod serving;
pub(crate) mod slots;
#[cfg(unix)]
mod socket;
mod stream;

pub(crate) use self::connections::{Connections, bind};
pub(crate) use self::serving::{BUFFER, serve};
