//! Messages to any number of members.

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_proto::{Instant, RequestError};
use mingle_wire::Receivers;
use mingle_wire::messaging::{Audience, Body, Publication, Purpose};
use tokio::sync::mpsc;

use super::kept;
use super::patience::Patience;
use super::receipt::{Receipt, recipients};
use super::transfer::{Forwarding, Id, LocalCopy};
use crate::driver::{Command, Handle};
use crate::history::member::Member;
use crate::host::runtime::{JoinSet, sleep, timeout};
use crate::messaging::dispatch::Dispatch;
use crate::messaging::error::{CallError, NotSent, Unclear};
use crate::messaging::payload::Payload;
use crate::sync::lock;

/// A message to several members, which is sent when you `await` it:
/// [`Cluster::publish`](crate::Cluster::publish).
#[derive(Debug)]
#[must_use = "a message is only sent when it is awaited"]
pub struct Publishing {
    dispatch: Dispatch,
    keep: Option<Duration>,
}

/// The most members that get a message directly from this node.
const MAX_DIRECT: usize = 8;
/// The longest message that is sent directly to several members.
const MAX_DIRECT_BYTES: usize = 64 << 10;
/// The time that each kB adds to the default limit of a relayed message. Transfers that stall end much
/// earlier, so this only stops a member that claims to be working for ever.
const PER_KILOBYTE: Duration = Duration::from_secs(1);

impl Publishing {
    pub(crate) const fn new(dispatch: Dispatch) -> Self {
        Self { dispatch, keep: None }
    }

    /// Keeps the message for this time, for members that are cut off, join later or subscribe later.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    ///
    /// use mingle::{Cluster, Item, Target};
    ///
    /// let a = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let hour = Duration::from_secs(3600);
    /// let receipt = a.raw("news").publish(Target::others(), "hello").keep(hour).await?;
    /// assert!(receipt.reached.is_empty());
    ///
    /// let b = Cluster::builder("b").bind("127.0.0.1:0").seeds([a.local_addr()]).start().await?;
    /// let Some(Item::Item(news)) = b.raw("news").subscribe().next().await else { panic!() };
    /// assert_eq!(news.message.0, "hello");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// All members store kept messages, up to 64 MiB together, and those in the target deliver them.
    /// Each arrives once for each run of a program, or once in all with a state folder. Kept messages
    /// with one name from one publisher arrive in order, but independently of those that are not kept.
    /// An [`Item::Gap`](crate::Item::Gap) stands for those that expired before they were read.
    pub const fn keep(mut self, time: Duration) -> Self {
        self.keep = Some(time);
        self
    }

    /// Limits the time of the whole call. Members that have not confirmed the message by then are missing
    /// in the receipt. [`Duration::MAX`] sets no limit.
    ///
    /// By default, members have 10 seconds to confirm. A message that is not kept gets more time while
    /// its bytes flow, or while lost packets are repeated.
    pub fn within(mut self, time: Duration) -> Self {
        self.dispatch.limit_total(time);
        self
    }
}

impl IntoFuture for Publishing {
    type Output = Result<Receipt, CallError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        match self.keep {
            Some(time) => Box::pin(kept::publish(self.dispatch, time)),
            None => Box::pin(publish(self.dispatch)),
        }
    }
}

/// Sends a message to all members of a target. The way depends on the length and the number of
/// members.
pub(crate) async fn publish(dispatch: Dispatch) -> Result<Receipt, CallError> {
    let target = &dispatch.target;
    let mut receipt = Receipt::default();
    if target.is_one() {
        let (member, _) = dispatch.call_one(Purpose::Message).await?;
        receipt.reached.push(member.name().into());
        return Ok(receipt);
    }
    let (local, others) = recipients(&dispatch, &mut receipt);
    let payload = dispatch.pack(&others).map_err(|why| CallError::NotSent { member: None, why })?;
    let deadline = dispatch.node.shared.clock.now() + dispatch.within;
    let here = async {
        let member = local.first()?;
        Some((member, dispatch.deliver_here(payload.clone(), deadline).await))
    };
    let short = payload.bytes.len() <= MAX_DIRECT_BYTES;
    let elsewhere = async {
        if others.is_empty() || (others.len() <= MAX_DIRECT && short && !target.is_everybody()) {
            send_to_each(&dispatch, &others, &payload, deadline, &mut receipt).await;
            return Ok(());
        }
        spread(&dispatch, &others, &payload, deadline, &mut receipt).await
    };
    // A slow subscriber on this node must not use up the time of the other members.
    let (here, elsewhere) = tokio::join!(here, elsewhere);
    match here {
        Some((member, Ok(()))) => receipt.reached.insert(0, member.name().into()),
        Some((_, Err(error))) => receipt.missing.push(error),
        None => {}
    }
    if let Err(stop) = elsewhere {
        // An error would tell the caller that sending the message again is safe.
        if stop == Stop::BeforeSending && local.is_empty() {
            return Err(CallError::NotSent { member: None, why: NotSent::Stopped });
        }
        receipt.missing.extend(others.iter().map(|member| match stop {
            Stop::BeforeSending => CallError::not_sent(member.name(), NotSent::Stopped),
            Stop::WhileSending => CallError::unclear(member.name(), Unclear::Stopped),
        }));
    }
    Ok(receipt)
}

/// The moment at which this node left or stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    BeforeSending,
    WhileSending,
}

/// Sends the message to each member on its session.
async fn send_to_each(
    dispatch: &Dispatch,
    members: &[Arc<Member>],
    payload: &Payload,
    deadline: Instant,
    receipt: &mut Receipt,
) {
    let mut running = JoinSet::new();
    for member in members {
        let (dispatch, member, payload) = (dispatch.clone(), Arc::clone(member), payload.clone());
        running.spawn(async move {
            let result = dispatch.call(&member, Purpose::Message, payload, deadline, None).await;
            (member, result.map(drop))
        });
    }
    while let Some(Ok((member, result))) = running.join_next().await {
        receipt.note(member.name(), result);
    }
}

/// Lets the members pass the message on. A short message for everybody goes in packets.
async fn spread(
    dispatch: &Dispatch,
    members: &[Arc<Member>],
    payload: &Payload,
    deadline: Instant,
    receipt: &mut Receipt,
) -> Result<(), Stop> {
    let node = &dispatch.node;
    if node.commands.is_closed() {
        return Err(Stop::BeforeSending);
    }
    let shared = &node.shared;
    let is_for_all = dispatch.target.is_everybody();
    let audience = if is_for_all { Audience::All } else { Audience::Selected };
    let numbers = &dispatch.messaging.numbers;
    let (run, number) = (numbers.run, numbers.next(audience));
    let length = u32::try_from(payload.bytes.len()).unwrap_or(u32::MAX);
    let body = Body { length, plain: payload.plain, codec: payload.codec };
    let publisher: Arc<str> = shared.published.name.as_str().into();
    let id = Id { publisher, run, audience, number, name: Arc::clone(&dispatch.name) };
    let limit = dispatch.total().unwrap_or(dispatch.within + PER_KILOBYTE * (length / 1000));
    let patience = Patience::of_limit(limit);
    let mut in_packets = pin!(async {
        Ok(is_for_all && broadcast(node, &id.publication(body), &payload.bytes, members).await?)
    });
    // The members that have the message already only confirm that.
    let on_streams = async {
        let deadline = dispatch.total().map_or_else(|| shared.clock.now() + limit, |_| deadline);
        let copy = LocalCopy::whole(body, payload.bytes.clone());
        relay(node, id.clone(), copy, members, patience, deadline).await
    };
    let early = match dispatch.total() {
        Some(total) => timeout(patience.with(members).min(total), &mut in_packets).await.ok(),
        None => Some(in_packets.as_mut().await),
    };
    let all = || vec![Ok(()); members.len()];
    let results = match early.transpose()? {
        Some(true) => all(),
        Some(false) => on_streams.await,
        // The broadcast may wait for a silent member for longer than the caller has.
        None => tokio::select! {
            biased;
            Ok::<_, Stop>(true) = in_packets => all(),
            results = on_streams => results,
        },
    };
    for (member, result) in members.iter().zip(results) {
        receipt.note(member.name(), result.map_err(|why| CallError::unclear(member.name(), why)));
    }
    Ok(())
}

/// Sends the message along a tree of streams. Returns one result for each member.
async fn relay(
    node: &Handle,
    id: Id,
    copy: LocalCopy,
    members: &[Arc<Member>],
    patience: Patience,
    deadline: Instant,
) -> Vec<Result<(), Unclear>> {
    let (confirmations, confirmed) = mpsc::unbounded_channel();
    // Further copies of a long message would compete with the first ones for the link.
    let is_short = copy.total() <= MAX_DIRECT_BYTES;
    let (shared, copy, patience) = (Arc::clone(&node.shared), Arc::new(copy), Some(patience));
    let forwarding = Arc::new(Forwarding { shared, id, copy, patience, confirmations });
    let tree = forwarding.tree(members.iter().map(|member| member.name())).of_publisher();
    let open = Arc::new(Mutex::new(Unconfirmed {
        names: members.iter().map(|member| member.name().into()).collect(),
        confirmed,
    }));
    let rest = Arc::clone(&open);
    let work = async move {
        let left = forwarding.shared.clock.until(deadline);
        // A relay whose own links are poor keeps sending signs of life, so nobody takes over its list.
        // In the reverse order, the members at the ends of the lists come first.
        let second_tree = async {
            if is_short {
                sleep(left / 2).await;
                let tree = forwarding.tree(lock(&rest).update().iter().rev().map(|name| &**name));
                if forwarding.pass_on(tree.of_publisher()).await.is_empty() {
                    return;
                }
            }
            pending::<()>().await;
        };
        let both = async {
            tokio::select! {
                biased;
                _ = forwarding.pass_on(tree) => {}
                () = second_tree => {}
            }
        };
        timeout(left, both).await
    };
    let why = match node.run(work).await {
        Some(Ok(())) => Unclear::Disconnected,
        Some(Err(_)) => Unclear::TimedOut,
        None => Unclear::Stopped,
    };
    let mut open = lock(&open);
    let open = open.update();
    let result = |name| if open.contains(name) { Err(why.clone()) } else { Ok(()) };
    members.iter().map(|member| result(member.name())).collect()
}

/// The members that have not confirmed a message.
struct Unconfirmed {
    names: BTreeSet<Arc<str>>,
    confirmed: mpsc::UnboundedReceiver<Arc<str>>,
}

impl Unconfirmed {
    fn update(&mut self) -> &BTreeSet<Arc<str>> {
        while let Ok(name) = self.confirmed.try_recv() {
            self.names.remove(&name);
        }
        &self.names
    }
}

/// Sends a short message to everybody in packets. Returns `true` if exactly these members have
/// confirmed it.
async fn broadcast(
    node: &Handle,
    publication: &Publication<'_>,
    message: &[u8],
    members: &[Arc<Member>],
) -> Result<bool, Stop> {
    if message.len() > MAX_IN_PACKET {
        return Ok(false);
    }
    let payload = publication.to_broadcast(message);
    let command = |reply| Command::Publish { payload, reply };
    match node.order(command).await {
        Some(Ok(receivers)) => {
            Ok(receivers == members.iter().map(|member| Receivers::of(member.name())).sum())
        }
        Some(Err(RequestError::Leaving)) => Err(Stop::BeforeSending),
        None => Err(Stop::WhileSending),
        // It is too long with the names, or there are too many broadcasts.
        Some(Err(_)) => Ok(false),
    }
}

/// The longest message that could fit into a packet.
const MAX_IN_PACKET: usize = 1000;
