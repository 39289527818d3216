use std::fmt;
use std::sync::Arc;

use mingle_proto::{Node, RequestError};
use tokio::sync::oneshot;

use super::{Command, Commands, Reply};
use crate::error::SendError;
use crate::shared::Shared;

/// Sends commands to the driver, and reads what it has published. The node stops when the last one is
/// dropped.
#[derive(Clone)]
pub(crate) struct Handle {
    pub(crate) commands: Commands,
    pub(crate) shared: Arc<Shared>,
}

impl Handle {
    /// Sends a command without a result.
    pub(crate) async fn command(&self, command: Command) -> Result<(), SendError> {
        self.commands.send(Box::new(command)).await.map_err(|_| SendError::Stopped)
    }

    /// Sends a command and waits for its result; `None` if the node has stopped.
    pub(crate) async fn order<T>(
        &self,
        command: impl FnOnce(Reply<T>) -> Command,
    ) -> Option<Result<T, RequestError>> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(Box::new(command(reply))).await.ok()?;
        let result = answer.await.ok()?;
        Some(result.map_err(|failed| failed.error))
    }

    /// Calls a function with the node, and waits until the driver has served its extension afterwards.
    /// Returns `None` if the node has stopped.
    pub(crate) async fn read_node<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Node) -> R + Send + 'static,
    ) -> Option<R> {
        let ((sender, result), (done, served)) = (oneshot::channel(), oneshot::channel());
        let read = Box::new(move |node: &Node| drop(sender.send(read(node))));
        self.command(Command::Read(read, done)).await.ok()?;
        let _ = served.await;
        result.await.ok()
    }

    /// Runs a task on the node's runtime, and returns its result; `None` if the node stops first.
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        work: impl Future<Output = R> + Send + 'static,
    ) -> Option<R> {
        let (sender, result) = oneshot::channel();
        let task = Box::pin(async move { drop(sender.send(work.await)) });
        self.command(Command::Run(task)).await.ok()?;
        result.await.ok()
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("name", &self.shared.published.name).finish_non_exhaustive()
    }
}
