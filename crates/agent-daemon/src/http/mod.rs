//! The HTTP interface. Each handler parses a request, calls the core, and formats its answer.

mod body;
mod cluster_keys;
mod council;
mod doctor;
mod events;
mod guard;
mod health;
mod itself;
mod jobs;
mod joining;
mod leases;
mod logs;
mod members;
mod messages;
mod metrics;
mod network;
mod offers;
#[cfg(test)]
mod openapi;
mod page;
mod parameters;
#[cfg(unix)]
mod private;
mod response;
mod routes;
mod rules;
mod scraping;
mod services;
mod settings;
mod stores;
mod watch;
mod why;

use std::sync::Arc;

use tokio::sync::oneshot;

#[cfg(test)]
pub(crate) use self::openapi::DOCUMENT;
#[cfg(unix)]
pub(crate) use self::private::PrivateSocket;
pub(crate) use self::scraping::serve as serve_metrics;
use crate::agent::Agent;
use crate::listener::{self, Connections};

/// Serves requests until `stop` is triggered, and then waits for those in progress.
pub(crate) async fn serve(
    connections: Connections,
    agent: Arc<Agent>,
    stop: oneshot::Receiver<()>,
) {
    listener::serve(connections, routes::router(agent), stop).await;
}
