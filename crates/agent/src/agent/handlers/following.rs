//! Runs the command of a handler whenever the healthy instances of a service have changed.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::input::Occasion;
use super::runner::Runner;

/// The time in which further changes of a burst are collected.
const BURST: Duration = Duration::from_millis(100);
/// The time after which a command that has failed runs again.
const RETRY: Duration = Duration::from_secs(5);

/// Follows a service until `generation` closes. A command that runs then may finish.
pub(super) async fn run(runner: Arc<Runner>, name: String, mut generation: watch::Receiver<()>) {
    let catalogue = &runner.handlers.catalogue;
    let mut watch = catalogue.services.watch(&name);
    // The input of the last run, unless that has failed or there was none.
    let (mut done, mut has_failed) = (None, false);
    loop {
        let waiting = async {
            if has_failed {
                let _ = timeout(RETRY, watch.next()).await;
            } else {
                watch.next().await?;
            }
            loop {
                sleep(BURST).await;
                if let Ok(services) = catalogue.read().await {
                    return Some(services.instances(&name));
                }
            }
        };
        let instances = tokio::select! {
            biased;
            _ = generation.changed() => return,
            Some(instances) = waiting => instances,
        };
        let occasion = Occasion::of_service(&name, &instances, &runner.handlers.cluster.local());
        if done.as_deref() != Some(&*occasion.stdin) {
            has_failed = runner.run(&occasion, runner.time_limit).await.1.is_some();
            done = (!has_failed).then(|| occasion.stdin.into_owned());
        }
    }
}
