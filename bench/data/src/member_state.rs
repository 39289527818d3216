//! 64 members of one system in one process, each of which changes its own keys.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use mingle::member_state::{MemberState, UpdateKind};
use stats_alloc::INSTRUMENTED_SYSTEM;
use tokio::process::Command;
use tokio::time::{Instant, sleep, sleep_until};

use crate::gauges::{memory, traffic};
use crate::nodes::{NODES, hexadecimal, start_chitchat, start_mingle};

const KEYS: u64 = 100;
const LOADED_SECONDS: u64 = 30;
/// Long enough to include the periodic state exchanges of mingle's membership.
const IDLE_SECONDS: u64 = 60;
const SETTLING: Duration = Duration::from_secs(15);

pub(crate) async fn compare() -> Result<()> {
    println!("{NODES} members, each with {KEYS} values of 96 bytes; costs are for one member");
    // A network namespace keeps the traffic of other programs out of the count.
    let script = r#"ip link set lo up && ulimit -n "$(ulimit -Hn)" && exec "$0" member-state "$1""#;
    for system in ["mingle", "chitchat"] {
        println!("{system}");
        let mut command = Command::new("unshare");
        command.args(["-rn", "sh", "-c", script]).arg(std::env::current_exe()?).arg(system);
        ensure!(command.kill_on_drop(true).status().await?.success(), "{system} failed");
    }
    Ok(())
}

pub(crate) async fn measure_mingle() -> Result<()> {
    let (board, mut nodes) = (Board::default(), Vec::new());
    for n in 0..NODES {
        let cluster = start_mingle(n).await?;
        let state = MemberState::open(&cluster).await?;
        let (board, mut watch) = (board.clone(), state.watch(""));
        tokio::spawn(async move {
            while let Some(update) = watch.next().await {
                match update.kind {
                    UpdateKind::Appeared(all) => all.values().for_each(|it| board.received(n, it)),
                    UpdateKind::Changed(changed) => {
                        changed.values().flatten().for_each(|it| board.received(n, it));
                    }
                    _ => {}
                }
            }
        });
        nodes.push((cluster, state));
    }
    measure(&board, async |node, key, value| {
        nodes[node].1.set(key, value)?;
        Ok(())
    })
    .await
}

pub(crate) async fn measure_chitchat() -> Result<()> {
    let (board, mut nodes) = (Board::default(), Vec::new());
    for n in 0..NODES {
        let (board, node) = (board.clone(), start_chitchat(n, Duration::from_secs(1)).await?);
        let state = node.chitchat();
        let state = state.lock().await;
        state.subscribe_event("", move |event| board.received(n, event.value.as_bytes())).forever();
        nodes.push(node);
    }
    measure(&board, async |node, key, value| {
        nodes[node].chitchat().lock().await.self_node_state().set(key, value);
        Ok(())
    })
    .await
}

async fn measure(board: &Board, set: impl AsyncFn(usize, &str, &str) -> Result<()>) -> Result<()> {
    let members = u64::from(NODES);
    let write = async |node: u8, key: u64, value: String| {
        board.written(node, &value);
        set(node.into(), &format!("key/{key}"), &value).await
    };
    for node in 0..NODES {
        for key in 0..KEYS {
            write(node, key, printable()).await?;
        }
    }
    board.delivered().await?;
    sleep(SETTLING).await;

    for (name, value) in [("printable", printable as fn() -> _), ("hexadecimal", hexadecimal)] {
        let (began, before, mut heaps) = (Instant::now(), traffic()?, 0);
        for second in 0..LOADED_SECONDS {
            // Fixed moments would keep each writer in step with its own gossip timer.
            let mut moments = Vec::from_iter((0..NODES).map(|node| (random() % 1000, node)));
            moments.sort_unstable();
            for (moment, node) in moments {
                sleep_until(began + Duration::from_millis(1000 * second + moment)).await;
                write(node, second, value()).await?;
            }
            heaps += heap();
        }
        let mean = |sum| sum / LOADED_SECONDS / members;
        let (bytes, heap) = (mean(traffic()? - before), mean(heaps));
        let times = board.delivered().await?;
        let (median, p99) = (times[times.len() / 2], times[times.len() * 99 / 100]);
        println!("  {name}: {bytes} bytes/s, heap {heap} kB, median {median:.2?}, p99 {p99:.2?}");
    }

    sleep(SETTLING).await;
    let before = traffic()?;
    sleep(Duration::from_secs(IDLE_SECONDS)).await;
    let bytes = (traffic()? - before) / IDLE_SECONDS / members;
    let (heap, resident) = (heap() / members, memory()? / members);
    println!("  idle: {bytes} bytes/s, heap {heap} kB, resident {resident} kB");
    Ok(())
}

/// Times each value from its write until the last member's subscriber has received it.
#[derive(Clone, Default)]
struct Board(Arc<Mutex<Writes>>);

#[derive(Default)]
struct Writes {
    /// For each value, the time of its write, and one bit for each member that has it.
    spreading: HashMap<Vec<u8>, (Instant, u64)>,
    times: Vec<Duration>,
}

impl Board {
    fn written(&self, node: u8, value: &str) {
        self.0.lock().unwrap().spreading.insert(value.into(), (Instant::now(), 1 << node));
    }

    fn received(&self, node: u8, value: &[u8]) {
        let Writes { spreading, times } = &mut *self.0.lock().unwrap();
        let Some((written, holders)) = spreading.get_mut(value) else { return };
        *holders |= 1 << node;
        if holders.count_ones() == u32::from(NODES) {
            times.push(written.elapsed());
            spreading.remove(value);
        }
    }

    /// Waits until all members have all values, and returns the sorted times. Frees the board's
    /// memory, so that it does not count as the system's.
    async fn delivered(&self) -> Result<Vec<Duration>> {
        let (began, missing) = (Instant::now(), || self.0.lock().unwrap().spreading.len());
        while missing() > 0 {
            ensure!(began.elapsed().as_secs() < 120, "{} values have not spread", missing());
            sleep(Duration::from_millis(10)).await;
        }
        let mut times = std::mem::take(&mut *self.0.lock().unwrap()).times;
        times.sort_unstable();
        Ok(times)
    }
}

fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// Returns 96 random printable characters, because chitchat does not accept arbitrary bytes.
fn printable() -> String {
    (0..96).map(|_| char::from(b' ' + (random() % 95) as u8)).collect()
}

/// Returns the allocated memory of this process, in kB.
fn heap() -> u64 {
    let stats = INSTRUMENTED_SYSTEM.stats();
    (stats.bytes_allocated - stats.bytes_deallocated) as u64 / 1024
}
