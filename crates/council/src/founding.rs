//! The two ways in which a council begins. Both need the command of an operator.

use std::sync::Arc;
use std::time::SystemTime;

use mingle::Target;
use mingle_leases::Table;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::client::{DECISION, find_leader};
use crate::messages::Ask;
use crate::node::{HELLO, Node, random};
use crate::roster::{Roster, Voters, names};
use crate::voter::Header;
use crate::{Error, Problem};

/// Founds a council, and waits for its first leader.
pub(crate) async fn create(node: &Arc<Node>, mut voters: Vec<String>) -> Result<(), Error> {
    voters.sort();
    if ![1, 3, 5].contains(&voters.len()) || voters.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(Error::Voters { voters });
    }
    check_no_council(node).await?;
    for name in &voters {
        node.order(name, Ask::Inspect).await?;
    }
    let (council, start, mut ids) = (random(), with_new_fences(Table::default()), Voters::new());
    for name in &voters {
        let header = Header::new(council, name, start.clone());
        ids.insert(header.id, name.clone());
        node.order(name, Ask::Enlist(Box::new(header))).await?;
    }
    node.order(&voters[0], Ask::Found(council, ids)).await?;
    let published = async {
        while node.rosters.all().is_empty() {
            sleep(HELLO / 50).await;
        }
    };
    timeout(DECISION, published).await.map_err(|_| Error::TimedOut)?;
    match find_leader(node).await? {
        (roster, _) if roster.council == council => Ok(()),
        (roster, _) => Err(Error::Exists { voters: names(&roster.voters) }),
    }
}

/// Checks that this node could become a voter of a new council.
pub(crate) async fn inspect(node: &Arc<Node>) -> Result<(), Error> {
    check_no_council(node).await?;
    node.seat.check_free(node, None).await.map_err(|problem| problem.of(node.cluster.name()))
}

async fn check_no_council(node: &Node) -> Result<(), Error> {
    // A node with a new disk may not have pulled the roster yet. No other member may have one.
    if !node.cluster.select(&Target::others()).is_empty() {
        let _ = timeout(2 * HELLO, node.rosters.0.caught_up()).await;
    }
    match node.rosters.current() {
        Ok(roster) => Err(Error::Exists { voters: names(&roster.voters) }),
        Err(Error::NoCouncil) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Founds a council with this node as its only voter, from the leases in this node's file.
pub(crate) async fn recover(node: &Arc<Node>) -> Result<(), Error> {
    match find_leader(node).await {
        Ok((roster, _)) => return Err(Error::Exists { voters: names(&roster.voters) }),
        Err(Error::NoMajority { .. } | Error::SeveralCouncils { .. }) => {}
        // A majority may be slow, or this node may not know the council yet.
        Err(error) => return Err(error),
    }
    let name = node.cluster.name();
    let own = |problem: Problem| problem.of(name);
    let header = node.seat.refound(node).await.map_err(own)?;
    warn!("this node has replaced the council, and is its only voter; add two more");
    let voters = Voters::from([(header.id, name.to_owned())]);
    node.rosters.replace_all(&Roster {
        council: header.council,
        version: 0,
        voters: voters.clone(),
    });
    node.seat.review(node).await;
    node.order(name, Ask::Found(header.council, voters)).await?;
    find_leader(node).await.map(drop)
}

/// Continues the fences from the microseconds since 1970. They are then above those of an earlier
/// council that is lost completely, and still exact in JSON.
pub(crate) fn with_new_fences(mut table: Table) -> Table {
    let micros = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
    table.skip_fences(u64::try_from(micros).unwrap_or(0));
    table
}
