//! Moves a request to the next agent of `--http`, where that is safe.

use std::collections::VecDeque;
use std::time::Duration;

use ureq::http::{Method, Response};
use ureq::{Body, Error};

use super::route::Route;
use super::{Accepted, Client, dial};
use crate::exit::Failure;
use crate::output;

/// The time for a connection and a first response while another agent remains. Kubernetes drops the
/// packets for a Service without a local pod.
const CONNECT: Duration = Duration::from_secs(1);

/// The failures after which a request may go to another agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moves {
    /// It concerns one particular agent.
    Never,
    /// It must not run twice.
    UnlessSent,
    Always,
}

impl Moves {
    fn of(method: &Method, path: &str) -> Self {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let segments = Vec::from_iter(path.split('/').skip(2));
        // An abandoned request leaves the queue, and a new one joins it.
        let waits = query.split('&').any(|pair| pair == "wait=true");
        match segments[..] {
            ["leases", ..] => Self::Always,
            ["council", "locks" | "elections", _] if waits => Self::Always,
            ["council", "locks" | "elections" | "jobs", _]
            | ["kv" | "services", ..]
            | ["watch", "kv" | "services", ..]
            | ["members"]
                if method == Method::GET =>
            {
                Self::Always
            }
            ["council", "locks" | "elections" | "jobs", _] | ["kv", ..] => Self::UnlessSent,
            ["events" | "queries"] if method == Method::POST => Self::UnlessSent,
            _ => Self::Never,
        }
    }
}

impl Client {
    /// Returns a client that begins with the second agent, for requests that back up a late one.
    pub(crate) fn backup(&self) -> Self {
        Self { is_backup: true, ..self.clone() }
    }

    /// Sends a request to one agent after another, until one responds or it must not move.
    pub(super) fn call(
        &self,
        (method, path): (Method, &str),
        send: impl Fn(&Self) -> Result<Response<Body>, Error>,
    ) -> Result<Accepted, Failure> {
        let moves = Moves::of(&method, path);
        let order = if moves == Moves::Never { vec![&self.routes[0]] } else { self.order() };
        let (mut failures, mut news) = (Vec::new(), Vec::new());
        // A renewal has no time for a second round trip, and has its backup.
        let needs_test = |route: &Route| route.is_new() && !path.starts_with("/v1/leases/");
        let mut left = VecDeque::from_iter(order.iter().map(|route| (*route, needs_test(route))));
        while let Some((route, needs_test)) = left.pop_front() {
            let client = Self {
                target: route.target.clone(),
                http: route.http.clone(),
                connect_within: (!left.is_empty()).then_some(CONNECT),
                ..self.clone()
            };
            if needs_test && !left.is_empty() && client.is_silent() {
                // It may be only slow, so it still gets the request if all others fail.
                news.extend(route.note_failure().then_some(&route.target));
                left.push_back((route, false));
                continue;
            }
            let sent = send(&client).map_err(dial::cause);
            let is_sent = !matches!(sent, Err((_, false)));
            let failure = match client.accepted(sent) {
                Err(
                    it @ (Failure::Unreachable(_) | Failure::Refused { status: 502..=504, .. }),
                ) => it,
                result => {
                    route.note_response();
                    for failed in news.into_iter().filter(|it| **it != route.target) {
                        let used = &route.target;
                        output::warn(&format!(
                            "the agent at {failed} is unavailable; using {used}"
                        ));
                    }
                    return result.map(|response| (client, response));
                }
            };
            if route.note_failure() {
                news.push(&route.target);
            }
            if moves == Moves::UnlessSent && is_sent {
                return Err(failure);
            }
            failures.push(failure);
            if self.left() == Some(Duration::ZERO) {
                break;
            }
        }
        Err(summary(failures, moves == Moves::Never && self.routes.len() > 1))
    }

    /// Returns `true` if the agent does not respond in time. The system accepts connections for a frozen
    /// agent, which would keep a write and apply it when it thaws.
    fn is_silent(&self) -> bool {
        let request = self.within(CONNECT).limited(self.http.get(self.url("/healthz")));
        // Reading the body keeps the connection for the request.
        let read = request.call().and_then(|mut response| response.body_mut().read_to_vec());
        matches!(read.map_err(dial::cause), Err((Error::Timeout(_), _)))
    }

    /// Notes that this client's agent has failed in the middle of a response.
    pub(super) fn avoid(&self) {
        for route in self.routes.iter().filter(|route| route.target == self.target) {
            route.note_failure();
        }
    }

    fn order(&self) -> Vec<&Route> {
        let (avoided, mut order): (Vec<_>, Vec<_>) =
            self.routes.iter().partition(|route| route.is_avoided());
        if self.is_backup && order.len() > 1 {
            order.rotate_left(1);
        }
        order.extend(avoided);
        order
    }
}

/// Returns one failure for those of all agents that were tried. An agent's own response says the most.
fn summary(mut failures: Vec<Failure>, has_untried: bool) -> Failure {
    if let Some(index) = failures.iter().position(|it| matches!(it, Failure::Refused { .. })) {
        return failures.swap_remove(index);
    }
    let sentences = Vec::from_iter(failures.iter().map(Failure::sentence));
    Failure::Unreachable(match sentences[..] {
        [only] if has_untried => {
            format!("{only}; this request concerns the first agent, so it does not fail over")
        }
        [only] => only.to_owned(),
        _ => format!("all agents have failed:\n  {}", sentences.join("\n  ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_that_any_agent_can_serve_move() {
        let table = [
            (Method::PUT, "/v1/leases/1", Moves::Always),
            (Method::POST, "/v1/leases/1/run", Moves::Always),
            (Method::POST, "/v1/council/locks/a?ttl=1s&wait=true", Moves::Always),
            (Method::POST, "/v1/council/locks/a?value=wait%3Dtrue", Moves::UnlessSent),
            (Method::DELETE, "/v1/council/locks/a", Moves::UnlessSent),
            (Method::GET, "/v1/watch/kv/default", Moves::Always),
            (Method::PUT, "/v1/kv/default/a?wait=true", Moves::UnlessSent),
            (Method::GET, "/v1/services/web", Moves::Always),
            (Method::POST, "/v1/events", Moves::UnlessSent),
            (Method::GET, "/v1/events", Moves::Never),
            (Method::GET, "/v1/offers", Moves::Never),
            (Method::POST, "/v1/offers/web/report", Moves::Never),
            (Method::GET, "/v1/members/a/why", Moves::Never),
            (Method::POST, "/v1/council/recover", Moves::Never),
            (Method::POST, "/v1/leave", Moves::Never),
            (Method::GET, "/readyz", Moves::Never),
        ];
        for (method, path, moves) in table {
            assert_eq!(Moves::of(&method, path), moves, "{method} {path}");
        }
    }
}
