//! 64 nodes of one system in one process: time until all have a new value, traffic and memory.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use mingle::Cluster;
use mingle_store::Store;
use tokio::time::sleep;

use crate::gauges::{memory, traffic};
use crate::nodes::{NODES, hexadecimal, start_chitchat, start_mingle};

/// The entries that all nodes have before the measurement.
const ENTRIES: usize = 1000;
const ROUNDS: usize = 11;

pub(crate) async fn compare() -> Result<()> {
    println!("{NODES} nodes, {ENTRIES} entries of 96 bytes; traffic and memory are for one node");
    println!(
        "{:<20}{:>16}{:>16}{:>16}{:>12}",
        "", "all have it, ms", "bytes a write", "idle, bytes/s", "memory, kB"
    );
    for system in ["mingle", "1000", "200"] {
        ensure!(crate::itself(&["store", system])?.status().await?.success(), "{system} failed");
    }
    for entries in [100_000, 1_000_000] {
        reopen(entries).await?;
    }
    Ok(())
}

pub(crate) async fn measure_mingle() -> Result<()> {
    let (empty, mut stores) = (memory()?, Vec::new());
    for n in 0..NODES {
        stores.push(Store::open(&start_mingle(n).await?, "bench").await?);
    }
    let put = async |key: &str| Ok(stores[0].put(key, hexadecimal()).await.map(drop)?);
    let has = async |node: usize, key: &str| stores[node].get(key).is_some();
    measure("mingle", empty, put, has).await
}

pub(crate) async fn measure_chitchat(interval: u64) -> Result<()> {
    let (empty, mut nodes) = (memory()?, Vec::new());
    for n in 0..NODES {
        nodes.push(start_chitchat(n, Duration::from_millis(interval)).await?);
    }
    let put = async |key: &str| {
        nodes[0].chitchat().lock().await.self_node_state().set(key, hexadecimal());
        Ok(())
    };
    let has = async |node: usize, key: &str| {
        let node = nodes[node].chitchat();
        let node = node.lock().await;
        node.node_state(nodes[0].chitchat_id()).is_some_and(|state| state.get(key).is_some())
    };
    measure(&format!("chitchat, {interval} ms"), empty, put, has).await
}

async fn measure(
    system: &str,
    empty: u64,
    put: impl AsyncFn(&str) -> Result<()>,
    has: impl AsyncFn(usize, &str) -> bool,
) -> Result<()> {
    let spread = async |key: &str| {
        let began = Instant::now();
        put(key).await?;
        for node in 0..NODES.into() {
            while !has(node, key).await {
                ensure!(began.elapsed().as_secs() < 60, "{key} has not reached node {node}");
                sleep(Duration::from_millis(1)).await;
            }
        }
        Ok(began.elapsed())
    };
    for entry in 1..ENTRIES {
        put(&format!("old/{entry}")).await?;
    }
    spread("old/last").await?;
    sleep(Duration::from_secs(10)).await;
    let (before, nodes) = (traffic()?, u64::from(NODES));
    sleep(Duration::from_secs(10)).await;
    let (idle, mut times, mut bytes) = ((traffic()? - before) / 10 / nodes, Vec::new(), 0);
    for round in 0..ROUNDS {
        let before = traffic()?;
        times.push(spread(&format!("new/{round}")).await?);
        bytes += (traffic()? - before) / nodes / ROUNDS as u64;
        sleep(Duration::from_millis(330)).await;
    }
    times.sort();
    let (median, memory) = (times[ROUNDS / 2].as_secs_f64() * 1e3, (memory()? - empty) / nodes);
    println!("{system:<20}{median:>16.1}{bytes:>16}{idle:>16}{memory:>12}");
    Ok(())
}

async fn reopen(entries: usize) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let node = Cluster::builder("a").bind("127.0.0.1:0").state(folder.path()).start().await?;
    let store = Store::open_with_limit(&node, "bench", 1 << 30).await?;
    let began = Instant::now();
    for entry in 0..entries {
        store.put(format!("route/{entry}"), hexadecimal()).await?;
    }
    store.close().await;
    let (writing, began) = (began.elapsed(), Instant::now());
    let store = Store::open_with_limit(&node, "bench", 1 << 30).await?;
    ensure!(store.status().items == entries, "entries are missing");
    println!("{entries} entries are written in {writing:.2?}, and open in {:.2?}", began.elapsed());
    node.stop().await;
    Ok(())
}
