//! Three server processes that sync to the same disk, and 64 clients in this process.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use etcd_client::{Client, LockOptions};
use mingle::Cluster;
use mingle_council::Council;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::sleep;

const CLIENTS: usize = 64;
const TIME: Duration = Duration::from_secs(5);
const VOTERS: [&str; 3] = ["1", "2", "3"];

pub(crate) async fn compare() -> Result<()> {
    println!("operations a second with {CLIENTS} clients; locking and unlocking are one each");
    for _ in 0..2 {
        mingle().await?;
        etcd().await?;
    }
    Ok(())
}

/// Runs a voter until its parent kills it.
pub(crate) async fn vote(name: &str, folder: &str, seed: &str) -> Result<()> {
    let node = Cluster::builder(name).bind("127.0.0.1:0").state(folder).seeds([seed]);
    let _council = Council::join(&node.start().await?).await?;
    sleep(60 * TIME).await;
    Ok(())
}

async fn mingle() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let node = Cluster::builder("client").bind("127.0.0.1:0").start().await?;
    let (council, seed) = (Council::join(&node).await?, node.local_addr().to_string());
    let start =
        |name| Ok(crate::itself(&["voter", name, name, &seed])?.current_dir(&folder).spawn()?);
    let _voters = VOTERS.into_iter().map(start).collect::<Result<Vec<_>>>()?;
    retry(async || Ok(council.create(VOTERS).await?)).await?;
    for (what, locks) in [("mingle, a lock each", CLIENTS), ("mingle, one lock", 1)] {
        let council = council.clone();
        let pair = move |client: usize| {
            let lock = council.lock((client % locks).to_string());
            async { Ok(lock.await?.release().await?) }
        };
        measure(what, pair).await?;
    }
    Ok(())
}

async fn etcd() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let url = |name: &str, port: u16| format!("http://127.79.0.{name}:{port}");
    let all = VOTERS.map(|name| format!("{name}={}", url(name, 22380))).join(",");
    let start = |name| {
        let (clients, peers, mut etcd) = (url(name, 22379), url(name, 22380), Command::new("etcd"));
        etcd.args(["--name", name, "--initial-cluster", &all]).current_dir(&folder);
        etcd.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
        etcd.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
        etcd.stderr(Stdio::null()).kill_on_drop(true).spawn().context("install etcd-server")
    };
    let _servers = VOTERS.into_iter().map(start).collect::<Result<Vec<_>>>()?;
    // Both systems talk to their leader, over one connection.
    let find_leader = async || {
        for name in VOTERS {
            let mut client = Client::connect([url(name, 22379)], None).await?;
            let status = client.status().await?;
            if status.header().is_some_and(|header| header.member_id() == status.leader()) {
                return Ok(client);
            }
        }
        anyhow::bail!("etcd has no leader")
    };
    let (mut leader, mut leases) = (retry(find_leader).await?, [0; CLIENTS]);
    for lease in &mut leases {
        *lease = leader.lease_grant(600, None).await?.id();
    }
    for (what, locks) in [("etcd, a lock each", CLIENTS), ("etcd, one lock", 1)] {
        let etcd = leader.lock_client();
        let pair = move |client: usize| {
            let (mut etcd, lease) = (etcd.clone(), LockOptions::new().with_lease(leases[client]));
            async move {
                let lock = etcd.lock((client % locks).to_string(), Some(lease)).await?;
                Ok(etcd.unlock(lock.key()).await.map(drop)?)
            }
        };
        measure(what, pair).await?;
    }
    let etcd = leader.kv_client();
    let pair = move |client: usize| {
        let mut etcd = etcd.clone();
        async move {
            etcd.put(client.to_string(), "1", None).await?;
            Ok(etcd.put(client.to_string(), "0", None).await.map(drop)?)
        }
    };
    measure("etcd, plain puts", pair).await
}

/// Lets each client repeat a pair of operations.
async fn measure<F>(what: &str, pair: impl Fn(usize) -> F + Clone + Send + 'static) -> Result<()>
where
    F: Future<Output = Result<()>> + Send,
{
    let (began, mut clients) = (Instant::now(), JoinSet::new());
    for (client, pair) in vec![pair; CLIENTS].into_iter().enumerate() {
        clients.spawn(async move {
            let mut operations = 0;
            while began.elapsed() < TIME {
                pair(client).await?;
                operations += 2;
            }
            Ok(operations)
        });
    }
    let operations: u32 = clients.join_all().await.into_iter().sum::<Result<_>>()?;
    println!("{what:<24}{:>10.0}", f64::from(operations) / began.elapsed().as_secs_f64());
    Ok(())
}

/// Repeats an attempt while the servers start.
async fn retry<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    for _ in 0..50 {
        if let Ok(result) = attempt().await {
            return Ok(result);
        }
        sleep(Duration::from_millis(200)).await;
    }
    attempt().await
}
