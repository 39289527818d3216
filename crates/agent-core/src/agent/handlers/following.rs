//! Runs the command of a handler whenever the healthy instances of a service, or some entries of the store, have changed.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _, stream};
use mingle::EventKind;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::input::Occasion;
use super::runner::Runner;
use crate::settings::bursts::{LONGEST_BURST, QUIET, RETRY};
use crate::settings::handlers::Subject;
use crate::settings::stores::DEFAULT_STORE;

/// Follows a subject until `generation` closes. A command that runs then may finish.
pub(super) async fn run(runner: Arc<Runner>, subject: Subject, generation: watch::Receiver<()>) {
    let (cluster, catalogue) = (&runner.handlers.cluster, &runner.handlers.catalogue);
    match &subject {
        Subject::Service(name) => {
            let changes = stream::unfold(catalogue.services.watch(name), |mut watch| async {
                Some((watch.next().await?, watch))
            });
            // The agent's own zone and links decide which instances it prefers.
            let own_changes = cluster.events().filter(|event| {
                ready(match &event.kind {
                    EventKind::Member(change) => change.member.name() == cluster.name(),
                    kind => matches!(kind, EventKind::Snapshot(_)),
                })
            });
            let links = stream::unfold(cluster.unreachable(), |mut members| async {
                Some((members.changed().await.ok()?, members))
            });
            let own_changes = stream::select(own_changes.map(drop), links);
            let changes = stream::select(changes.map(drop), own_changes);
            let read = || async {
                loop {
                    if let Ok(services) = catalogue.read().await {
                        let all = services.instances(name);
                        let preferred = services.preferred(&all, |_| true);
                        return Occasion::of_service(name, &preferred, &cluster.local());
                    }
                    sleep(QUIET).await;
                }
            };
            follow(&runner, Box::pin(changes), read, generation).await;
        }
        Subject::Keys(prefix) => {
            let stores = &runner.handlers.stores;
            let Ok(store) = &stores.get(DEFAULT_STORE) else { return };
            let loaded = &tokio::sync::OnceCell::new();
            let read = || async {
                while loaded
                    .get_or_try_init(|| stores.check_loaded(DEFAULT_STORE, cluster, catalogue))
                    .await
                    .is_err()
                {
                    sleep(QUIET).await;
                }
                Occasion::of_entries(prefix, &store.list(prefix), &cluster.local())
            };
            follow(&runner, store.follow(prefix), read, generation).await;
        }
    }
}

/// `changes` has an item at once, and after each change.
async fn follow<'a, F: Future<Output = Occasion<'a>>>(
    runner: &Runner,
    changes: impl Stream + Unpin,
    read: impl Fn() -> F,
    mut generation: watch::Receiver<()>,
) {
    let mut changes = changes.map(drop).chain(stream::pending());
    // The input of the last run, unless that has failed or there was none.
    let (mut done, mut has_failed) = (None, false);
    loop {
        let waiting = async {
            let _ = timeout(if has_failed { RETRY } else { Duration::MAX }, changes.next()).await;
            let end = Instant::now() + LONGEST_BURST;
            while Instant::now() < end
                && timeout_at(end.min(Instant::now() + QUIET), changes.next()).await.is_ok()
            {
                tokio::task::coop::consume_budget().await;
            }
            read().await
        };
        let occasion = tokio::select! {
            biased;
            _ = generation.changed() => return,
            occasion = waiting => occasion,
        };
        if done.as_deref() != Some(&*occasion.stdin) {
            has_failed = runner.run(&occasion, runner.time_limit).await.1.is_some();
            done = (!has_failed).then(|| occasion.stdin.into_owned());
        }
    }
}
