//! Tests a program that uses mingle under partitions, crashes, wrong clocks and power cuts.
//!
//! The real library runs on simulated hosts, in virtual time. A seed decides every delay and fault.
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
//! | part | faults |
//! |---|---|
//! | [`World`] | partitions, links that work one way, firewalls, loss and delay; [`World::chaos`] draws all faults |
//! | [`Host`] | kills, pauses, power cuts, an interface that is down, a wrong clock |
//! | [`Disk`] | a disk that is full, slow or failing; lost, damaged and restored files |
//!
//! [`Disk::next_write`] and [`World::delay_response`] time a fault by what a host does.
//!
//! A test fails if it panics, if any task on a host panics, or if a program returns an error. It then
//! prints the seed, the command that repeats it, and a timeline of faults and log lines.
//!
//! # Rules for programs
//!
//! * Start the node from [`Machine::builder`]. A folder for [`Builder::state`](mingle::Builder::state)
//!   is on the simulated disk.
//! * Call the `async` functions of mingle in a program, or in [`Host::run`]. The others work anywhere.
//! * Use tokio's timers, [`Machine::wall_clock`] and [`Machine::random`]. The clocks of `std` stay real.
//! * `tokio::task::spawn_local` works, for tasks that share an `Rc` with the test.
//! * Other sockets are an error, but only after a real connection has begun. Other files are real.
//! * Simulated time stands still during `spawn_blocking` and `tokio::fs`. It does not wait for other threads.
//! * A killed program runs its destructors, but they reach neither the network nor the disk.
//!
//! All hosts share one thread, so a world finds no races between threads.
//!
//! # Exact replay
//!
//! tokio chooses among the branches of `select!` at random, and only accepts a seed for that with a
//! flag. Without the flag, a seed repeats its faults, but not [exactly](IS_EXACT) its run. Put this
//! into `.cargo/config.toml`:
//!
//! ```toml
//! [build]
//! rustflags = ["--cfg", "tokio_unstable"]
//! ```
//!
//! # Variables
//!
//! | name | meaning |
//! |---|---|
//! | `MINGLE_SEED` | runs this seed, or a range like `0..1000`, instead of those of the test |
//! | `MINGLE_LOG` | the level of log lines in the timeline, such as `debug`; a failure then prints all of them |
//! | `MINGLE_WATCHDOG` | the real seconds after which a task that never waits ends the process, and a slow seed reports its time; default 60, and 0 for a debugger |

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
mod timeline;
mod variables;
mod watchdog;
mod world;

pub use host::{Disk, Host};
pub use machine::Machine;
pub use network::Cut;
pub use process::IS_EXACT;
pub use run::{Failure, run};
pub use seeds::{for_seeds, for_seeds_exactly};
pub use timeline::Trace;
pub use world::{Outage, World};
