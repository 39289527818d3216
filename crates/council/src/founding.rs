//! The two ways in which a council begins. Both need the command of an operator.

use std::sync::{Arc, Mutex};

use mingle::host::random;
use mingle::host::runtime::{JoinSet, sleep, timeout};
use mingle::join::Census;
use mingle::sync::lock;
use mingle::{Member, Target};
use mingle_leases::Table;
use tokio::time::Instant;
use tracing::warn;

use crate::error::{Error, Problem};
use crate::messages::{Header, Request};
use crate::node::calls::{DECISION, find_leader};
use crate::node::{HELLO, Node};
use crate::roster::{Roster, Voters, names};
use crate::voter::{Seat, with_new_fences};

/// Founds a council, and waits for its first leader.
pub(crate) async fn create(node: &Arc<Node>, voters: Vec<String>) -> Result<(), Error> {
    // All founders reserve voters in the same order, so that they never wait for each other in a circle.
    let voters = sorted(voters)?;
    check_no_council(node).await?;
    check_permanent(node, &voters)?;
    check_reach(node).await?;
    for name in &voters {
        node.order(name, Request::Inspect).await?;
    }
    let (council, start, mut ids) = (random(), with_new_fences(Table::default()), Voters::new());
    if let Some(arbiter) = find_arbiter(node).await {
        node.order(&arbiter, Request::Reserve(council)).await?;
    }
    for name in &voters {
        let header = Header::new(council, name, start.clone());
        ids.insert(header.id, name.clone());
        node.order(name, Request::Enlist(Box::new(header))).await?;
    }
    node.order(&voters[0], Request::Found(council, ids)).await?;
    let published = async {
        while node.rosters.all().is_empty() {
            sleep(HELLO / 50).await;
        }
    };
    timeout(DECISION + node.cluster.allowance(&voters), published)
        .await
        .map_err(|_| Error::TimedOut)?;
    match find_leader(node).await? {
        (roster, _) if roster.council == council => Ok(()),
        (roster, _) => Err(Error::Exists { voters: names(&roster.voters) }),
    }
}

/// Rejects ephemeral voters before [`check_reach`] can blame missing members.
fn check_permanent(node: &Node, voters: &[String]) -> Result<(), Error> {
    let is_ephemeral =
        |name: &&String| node.cluster.member(name).is_some_and(|it| it.grace_period().is_some());
    voters.iter().find(is_ephemeral).map_or(Ok(()), |name| Err(Problem::Ephemeral.of(name)))
}

/// Fails unless most permanent members are here, because the others could have a council, or found one too.
///
/// Live ephemeral members do not count either. Each side of a partition expires those of the other side, so
/// counting its own would give both sides a majority.
async fn check_reach(node: &Node) -> Result<(), Error> {
    let census = Census::take(&node.cluster).await.map_err(|_| Error::NotJoined)?;
    let missing: Vec<_> = census.missing_permanent().map(str::to_owned).collect();
    let live = census.live.iter().filter(|member| member.grace_period().is_none()).count();
    // mingle 0.4 or older does count ephemeral members, so its side must be the minority by that count too.
    let is_old = |member: &Arc<Member>| member.versions().dialect().is_some_and(|it| it < 4);
    let may_be_outnumbered = census.dead.iter().any(is_old)
        && census.missing().count() + census.expired.len() >= census.live.len();
    if missing.len() < live && !may_be_outnumbered {
        Ok(())
    } else {
        Err(Error::MembersMissing { missing })
    }
}

pub(crate) fn sorted(mut voters: Vec<String>) -> Result<Vec<String>, Error> {
    voters.sort();
    if ![1, 3, 5].contains(&voters.len()) || voters.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(Error::Voters { voters });
    }
    Ok(voters)
}

/// Returns the member at which founders queue even if they have no voter in common. It is the first
/// by name that takes part in councils.
async fn find_arbiter(node: &Arc<Node>) -> Option<String> {
    const MOST_ASKED: usize = 32;
    let members = node.cluster.select(&Target::all()).into_iter();
    let members = members.filter(|member| member.versions().dialect() >= Some(2));
    let mut names: Vec<String> = members.map(|member| member.name().to_owned()).collect();
    names.sort();
    let greet = |name: String| {
        let node = Arc::clone(node);
        async move { node.request(&name, Request::Hello, 2 * HELLO).await.ok().map(|_| name) }
    };
    let greetings: JoinSet<_> = names.into_iter().take(MOST_ASKED).map(greet).collect();
    greetings.join_all().await.into_iter().flatten().min()
}

/// The council that is being founded with this node, and the end of its time.
///
/// It runs out, because a founder can vanish. A founder that is slower leaves unused files, which the
/// next one replaces, or a roster, which a recovery replaces.
#[derive(Default)]
pub(crate) struct Reservation(Mutex<Option<(u64, Instant)>>);

impl Reservation {
    /// Waits for the result of another founder, and fails if that is a council.
    pub(crate) async fn take(&self, node: &Node, council: u64) -> Result<(), Error> {
        loop {
            check_no_roster(node)?;
            if self.try_take(council) {
                return Ok(());
            }
            sleep(HELLO / 50).await;
        }
    }

    fn try_take(&self, council: u64) -> bool {
        let (mut reserved, now) = (lock(&self.0), Instant::now());
        let is_free = reserved.is_none_or(|(other, until)| other == council || until <= now);
        if is_free {
            *reserved = Some((council, now + DECISION));
        }
        is_free
    }
}

/// Checks that this node could become a voter of a new council.
pub(crate) async fn inspect(node: &Arc<Node>, seat: &Seat) -> Result<(), Error> {
    let is_free = seat.check_free(node, None).await;
    // This comes second, because the file may belong to a council that was founded just now.
    check_no_council(node).await?;
    is_free.map_err(|problem| problem.of(node.cluster.name()))
}

async fn check_no_council(node: &Node) -> Result<(), Error> {
    // A node with a new disk may not have pulled the roster yet.
    node.catch_up(2 * HELLO).await;
    check_no_roster(node)
}

fn check_no_roster(node: &Node) -> Result<(), Error> {
    match node.rosters.current() {
        Ok(roster) => Err(Error::Exists { voters: names(&roster.voters) }),
        Err(Error::NoCouncil) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Founds a council with this node as its only voter, from the leases in this node's file.
pub(crate) async fn recover(node: &Arc<Node>, seat: &Seat) -> Result<(), Error> {
    match find_leader(node).await {
        Ok((roster, _)) => return Err(Error::Exists { voters: names(&roster.voters) }),
        Err(Error::NoMajority { .. } | Error::SeveralCouncils { .. }) => {}
        // A majority may be slow, or this node may not know the council yet.
        Err(error) => return Err(error),
    }
    let name = node.cluster.name();
    let own = |problem: Problem| problem.of(name);
    let header = seat.refound(node).await.map_err(own)?;
    warn!("this node has replaced the council, and is its only voter; add two more");
    let voters = Voters::from([(header.id, name.to_owned())]);
    node.rosters.replace_all(&Roster {
        council: header.council,
        version: 0,
        voters: voters.clone(),
    });
    seat.review(node).await;
    node.order(name, Request::Found(header.council, voters)).await?;
    find_leader(node).await.map(drop)
}
