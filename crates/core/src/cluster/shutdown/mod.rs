//! Starts a departure, and waits for it. The steps run on the node's runtime, so they outlast a
//! cancelled caller, and the caller needs no timers.

mod canvass;
pub(crate) mod departure;
mod goodbye;
mod handover;
pub(crate) mod report;
mod schedule;
mod steps;

use std::fmt;
use std::pin::Pin;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use mingle_proto::RequestError;
use tokio::sync::oneshot;

use self::departure::Outcome;
use self::report::{Report, Unfinished};
use self::schedule::Schedule;
use self::steps::{Application, Mode};
use super::{Cluster, LeaveReceipt};
use crate::driver::Command;
use crate::error::LeaveError;
use crate::history::stop::StopReason;
use crate::host::runtime::timeout_at;

/// Shutting down.
impl Cluster {
    /// Drains this node, finishes its responses, hands over its writes, releases its locks, leaves the
    /// cluster, and stops the node. The [`shutdown`](crate::shutdown) module describes these steps.
    ///
    /// The steps take at most `limit`, and the report lists those that did not finish. The final
    /// [`stop`](Cluster::stop) then waits only for the disk. With [`Duration::MAX`], the node waits for
    /// as long as work is running.
    ///
    /// Once begun, a shutdown continues even if you drop the future. If the node is already leaving,
    /// the call waits for that departure instead of starting another.
    pub fn shutdown(&self, limit: Duration) -> Shutdown<'static> {
        Shutdown { cluster: self.clone(), limit, work: None }
    }

    /// Leaves like [`Cluster::leave`], with the time limit and the report of a shutdown.
    /// This is for mingle's own crates, and may change with any version.
    #[doc(hidden)]
    pub async fn leave_within(&self, limit: Duration) -> Report {
        self.depart(Some(limit)).await.into_report()
    }

    pub(super) async fn leave_once(&self) -> Result<LeaveReceipt, LeaveError> {
        let is_reported = &self.layers.departure.is_reported;
        let is_repeated = is_reported.load(SeqCst);
        let Outcome { unfinished, left } = self.depart(None).await;
        is_reported.store(true, SeqCst);
        if is_repeated && left != Err(LeaveError::Stopped) {
            return Err(RequestError::Leaving.into());
        }
        Ok(LeaveReceipt { confirmed: left?, unfinished })
    }

    async fn depart(&self, limit: Option<Duration>) -> Outcome {
        self.layers.messaging.reject_requests();
        let cluster = self.clone();
        let task = async move {
            let schedule = match limit {
                Some(limit) => Schedule::within(limit),
                None => cluster.node.read_node(|node| Schedule::of_leave(node.config())).await?,
            };
            let departure = &cluster.layers.departure;
            if !departure.has_begun.swap(true, SeqCst) {
                Box::pin(steps::run(&cluster, &schedule, Mode::Leave, None)).await;
            }
            let _ = timeout_at(schedule.end, departure.ended.wait()).await;
            let ongoing =
                Outcome { unfinished: Vec::new(), left: Err(RequestError::Leaving.into()) };
            Some(departure.outcome.get().cloned().unwrap_or(ongoing))
        };
        self.node.run(task).await.flatten().unwrap_or(Outcome::STOPPED)
    }

    async fn depart_and_stop(self, limit: Duration, application: Option<Application>) {
        let (schedule, departure) = (Schedule::within(limit), &self.layers.departure);
        if departure.has_begun.swap(true, SeqCst) {
            let rest = async {
                departure.ended.wait().await;
                steps::finish(application).await;
            };
            let _ = timeout_at(schedule.end, rest).await;
        } else {
            Box::pin(steps::run(&self, &schedule, Mode::Shutdown, application)).await;
        }
        self.node.shared.lifetime.request_stop(StopReason::ShutDown);
    }
}

/// A graceful shutdown, which begins when you await it: [`Cluster::shutdown`].
#[must_use = "a shutdown begins only when it is awaited"]
pub struct Shutdown<'a> {
    cluster: Cluster,
    limit: Duration,
    work: Option<Pin<Box<dyn Future<Output = ()> + Send + 'a>>>,
}

impl<'a> Shutdown<'a> {
    /// Adds work of the application, such as stopping an HTTP server or finishing a byte stream.
    ///
    /// The future is first polled after other members know that this node is draining. It can still
    /// send requests, write to stores and rely on its locks. If its time runs out, it is dropped, and the
    /// report lists [`Unfinished::Application`]. The futures of several calls run in order.
    pub fn finish(mut self, work: impl Future<Output = ()> + Send + 'a) -> Self {
        let earlier = self.work.take();
        self.work = Some(Box::pin(async move {
            if let Some(earlier) = earlier {
                earlier.await;
            }
            work.await;
        }));
        self
    }

    async fn run(self) -> Report {
        let Self { cluster, limit, work } = self;
        let (application, turn) = oneshot::channel();
        let task = cluster.clone().depart_and_stop(limit, work.is_some().then_some(application));
        // A node that has stopped takes no task, which the report shows.
        let _ = cluster.node.command(Command::Run(Box::pin(task))).await;
        let mut is_finished = work.is_none();
        if let Some(work) = work
            && let Ok(mut turn) = turn.await
        {
            tokio::select! {
                biased;
                () = turn.closed() => {}
                () = work => is_finished = true,
            }
        }
        cluster.stopped().await;
        let outcome = cluster.layers.departure.outcome.get().cloned();
        let mut outcome = outcome.unwrap_or(Outcome::STOPPED);
        outcome.unfinished.extend((!is_finished).then_some(Unfinished::Application));
        outcome.into_report()
    }
}

impl<'a> IntoFuture for Shutdown<'a> {
    type Output = Report;
    type IntoFuture = Pin<Box<dyn Future<Output = Report> + Send + 'a>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for Shutdown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shutdown").field("limit", &self.limit).finish_non_exhaustive()
    }
}
