//! Passes long messages on from member to member, while they are still arriving.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use std::{io, slice};

use bytes::Bytes;
use mingle_messaging::{Attempt, MAX_MESSAGE, Relay, fanout};
use mingle_wire::messaging::{Audience, Body, Opening, Publication, Received, Transfer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Notify, Semaphore};
use tracing::debug;

use super::patience::{Bypass, Patience};
use super::topics::{Topics, payload};
use crate::history::member::Member;
use crate::host::runtime::{JoinSet, sleep, timeout};
use crate::messaging::record_streams::bytes::ByteStream;
use crate::messaging::record_streams::dialing;
use crate::shared::Shared;
use crate::sync::lock;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::transfer";

/// The messages that are arriving, so that another member can continue to send them.
#[derive(Debug)]
pub(crate) struct Transfers {
    copies: Mutex<BTreeMap<Id, Weak<LocalCopy>>>,
    /// KiB of memory for messages that are passed on.
    memory: Semaphore,
}

/// The head of a message that members pass on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id {
    pub(crate) publisher: Arc<str>,
    pub(crate) run: u64,
    pub(crate) audience: Audience,
    pub(crate) number: u64,
    pub(crate) name: Arc<str>,
}

/// A message that is complete, or still growing.
#[derive(Debug)]
pub(crate) struct LocalCopy {
    body: Body,
    buffer: Mutex<Buffer>,
    grown: Notify,
}

#[derive(Debug)]
enum Buffer {
    Part(Vec<u8>),
    Whole(Bytes),
}

const MEMORY: usize = 256 << 10;
/// The time without progress after which a member is given up.
const STALLED: Duration = Duration::from_secs(5);
/// The pause between two signs of life.
const SIGN: Duration = Duration::from_secs(1);
/// The time in which another member can continue an interrupted transfer.
const GRACE: Duration = Duration::from_secs(10);
/// The pause before another attempt with the same member.
const PAUSE: Duration = Duration::from_millis(200);
/// The bytes that are read and written at once. With two members to pass a message on to, all buffers
/// together stay below 256 KiB.
const CHUNK: usize = 16 << 10;
/// The longest head and the longest result, in bytes.
const MAX_BLOCK: usize = 4 << 20;
/// The bytes that a listener sends while it works, and before its result.
const WORKING: u8 = 0;
const DONE: u8 = 1;
/// Precedes the names of members that have confirmed meanwhile. Only a dialer that sent a patience
/// understands it.
const CONFIRMED: u8 = 2;

impl Default for Transfers {
    fn default() -> Self {
        Self { copies: Mutex::default(), memory: Semaphore::new(MEMORY) }
    }
}

impl Transfers {
    /// Returns the copy of a message, with what has arrived of it before.
    fn copy(&self, id: &Id, body: Body) -> Arc<LocalCopy> {
        let mut copies = lock(&self.copies);
        copies.retain(|_, copy| copy.strong_count() > 0);
        if let Some(copy) = copies.get(id).and_then(Weak::upgrade) {
            return copy;
        }
        let copy = Arc::new(LocalCopy::new(body, Buffer::Part(Vec::new())));
        copies.insert(id.clone(), Arc::downgrade(&copy));
        copy
    }
}

impl Id {
    pub(crate) fn publication(&self, body: Body) -> Publication<'_> {
        let Self { publisher, run, audience, number, name } = self;
        let (run, audience, number) = (*run, *audience, *number);
        Publication { publisher, run, audience, number, name, body }
    }
}

impl From<&Publication<'_>> for Id {
    fn from(publication: &Publication<'_>) -> Self {
        Self {
            publisher: publication.publisher.into(),
            run: publication.run,
            audience: publication.audience,
            number: publication.number,
            name: publication.name.into(),
        }
    }
}

impl LocalCopy {
    fn new(body: Body, buffer: Buffer) -> Self {
        Self { body, buffer: Mutex::new(buffer), grown: Notify::new() }
    }

    /// Creates the copy of the publisher.
    pub(crate) fn whole(body: Body, bytes: Bytes) -> Self {
        Self::new(body, Buffer::Whole(bytes))
    }

    pub(super) fn total(&self) -> usize {
        self.body.length as usize
    }

    fn length(&self) -> usize {
        match &*lock(&self.buffer) {
            Buffer::Part(bytes) => bytes.len(),
            Buffer::Whole(bytes) => bytes.len(),
        }
    }

    /// Adds bytes that arrived for this position. Several members may send the same ones. Returns the
    /// message when it has become complete.
    fn put(&self, position: usize, bytes: &[u8]) -> Option<Bytes> {
        let mut buffer = lock(&self.buffer);
        let Buffer::Part(part) = &mut *buffer else { return None };
        let new = part.len().checked_sub(position).and_then(|known| bytes.get(known..))?;
        let room = self.total().saturating_sub(part.len());
        let new = new.get(..new.len().min(room)).unwrap_or_default();
        if part.capacity() - part.len() < new.len() {
            // At most twice the bytes that have arrived, and never more than the whole message.
            part.reserve_exact(new.len().max(part.len()).min(room));
        }
        part.extend_from_slice(new);
        let whole = (part.len() == self.total()).then(|| Bytes::from(std::mem::take(part)));
        if let Some(whole) = &whole {
            *buffer = Buffer::Whole(whole.clone());
        }
        drop(buffer);
        self.grown.notify_waiters();
        whole
    }

    /// Waits for bytes at this position, and replaces `out` by some of them.
    async fn read(&self, position: usize, out: &mut Vec<u8>) {
        out.clear();
        loop {
            let grown = self.grown.notified();
            {
                let buffer = lock(&self.buffer);
                let bytes = match &*buffer {
                    Buffer::Part(bytes) => bytes.get(position..),
                    Buffer::Whole(bytes) => bytes.get(position..),
                };
                let bytes = bytes.unwrap_or_default();
                if !bytes.is_empty() {
                    out.extend_from_slice(bytes.get(..CHUNK).unwrap_or(bytes));
                    return;
                }
            }
            grown.await;
        }
    }
}

/// A message that this node gives to other members.
pub(super) struct Forwarding {
    pub(super) shared: Arc<Shared>,
    pub(super) id: Id,
    pub(super) copy: Arc<LocalCopy>,
    /// `None` if an older publisher or relay has sent none.
    pub(super) patience: Option<Patience>,
    /// Receives the name of each member as soon as it is known to have the message.
    pub(super) confirmations: UnboundedSender<Arc<str>>,
}

impl Forwarding {
    pub(super) fn tree<'n>(&self, receivers: impl IntoIterator<Item = &'n str>) -> Relay {
        Relay::new(receivers.into_iter().map(Into::into).collect(), fanout(self.copy.total()))
    }

    fn confirm(&self, name: Arc<str>) {
        // Nobody may wait for the names any longer.
        let _ = self.confirmations.send(name);
    }

    /// Gives the message to all members of a tree. Returns those that have not confirmed it in the end.
    pub(super) async fn pass_on(self: &Arc<Self>, mut relay: Relay) -> Vec<Arc<str>> {
        let (report, mut silent) = unbounded_channel();
        // Dropping the set ends all attempts, so that another member can take over.
        let mut running = JoinSet::new();
        loop {
            while let Some(attempt) = relay.poll_attempt() {
                let member = self.shared.published.timeline.member(&attempt.to);
                let Some(member) = member.filter(|member| member.state.is_live()) else {
                    relay.gone(attempt.id);
                    continue;
                };
                let after = self.patience.map(|patience| patience.with(slice::from_ref(&member)));
                let bypass = Bypass { attempt: attempt.id, after, report: Some(report.clone()) };
                let this = Arc::clone(self);
                running.spawn(async move {
                    let (id, result) = (attempt.id, give(&this, &member, attempt, bypass).await);
                    if result.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::TimedOut) {
                        this.shared.traffic.routes.doubt(&member);
                    }
                    (id, result)
                });
            }
            let finished = tokio::select! {
                biased;
                Some(attempt) = silent.recv() => {
                    relay.bypass(attempt);
                    continue;
                }
                finished = running.join_next() => finished,
            };
            match finished {
                Some(Ok((attempt, Ok(missing)))) => relay.finished(attempt, missing),
                Some(Ok((attempt, Err(error)))) => {
                    debug!(target: TARGET, %error, "a member did not take a message; another one takes over its part");
                    match error.kind() {
                        io::ErrorKind::TimedOut => relay.stalled(attempt),
                        _ => relay.failed(attempt),
                    }
                }
                Some(Err(failed)) if failed.is_panic() => {
                    std::panic::resume_unwind(failed.into_panic())
                }
                // The runtime is shutting down.
                Some(Err(_)) | None => break,
            }
        }
        relay.unconfirmed().cloned().collect()
    }
}

/// Gives a message to one member, which passes it on to the rest of its part. Returns the members of
/// that part that have not confirmed it.
async fn give(
    forwarding: &Forwarding,
    member: &Arc<Member>,
    attempt: Attempt,
    mut bypass: Bypass,
) -> io::Result<Vec<Arc<str>>> {
    let Forwarding { shared, id, copy, patience, .. } = forwarding;
    if attempt.tries > 0 {
        sleep(PAUSE * attempt.tries).await;
    }
    let opening = dialing::open(shared, member, Opening::Transfer);
    // The rest of the part waits for the first attempt, so only a retry assumes that a stranger is far away.
    let trips = &member.round_trips;
    let allowance = if attempt.tries == 0 { trips.measured_allowance() } else { trips.allowance() };
    let opening = Box::pin(timeout(Relay::PATIENCE + allowance, opening));
    let records = bypass.watch(opening).await?.map_err(io::Error::other)?;
    let mut stream = ByteStream::new(records, member.name().into(), shared, None);
    let part: &[Arc<str>] = if bypass.is_taken() { &[] } else { &attempt.rest };
    let receivers = part.iter().map(|name| &**name).collect();
    let mut head = Vec::new();
    match patience.and_then(|patience| patience.encode_for(member)) {
        Some(patience) => head.extend(patience),
        // An older member keeps its usual pause between signs of life.
        None => bypass.after = bypass.after.map(|after| after + SIGN),
    }
    Transfer { publication: id.publication(copy.body), receivers }.encode(&mut head);
    let stalled = STALLED + member.round_trips.allowance();
    // Another member may have sent a part of it before.
    let resumed = async {
        stream.write_all(&head).await?;
        stream.flush().await?;
        stream.read_u64().await
    };
    let position = bypass.watch(timeout(stalled, resumed)).await??;
    let mut position = usize::try_from(position).unwrap_or(usize::MAX);
    let (mut reader, mut writer) = tokio::io::split(stream);
    let sending = async {
        let mut chunk = Vec::new();
        while position < copy.total() {
            copy.read(position, &mut chunk).await;
            writer.write_all(&chunk).await?;
            position += chunk.len();
        }
        writer.flush().await?;
        pending().await
    };
    // A peer can confirm only the members of its own part, and each only once.
    let mut open: BTreeSet<Arc<str>> = attempt.rest.iter().chain([&attempt.to]).cloned().collect();
    let mut confirm =
        |name: &str| open.take(name).into_iter().for_each(|it| forwarding.confirm(it));
    // A write can block for long on a slow link. The member sends signs of life only while bytes reach it.
    let listening = async {
        loop {
            match bypass.watch(timeout(stalled, reader.read_u8())).await?? {
                WORKING => {}
                CONFIRMED => {
                    let block = read_block(&mut reader, stalled).await?;
                    decode_names(&block)?.into_iter().for_each(&mut confirm);
                }
                _ => return read_block(&mut reader, stalled).await,
            }
        }
    };
    let result = tokio::select! {
        biased;
        result = listening => result?,
        failed = sending => return failed,
    };
    let missing = BTreeSet::from_iter(decode_names(&result)?);
    confirm(&attempt.to);
    part.iter().map(|name| &**name).filter(|name| !missing.contains(name)).for_each(confirm);
    Ok(open.into_iter().collect())
}

/// Encodes a result, or a list of confirmations, which has the same format.
fn encode_names(kind: u8, names: &[Arc<str>]) -> Vec<u8> {
    let mut block = vec![kind];
    Received { missing: names.iter().map(|name| &**name).collect() }.encode(&mut block);
    block
}

fn decode_names(block: &[u8]) -> io::Result<Vec<&str>> {
    Ok(Received::decode(block).map_err(io::Error::other)?.missing)
}

async fn in_time<R>(work: impl Future<Output = io::Result<R>>) -> io::Result<R> {
    timeout(STALLED, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Reads a head or a result, which has its length in front.
async fn read_block(
    stream: &mut (impl AsyncRead + Unpin),
    within: Duration,
) -> io::Result<Vec<u8>> {
    let length = timeout(within, stream.read_u32()).await?? as usize;
    if length > MAX_BLOCK {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut block = Vec::new();
    timeout(within, stream.take(length as u64).read_to_end(&mut block)).await??;
    if block.len() == length { Ok(block) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Receives a message from another member, delivers it, and passes it on.
pub(crate) async fn receive(
    transfers: &Transfers,
    topics: &Topics,
    mut stream: ByteStream,
) -> io::Result<()> {
    let word = in_time(stream.read_u32()).await?;
    let patience = Patience::decode(word);
    let head = match patience {
        Some(_) => read_block(&mut stream, STALLED).await?,
        None => read_block(&mut word.to_be_bytes().chain(&mut stream), STALLED).await?,
    };
    let transfer = Transfer::decode(&head).map_err(io::Error::other)?;
    let (publication, body) = (transfer.publication, transfer.publication.body);
    let length = body.length as usize;
    if length > MAX_MESSAGE {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let id = Id::from(&publication);
    let (confirmations, confirmed) = unbounded_channel();
    if transfer.receivers.is_empty() && topics.has(&publication) {
        in_time(stream.write_u64(length as u64)).await?;
        while_alive(&mut stream, patience, confirmed, topics.flushed(&id.name)).await?;
        return finish(&mut stream, &[]).await;
    }
    let kibibytes = u32::try_from(length >> 10).unwrap_or(u32::MAX);
    let memory = transfers.memory.acquire_many(kibibytes);
    let _memory = timeout(STALLED / 2, memory).await.map_err(io::Error::from)?;
    let copy = transfers.copy(&id, body);
    let first = copy.length();
    in_time(stream.write_u64(first as u64)).await?;

    let shared = Arc::clone(&topics.shared);
    let forwarding = Arc::new(Forwarding { shared, id, copy, patience, confirmations });
    let Forwarding { id, copy, .. } = &*forwarding;
    let (mut reader, mut writer) = tokio::io::split(stream);
    let arrival = async {
        if length == 0 {
            deliver(topics, id, copy, Bytes::new());
        }
        let (mut position, mut chunk) = (first, vec![0; CHUNK]);
        while position < length {
            let read = timeout(2 * GRACE, reader.read(&mut chunk)).await??;
            if read == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
            }
            if let Some(whole) = copy.put(position, chunk.get(..read).unwrap_or_default()) {
                deliver(topics, id, copy, whole);
            }
            position += read;
        }
        topics.flushed(&id.name).await;
        forwarding.confirm(topics.shared.published.name.as_str().into());
        Ok(())
    };
    let passing = forwarding.pass_on(forwarding.tree(transfer.receivers));
    let work = async { tokio::try_join!(arrival, async { Ok(passing.await) }) };
    match while_alive(&mut writer, patience, confirmed, work).await.and_then(|result| result) {
        Ok(((), missing)) => finish(&mut writer, &missing).await,
        Err(error) => {
            if copy.length() < length {
                // Another member may continue from here.
                sleep(GRACE).await;
            }
            Err(error)
        }
    }
}

fn deliver(topics: &Topics, id: &Id, copy: &LocalCopy, whole: Bytes) {
    let body = copy.body;
    topics.deliver_once(&id.publication(body), payload(body, whole));
}

/// Does the work, and sends signs of life until it is done. With a patience, they
/// name the members that have confirmed, because the result may come too late.
async fn while_alive<R>(
    writer: &mut (impl AsyncWrite + Unpin),
    patience: Option<Patience>,
    mut confirmed: UnboundedReceiver<Arc<str>>,
    work: impl Future<Output = R>,
) -> io::Result<R> {
    let pause = patience.map_or(SIGN, |patience| patience.pause().min(SIGN));
    // Most transfers end before the first sign, and send nothing but their result.
    let (mut work, mut is_reporting) = (pin!(work), false);
    loop {
        let mut names = Vec::new();
        let sign = tokio::select! {
            biased;
            // This comes first, because busy work can use up the task's budget at every turn.
            () = sleep(pause) => vec![WORKING],
            result = &mut work => return Ok(result),
            1.. = confirmed.recv_many(&mut names, MAX_BLOCK >> 8), if is_reporting => {
                encode_names(CONFIRMED, &names)
            }
        };
        is_reporting = patience.is_some();
        in_time(writer.write_all(&sign)).await?;
    }
}

async fn finish(writer: &mut (impl AsyncWrite + Unpin), missing: &[Arc<str>]) -> io::Result<()> {
    in_time(writer.write_all(&encode_names(DONE, missing))).await?;
    in_time(writer.shutdown()).await
}
