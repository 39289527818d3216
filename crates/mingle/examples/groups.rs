//! Follows a group of members, and chooses one of them for each key.
//!
//! `cargo run -p mingle --example groups`

use mingle::messaging::{Group, GroupChange};
use mingle::{Cluster, Target};

/// The program's data about each cache.
#[derive(Debug, Default)]
struct Load {
    keys: u32,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let web = Cluster::builder("web").bind("127.0.0.1:0").start().await?;
    let mut caches: Group<Load> = web.group_with(Target::tag("role", "cache"));
    let mut nodes = Vec::new();
    for name in ["cache-1", "cache-2", "cache-3"] {
        let node = Cluster::builder(name).bind("127.0.0.1:0").tag("role", "cache").start().await?;
        let report = node.join([web.local_addr()]).await;
        anyhow::ensure!(report.succeeded(), "can't join: {report}");
        nodes.push(node);
        print_next(&mut caches).await;
    }
    count(&mut caches);

    nodes[0].leave().await?;
    print_next(&mut caches).await;
    // Only the keys of the cache that left have moved.
    count(&mut caches);
    Ok(())
}

async fn print_next(caches: &mut Group<Load>) {
    match caches.next().await {
        Some(GroupChange::Added(member)) => println!("{} is in the group", member.name()),
        Some(GroupChange::Removed(member)) => println!("{} has left the group", member.name()),
        Some(other) => println!("{other:?}"),
        None => println!("the node has stopped"),
    }
}

/// Counts the keys of each cache.
fn count(caches: &mut Group<Load>) {
    for key in 0..1000 {
        let owner = caches.owner(format!("user {key}")).map(|member| member.name().to_owned());
        if let Some(load) = owner.and_then(|name| caches.get_mut(&name)) {
            load.keys += 1;
        }
    }
    for (member, load) in caches.iter() {
        println!("  {}: {} keys so far", member.name(), load.keys);
    }
}
