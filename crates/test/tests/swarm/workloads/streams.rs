//! A stream delivers its bytes in order, to a member of its target, and ends with an error unless
//! it is complete.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use mingle::messaging::ByteStream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::Workload;
use crate::SECOND;
use crate::fleet::Fleet;
use crate::ledger::{Audience, Ledger, any_length, number_of, payload};
use crate::member::Member;

#[derive(Default)]
pub(super) struct Streams {
    ledger: Ledger,
    /// The directions that were shut down, as pairs of a stream and its writer.
    finished: RefCell<BTreeSet<(u64, Side)>>,
    /// The streams that a side has dropped on purpose.
    abandoned: RefCell<BTreeSet<u64>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Client,
    Server,
}

/// A few streams exceed the buffers of TCP.
const LONG: usize = 600_000;

/// A stream to an unreachable host does not end by itself.
fn patience(fleet: &Fleet) -> Duration {
    20 * SECOND + 2 * fleet.network_time() + 4 * fleet.plan.topology.time_for(LONG as u64)
}

impl Workload for Streams {
    fn successes(&self) -> &'static [&'static str] {
        &["stream"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let (mut streams, this, shared) =
            (member.node.streams("echo"), Rc::clone(&self), Rc::clone(member));
        tokio::task::spawn_local(async move {
            while let Some(stream) = streams.next().await {
                // The client notices any error.
                shared.spawn(&this, async |this, member| {
                    let _ = timeout(patience(&member.fleet), this.echo(member, stream)).await;
                });
            }
        });
        member.repeat(&self, 1200, Self::call);
    }
}

impl Streams {
    async fn call(&self, member: &Member) {
        let (fleet, began) = (&member.fleet, member.fleet.now());
        let audience = if fleet.chance(70) { Audience::one_member(member) } else { Audience::All };
        let number = self.ledger.send(member, &audience);
        let stream = match member.node.open(audience.target(), "echo").await {
            Ok(stream) => stream,
            Err(error) => return member.tolerate_for_one("a stream", began, &audience, &error),
        };
        member.check_promptness(began, Duration::ZERO);
        let server = stream.member().to_owned();
        let result = timeout(patience(fleet), self.converse(member, stream, number)).await;
        let is_abandoned = self.abandoned.borrow().contains(&number);
        match result {
            Ok(Ok(())) => {}
            Ok(Err(_)) if is_abandoned => {}
            failure => member.tolerate("a stream", began, Some(&server), &failure),
        }
    }

    async fn converse(
        &self,
        member: &Member,
        mut stream: ByteStream,
        number: u64,
    ) -> io::Result<()> {
        let length = if member.fleet.chance(3) { LONG } else { any_length(&member.fleet) };
        let sent = payload(number, length);
        if !self.write(member, &mut stream, &sent, Side::Client).await? {
            return Ok(());
        }
        let echo = self.read(&mut stream, Side::Server).await?;
        assert!(echo == sent, "stream {number} has returned other bytes");
        let server = stream.member();
        assert!(
            self.ledger.get(number).has_reached(server),
            "{server} has not had stream {number}"
        );
        member.count("stream");
        Ok(())
    }

    async fn echo(&self, member: &Member, mut stream: ByteStream) -> io::Result<()> {
        let bytes = self.read(&mut stream, Side::Client).await?;
        let sent = self.ledger.arrive(member, number_of(&bytes), Some(stream.member()));
        assert_eq!(sent.arrivals.len(), 1, "two members have accepted one stream");
        self.write(member, &mut stream, &bytes, Side::Server).await.map(drop)
    }

    /// Writes in pieces. Returns `false` if it has abandoned the stream on purpose.
    async fn write(
        &self,
        member: &Member,
        stream: &mut ByteStream,
        bytes: &[u8],
        side: Side,
    ) -> io::Result<bool> {
        let fleet = &member.fleet;
        for piece in bytes.chunks(bytes.len().div_ceil(fleet.number(1..=5))) {
            stream.write_all(piece).await?;
            if fleet.chance(30) {
                stream.flush().await?;
                sleep(fleet.time(0..=1000)).await;
            }
            if fleet.chance(3) {
                self.abandoned.borrow_mut().insert(number_of(bytes));
                return Ok(false);
            }
        }
        self.finished.borrow_mut().insert((number_of(bytes), side));
        stream.shutdown().await.map(|()| true)
    }

    async fn read(&self, stream: &mut ByteStream, writer: Side) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).await?;
        let number = number_of(&bytes);
        assert!(
            self.finished.borrow().contains(&(number, writer)),
            "stream {number} has ended cleanly, but its {writer:?} has not finished it"
        );
        Ok(bytes)
    }
}
