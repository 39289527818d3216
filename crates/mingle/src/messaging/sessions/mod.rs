//! Sessions: one stream to each member, which carries all requests and direct messages for it.

pub(crate) mod calling;
mod frames;
pub(crate) mod pool;
pub(crate) mod serving;
