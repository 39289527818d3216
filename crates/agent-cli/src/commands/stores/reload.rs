//! Runs the command of a mirror, and ends it before the mirror ends.

use std::ffi::OsString;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, Notify};

use crate::output::{self, escape};
use crate::process::{Deadline, End, Event, GRACE, Job, Mode, Spec, Status, runtime};

pub(super) struct Reloader(Arc<Shared>);

#[derive(Default)]
struct Shared {
    stop: Notify,
    busy: Mutex<()>,
}

impl Reloader {
    pub(super) fn new() -> io::Result<Self> {
        let shared = Arc::<Shared>::default();
        #[cfg(unix)]
        {
            let (shared, runtime) = (Arc::clone(&shared), runtime()?);
            crate::process::before_stop(move || {
                shared.stop.notify_one();
                // A stalled disk or reader must not keep the mirror from ending.
                let idle = async { tokio::time::timeout(GRACE * 3, shared.busy.lock()).await };
                std::mem::forget(runtime.block_on(idle));
            })?;
        }
        Ok(Self(shared))
    }

    /// Makes a signal that ends the process wait for the guard.
    pub(super) fn delay_stop(&self) -> MutexGuard<'_, ()> {
        self.0.busy.blocking_lock()
    }

    pub(super) fn run(&self, command: &[OsString]) -> Result<(), String> {
        let [program, arguments @ ..] = command else { return Ok(()) };
        let spec = Spec {
            program: program.clone(),
            arguments: arguments.to_vec(),
            variables: Vec::new(),
            mode: Mode::Unattended,
            deadline: Deadline::after(Duration::MAX, GRACE),
            grace: GRACE,
        };
        let runtime = runtime().map_err(|error| format!("can't start the runtime: {error}"))?;
        let why = match runtime.block_on(self.supervise(spec)) {
            End::Exited(Status::Code(0)) => return Ok(()),
            End::NotStarted { why, .. } => return Err(why),
            End::Exited(status) => format!("has failed with {status}"),
            End::Late => "was terminated, because the mirror is stopping".to_owned(),
            End::Unsupervised => {
                "was terminated, because its supervisor process was killed".to_owned()
            }
        };
        Err(format!("the command {} {why}", escape(&program.to_string_lossy())))
    }

    async fn supervise(&self, spec: Spec) -> End {
        let mut job = match Job::start(spec).await {
            Ok(job) => job,
            Err(end) => return end,
        };
        loop {
            tokio::select! {
                () = self.0.stop.notified() => job.limit(Deadline::after(Duration::ZERO, GRACE)).await,
                event = job.next() => match event {
                    Event::Warning(text) => output::warn(&text),
                    Event::Ended(end) => return end,
                },
            }
        }
    }
}
