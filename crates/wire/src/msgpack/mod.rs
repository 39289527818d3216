//! MessagePack as Go nodes use it.
//!
//! [`Writer`] produces what every Go decoder accepts: the shortest integers, unsigned unless
//! negative. It writes strings and bytes in the old "raw" format, or in the newer str/bin format
//! for the agent's RPC. [`Reader`] accepts everything that Go accepts: integers of any width and
//! sign, raw, str and bin alike, nil for any type, and structures as maps or arrays.

mod reader;
mod writer;

pub use reader::{ReadError, Reader, Short};
pub use writer::{Dialect, Writer};
