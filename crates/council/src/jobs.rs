//! Jobs that must succeed once in each period.

use std::time::Duration;

use mingle_leases::{Command, Demand, Reply, Run, Slot, Ticket};

use crate::client::{DECISION, apply};
use crate::messages::{Order, Request, Response};
use crate::{Council, Error, Problem};

/// Jobs that many members start, and that must succeed once in each period.
impl Council {
    /// Returns the present slot of a job by the leader's clock, and whether the job is due in it.
    ///
    /// ```no_run
    /// # async fn report() -> bool { true }
    /// # async fn example(council: mingle_council::Council) -> Result<(), mingle_council::Error> {
    /// let (slot, _) = council.slot("report", std::time::Duration::from_secs(3600)).await?;
    /// let lock = council.lock("report").await?;
    /// if let Some(slot) = council.begin_run(lock.ticket(), slot).await? {
    ///     let has_succeeded = report().await;
    ///     council.finish_run(lock.ticket(), slot, has_succeeded).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Ask before you wait for the lock, because a long wait can end in the next slot.
    ///
    /// # Errors
    ///
    /// Fails without a majority, and while a voter runs mingle 0.2.
    pub async fn slot(&self, name: &str, period: Duration) -> Result<(Slot, Demand), Error> {
        self.about_slot(Command::Inquire { name: name.to_owned(), period, now: Duration::ZERO })
            .await
    }

    /// Notes that the holder of a lock runs the job with its name. Returns `None` if the slot is done, and otherwise
    /// the slot for which the run counts. After a long wait, that is the present one.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Lost`] unless the lease is the holder.
    pub async fn begin_run(&self, ticket: Ticket, slot: Slot) -> Result<Option<Slot>, Error> {
        let (slot, demand) =
            self.about_slot(Command::Begin { ticket, slot, now: Duration::ZERO }).await?;
        Ok((demand != Demand::Done).then_some(slot))
    }

    /// Notes the result of a run. Call it before you release the lock. Without a success, the next caller
    /// repeats the job.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Lost`] if another run has begun.
    pub async fn finish_run(
        &self,
        ticket: Ticket,
        slot: Slot,
        has_succeeded: bool,
    ) -> Result<(), Error> {
        self.about_slot(Command::Finish { ticket, slot, has_succeeded }).await.map(drop)
    }

    async fn about_slot(&self, command: Command) -> Result<(Slot, Demand), Error> {
        match apply(self.node(), command).await? {
            Reply::Slot(slot, demand) => Ok((slot, demand)),
            Reply::Full => Err(Error::TooManyJobs),
            _ => Err(Error::Lost),
        }
    }

    pub(crate) async fn runs(&self, council: u64, leader: &str) -> Result<Vec<Run>, Problem> {
        if self.node().is_current(leader) == Some(false) {
            return Ok(Vec::new());
        }
        match self.node().request(leader, Request::Leader(council, Order::Runs), DECISION).await? {
            Response::Runs(runs) => Ok(runs),
            _ => Err(Problem::Unreachable("it no longer leads".to_owned())),
        }
    }
}
