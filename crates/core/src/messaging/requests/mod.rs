//! Requests and their responses, on the side of the caller and of the subscriber.

pub(crate) mod receiving;
pub(crate) mod sending;
mod window;
