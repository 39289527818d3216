//! One node finds its seeds in the program's own inventory, and another one in a file.
//!
//! `cargo run -p mingle --example registry`

use std::io;
use std::net::SocketAddr;

use mingle::Cluster;
use mingle::registry::{PeerFile, Registry};

/// Stands for the client of a database, or of a cloud's API.
#[derive(Clone)]
struct Inventory {
    machines: Vec<SocketAddr>,
}

impl Registry for Inventory {
    async fn peers(&mut self) -> io::Result<Vec<String>> {
        Ok(self.machines.iter().map(ToString::to_string).collect())
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let web = Cluster::builder("web").bind("127.0.0.1:0").start().await?;

    let inventory = Inventory { machines: vec![web.local_addr()] };
    let db = Cluster::builder("db").bind("127.0.0.1:0").registry(inventory).start().await?;

    let folder = tempfile::tempdir()?;
    let path = folder.path().join("peers.txt");
    std::fs::write(&path, format!("{} # web\n", web.local_addr()))?;
    let cache = Cluster::builder("cache").bind("127.0.0.1:0").registry(PeerFile::new(path));
    let cache = cache.start().await?;

    for node in [db, cache] {
        anyhow::ensure!(node.joined().await, "{} has stopped", node.name());
        println!("{} has joined", node.name());
    }
    Ok(())
}
