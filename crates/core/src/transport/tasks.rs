use std::pin::Pin;
use std::sync::OnceLock;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::{Instrument, Span};

/// Runs the tasks of a transport on the runtime that has created it, whichever thread sends a packet.
pub(super) struct Tasks {
    running: watch::Receiver<()>,
    runtime: Handle,
    /// The span of the node, which starts after its transport.
    span: OnceLock<Span>,
}

impl Tasks {
    /// The tasks end when the sender is dropped.
    pub(super) fn new() -> (watch::Sender<()>, Self) {
        let (sender, running) = watch::channel(());
        (sender, Self { running, runtime: Handle::current(), span: OnceLock::new() })
    }

    /// Runs later tasks in the present span.
    pub(super) fn adopt_span(&self) {
        self.span.get_or_init(Span::current);
    }

    /// The work is boxed, because the task would reserve memory for it twice, and tokio's machinery would be
    /// compiled for each kind of it.
    pub(super) fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let mut running = self.running.clone();
        let task = async move {
            tokio::select! {
                _ = running.changed() => {}
                () = work => {}
            }
        };
        self.runtime.spawn(task.instrument(self.span.get().cloned().unwrap_or_else(Span::none)));
    }
}
