//! Tests the network on the way to a member.

use std::fmt;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::messaging::Opening;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

use super::Cluster;
use crate::host;
use crate::host::runtime::{JoinSet, sleep, timeout};
use crate::messaging::record_streams::dialing;
use crate::messaging::{
    ByteStream, ByteStreams, CodecMessage, NotSent, OnlyPostcard, Received, Subscriber, notes,
};
use crate::queues::fanout::Item;
use crate::ring::{Kept, Ring};
use crate::streams::routes::Connections;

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
    /// The test of a distant member failed, but packet loss or delay can explain that.
    Congested,
}

/// How far the stream of a test got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Unconnected,
    Refused,
    Connected,
    Finished(Path),
}

/// The echoes of probes that were spread over a whole test. They tell a filter, which drops all traffic of
/// one kind and nothing else, from a full queue, which drops or delays some of each.
#[derive(Clone, Copy, Debug, Default)]
struct Survey {
    echoed: Arrived,
    /// The numbers of short and of long probes whose echo was late or lost.
    missed: [u32; 2],
}

impl Survey {
    /// The parts of the time limit. The last ones only wait for echoes.
    const STEPS: u32 = 32;
    const PROBES: u32 = 24;
    /// The steps after which an echo is late, because a stream may need eight round trips.
    const PATIENCE: u32 = Self::STEPS / 8;
    /// A link that loses a fifth of all packets stays within this in one of 500 surveys.
    const MAX_MISSED: u32 = 2;

    fn judge(self, outcome: Outcome) -> Path {
        let [short, long] = self.missed;
        let missed = if self.echoed[1] { short + long } else { short };
        match (outcome, self.echoed) {
            (Outcome::Unconnected | Outcome::Refused, [false, false]) => Path::Silent,
            (Outcome::Finished(path), [false, false]) => path,
            (Outcome::Connected | Outcome::Finished(_), [_, true]) => Path::Open,
            _ if missed > Self::MAX_MISSED && outcome != Outcome::Refused => Path::Congested,
            (Outcome::Unconnected | Outcome::Refused, _) => Path::StreamsBlocked,
            (Outcome::Connected | Outcome::Finished(_), _) => Path::LongPacketsLost,
        }
    }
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
/// It covers two questions on a distant link, with retransmissions.
const STREAM_TIMEOUT: Duration = Duration::from_secs(15);

impl Paths {
    /// Answers the tests of other members until the handle is dropped. Open one for each node.
    #[must_use]
    pub fn open(cluster: &Cluster) -> Self {
        let (arrivals, mut answering) = (Arrivals(Arc::default()), JoinSet::new());
        cluster.runtime().enter(|| {
            answering.spawn(arrivals.clone().echo(cluster.clone(), cluster.subscribe()));
            answering.spawn(arrivals.clone().answer(cluster.streams(STREAM)));
        });
        Self { cluster: cluster.clone(), arrivals, _answering: answering }
    }

    /// Tests the way to a member. It takes at most a second longer than `within`, which the member
    /// has for the connection.
    pub async fn test(&self, member: &str, within: Duration) -> Path {
        let path = self.examine(member, within).await;
        if path == Path::Open {
            // The node's own next test may be seconds away.
            self.cluster.node.shared.traffic.routes.change(member, |route| {
                route.confirmed.take_if(|link| link.connections == Connections::Blocked);
                route.is_doubted = true;
            });
        } else if !matches!(path, Path::Untested | Path::Congested) {
            self.cluster.doubt_link(member);
        }
        path
    }

    async fn examine(&self, member: &str, within: Duration) -> Path {
        let is_able = |member: Arc<crate::Member>| member.versions().dialect() >= Some(3);
        if !self.cluster.member(member).is_some_and(is_able) {
            return Path::Untested;
        }
        let ticket = host::random();
        let may_be_distant = || !self.cluster.round_trip([member]).is_zero();
        let is_surveyed = may_be_distant();
        let mut asking = pin!(self.ask(member, ticket, within));
        let mut surveying = pin!(self.survey(member, within));
        let (outcome, survey) = tokio::select! {
            biased;
            outcome = &mut asking => (outcome, None),
            survey = &mut surveying, if is_surveyed => (asking.await, Some(survey)),
        };
        let is_in_doubt = match outcome {
            Outcome::Finished(Path::Open | Path::Untested) => false,
            // Loss causes no refusal, so only echoes that are known to be slow are worth the wait.
            Outcome::Refused => self
                .cluster
                .member(member)
                .is_some_and(|it| !it.round_trips.measured_allowance().is_zero()),
            // The stream may have brought the first measurement.
            _ => may_be_distant(),
        };
        if is_surveyed && is_in_doubt {
            let survey = if let Some(survey) = survey { survey } else { surveying.await };
            return survey.judge(outcome);
        }
        match outcome {
            Outcome::Finished(path) => path,
            _ if self.arrivals.of(ticket, true) == [false; 2] => Path::Silent,
            _ => Path::StreamsBlocked,
        }
    }

    async fn ask(&self, member: &str, ticket: u64, within: Duration) -> Outcome {
        let limit = sleep(within.saturating_add(2 * ROUND * ROUNDS));
        let failure = match timeout(within, self.connect(member)).await {
            Ok(Ok(stream)) => {
                let path = tokio::select! {
                    biased;
                    path = self.ask_on(stream, member, ticket) => path,
                    () = limit => None,
                };
                return path.map_or(Outcome::Connected, Outcome::Finished);
            }
            Ok(Err(NotSent::NoSubscriber { .. } | NotSent::MemberGone)) => {
                return Outcome::Finished(Path::Untested);
            }
            Ok(Err(NotSent::Unreachable { kind: io::ErrorKind::ConnectionRefused })) => {
                Outcome::Refused
            }
            _ => Outcome::Unconnected,
        };
        self.probe(member, ticket).await;
        failure
    }

    /// Opens a stream without a relay, which would hide the fault.
    async fn connect(&self, member: &str) -> Result<ByteStream, NotSent> {
        let shared = Arc::clone(&self.cluster.node.shared);
        let member = shared.published.live_member(member).ok_or(NotSent::MemberGone)?;
        let opening = self.cluster.node.run(async move {
            let opening = Opening::Bytes { name: STREAM };
            let records = dialing::open_via(&shared, &member, opening, None, &|| true).await;
            let records = records.unwrap_or_else(dialing::unreachable)?;
            Ok(ByteStream::new(records, member.name().into(), &shared, None))
        });
        opening.await.unwrap_or(Err(NotSent::Stopped))
    }

    /// Returns `None` if the stream fails.
    async fn ask_on(&self, mut stream: ByteStream, member: &str, ticket: u64) -> Option<Path> {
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
        let mut arrivals = self.arrivals.0.subscribe();
        for _ in 0..ROUNDS {
            self.send_probes(member, ticket);
            let echo = Mark { ticket, is_long: true, is_echo: true };
            if timeout(ROUND, arrivals.wait_for(|all| all.items().contains(&echo))).await.is_ok() {
                return;
            }
        }
    }

    async fn survey(&self, member: &str, within: Duration) -> Survey {
        let first: u64 = host::random();
        let ticket = |probe: u32| first.wrapping_add(u64::from(probe));
        let mut survey = Survey::default();
        for step in 0..Survey::STEPS {
            if step < Survey::PROBES {
                self.send_probes(member, ticket(step));
            }
            sleep(within / Survey::STEPS).await;
            for probe in 0..Survey::PROBES.min(step + 1) {
                let is_due = probe + Survey::PATIENCE == step + 1;
                let echoes = self.arrivals.of(ticket(probe), true);
                for (size, is_echoed) in echoes.into_iter().enumerate() {
                    survey.echoed[size] |= is_echoed;
                    survey.missed[size] += u32::from(is_due && !is_echoed);
                }
            }
        }
        survey
    }

    fn send_probes(&self, member: &str, ticket: u64) {
        // The mark and the length of the padding take up to 15 bytes.
        let room = self.cluster.note_room::<Probe>().saturating_sub(15);
        for (is_long, length) in [(false, 0), (true, room)] {
            let mut padding = vec![0; length];
            // Compression would shorten anything else.
            host::fill_random(&mut padding);
            let mark = Mark { ticket, is_long, is_echo: false };
            notes::send_directly(&self.cluster.layers.messaging, member, &Probe { mark, padding });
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
                notes::send_directly(&cluster.layers.messaging, &from, &echo);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_blamed_only_if_loss_does_not_explain_the_failure() {
        let only_short = Outcome::Finished(Path::LongPacketsLost);
        for (outcome, echoed, missed, expected) in [
            (Outcome::Unconnected, [true, true], [1, 1], Path::StreamsBlocked),
            (Outcome::Unconnected, [true, false], [0, 24], Path::StreamsBlocked),
            (Outcome::Unconnected, [true, true], [0, 6], Path::Congested),
            (Outcome::Unconnected, [false, false], [24, 24], Path::Silent),
            (Outcome::Refused, [true, true], [6, 6], Path::StreamsBlocked),
            (Outcome::Connected, [true, true], [6, 6], Path::Open),
            (Outcome::Connected, [false, false], [24, 24], Path::Congested),
            (only_short, [true, false], [1, 24], Path::LongPacketsLost),
            (only_short, [true, false], [6, 24], Path::Congested),
            (only_short, [true, true], [0, 23], Path::Open),
        ] {
            let survey = Survey { echoed, missed };
            assert_eq!(survey.judge(outcome), expected, "{outcome:?} {survey:?}");
        }
    }
}
