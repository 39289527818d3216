//! The HTTP interface. Each handler parses a request, calls the core, and formats its answer.

mod body;
mod connections;
mod council;
mod events;
mod guard;
mod health;
mod itself;
mod joining;
mod leases;
mod logs;
mod members;
mod messages;
mod metrics;
mod openapi;
mod page;
mod parameters;
#[cfg(unix)]
mod private;
mod problem;
mod response;
mod routes;
mod scopes;
mod serving;
mod settings;
mod slots;
#[cfg(unix)]
mod socket;
mod stores;
mod stream;
mod watch;
mod why;

use std::sync::Arc;

use tokio::sync::oneshot;

pub(crate) use self::connections::{Connections, bind};
#[cfg(test)]
pub(crate) use self::openapi::DOCUMENT;
#[cfg(unix)]
pub(crate) use self::private::PrivateSocket;
use crate::agent::Agent;

/// Serves requests until `stop` is triggered, and then waits for those in progress.
pub(crate) async fn serve(
    connections: Connections,
    agent: Arc<Agent>,
    stop: oneshot::Receiver<()>,
) {
    serving::serve(connections, routes::router(agent), stop).await;
}
