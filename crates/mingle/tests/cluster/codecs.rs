//! Messages in the codecs of programs, in JSON and in MessagePack.

use std::io;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use mingle::messaging::{CodecMessage, CodecRequest, CustomCodec, Subscriber};
use mingle::transport::MemoryNetwork;
use mingle::{CallError, Cluster, Item, NotSent, Request, Target, TypedMessage, Unclear};
use serde::{Deserialize, Serialize};

use crate::common::{add_member_of_0_2, cluster, in_memory, memory_address, patient, soon};

const HOUR: Duration = Duration::from_secs(3600);

/// A message and request without serde, in the codec `C`. Its answer is of the same type.
struct Text<C>(String, PhantomData<fn() -> C>);

fn text<C>(text: &str) -> Text<C> {
    Text(text.to_owned(), PhantomData)
}

impl<C: CustomCodec<Self> + 'static> CodecMessage for Text<C> {
    const NAME: &'static str = "text";
    type Codec = C;
}

impl<C: CustomCodec<Self> + 'static> CodecRequest for Text<C> {
    const NAME: &'static str = "text";
    type Response = Self;
    type Codec = C;
}

/// Fails or panics if the text says so.
struct Utf8;

impl CustomCodec<Text<Self>> for Utf8 {
    const NAME: &'static str = "utf8";

    fn encode(value: &Text<Self>) -> io::Result<Vec<u8>> {
        assert!(value.0 != "PANIC IN ENCODE", "a bug");
        Ok(value.0.clone().into_bytes())
    }

    fn decode(bytes: Bytes) -> io::Result<Text<Self>> {
        assert!(bytes != "PANIC IN DECODE", "a bug in {} bytes", bytes.len());
        if bytes == "FAIL" {
            return Err(io::Error::other("not a text"));
        }
        str::from_utf8(&bytes).map(text).map_err(io::Error::other)
    }
}

/// Would accept any bytes.
struct Latin1;

impl CustomCodec<Text<Self>> for Latin1 {
    const NAME: &'static str = "latin1";

    fn encode(value: &Text<Self>) -> io::Result<Vec<u8>> {
        value.0.chars().map(u8::try_from).collect::<Result<_, _>>().map_err(io::Error::other)
    }

    fn decode(bytes: Bytes) -> io::Result<Text<Self>> {
        Ok(Text(bytes.into_iter().map(char::from).collect(), PhantomData))
    }
}

/// The same name as [`Text`], in the default codec.
#[derive(Serialize, Deserialize)]
struct Plain(String);

impl TypedMessage for Plain {
    const NAME: &'static str = "text";
}

impl Request for Plain {
    const NAME: &'static str = "text";
    type Response = String;
}

/// Answers each request with its text in capitals.
fn shout(node: &Cluster) {
    let mut requests = node.requests::<Text<Utf8>>();
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let _ = request.respond(&text(&request.0.to_uppercase()));
        }
    });
}

async fn ask(node: &Cluster, question: &str) -> Result<String, CallError> {
    node.request("node-2", &text::<Utf8>(question)).await.map(|answer| answer.0)
}

/// Returns the next message, or the reason why it cannot be decoded.
async fn next<M: CodecMessage>(subscriber: &mut Subscriber<M>) -> Result<M, String> {
    match soon(subscriber.next_checked()).await.unwrap() {
        Ok(Item::Item(received)) => Ok(received.message),
        Ok(Item::Gap { missed }) => panic!("{missed} are missing"),
        Err(error) => Err(error.reason.to_string()),
    }
}

/// Returns the reason why a member could not decode a request.
fn refusal<T>(result: Result<T, CallError>) -> String {
    match result.err() {
        Some(CallError::NotSent { why: NotSent::Undecodable { reason }, .. }) => reason.to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_type_without_serde_takes_every_way() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    nodes.iter().for_each(shout);
    let mut texts = nodes[1].subscribe::<Text<Utf8>>();
    // The third is compressed, and the last is too long for that.
    for sent in [0, 10, 100_000, 1 << 20].map(|length| "a".repeat(length)) {
        assert!(ask(&nodes[0], &sent).await.unwrap() == sent.to_uppercase());
        for target in ["node-2".into(), Target::others()] {
            assert!(nodes[0].publish(target, &text::<Utf8>(&sent)).await.unwrap().is_complete());
            assert!(next(&mut texts).await.unwrap().0 == sent);
        }
    }
    let mut answers = nodes[0].request_all(Target::all(), &text::<Utf8>("all"));
    for _ in &nodes {
        assert_eq!(answers.next().await.unwrap().result.unwrap().0, "ALL");
    }

    let kept = nodes[0].publish(Target::others(), &text::<Utf8>("kept")).keep(HOUR);
    assert!(kept.await.unwrap().is_complete());
    let late = in_memory(&network, 3);
    assert!(late.join([memory_address(2)]).await.succeeded());
    assert_eq!(next(&mut late.subscribe::<Text<Utf8>>()).await.unwrap().0, "kept");
}

#[tokio::test(start_paused = true)]
async fn a_request_in_another_codec_is_refused_with_both_names() {
    let nodes = cluster(&MemoryNetwork::new(), 2).await;
    shout(&nodes[1]);
    let expected = |sent| format!("the sender used {sent}, but the receiver uses the codec `utf8`");
    let reason = refusal(nodes[0].request("node-2", &text::<Latin1>("a")).await);
    assert_eq!(reason, expected("the codec `latin1`"));
    let reason = refusal(nodes[0].request("node-2", &Plain("a".into())).await);
    assert_eq!(reason, expected("the built-in codec `postcard`"));
    assert_eq!(refusal(nodes[0].raw("text").request("node-2", "a").await), expected("raw bytes"));
    assert_eq!(ask(&nodes[0], "a").await.unwrap(), "A");
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_with_another_codec_gets_an_error_with_both_names() {
    let nodes = cluster(&MemoryNetwork::new(), 2).await;
    let mut latin = nodes[1].subscribe::<Text<Latin1>>();
    let mut plain = nodes[1].subscribe::<Plain>();
    let mut raw = nodes[1].raw("text").subscribe();
    assert!(nodes[0].publish("node-2", &text::<Utf8>("\x01ä")).await.unwrap().is_complete());

    let expected =
        |own| format!("the sender used the codec `utf8`, but the receiver uses the codec `{own}`");
    assert_eq!(next(&mut latin).await.err(), Some(expected("latin1")));
    assert_eq!(next(&mut plain).await.err(), Some(expected("postcard")));
    assert_eq!(nodes[1].stats().await.get("requests_undecodable"), Some(2));
    let Some(Item::Item(raw)) = soon(raw.next()).await else { panic!("no message") };
    assert_eq!(raw.0, "\x01ä", "a raw subscriber gets the value alone");
}

#[tokio::test(start_paused = true)]
async fn a_member_of_version_0_2_is_not_sent_a_custom_codec() {
    let network = MemoryNetwork::new();
    let nodes = [1, 2].map(|n| {
        let transport = network.transport(memory_address(n)).unwrap();
        Cluster::builder(format!("node-{n}")).config(patient()).start_on(transport).unwrap()
    });
    assert!(nodes[0].join([memory_address(2)]).await.succeeded());
    add_member_of_0_2(&network, &nodes[0]).await;
    let why = NotSent::UnsupportedCodec { codec: "utf8".into() };
    let expected = [CallError::NotSent { member: Some("old".into()), why }];
    let message = text::<Utf8>("a");
    assert_eq!(nodes[0].request("old", &message).await.err().as_slice(), expected);
    let both = || nodes[0].publish(Target::members(["node-2", "old"]), &message);
    for publishing in [both(), both().keep(HOUR)] {
        let receipt = publishing.await.unwrap();
        assert_eq!((receipt.reached, &*receipt.missing), (vec!["node-2".into()], &expected[..]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_codec_that_fails_or_panics_costs_one_message() {
    let nodes = cluster(&MemoryNetwork::new(), 2).await;
    shout(&nodes[1]);
    let (encoding, decoding) =
        ("the codec `utf8` panicked: a bug", "the codec `utf8` panicked: a bug in 15 bytes");
    let why = NotSent::Encoding { reason: encoding.into() };
    let not_encoded = CallError::NotSent { member: None, why };
    assert_eq!(ask(&nodes[0], "PANIC IN ENCODE").await.as_ref(), Err(&not_encoded));
    assert_eq!(refusal(ask(&nodes[0], "PANIC IN DECODE").await), decoding);
    assert_eq!(refusal(ask(&nodes[0], "FAIL").await), "not a text");
    // Only the answers to these are in capitals.
    let unclear = |why| Err(CallError::Unclear { member: "node-2".into(), why });
    assert_eq!(ask(&nodes[0], "panic in encode").await, unclear(Unclear::Unanswered));
    let why = Unclear::Undecodable { reason: decoding.into() };
    assert_eq!(ask(&nodes[0], "panic in decode").await, unclear(why));
    assert_eq!(ask(&nodes[0], "on").await.unwrap(), "ON");

    let [mut checked, mut skipping] = [(); 2].map(|()| nodes[1].subscribe::<Text<Utf8>>());
    let publish = |message| nodes[0].publish("node-2", &text::<Utf8>(message));
    assert_eq!(publish("PANIC IN ENCODE").await, Err(not_encoded));
    for message in ["PANIC IN DECODE", "on"] {
        assert!(publish(message).await.unwrap().is_complete());
    }
    assert_eq!(next(&mut checked).await.err().unwrap(), decoding);
    assert_eq!(next(&mut checked).await.unwrap().0, "on");
    assert!(matches!(soon(skipping.next()).await, Some(Item::Item(it)) if it.0 == "on"));
}

/// These functions name only the traits of mingle 0.2.
#[tokio::test(start_paused = true)]
async fn generic_callers_of_the_serde_traits_still_work() {
    async fn call<R: Request>(node: &Cluster, request: &R, answer: &R::Response) -> R::Response {
        let mut requests: mingle::Requests<R> = node.requests::<R>();
        let answering = async {
            let call = requests.next().await.unwrap();
            let _: &R = &call;
            call.respond(answer).unwrap();
        };
        tokio::join!(node.request(Target::all(), request).into_future(), answering).0.unwrap()
    }

    async fn echo<M: TypedMessage>(node: &Cluster, message: &M) -> (&'static str, M) {
        let mut subscriber = node.subscribe::<M>();
        assert!(node.publish::<M>(Target::all(), message).await.unwrap().is_complete());
        (M::NAME, next(&mut subscriber).await.unwrap())
    }

    let node = in_memory(&MemoryNetwork::new(), 1);
    assert_eq!(call(&node, &Plain("a".into()), &"b".to_owned()).await, "b");
    let (name, Plain(message)) = echo(&node, &Plain("c".into())).await;
    assert_eq!((name, &*message), ("text", "c"));
}

#[cfg(all(feature = "json", feature = "messagepack"))]
mod named_fields {
    use mingle::messaging::Codec;

    use super::*;

    const POSTCARD: usize = 0;
    const MESSAGE_PACK: usize = 1;
    const JSON: usize = 2;
    const CODECS: [Codec; 3] = [Codec::Postcard, Codec::MessagePack, Codec::Json];

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Old<const C: usize> {
        id: u8,
    }

    /// [`Old`] with another field.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct New<const C: usize> {
        #[serde(default)]
        rush: bool,
        id: u8,
    }

    impl<const C: usize> TypedMessage for Old<C> {
        const NAME: &'static str = "order";
        const CODEC: Codec = CODECS[C];
    }

    impl<const C: usize> Request for Old<C> {
        const NAME: &'static str = "order";
        const CODEC: Codec = CODECS[C];
        type Response = Self;
    }

    impl<const C: usize> Request for New<C> {
        const NAME: &'static str = "order";
        const CODEC: Codec = CODECS[C];
        type Response = Self;
    }

    fn echo<R: Request<Response = R>>(node: &Cluster) {
        let mut requests = node.requests::<R>();
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                request.respond(&request).unwrap();
            }
        });
    }

    /// Lets a program with the new type ask one with the old type, and the other way round.
    async fn ask_both<const C: usize>() -> (Result<New<C>, CallError>, Result<Old<C>, CallError>) {
        let nodes = cluster(&MemoryNetwork::new(), 2).await;
        echo::<New<C>>(&nodes[0]);
        echo::<Old<C>>(&nodes[1]);
        let new = nodes[0].request("node-2", &New::<C> { rush: true, id: 7 }).await;
        (new, nodes[1].request("node-1", &Old::<C> { id: 1 }).await)
    }

    #[tokio::test]
    async fn a_type_can_gain_a_field_in_json_and_messagepack_but_not_in_postcard() {
        assert_eq!(ask_both::<JSON>().await, (Ok(New { rush: false, id: 7 }), Ok(Old { id: 1 })));
        let answers = ask_both::<MESSAGE_PACK>().await;
        assert_eq!(answers, (Ok(New { rush: false, id: 7 }), Ok(Old { id: 1 })));
        let (new, old) = ask_both::<POSTCARD>().await;
        assert_eq!(refusal(new), "1 bytes are left over");
        assert!(refusal(old).contains("end of buffer"));
    }

    #[tokio::test]
    async fn each_built_in_codec_writes_its_format_and_reads_the_others() {
        let nodes = cluster(&MemoryNetwork::new(), 2).await;
        let mut raw = nodes[1].raw("order").subscribe();
        let mut typed = nodes[1].subscribe::<Old<POSTCARD>>();
        let formats: [(_, &[u8]); 3] = [
            (nodes[0].publish("node-2", &Old::<POSTCARD> { id: 7 }), b"\x07"),
            (nodes[0].publish("node-2", &Old::<MESSAGE_PACK> { id: 7 }), b"\x81\xa2id\x07"),
            (nodes[0].publish("node-2", &Old::<JSON> { id: 7 }), br#"{"id":7}"#),
        ];
        for (publishing, bytes) in formats {
            assert!(publishing.await.unwrap().is_complete());
            assert!(matches!(soon(raw.next()).await, Some(Item::Item(it)) if it.0 == bytes));
            assert_eq!(next(&mut typed).await, Ok(Old { id: 7 }));
        }
    }
}
