use std::fmt;

/// The reason why a node has stopped: [`Cluster::stop_reason`](crate::Cluster::stop_reason).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// The program called [`Cluster::stop`](crate::Cluster::stop).
    Requested,
    /// The program called [`Cluster::shutdown`](crate::Cluster::shutdown).
    ShutDown,
    /// The tokio runtime on which the node was started has ended.
    RuntimeEnded,
    /// The node's task panicked, for example in a custom transport.
    Panicked,
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Requested => "the program stopped the node",
            Self::ShutDown => "the program shut the node down",
            Self::RuntimeEnded => "the node's runtime has ended; keep the runtime that started it",
            Self::Panicked => "the node's task panicked; the message of the panic has the cause",
        })
    }
}
