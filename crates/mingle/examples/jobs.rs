//! Shares jobs among a group of workers. If a worker dies, the job that it had may be done or not:
//! the program decides whether to repeat it.
//!
//! `cargo run -p mingle --example jobs`

use std::collections::BTreeMap;
use std::time::Duration;

use mingle::messaging::Requests;
use mingle::{CallError, Cluster, Request, Target};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Resize {
    picture: u32,
}

impl Request for Resize {
    const NAME: &'static str = "resize";
    /// The name of the worker.
    type Response = String;
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let front = Cluster::builder("front").bind("127.0.0.1:0").start().await?;
    let mut workers = Vec::new();
    for name in ["worker-1", "worker-2", "worker-3"] {
        let node = Cluster::builder(name).bind("127.0.0.1:0").tag("role", "worker").start().await?;
        let report = node.join([front.local_addr()]).await;
        anyhow::ensure!(report.succeeded(), "can't join: {report}");
        tokio::spawn(work(name, node.requests()));
        workers.push(node);
    }

    let mut jobs = JoinSet::new();
    for picture in 0..30 {
        jobs.spawn(resize(front.clone(), Resize { picture }));
    }
    let mut done = BTreeMap::<String, u32>::new();
    while let Some(worker) = jobs.join_next().await {
        *done.entry(worker??).or_default() += 1;
    }
    for (worker, pictures) in &done {
        println!("{worker} has resized {pictures} pictures");
    }
    Ok(())
}

/// Gives the job to the worker with the fewest jobs of this node.
async fn resize(front: Cluster, job: Resize) -> Result<String, CallError> {
    loop {
        match front.request(Target::tag("role", "worker"), &job).await {
            // Resizing a picture twice does no harm, so repeat the job if its worker died.
            Err(error) if error.may_have_run() => println!("picture {}: {error}", job.picture),
            result => return result,
        }
    }
}

/// Does one job after another, until the node stops.
async fn work(name: &str, mut jobs: Requests<Resize>) {
    while let Some(job) = jobs.next().await {
        tokio::time::sleep(Duration::from_millis(5)).await;
        // The front has given up if this fails, and there is nothing to undo.
        let _ = job.respond(&name.to_owned());
    }
}
