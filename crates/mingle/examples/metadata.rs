//! Describes a node with a struct, and takes it out of service in two steps.
//!
//! `cargo run -p mingle --example metadata`

use mingle::messaging::GroupChange;
use mingle::{Cluster, Target};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Database {
    role: String,
    port: u16,
    follows: Option<String>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let web = Cluster::builder("web").bind("127.0.0.1:0").start().await?;
    let mut databases = web.group(Target::tag("role", "db"));

    let about = Database { role: "db".to_owned(), port: 5432, follows: None };
    let db = Cluster::builder("db-1").bind("127.0.0.1:0").metadata(&about).start().await?;
    let report = db.join([web.local_addr()]).await;
    anyhow::ensure!(report.succeeded(), "can't join: {report}");

    if let Some(GroupChange::Added(member)) = databases.next().await {
        let database: Database = member.metadata()?;
        println!("{} listens on port {}", member.name(), database.port);
    }

    db.announce_leaving().await?;
    if let Some(GroupChange::Updated(member)) = databases.next().await {
        println!("{} is leaving: {}", member.name(), member.is_leaving());
    }
    // Finish the work in progress here.
    db.leave().await?;
    Ok(())
}
