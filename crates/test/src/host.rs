//! The handles with which a test controls a host and its disk.

use std::error::Error;
use std::net::SocketAddr;
use std::panic::Location;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::time::{Duration, SystemTime};
use std::{fmt, future, io, iter};

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::computer::{Computer, Program};
use crate::disk::Condition;
use crate::kernel::Hardware;
use crate::machine::Machine;

/// A simulated machine with one program, which returns a `T`. It is cheap to clone.
///
/// The process goes on after the program has returned, and keeps that output until it is killed. So a
/// program can run for ever, or return its handles for the test to use.
pub struct Host<T> {
    pub(crate) computer: Rc<Computer>,
    output: watch::Receiver<Weak<T>>,
}

/// Gives a fault time to take effect before the test goes on.
pub(crate) async fn settle() {
    sleep(Duration::from_millis(1)).await;
}

/// Waits until a counter changes. The test runs after the hosts in each millisecond, so polling
/// notices the change in the same millisecond. A wake-up could take ten.
pub(crate) async fn next_change(counter: impl Fn() -> u64) {
    let before = counter();
    while counter() == before {
        settle().await;
    }
}

impl<T: 'static> Host<T> {
    pub(crate) fn new<F, E>(
        hardware: Hardware,
        program: Rc<impl Fn(Machine) -> F + 'static>,
    ) -> Self
    where
        F: Future<Output = Result<T, E>>,
        E: Into<Box<dyn Error>>,
    {
        let (sender, output) = watch::channel(Weak::new());
        let start: Program = Box::new(move |machine| {
            let (program, sender) = (Rc::clone(&program), sender.clone());
            sender.send_replace(Weak::new());
            Box::pin(async move {
                match program(machine.clone()).await {
                    Ok(output) => {
                        let output = Rc::new(output);
                        sender.send_replace(Rc::downgrade(&output));
                        future::pending::<()>().await;
                    }
                    Err(error) => fail(&machine, &*error.into()),
                }
            })
        });
        Self { computer: Rc::new(Computer::new(hardware, start)), output }
    }

    /// Runs a task on this host, with the output of its program. The task begins as soon as that
    /// exists, and is cancelled if you drop the future.
    ///
    /// ```
    /// mingle_test::for_seeds(0..1, |world| async move {
    ///     let hosts = world.hosts(2, |host| host.builder().start());
    ///     hosts[0].run(async |node| node.set_tags([("role", "db")]).await).await.unwrap();
    /// });
    /// ```
    ///
    /// # Panics
    ///
    /// Panics if the process is dead, or if it is killed before the task ends.
    #[track_caller]
    pub fn run<R: 'static, F>(&self, task: F) -> impl Future<Output = R> + use<T, R, F>
    where
        F: AsyncFnOnce(&T) -> R + 'static,
    {
        let Some(process) = self.computer.process() else {
            panic!("{} does not run; restart it first", self.name());
        };
        let mut outputs = self.output.clone();
        let task = process.spawn(async move {
            let output = outputs.wait_for(|output| output.strong_count() > 0).await;
            let output = output.ok().and_then(|output| output.upgrade());
            task(&output.expect("the program of a running host keeps its output")).await
        });
        Call::new(task, &self.computer).finish()
    }

    /// Returns the output of the program, to call functions that do not wait.
    ///
    /// # Panics
    ///
    /// Panics if the process is dead, or if its program has not returned yet.
    #[must_use]
    #[track_caller]
    pub fn output(&self) -> Rc<T> {
        let Some(output) = self.try_output() else {
            let name = self.name();
            assert!(self.computer.process().is_some(), "{name} does not run; restart it first");
            panic!(
                "the program of {name} has not returned yet; wait with `Host::is` or `Host::run`"
            );
        };
        output
    }

    /// Returns `true` if the program has an output, and the condition holds for that. The condition reads the
    /// host's monotonic clock, because the instants of different processes are not comparable.
    pub fn is(&self, condition: impl FnOnce(&T) -> bool) -> bool {
        let running = self.computer.process().zip(self.try_output());
        running.is_some_and(|(process, output)| process.with_clock(|| condition(&output)))
    }

    fn try_output(&self) -> Option<Rc<T>> {
        self.computer.process().and(self.output.borrow().upgrade())
    }
}

fn fail(machine: &Machine, error: &(dyn Error + 'static)) {
    let causes = iter::successors(Some(error), |error| (*error).source());
    let causes: Vec<_> = causes.map(ToString::to_string).collect();
    let why = format!("the program of {} failed: {}", machine.name(), causes.join(": "));
    machine.0.hardware.world.fail(why);
}

impl<T> Host<T> {
    /// Returns the name of the host, such as `host-3`. Its node has the same one.
    #[must_use]
    pub fn name(&self) -> String {
        self.computer.hardware.name()
    }

    /// Returns the IP of the host, with the default port.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.computer.hardware.address()
    }

    /// Returns the number of tasks from `tokio::spawn` that have not ended, to find leaks. Those
    /// from `spawn_local` do not count.
    #[must_use]
    pub fn tasks(&self) -> usize {
        self.computer.process().map_or(0, |process| process.tasks())
    }

    /// Returns the disk.
    #[must_use]
    pub fn disk(&self) -> Disk {
        Disk(Rc::clone(&self.computer))
    }

    /// Ends the process at once, like `kill -9`. The system closes its streams, and refuses new ones.
    /// All completed writes stay, even without a sync.
    pub async fn kill(&self) {
        self.computer.kill();
        settle().await;
    }

    /// Switches the machine off. Peers get no answer at all. Writes and renames without a sync are
    /// lost, kept or torn at random.
    pub async fn power_cut(&self) {
        self.computer.power_cut();
        settle().await;
    }

    /// Starts the program again. If it is still running, it is killed first.
    pub async fn restart(&self) {
        self.computer.restart();
        settle().await;
    }

    /// Freezes the process, like `SIGSTOP`. The system still accepts its streams and packets.
    pub async fn pause(&self) {
        self.computer.pause();
        settle().await;
    }

    /// Ends a [pause](Host::pause).
    pub async fn resume(&self) {
        self.computer.resume();
        settle().await;
    }

    /// Takes the network interface down. Unlike in a partition, sending and dialling fail at once.
    pub async fn unplug(&self) {
        self.computer.unplug();
        settle().await;
    }

    /// Brings the network interface up again.
    pub async fn plug_in(&self) {
        self.computer.plug_in();
        settle().await;
    }

    /// Sets the time of day, which goes on from there, also after a restart. Timers are not affected.
    /// [`World::wall_clock`](crate::World::wall_clock) has the right time.
    pub async fn set_clock(&self, time: SystemTime) {
        self.computer.set_clock(time);
        settle().await;
    }
}

impl<T> Clone for Host<T> {
    fn clone(&self) -> Self {
        Self { computer: Rc::clone(&self.computer), output: self.output.clone() }
    }
}

impl<T> fmt::Debug for Host<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Host").field(&self.name()).finish()
    }
}

/// A task of [`Host::run`]. The host lists it meanwhile, for the error of a test that waits for ever.
struct Call<R> {
    task: JoinHandle<R>,
    computer: Rc<Computer>,
    caller: &'static Location<'static>,
}

impl<R> Call<R> {
    #[track_caller]
    fn new(task: JoinHandle<R>, computer: &Rc<Computer>) -> Self {
        let caller = Location::caller();
        computer.callers.borrow_mut().push(caller);
        Self { task, computer: Rc::clone(computer), caller }
    }

    async fn finish(mut self) -> R {
        (&mut self.task).await.unwrap_or_else(|_| {
            panic!(
                "{} has ended during the task from {}",
                self.computer.hardware.name(),
                self.caller
            )
        })
    }
}

impl<R> Drop for Call<R> {
    fn drop(&mut self) {
        self.task.abort();
        let mut callers = self.computer.callers.borrow_mut();
        if let Some(position) = callers.iter().position(|caller| *caller == self.caller) {
            callers.remove(position);
        }
    }
}

/// The disk of a [`Host`]. It has the files of mingle, but not those that a program opens with `std::fs`.
///
/// A healthy one needs 1 to 5 ms for each sync. Like Linux, it writes everything else back after 30 s.
#[derive(Clone)]
pub struct Disk(pub(crate) Rc<Computer>);

impl Disk {
    /// Makes writes fail that need more room.
    pub async fn fill(&self) {
        self.set(Condition::Full).await;
    }

    /// Makes all writes and syncs fail. Reading still works.
    pub async fn fail(&self) {
        self.set(Condition::Failing).await;
    }

    /// Makes each sync take this long.
    pub async fn slow_down(&self, time: Duration) {
        self.set(Condition::Slow(time)).await;
    }

    /// Ends the last of these faults. A store notices that at its next attempt, within some seconds.
    pub async fn mend(&self) {
        self.set(Condition::Healthy).await;
    }

    /// Returns the time until the disk has finished the work that it has begun. Work that began on a
    /// slow disk stays slow after [`mend`](Self::mend).
    #[must_use]
    pub fn backlog(&self) -> Duration {
        self.0.hardware.drive().backlog()
    }

    async fn set(&self, condition: Condition) {
        self.0.set_disk(condition);
        settle().await;
    }

    /// Waits until the host begins to create or change a file. A [power cut](Host::power_cut) in the
    /// next few milliseconds interrupts that write, or its sync.
    pub async fn next_write(&self) {
        next_change(|| self.0.hardware.drive().changes).await;
    }

    /// Returns the paths of all files, in order.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        self.0.hardware.drive().files()
    }

    /// Returns the content of a file.
    ///
    /// # Errors
    ///
    /// Fails if there is no such file.
    pub fn read(&self, file: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        self.0.hardware.drive().content(file.as_ref())
    }

    /// Sets the content of a file, and creates its folders. No power cut undoes that.
    pub fn write(&self, file: impl AsRef<Path>, bytes: impl Into<Vec<u8>>) {
        self.0.note_action(&format!("gets a new {:?}", file.as_ref()));
        self.0.hardware.drive().set_content(file.as_ref(), bytes.into());
    }

    /// Removes a file, or a folder with its content. No power cut undoes that.
    pub fn remove(&self, path: impl AsRef<Path>) {
        self.0.note_action(&format!("loses {:?}", path.as_ref()));
        self.0.hardware.drive().erase(path.as_ref());
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Disk").field(&self.0.hardware.name()).finish()
    }
}
