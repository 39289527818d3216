use std::sync::Arc;

use mingle_proto::{MAX_STREAM_PAYLOAD, RequestError};
use mingle_wire::Checksum;
use tokio::sync::oneshot;

use super::{Cluster, check_length};
use crate::driver::Command;
use crate::error::SendError;
use crate::history::member::Member;
use crate::messaging::codec::encode;
use crate::messaging::dispatch::Dispatch;
use crate::messaging::payload::Payload;
use crate::messaging::{
    Answers, ByteStream, ByteStreams, CallError, CodecMessage, CodecRequest, Group, Publishing,
    RawMessages, Requesting, Requests, Subscriber, Target, record_streams,
};
use crate::streams::lanes::{Delivery, Lane, Outgoing};
use crate::user_messages::{BroadcastReceipt, Broadcasts, Messages, Recipient};

/// Typed messages between mingle nodes.
impl Cluster {
    /// Sends a request to a member, and waits for the answer. If the target selects several members,
    /// the request goes to one of them. Its type implements [`Request`](crate::Request), or
    /// [`CodecRequest`] if it has a codec of its own.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::{Cluster, Request, Target};
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct PriceOf {
    ///     item: String,
    /// }
    ///
    /// impl Request for PriceOf {
    ///     const NAME: &'static str = "price";
    ///     type Response = u64;
    /// }
    ///
    /// let shop = Cluster::builder("shop").bind("127.0.0.1:0").tag("role", "shop").start().await?;
    /// let mut requests = shop.requests::<PriceOf>();
    /// tokio::spawn(async move {
    ///     while let Some(request) = requests.next().await {
    ///         let price = if request.item == "apple" { 30 } else { 100 };
    ///         request.respond(&price).ok(); // fails if the caller has given up
    ///     }
    /// });
    ///
    /// let client = Cluster::builder("client").bind("127.0.0.1:0").start().await?;
    /// client.join([shop.local_addr()]).await;
    /// let question = PriceOf { item: "apple".to_owned() };
    /// assert_eq!(client.request("shop", &question).await?, 30);
    /// assert_eq!(client.request(Target::tag("role", "shop"), &question).await?, 30);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`CallError::NotSent`] means that the request was not carried out, and
    /// [`CallError::Unclear`] that it may have been. A request is never carried out twice.
    ///
    /// [`CallError::NotSent`]: crate::CallError::NotSent
    /// [`CallError::Unclear`]: crate::CallError::Unclear
    pub fn request<R: CodecRequest>(&self, to: impl Into<Target>, request: &R) -> Requesting<R> {
        Requesting::new(self.dispatch(to.into(), R::NAME, encode::<R::Codec, R>(request)))
    }

    /// Sends a request to all members of a target, and returns their answers as they arrive.
    ///
    /// It asks 96 members at a time, and the last ones after at most a tenth of the time limit. With more
    /// members it keeps the connections only if another such request came within 30 s before.
    pub fn request_all<R: CodecRequest>(&self, to: impl Into<Target>, request: &R) -> Answers<R> {
        Answers::new(self.dispatch(to.into(), R::NAME, encode::<R::Codec, R>(request)))
    }

    /// Subscribes to requests of this type.
    #[must_use]
    pub fn requests<R: CodecRequest>(&self) -> Requests<R> {
        Requests::new(&self.layers.messaging, R::NAME)
    }

    /// Returns the live members of a target, ordered by name.
    #[must_use]
    pub fn select(&self, target: &Target) -> Vec<Arc<Member>> {
        self.layers.messaging.select(target)
    }

    /// Sends a message to all members of a target, and waits until they have it. A message can have
    /// up to 64 MiB. Its type implements [`TypedMessage`](crate::TypedMessage), or [`CodecMessage`] if it
    /// has a codec of its own.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::{Cluster, Item, Target, TypedMessage};
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Reload {
    ///     path: String,
    /// }
    ///
    /// impl TypedMessage for Reload {
    ///     const NAME: &'static str = "reload";
    /// }
    ///
    /// let web = Cluster::builder("web").bind("127.0.0.1:0").start().await?;
    /// let admin = Cluster::builder("admin").bind("127.0.0.1:0").start().await?;
    /// admin.join([web.local_addr()]).await;
    ///
    /// let mut messages = web.subscribe::<Reload>();
    /// let receipt = admin.publish(Target::others(), &Reload { path: "/etc".to_owned() }).await?;
    /// assert!(receipt.is_complete(), "{receipt}");
    /// let Some(Item::Item(reload)) = messages.next().await else { panic!("no message") };
    /// assert_eq!((reload.path.as_str(), &*reload.from), ("/etc", "admin"));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Members pass long messages and those for many members on to each other. A member without a
    /// subscriber drops the message, and counts it as `published_unheard`. A member that the receipt names
    /// as reached has the message before all that are published afterwards. One that is missing may still
    /// get it, even after later ones. [`Publishing::keep`] keeps the order for those too, and reaches
    /// members that come later.
    ///
    /// # Errors
    ///
    /// Fails only if the message was not sent to anybody. The receipt has the members that did not
    /// confirm it.
    pub fn publish<M: CodecMessage>(&self, to: impl Into<Target>, message: &M) -> Publishing {
        Publishing::new(self.dispatch(to.into(), M::NAME, encode::<M::Codec, M>(message)))
    }

    /// Subscribes to published messages of this type.
    #[must_use]
    pub fn subscribe<M: CodecMessage>(&self) -> Subscriber<M> {
        Subscriber::new(&self.layers.messaging, M::NAME)
    }

    /// Opens a stream of bytes to a member that subscribes to this name.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::Cluster;
    /// use tokio::io::{AsyncReadExt, AsyncWriteExt};
    ///
    /// let a = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let b = Cluster::builder("b").bind("127.0.0.1:0").start().await?;
    /// a.join([b.local_addr()]).await;
    ///
    /// let mut streams = b.streams("backup");
    /// let mut out = a.open("b", "backup").await?;
    /// out.write_all(b"many bytes").await?;
    /// out.shutdown().await?;
    ///
    /// let mut backup = streams.next().await.ok_or("the node has stopped")?;
    /// let mut text = String::new();
    /// backup.read_to_string(&mut text).await?;
    /// assert_eq!((backup.member(), text.as_str()), ("a", "many bytes"));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if no member of the target accepts the stream.
    pub async fn open(&self, to: impl Into<Target>, name: &str) -> Result<ByteStream, CallError> {
        let target = to.into();
        record_streams::bytes::open(&self.node, &self.layers.messaging, &target, name).await
    }

    /// Subscribes to streams that members open with this name.
    #[must_use]
    pub fn streams(&self, name: &str) -> ByteStreams {
        ByteStreams::new(&self.layers.messaging.streams, name)
    }

    /// Follows the live members of a target. The group is empty until its first [`Group::next`].
    #[must_use]
    pub fn group(&self, target: impl Into<Target>) -> Group {
        Group::new(&self.node.shared, target.into())
    }

    /// Follows the live members of a target, and keeps data of the program for each. A new member
    /// gets the default value.
    #[must_use]
    pub fn group_with<T: Default>(&self, target: impl Into<Target>) -> Group<T> {
        Group::new(&self.node.shared, target.into())
    }

    /// Returns the messages with this name in raw form, for programs that encode them themselves.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::Cluster;
    /// use mingle::messaging::Raw;
    ///
    /// let node = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let mut requests = node.raw("upper").requests();
    /// tokio::spawn(async move {
    ///     while let Some(request) = requests.next().await {
    ///         request.respond(&Raw(request.0.to_ascii_uppercase().into())).ok();
    ///     }
    /// });
    /// assert_eq!(node.raw("upper").request("a", "text").await?.0, "TEXT");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn raw(&self, name: impl Into<Arc<str>>) -> RawMessages {
        RawMessages::new(self.node.clone(), Arc::clone(&self.layers.messaging), name.into())
    }

    /// Sends a short message in one packet. Returns `None` if the member cannot receive that.
    /// Only mingle's own crates use this, with names that begin with `mingle/notes/`.
    #[doc(hidden)]
    pub fn note<M: CodecMessage>(&self, to: &str, message: &M) -> Option<()> {
        crate::messaging::notes::send(&self.layers.messaging, to, message)
    }

    /// Returns the length of the note that fills a packet.
    pub(crate) fn note_room<M: CodecMessage>(&self) -> usize {
        crate::messaging::notes::room::<M>(&self.layers.messaging)
    }

    fn dispatch(&self, target: Target, name: &str, payload: Result<Payload, String>) -> Dispatch {
        Dispatch::new(&self.node, &self.layers.messaging, target, name, payload)
    }
}

/// Plain bytes, for members without typed messages: memberlist, Serf and mingle 0.1.
impl Cluster {
    /// Sends a user message in one packet. Packets can get lost; [`Cluster::send_reliable`] reports
    /// whether the message arrived.
    ///
    /// The packet goes to the last known address of the member. If another node has taken over that
    /// address, that node receives the message.
    ///
    /// Short messages that several tasks send to one member at the same moment share a packet.
    /// Messages may arrive in another order than they were sent in.
    ///
    /// # Errors
    ///
    /// Fails if the message does not fit into a packet, if no live member has that name, or if the
    /// node has stopped.
    pub async fn send(
        &self,
        to: impl Into<Recipient>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<(), SendError> {
        // A task that sends in a loop would otherwise never yield to others.
        tokio::task::coop::consume_budget().await;
        let to = match to.into() {
            Recipient::Address(address) => (address, Checksum::Omit),
            Recipient::Member(name) => {
                let no_such = || RequestError::NoSuchMember { name: name.as_str().into() };
                let member = self.node.shared.published.live_member(&name).ok_or_else(no_such)?;
                (member.address(), member.checksum())
            }
        };
        let payload: Vec<u8> = payload.into();
        self.node.shared.traffic.send_bundled(to, &payload).await
    }

    /// Sends a user message of up to 13 MiB on a stream.
    ///
    /// If the receiver runs mingle, this returns when the receiver has passed the message to its
    /// subscribers, and messages that are sent one after another arrive in that order. If it runs
    /// memberlist or Serf, this returns when the message is written.
    ///
    /// A message for a member reaches that member or fails, even if another node has taken over its
    /// address. Members that run memberlist, Serf or mingle 0.1 accept messages for any name, so
    /// this node first checks their name, unless they answered to it within the last
    /// `probe_interval`. A message for an address reaches any node that is there.
    ///
    /// # Errors
    ///
    /// Fails if the peer can't be reached, if another node is at the member's address
    /// ([`SendError::OtherNode`]), if no live member has that name, or if the node has stopped. If
    /// the stream was already open, the message may have arrived despite the error.
    pub async fn send_reliable(
        &self,
        to: impl Into<Recipient>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<(), SendError> {
        let (mut to, mut payload) = (to.into(), payload.into());
        check_length(payload.len(), MAX_STREAM_PAYLOAD, "split it")?;
        while let Some(lane) = self.lane(&to).await? {
            let (reply, answer) = oneshot::channel();
            match lane.send(Outgoing { payload, reply }).await {
                Ok(()) => match answer.await.map_err(|_| SendError::Stopped)?? {
                    Delivery::Acknowledged => return Ok(()),
                    Delivery::Verified { payload: cleared, to: address } => {
                        (to, payload) = (Recipient::Address(address), cleared);
                        break;
                    }
                },
                // The lane has just closed: open a new one.
                Err(unsent) => payload = unsent.0.payload,
            }
        }
        let command = |reply| Command::SendStream { to, payload, reply };
        Ok(self.node.order(command).await.ok_or(SendError::Stopped)??)
    }

    /// Sends a message to all other live members that run mingle.
    ///
    /// Members forward it to each other, so this node sends only eight packets, however large the
    /// cluster is. Returns after a few round trips, when every member has acknowledged it or was
    /// given up.
    ///
    /// Lost packets are sent again up to six times. Each member receives a broadcast once, in no
    /// particular order. A member that joins or leaves at the same time may miss it.
    ///
    /// # Errors
    ///
    /// Fails if the message and this node's name together exceed 1,001 bytes, or if the node is
    /// leaving or has stopped.
    pub async fn broadcast(
        &self,
        payload: impl Into<Vec<u8>>,
    ) -> Result<BroadcastReceipt, SendError> {
        let payload = payload.into();
        let command = |reply| Command::Broadcast { payload, reply };
        Ok(self.node.order(command).await.ok_or(SendError::Stopped)??)
    }

    /// Subscribes to user messages from other nodes.
    #[must_use]
    pub fn messages(&self) -> Messages {
        self.node.shared.published.messages.subscribe()
    }

    /// Subscribes to broadcasts from other members.
    #[must_use]
    pub fn broadcasts(&self) -> Broadcasts {
        self.node.shared.published.broadcasts.subscribe()
    }

    /// Returns the lane to a member, or to the mingle node at an address if there is one.
    async fn lane(&self, to: &Recipient) -> Result<Option<Lane>, SendError> {
        let address = match to {
            Recipient::Address(address) => Some(*address),
            Recipient::Member(name) => {
                self.node.shared.published.live_member(name).map(|member| member.address())
            }
        };
        let open = address.and_then(|address| self.node.shared.traffic.lanes.get(to, address));
        if open.is_some() {
            return Ok(open);
        }
        let (reply, answer) = oneshot::channel();
        self.node.command(Command::Lane { to: to.clone(), reply }).await?;
        Ok(answer.await.map_err(|_| SendError::Stopped)??)
    }
}
