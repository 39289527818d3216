//! Waits for the driver's next piece of work.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use mingle_proto::Instant;
use tokio::sync::watch;
use tokio::task::{self, JoinError};
use tokio::time::Sleep;
use tracing::{debug, warn};

use super::gate::Gate;
use super::{Command, Driver};
use crate::disk::recorder::Recorder;
use crate::host::runtime::sleep;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::streams::exchange::Finished;
use crate::transport::{AnyStream, Transport as _};

const TARGET: &str = "mingle::driver::wakes";

/// The reason why the driver woke up.
enum Wake {
    Stop,
    Command(Option<Box<Command>>),
    Packets(io::Result<()>),
    Accepted(io::Result<(AnyStream, SocketAddr)>),
    Step(Option<Result<Finished, JoinError>>),
    Time,
}

/// The most datagrams to process before other tasks have their turn. With seven messages in each,
/// they still fit into the queue of a subscriber.
const DATAGRAMS_IN_A_ROW: usize = 128;
/// The longest sleep. tokio's clock stops while the machine is suspended; the node's does not. It is
/// above the longest pause between probes on a LAN, so that it causes no wake-ups there.
const LONGEST_SLEEP: Duration = Duration::from_millis(1500);

impl Driver {
    /// Takes only commands, until the channel closes or the node must stop.
    pub(super) async fn hold(&mut self, mut released: watch::Receiver<()>) {
        let shared = Arc::clone(&self.shared);
        loop {
            let command = tokio::select! {
                _ = released.changed() => None,
                _ = shared.lifetime.stop.wait() => None,
                command = self.commands.recv() => command,
            };
            let Some(command) = command else { return };
            self.on_command(*command);
        }
    }

    /// Runs the node until it is asked to stop. The futures outlive a round, because registering
    /// them again would cost more than handling a ping.
    pub(super) async fn serve(&mut self) {
        let (shared, transport) = (Arc::clone(&self.shared), Arc::clone(&self.transport));
        let (mut stop, mut accept) = (pin!(shared.lifetime.stop.wait()), pin!(transport.accept()));
        let (mut timer, mut armed) = (pin!(sleep(Duration::ZERO)), None);
        let (gate, mut has_room) = (Gate::new().await, true);
        loop {
            self.arm(timer.as_mut(), &mut armed);
            if !has_room {
                // A stream that ends or gets old makes room without waking the gate.
                gate.open();
            }
            let Self { commands, steps, .. } = self;
            let rare = poll_fn(|_| {
                if !gate.is_open() {
                    return Poll::Pending;
                }
                has_room = has_room_for_streams(&shared, has_room);
                gate.poll(async {
                    tokio::select! {
                        _ = &mut stop => Wake::Stop,
                        command = poll_fn(|context| commands.poll_recv(context)) => Wake::Command(command),
                        accepted = &mut accept, if has_room => Wake::Accepted(accepted),
                    }
                })
            });
            let wake = tokio::select! {
                wake = rare => wake,
                ready = transport.readable() => Wake::Packets(ready),
                step = steps.join_next(), if !steps.is_empty() => Wake::Step(step),
                () = &mut timer => Wake::Time,
            };
            match wake {
                Wake::Stop | Wake::Command(None) => return,
                Wake::Command(Some(command)) => self.on_command(*command),
                Wake::Packets(Ok(())) => {
                    if self.take_packets(DATAGRAMS_IN_A_ROW) {
                        task::yield_now().await;
                    }
                }
                Wake::Packets(Err(error)) => self.on_receive_error(&error),
                Wake::Accepted(accepted) => {
                    accept.set(transport.accept());
                    self.on_accepted(accepted);
                }
                Wake::Step(Some(finished)) => self.on_step(finished),
                Wake::Step(None) => {}
                Wake::Time => self.on_timer(armed.take()),
            }
            self.catch_up().await;
        }
    }

    /// Warns once if the timer is early because a test has paused tokio's clock.
    fn on_timer(&mut self, due: Option<Instant>) {
        let is_early = due.is_some_and(|due| due > self.clock.now());
        if is_early && !self.reported.is_clock_paused && self.clock.ignores_pause() {
            self.reported.is_clock_paused = true;
            warn!(
                target: TARGET,
                "tokio's clock was paused after this node had started, so the node goes on in real \
                 time; pause the clock first, or use the crate mingle-test"
            );
        }
    }

    /// Sets the timer to the next deadline, unless it is `armed` for that one.
    fn arm(&self, mut timer: Pin<&mut Sleep>, armed: &mut Option<Instant>) {
        let until_tick = self.recorder.as_ref().and_then(Recorder::until_tick);
        let tick = until_tick.map(|until_tick| self.clock.now() + until_tick);
        let expiry = self.ephemerals.next_deadline();
        let due = [self.node.poll_timeout(), self.extension.poll_timeout(), tick, expiry];
        let due = due.into_iter().flatten().min();
        if due.is_none() || due != *armed {
            *armed = due;
            // With `reset`, tokio would still wake up at an earlier deadline.
            let pause = due.map_or(LONGEST_SLEEP, |due| self.clock.until(due));
            timer.set(sleep(pause.min(LONGEST_SLEEP)));
        }
    }
}

/// Returns `true` if another stream may be accepted. Otherwise peers wait in the system's queue, for
/// example when a thousand nodes join at once.
fn has_room_for_streams(shared: &Shared, had_room: bool) -> bool {
    let has_room = shared.traffic.limits.theirs.has_room();
    if had_room && !has_room {
        debug!(target: TARGET, "the limit of open streams is reached; new ones wait");
        shared.traffic.tallies.count(Tally::StreamsDelayed);
    }
    has_room
}
