//! The HTTP interface of the agent.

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
mod serving;
mod settings;
mod slots;
#[cfg(unix)]
mod socket;
mod stores;
mod stream;
mod watch;
mod why;

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::routing::{MethodRouter, get, post, put};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub(crate) use self::connections::{Connections, bind};
pub(crate) use self::events::Followers;
pub(crate) use self::health::HealthCheck;
pub(crate) use self::openapi::DOCUMENT;
#[cfg(unix)]
pub(crate) use self::private::PrivateSocket;
use self::problem::{Refusal, bad_request};
use crate::agent::messages::Inbox;
use crate::agent::{self, feed};
use crate::daemon::lifecycle::Running;

/// The agent, as handlers receive it.
type Agent = State<Arc<Running>>;

/// The name of a member in the path of a request.
type Name = Result<Path<String>, PathRejection>;

/// The parameters of a query. A parameter may be repeated.
type Pairs = Result<Query<Vec<(String, String)>>, QueryRejection>;

/// Returns the name in the path.
fn named(name: Name) -> Result<String, Refusal> {
    name.map(|Path(name)| name).map_err(|_| bad_request("the name in the path is not UTF-8"))
}

/// The longest request body, in bytes.
const MAX_BODY: usize = 64 * 1024;

fn router(running: Arc<Running>) -> Router {
    let entry = get(stores::value).put(stores::put).delete(stores::remove);
    Router::new()
        .route("/", get(|| ready(page::index())))
        .route("/page/{name}", get(|name: Name| ready(page::file(name))))
        .route("/v1/members", get(members::list))
        .route(
            "/v1/members/{name}",
            get(|State(agent): Agent, name: Name| ready(members::one(&agent, name))),
        )
        .route(
            "/v1/members/{name}/why",
            get(|State(agent): Agent, name: Name| ready(why::of(&agent, name))),
        )
        .route("/v1/recorder", get(|State(agent): Agent| ready(why::recorder(&agent))))
        .route("/v1/self", get(itself::itself))
        .route("/v1/watch", get(watch::watch))
        .route("/v1/logs", get(logs::follow))
        .route("/v1/events", get(messages::receive).merge(with_payload(post(messages::send))))
        .route("/v1/queries", with_payload(post(messages::ask)))
        .route("/v1/answers", with_payload(post(messages::answer)))
        .route("/v1/kv", get(stores::stores))
        .route("/v1/kv/{store}", get(stores::entries).delete(stores::remove_prefix))
        .route("/v1/kv/{store}/{*key}", entry.layer(DefaultBodyLimit::max(mingle_store::MAX_VALUE)))
        .route("/v1/watch/kv/{store}", get(stores::watch_store))
        .route("/v1/council", get(council::status).post(council::init))
        .route("/v1/council/recover", post(council::recover))
        .route("/v1/council/voters/{name}", put(council::add_voter).delete(council::remove_voter))
        .route("/v1/council/{kind}/{name}", get(leases::holder).post(leases::acquire))
        .route("/v1/leases/{ticket}", put(leases::renew).delete(leases::release))
        .route("/v1/stats", get(itself::stats))
        .route("/v1/openapi.json", get(|| ready(openapi::document())))
        .route("/v1/tags", post(itself::tags))
        .route("/v1/join", post(joining::join))
        .route("/v1/leave", post(joining::leave))
        .route("/v1/force-leave", post(joining::force_leave))
        .route("/v1/keys", get(settings::keys).post(settings::change_keys))
        .route("/v1/reload", post(settings::reload))
        .route("/metrics", get(metrics::page))
        .route("/healthz", get(health::alive))
        .route("/readyz", get(health::ready))
        .fallback(|| ready(unknown_path()))
        .method_not_allowed_fallback(|| ready(unknown_method()))
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .layer(from_fn_with_state(Arc::clone(&running), guard::guard))
        .with_state(running)
}

/// Allows bodies that are long enough for a payload.
fn with_payload(route: MethodRouter<Arc<Running>>) -> MethodRouter<Arc<Running>> {
    route.layer(DefaultBodyLimit::max(messages::MAX_BODY))
}

fn unknown_path() -> Refusal {
    let paths = Vec::from_iter(DOCUMENT.paths.paths.keys().map(String::as_str)).join(", ");
    let detail = format!("there is nothing at this path; the paths are /, {paths}");
    Refusal::new(StatusCode::NOT_FOUND, detail)
}

fn unknown_method() -> Refusal {
    let detail = "this path needs another method; use one from the Allow header of this response";
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, detail)
}

/// Serves requests until it is stopped.
pub(crate) struct Server {
    task: JoinHandle<()>,
    stop: oneshot::Sender<()>,
    running: Arc<Running>,
}

impl Server {
    pub(crate) fn start(connections: Connections, running: Arc<Running>) -> Self {
        let (stop, stopped) = oneshot::channel::<()>();
        // These tasks end when the node stops.
        tokio::spawn(feed::run(Arc::clone(&running)));
        let inbox = Inbox::new(&running.cluster);
        tokio::spawn(agent::messages::run(Arc::clone(&running), inbox));
        let router = router(Arc::clone(&running));
        let task = tokio::spawn(serving::serve(connections, router, stopped));
        Self { task, stop, running }
    }

    /// Accepts no further requests, ends all event streams, and waits for the requests in progress.
    pub(crate) async fn stop(self) {
        let Self { task, stop, running } = self;
        running.feed.end();
        running.logs.end();
        running.followers.end();
        running.messages.end();
        let _ = stop.send(());
        task.await.expect("serving does not panic");
    }
}
