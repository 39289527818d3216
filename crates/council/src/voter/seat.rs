//! Decides whether this node votes, and starts and stops its voter.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::Cluster;
use mingle::host::random;
use mingle::host::runtime::timeout;
use mingle::sync::lock;
use mingle_leases::Table;
use tracing::{info, warn};

use super::Voter;
use super::disk::{Contents, Place};
use crate::clock;
use crate::error::Problem;
use crate::messages::Header;
use crate::node::Node;

pub(crate) struct Seat {
    /// `None` without a state folder.
    file: Option<Place>,
    voter: Mutex<Result<Arc<Voter>, Problem>>,
    /// Locked while the file is opened, closed or replaced.
    changing: tokio::sync::Mutex<()>,
}

/// The pause between checks of a voter, and between attempts to use a file that has failed.
const REVIEW: Duration = Duration::from_secs(1);

impl Seat {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        let file = cluster.state_file().map(|state| state.path.with_file_name("council.redb"));
        let file = file.map(Place::new);
        Self { file, voter: Mutex::new(Err(Problem::NotAVoter)), changing: ().into() }
    }

    pub(crate) fn voter(&self) -> Result<Arc<Voter>, Problem> {
        let voter = lock(&self.voter).clone()?;
        voter.failure().or_else(|| voter.stall()).map_or(Ok(voter), Err)
    }

    /// Reviews the seat after each change of the roster. Only voters have a timer too.
    pub(crate) async fn supervise(&self, node: &Arc<Node>) {
        let mut rosters = node.rosters.0.lock().watch("");
        loop {
            self.review(node).await;
            let is_idle = matches!(self.voter(), Err(Problem::NotAVoter));
            let pause = if is_idle { Duration::MAX } else { REVIEW };
            if let Ok(None) = timeout(pause, rosters.next()).await {
                return;
            }
        }
    }

    /// Stops a voter that must not vote, or starts one that may.
    pub(crate) async fn review(&self, node: &Arc<Node>) {
        let _changing = self.changing.lock().await;
        let running = lock(&self.voter).clone();
        let next = match running {
            Ok(voter) => match (voter.failure(), self.admit(node, &voter.header)) {
                (None, Ok(())) => return,
                (None, Err(_)) if voter.log.is_unused() => Err(self.absence(node)),
                (Some(problem), _) | (None, Err(problem)) => Err(problem),
            },
            Err(_) if *node.closing.borrow() => return,
            Err(_) => Box::pin(self.start(node)).await,
        };
        self.set(next).await;
    }

    async fn start(&self, node: &Arc<Node>) -> Result<Arc<Voter>, Problem> {
        let opened = match &self.file {
            Some(file) => file.open().await?,
            None => None,
        };
        let (disk, contents) = opened.ok_or_else(|| self.absence(node))?;
        if let Err(problem) = self.admit(node, &contents.header) {
            disk.close().await;
            return Err(if contents.log.is_unused() { self.absence(node) } else { problem });
        }
        // A call of the program can get here, but the tasks of the voter belong to the node.
        let mut starting = pin!(Voter::start(node, disk, contents));
        poll_fn(|context| node.cluster.runtime().enter(|| starting.as_mut().poll(context))).await
    }

    /// Checks that this node may vote with a file.
    fn admit(&self, node: &Node, header: &Header) -> Result<(), Problem> {
        check_name(node)?;
        let rosters = node.rosters.all();
        match rosters.iter().find(|roster| roster.council == header.council) {
            _ if header.name != node.cluster.name() => Err(self.foreign()),
            None if !rosters.is_empty() => Err(self.foreign()),
            Some(it) if it.version > header.since && !it.voters.contains_key(&header.id) => {
                Err(self.absence(node))
            }
            Some(_) | None => check_permanent(node),
        }
    }

    /// Describes this node if it has no file of a present voter.
    fn absence(&self, node: &Node) -> Problem {
        let rosters = node.rosters.all();
        let mut names = rosters.iter().flat_map(|roster| roster.voters.values());
        match (names.any(|name| name == node.cluster.name()), check_eligible(node)) {
            (false, _) => Problem::NotAVoter,
            (true, Err(problem)) => problem,
            (true, Ok(())) => self.file().err().unwrap_or(Problem::LostDisk),
        }
    }

    fn foreign(&self) -> Problem {
        self.file()
            .map_or_else(|it| it, |file| Problem::ForeignFile(file.path.display().to_string()))
    }

    fn file(&self) -> Result<&Place, Problem> {
        self.file.as_ref().ok_or(Problem::NoStateFolder)
    }

    async fn set(&self, next: Result<Arc<Voter>, Problem>) {
        let before = std::mem::replace(&mut *lock(&self.voter), next.clone());
        match next.err() {
            same if same.as_ref() == before.as_ref().err() => {}
            None => info!("this member votes in the council"),
            Some(Problem::NotAVoter) => info!("this member does not vote in the council"),
            Some(problem) => warn!("this member {problem}"),
        }
        if let Ok(voter) = before {
            voter.stop().await;
        }
    }

    /// Checks that this node could get a new file, for a new council or for the one with this id.
    pub(crate) async fn check_free(
        &self,
        node: &Node,
        council: Option<u64>,
    ) -> Result<(), Problem> {
        let _changing = self.changing.lock().await;
        self.check_file(node, council).await
    }

    async fn check_file(&self, node: &Node, council: Option<u64>) -> Result<(), Problem> {
        check_eligible(node)?;
        let running = lock(&self.voter).clone();
        let used_by = match running {
            Ok(voter) => (!voter.log.is_unused()).then_some(voter.header.council),
            Err(_) => {
                self.read().await?.filter(|it| !it.log.is_unused()).map(|it| it.header.council)
            }
        };
        if used_by.is_none() || used_by == council { Ok(()) } else { Err(self.foreign()) }
    }

    async fn read(&self) -> Result<Option<Contents>, Problem> {
        let Some((disk, contents)) = self.file()?.open().await? else { return Ok(None) };
        disk.close().await;
        Ok(Some(contents))
    }

    /// Creates the file of a new voter, and starts it.
    pub(crate) async fn enlist(&self, node: &Arc<Node>, header: Header) -> Result<(), Problem> {
        let changing = self.changing.lock().await;
        self.check_file(node, Some(header.council)).await?;
        if lock(&self.voter).as_ref().is_ok_and(|voter| voter.is_newer_than(&header)) {
            return Err(Problem::AlreadyAVoter);
        }
        self.set(Err(Problem::NotAVoter)).await;
        self.file()?.create(header).await?;
        drop(changing);
        self.review(node).await;
        Ok(())
    }

    /// Replaces the file by that of a new council, which starts with the leases of the old file.
    pub(crate) async fn refound(&self, node: &Node) -> Result<Header, Problem> {
        let _changing = self.changing.lock().await;
        check_eligible(node)?;
        self.set(Err(Problem::NotAVoter)).await;
        // A header has no room for the extension of the table, so the runs of jobs are forgotten.
        let mut table = self.read().await?.map(Contents::into_table).unwrap_or_default();
        // The file may be lost, or may be from before an earlier recovery.
        if let Some(fence) = node.rosters.recovered_fence().filter(|&it| it > table.last_fence()) {
            table.skip_fences(fence);
        }
        let header = Header::new(random(), node.cluster.name(), with_new_fences(table));
        node.rosters.set_recovered_fence(header.start.last_fence());
        self.file()?.create(header.clone()).await.map(|()| header)
    }

    /// Stops voting, because the council closes.
    pub(crate) async fn vacate(&self) {
        let _changing = self.changing.lock().await;
        self.set(Err(Problem::NotAVoter)).await;
    }
}

fn check_eligible(node: &Node) -> Result<(), Problem> {
    check_name(node).and_then(|()| check_permanent(node))
}

/// Rejects an ephemeral node, because the others stop waiting for it when they bootstrap a council or rotate keys.
fn check_permanent(node: &Node) -> Result<(), Problem> {
    node.cluster.local().grace_period().map_or(Ok(()), |_| Err(Problem::Ephemeral))
}

/// Refuses while another node has this name, because it may have a copy of the file.
fn check_name(node: &Node) -> Result<(), Problem> {
    node.cluster.conflicting_node().map(Problem::Namesake).map_or(Ok(()), Err)
}

/// Continues the fences from the microseconds since 1970. They are then above those of an earlier
/// council that is lost completely, and still exact in JSON.
pub(crate) fn with_new_fences(mut table: Table) -> Table {
    let micros = clock::local().as_micros();
    table.skip_fences(u64::try_from(micros).unwrap_or(0));
    table
}
