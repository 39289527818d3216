//! Notifies the supervisor that started the agent: systemd, or another one that sets
//! `NOTIFY_SOCKET`.

use mingle::Cluster;

/// Runs a part of the start that waits for other hosts, and extends the supervisor's timeout until
/// it is done.
#[cfg(unix)]
pub(crate) async fn starting<T>(work: impl Future<Output = T>) -> T {
    let mut due = tokio::time::interval(EXTENSION_INTERVAL);
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            biased;
            result = &mut work => return result,
            _ = due.tick() => notify(sd_notify::NotifyState::ExtendTimeoutUsec(30_000_000)),
        }
    }
}

/// The time between two extensions. Each one lasts much longer, so a late notification is harmless.
#[cfg(unix)]
const EXTENSION_INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);

/// Reports that the agent is ready.
#[cfg(unix)]
pub(crate) fn ready() {
    notify(sd_notify::NotifyState::Ready);
}

/// Reports that the agent is stopping.
#[cfg(unix)]
pub(crate) fn stopping() {
    notify(sd_notify::NotifyState::Stopping);
}

/// Feeds the supervisor's watchdog until the node stops, but only while the node answers. Returns
/// at once if there is no watchdog.
#[cfg(unix)]
pub(crate) async fn feed_watchdog(cluster: Cluster) {
    let Some(longest) = sd_notify::watchdog_enabled() else { return };
    // Notify twice per timeout, as systemd recommends.
    let pause = (longest / 2).max(MIN_PAUSE);
    let mut due = tokio::time::interval(pause);
    loop {
        tokio::select! {
            _ = due.tick() => {}
            () = cluster.stopped() => return,
        }
        cluster.stats_of_node().await;
        notify(sd_notify::NotifyState::Watchdog);
    }
}

/// The shortest pause between two notifications, even if the watchdog's timeout is shorter.
#[cfg(unix)]
const MIN_PAUSE: std::time::Duration = std::time::Duration::from_millis(10);

#[cfg(unix)]
fn notify(state: sd_notify::NotifyState<'_>) {
    // Ignore errors: there may be no supervisor, and one that does not listen has its own timeout.
    let _ = sd_notify::notify(&[state]);
}

#[cfg(not(unix))]
pub(crate) async fn starting<T>(work: impl Future<Output = T>) -> T {
    work.await
}

#[cfg(not(unix))]
pub(crate) fn ready() {}

#[cfg(not(unix))]
pub(crate) fn stopping() {}

#[cfg(not(unix))]
#[expect(clippy::unused_async, reason = "it waits on other systems")]
pub(crate) async fn feed_watchdog(_cluster: Cluster) {}
