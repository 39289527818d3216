//! The tasks of one run of a program, or of the test.
//!
//! Each process has a tokio runtime with a paused clock. tokio does not reveal its next timer, but
//! it moves that clock there when it is idle. So a step runs all tasks that are ready, lets the clock
//! move, and returns before the next task runs. The world continues the process when it has reached
//! that time itself, which keeps all tasks of all processes in the order of their times.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use mingle::host::{self, Simulation};
use mingle::sync::lock;
use tokio::runtime::{self, Runtime};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{Instant, advance, sleep};

use crate::shared::{CURRENT, Millis, Shared, millis};

/// `true` if a seed repeats its run exactly, which needs [a flag](crate#exact-replay).
pub const IS_EXACT: bool = cfg!(tokio_unstable);

pub(crate) struct Process {
    name: Arc<str>,
    world: Arc<Shared>,
    simulation: Arc<dyn Simulation>,
    /// The time of the runtime's clock, at which the next step is due.
    due: Cell<Millis>,
    /// The beginning of the running step, and its waker.
    step: Arc<Mutex<Option<(Instant, Waker)>>>,
    /// `None` only while it is dropped.
    executor: Option<(LocalSet, Runtime)>,
}

impl Process {
    pub(crate) fn new(world: &Arc<Shared>, simulation: Arc<dyn Simulation>) -> Self {
        let step = Arc::<Mutex<Option<(Instant, Waker)>>>::default();
        let running = Arc::clone(&step);
        let mut builder = runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).on_thread_unpark(move || {
            // Any other wake-up would keep tokio from moving the clock.
            if let Some((_, waker)) = lock(&running).take_if(|(began, _)| Instant::now() > *began) {
                waker.wake();
            }
        });
        // The threads of `spawn_blocking` report their panics too. The step waits for them.
        let of_thread = Arc::clone(world);
        builder.on_thread_start(move || CURRENT.set(Some(Arc::clone(&of_thread))));
        #[cfg(tokio_unstable)]
        builder.rng_seed(runtime::RngSeed::from_bytes(&world.fork_random().u64(..).to_le_bytes()));
        #[cfg(not(tokio_unstable))]
        world.fork_random(); // so that a seed draws the same faults with and without the flag
        let runtime =
            builder.build().expect("a runtime without sockets needs nothing from the system");
        Self {
            name: simulation.name().into(),
            world: Arc::clone(world),
            simulation,
            // The first step catches up, so that the instants of all processes nearly agree.
            due: Cell::new(0),
            step,
            executor: Some((LocalSet::new(), runtime)),
        }
    }

    fn executor(&self) -> &(LocalSet, Runtime) {
        self.executor.as_ref().expect("it is not being dropped")
    }

    pub(crate) fn spawn<T: 'static>(
        &self,
        task: impl Future<Output = T> + 'static,
    ) -> JoinHandle<T> {
        self.executor().0.spawn_local(task)
    }

    /// Calls a function with this process's clock, which is already at the time of its next step.
    pub(crate) fn with_clock<T>(&self, read: impl FnOnce() -> T) -> T {
        let _runtime = self.executor().1.enter();
        read()
    }

    /// Returns the number of tasks from `tokio::spawn`.
    pub(crate) fn tasks(&self) -> usize {
        self.executor().1.metrics().num_alive_tasks()
    }

    pub(crate) fn due(&self) -> Millis {
        self.due.get()
    }

    /// Runs the tasks until all of them wait. The next step is due at their first timer, or at `latest`.
    pub(crate) fn step(&self, latest: Millis) {
        let (now, (tasks, runtime)) = (self.world.now(), self.executor());
        let _simulation = host::enter(Arc::clone(&self.simulation));
        self.world.set_actor(Some(&self.name));
        let step = async {
            if let paused @ 1.. = now - self.due() {
                advance(Duration::from_millis(paused)).await;
            }
            let (began, mut alarm) =
                (Instant::now(), pin!(sleep(Duration::from_millis(latest - now))));
            poll_fn(|context| {
                if let moved @ 1.. = millis(began.elapsed()) {
                    return Poll::Ready(moved);
                }
                *lock(&self.step) = Some((began, context.waker().clone()));
                alarm.as_mut().poll(context).map(|()| latest - now)
            })
            .await
        };
        self.due.set(now + runtime.block_on(tasks.run_until(step)));
        self.world.set_actor(None);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let Some((tasks, runtime)) = self.executor.take() else { return };
        // Destructors may spawn tasks and remove files, and must not reach the real machine.
        let (handle, _simulation) =
            (runtime.handle().clone(), host::enter(Arc::clone(&self.simulation)));
        let _runtime = handle.enter();
        drop(tasks);
        runtime.shutdown_background();
    }
}
