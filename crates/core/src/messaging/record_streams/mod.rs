//! Streams of encrypted records between two mingle nodes. Sessions, transfers and the byte streams of
//! programs run on them.

pub(crate) mod accepting;
pub(crate) mod bytes;
pub(crate) mod dialing;
pub(crate) mod records;
