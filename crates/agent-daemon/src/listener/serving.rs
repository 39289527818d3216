//! Serves HTTP on connections, and closes idle ones.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncReadExt as _, copy, sink};
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

use super::connections::{Accepted, Connections};

/// The timeout for the head of the next request, TLS handshake included. It also limits how long a
/// connection may be idle. Longer than the 15 s after which the `mingle` commands close idle
/// connections themselves.
const HEAD: Duration = Duration::from_secs(20);
/// The bytes that wait for a slow reader. It also limits the head of a request.
pub(crate) const BUFFER: usize = 128 << 10;
/// The time that requests in progress get when the agent stops.
const LAST_ANSWERS: Duration = Duration::from_secs(2);
/// The time and the bytes for the rest of a rejected request. The longest valid body has 1 MiB.
const LINGER: (Duration, u64) = (Duration::from_secs(2), 2 << 20);

/// Serves connections until `stop` is triggered, and then waits for the requests in progress.
pub(crate) async fn serve(
    mut connections: Connections,
    router: Router,
    mut stop: oneshot::Receiver<()>,
) {
    let (mut tasks, listening) = (JoinSet::new(), watch::Sender::new(()));
    let mut turns = (0..connections.burst()).rev().cycle();
    loop {
        let accepted = tokio::select! {
            accepted = connections.accept() => accepted,
            Some(_) = tasks.join_next() => continue,
            _ = &mut stop => break,
        };
        tasks.spawn(answer(accepted, router.clone(), listening.subscribe()));
        // Let new connections read their requests before later ones can replace them. A pause after
        // each one would let the system's queue overflow while many tasks are busy.
        if turns.next() == Some(0) {
            yield_now().await;
        }
    }
    // This closes the listener, and makes every connection end after its present request.
    drop((connections, listening));
    let ended = async { while tasks.join_next().await.is_some() {} };
    // Requests that take longer are aborted when their tasks are dropped.
    let _ = timeout(LAST_ANSWERS, ended).await;
}

/// Serves one connection until it loses its slot. If the agent stops, it closes the connection after
/// the present request.
async fn answer(accepted: Accepted, router: Router, mut listening: watch::Receiver<()>) {
    let Accepted { connection, peer, slot, mut eviction } = accepted;
    let (slot, router) = (Arc::new(slot), TowerToHyperService::new(router));
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(Arc::clone(&slot));
        request.extensions_mut().insert(peer);
        router.call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD).max_buf_size(BUFFER);
    let mut answering = http.serve_connection(TokioIo::new(connection), service);
    let result = tokio::select! {
        result = &mut answering => result,
        _ = &mut eviction => return,
        _ = listening.changed() => {
            std::pin::Pin::new(&mut answering).graceful_shutdown();
            let _ = answering.await;
            return;
        }
    };
    // After an error, the client has disconnected or was too slow.
    if result.is_err() {
        return;
    }
    // Closing with unread data resets the connection, so a client that is still sending would not
    // receive its rejection (RFC 9112, section 9.6). The service keeps the slot meanwhile.
    let http1::Parts { io, service: _service, .. } = answering.into_parts();
    let (mut rest, mut nowhere) = (io.into_inner().take(LINGER.1), sink());
    tokio::select! {
        _ = timeout(LINGER.0, copy(&mut rest, &mut nowhere)) => {}
        _ = eviction => {}
        _ = listening.changed() => {}
    }
}
