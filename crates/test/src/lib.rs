//! Deterministic simulation testing for programs that use mingle.
//!
//! Your program and the real library run on simulated hosts, in virtual time. A test can inject
//! network partitions, crashes, clock skew and power cuts. A seed determines every delay and fault,
//! so you can reproduce a failure.
//!
//! ```
//! use std::time::Duration;
//!
//! use mingle::{Cluster, State};
//!
//! fn alive(node: &Cluster) -> usize {
//!     node.members().iter().filter(|member| member.state == State::Alive).count()
//! }
//!
//! mingle_test::for_seeds(0..3, |world| async move {
//!     let hosts = world.hosts(5, |host| host.builder().start());
//!     world.until("all have joined", || hosts.iter().all(|host| host.is(|node| alive(node) == 5))).await;
//!
//!     world.partition(&hosts[..2]).await;
//!     world.sleep(Duration::from_secs(60)).await; // does not wait
//!     assert_eq!(alive(&hosts[0].output()), 2);
//!
//!     world.heal().await;
//!     hosts[3].power_cut().await;
//!     world.until("four are alive", || alive(&hosts[0].output()) == 4).await;
//! });
//! ```
//!
//! | Type | Faults |
//! |---|---|
//! | [`World`] | Partitions, one-way links, firewalls, packet loss and latency |
//! | [`Site`] | Slow and distant links: latency, bandwidth, queues and loss |
//! | [`Host`] | Killed or paused processes, power cuts, network interface failures and clock skew |
//! | [`Disk`] | Full, slow or failing disks; lost, corrupt or restored files |
//!
//! [`World::chaos`] injects all kinds of faults at random. To inject a fault during a disk write or
//! between two requests, use [`Disk::next_write`] or [`World::delay_response`].
//!
//! A test fails if the test itself panics, a task on any host panics, or a program returns an
//! error. The output shows the seed, a command to reproduce the failure, and a timeline of faults
//! and log lines.
//!
//! # Rules for programs
//!
//! * Start the node from [`Machine::builder`]. The directory that you pass to
//!   [`Builder::state`](mingle::Builder::state) is then on the simulated disk. All other files are
//!   real.
//! * Call mingle's `async` functions from a host's program or inside [`Host::run`]. Synchronous
//!   functions work anywhere.
//! * Use tokio's timers, [`Machine::wall_clock`] and [`Machine::random`]. The clocks in `std` are
//!   not simulated.
//! * Use `tokio::task::spawn_local` for tasks that share an `Rc` with the test.
//! * Do not open your own sockets. The attempt fails, but only after a real connection has been
//!   initiated.
//! * Simulated time stops during `spawn_blocking` and `tokio::fs` calls, but does not wait for
//!   other threads.
//! * A killed program runs its destructors, but they cannot reach the network or the disk.
//!
//! All hosts share one thread, so a simulation cannot find races between threads.
//!
//! # Exact replay
//!
//! tokio polls the branches of `select!` in random order, and seeding that order requires a
//! compiler flag. Without the flag, a seed reproduces the same faults, but not [exactly](IS_EXACT)
//! the same run. Add this to `.cargo/config.toml`:
//!
//! ```toml
//! [build]
//! rustflags = ["--cfg", "tokio_unstable"]
//! ```
//!
//! # Environment variables
//!
//! | Name | Meaning |
//! |---|---|
//! | `MINGLE_SEED` | A seed, or a range such as `0..1000`, to run instead of the test's own seeds. |
//! | `MINGLE_LOG` | The log level of the timeline, such as `debug`. When this is set, a failure prints every log line. |
//! | `MINGLE_WATCHDOG` | A limit in real seconds (default 60). A task that runs this long without yielding ends the process. A seed that takes this long reports its progress. Use 0 with a debugger. |

mod chaos;
mod computer;
mod disk;
mod host;
mod kernel;
mod log;
mod machine;
mod network;
mod process;
mod run;
mod seeds;
mod shared;
mod site;
mod snapshot;
mod timeline;
mod variables;
mod watchdog;
mod world;

pub use host::{Disk, Host};
pub use machine::Machine;
pub use network::{Cut, Uplink};
pub use process::IS_EXACT;
pub use run::{Failure, run};
pub use seeds::{for_seeds, for_seeds_exactly};
pub use site::Site;
pub use snapshot::{Image, Snapshot};
pub use timeline::Trace;
pub use world::{Outage, World};
