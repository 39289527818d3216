//! Tests the network on the way to a member.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Cluster;
use crate::host;
use crate::messaging::{
    ByteStream, ByteStreams, CallError, CodecMessage, NotSent, OnlyPostcard, Received, Subscriber,
    notes,
};
use crate::queues::fanout::Item;
use crate::ring::{Kept, Ring};

/// Tests whether packets and new connections reach a member, and answers the tests of others.
///
/// A member counts as alive as long as any probe gets through, so a firewall or a small MTU can stay
/// unnoticed for long. Each test covers one direction.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// use mingle::Cluster;
/// use mingle::monitoring::{Path, Paths};
///
/// let a = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
/// let b = Cluster::builder("b").bind("127.0.0.1:0").start().await?;
/// assert!(a.join([b.local_addr()]).await.succeeded());
///
/// let (paths, _answering) = (Paths::open(&a), Paths::open(&b));
/// assert_eq!(paths.test("b", Duration::from_secs(5)).await, Path::Open);
/// # Ok(())
/// # }
/// ```
pub struct Paths {
    cluster: Cluster,
    arrivals: Arrivals,
    _answering: JoinSet<()>,
}

/// The result of [`Paths::test`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Path {
    /// A connection and packets of all sizes arrive.
    Open,
    /// The member is not alive, or has no [`Paths`].
    Untested,
    /// A connection arrives, but no packet does.
    PacketsLost,
    /// Short packets arrive, but none of the greatest size.
    LongPacketsLost,
    /// The member answers packets, but no connection reaches it.
    StreamsBlocked,
    /// The member answers neither packets nor connections.
    Silent,
}

/// A packet of a test. Since dialect 3.
#[derive(Serialize, Deserialize)]
struct Probe {
    mark: Mark,
    padding: Vec<u8>,
}

impl CodecMessage for Probe {
    const NAME: &'static str = "mingle/notes/path";
    type Codec = OnlyPostcard;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    ticket: u64,
    is_long: bool,
    is_echo: bool,
}

impl Kept for Mark {
    const MAX_ITEMS: usize = 1024;
}

/// The last probes that have arrived.
#[derive(Clone)]
struct Arrivals(Arc<watch::Sender<Ring<Mark>>>);

/// The arrival of the short and of the long probe of a test.
type Arrived = [bool; 2];

/// The name of the stream on which a tester asks which of its probes have arrived.
const STREAM: &str = "mingle/path";
/// A test has twice as many. With a fifth of all packets lost, they all fail once in ten million tests.
const ROUNDS: u32 = 5;
const ROUND: Duration = Duration::from_millis(100);
/// The most streams that are answered at once.
const MAX_STREAMS: usize = 64;
const STREAM_TIMEOUT: Duration = Duration::from_secs(5);

impl Paths {
    /// Answers the tests of other members until the handle is dropped. Open one for each node, inside a
    /// tokio runtime.
    #[must_use]
    pub fn open(cluster: &Cluster) -> Self {
        let (arrivals, mut answering) = (Arrivals(Arc::default()), JoinSet::new());
        answering.spawn(arrivals.clone().echo(cluster.clone(), cluster.subscribe()));
        answering.spawn(arrivals.clone().answer(cluster.streams(STREAM)));
        Self { cluster: cluster.clone(), arrivals, _answering: answering }
    }

    /// Tests the way to a member. It takes at most a second longer than `within`, which the member
    /// has for the connection.
    pub async fn test(&self, member: &str, within: Duration) -> Path {
        let is_able = |member: Arc<crate::Member>| member.versions().dialect() >= Some(3);
        if !self.cluster.member(member).is_some_and(is_able) {
            return Path::Untested;
        }
        let ticket = host::random();
        match timeout(within + 2 * ROUND * ROUNDS, self.ask(member, ticket, within)).await {
            Ok(Some(path)) => path,
            _ if self.arrivals.of(ticket, true) == [false; 2] => Path::Silent,
            _ => Path::StreamsBlocked,
        }
    }

    /// Returns `None` if the stream fails.
    async fn ask(&self, member: &str, ticket: u64, within: Duration) -> Option<Path> {
        let mut stream = match timeout(within, self.cluster.open(member, STREAM)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(CallError::NotSent {
                why: NotSent::NoSubscriber { .. } | NotSent::NoMember { .. },
                ..
            })) => return Some(Path::Untested),
            _ => {
                self.probe(member, ticket).await;
                return None;
            }
        };
        let mut arrived = [false; 2];
        // A busy member may answer the stream before it has read its packets, so ask twice.
        for _ in 0..2 {
            self.probe(member, ticket).await;
            stream.write_u64(ticket).await.ok()?;
            stream.flush().await.ok()?;
            let mut answer = [0; 2];
            stream.read_exact(&mut answer).await.ok()?;
            arrived = answer.map(|byte| byte != 0);
            if arrived[1] {
                break;
            }
        }
        let _ = stream.shutdown().await;
        Some(match arrived {
            [_, true] => Path::Open,
            [true, false] => Path::LongPacketsLost,
            [false, false] => Path::PacketsLost,
        })
    }

    /// Sends probes of both sizes until the long one is echoed, or the rounds are over.
    async fn probe(&self, member: &str, ticket: u64) {
        // The mark and the length of the padding take up to 15 bytes.
        let room = notes::room::<Probe>(&self.cluster.layers.messaging).saturating_sub(15);
        let mut arrivals = self.arrivals.0.subscribe();
        for _ in 0..ROUNDS {
            for (is_long, length) in [(false, 0), (true, room)] {
                let mut padding = vec![0; length];
                // Compression would shorten anything else.
                host::fill_random(&mut padding);
                let mark = Mark { ticket, is_long, is_echo: false };
                self.cluster.note(member, &Probe { mark, padding });
            }
            let echo = Mark { ticket, is_long: true, is_echo: true };
            if timeout(ROUND, arrivals.wait_for(|all| all.items().contains(&echo))).await.is_ok() {
                return;
            }
        }
    }
}

impl Arrivals {
    fn of(&self, ticket: u64, is_echo: bool) -> Arrived {
        let all = self.0.borrow();
        [false, true].map(|is_long| all.items().contains(&Mark { ticket, is_long, is_echo }))
    }

    async fn echo(self, cluster: Cluster, mut probes: Subscriber<Probe>) {
        while let Some(item) = probes.next().await {
            let Item::Item(Received { from, message: Probe { mark, .. }, .. }) = item else {
                continue;
            };
            self.0.send_modify(|all| all.push(mark, drop));
            if !mark.is_echo {
                let echo = Probe { mark: Mark { is_echo: true, ..mark }, padding: Vec::new() };
                cluster.note(&from, &echo);
            }
        }
    }

    async fn answer(self, mut streams: ByteStreams) {
        let mut answering = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                Some(_) = answering.join_next() => {}
                stream = streams.next(), if answering.len() < MAX_STREAMS => {
                    let Some(stream) = stream else { return };
                    answering.spawn(timeout(STREAM_TIMEOUT, self.clone().report(stream)));
                }
            }
        }
    }

    /// Answers each ticket, until the stream ends.
    async fn report(self, mut stream: ByteStream) -> io::Result<()> {
        while let Ok(ticket) = stream.read_u64().await {
            stream.write_all(&self.of(ticket, false).map(u8::from)).await?;
            stream.flush().await?;
        }
        stream.shutdown().await
    }
}

impl fmt::Debug for Paths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Paths").field(&self.cluster).finish()
    }
}
