//! Keeps a new node from the network until its program has set its tags.

use tokio::sync::watch;

/// Keeps a node silent until it is dropped: [`Builder::held`](crate::Builder::held).
#[derive(Debug)]
#[must_use = "dropping it lets the node begin"]
pub struct Hold {
    _sender: watch::Sender<()>,
}

impl Hold {
    /// Returns a hold, and a channel that closes with it.
    pub(crate) fn new() -> (Self, watch::Receiver<()>) {
        let (_sender, receiver) = watch::channel(());
        (Self { _sender }, receiver)
    }
}
