use std::sync::Arc;

use super::Cluster;
use crate::history::member::Member;
use crate::messaging::codec::Payload;
use crate::messaging::requests::sending::Dispatch;
use crate::messaging::{
    Answers, ByteStream, ByteStreams, CallError, Group, Publishing, RawMessages, Request,
    Requesting, Requests, Subscriber, Target, TypedMessage, streams,
};

/// Typed messages between mingle nodes.
impl Cluster {
    /// Sends a request to a member, and waits for the answer. If the target selects several members,
    /// the request goes to one of them.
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
    pub fn request<R: Request>(&self, to: impl Into<Target>, request: &R) -> Requesting<R> {
        Requesting::new(self.dispatch(to.into(), R::NAME, Payload::of(R::CODEC, request)))
    }

    /// Sends a request to all members of a target, and returns their answers as they arrive.
    pub fn request_all<R: Request>(&self, to: impl Into<Target>, request: &R) -> Answers<R> {
        Answers::new(self.dispatch(to.into(), R::NAME, Payload::of(R::CODEC, request)))
    }

    /// Subscribes to requests of this type.
    #[must_use]
    pub fn requests<R: Request>(&self) -> Requests<R> {
        Requests::new(&self.layers.messaging, R::NAME)
    }

    /// Returns the live members of a target, ordered by name.
    #[must_use]
    pub fn select(&self, target: &Target) -> Vec<Arc<Member>> {
        self.layers.messaging.select(target)
    }

    /// Sends a message to all members of a target, and waits until they have it. A message can have
    /// up to 64 MiB.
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
    pub fn publish<M: TypedMessage>(&self, to: impl Into<Target>, message: &M) -> Publishing {
        Publishing::new(self.dispatch(to.into(), M::NAME, Payload::of(M::CODEC, message)))
    }

    /// Subscribes to published messages of this type.
    #[must_use]
    pub fn subscribe<M: TypedMessage>(&self) -> Subscriber<M> {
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
        streams::bytes::open(&self.node, &self.layers.messaging, to.into(), name).await
    }

    /// Subscribes to streams that members open with this name.
    #[must_use]
    pub fn streams(&self, name: &str) -> ByteStreams {
        ByteStreams::new(&self.layers.messaging.streams, name)
    }

    /// Follows the live members of a target.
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

    fn dispatch(&self, target: Target, name: &str, payload: Result<Payload, String>) -> Dispatch {
        Dispatch::new(&self.node, &self.layers.messaging, target, name, payload)
    }
}
