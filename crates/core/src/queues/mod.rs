//! Queues between the node and its subscribers.

pub(crate) mod fanout;
pub(crate) mod work;
