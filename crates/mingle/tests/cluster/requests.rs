//! Requests between real nodes on the loopback interface.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mingle::{CallError, Cluster, NotSent, Request, Target, Unclear};
use serde::{Deserialize, Serialize};

use crate::common::{NEVER, all_see_alive, eventually, loopback, soon};

#[derive(Debug, Serialize, Deserialize)]
struct Double(Vec<u8>);

impl Request for Double {
    const NAME: &'static str = "double";
    type Response = Vec<u8>;
}

/// The same name as [`Double`], but another type.
#[derive(Debug, Serialize, Deserialize)]
struct Wrong(String, String, String);

impl Request for Wrong {
    const NAME: &'static str = "double";
    type Response = ();
}

#[derive(Debug, Serialize, Deserialize)]
struct Other;

impl Request for Other {
    const NAME: &'static str = "other";
    type Response = ();
}

/// A long text, which is passed back and forth. A debug build encodes a `Vec<u8>` byte by byte, which
/// can take until the deadline on a busy machine.
#[derive(Debug, Serialize, Deserialize)]
struct Relay {
    hops: u8,
    text: String,
}

impl Request for Relay {
    const NAME: &'static str = "relay";
    type Response = String;
}

async fn start(names: &[&str]) -> Vec<Cluster> {
    let mut nodes = Vec::new();
    for name in names {
        let role = name.split('-').next().unwrap();
        nodes.push(loopback(name).tag("role", role).start().await.unwrap());
    }
    for node in &nodes[1..] {
        assert!(node.join([nodes[0].local_addr()]).await.succeeded());
    }
    eventually("all see each other", || all_see_alive(&nodes, names.len())).await;
    nodes
}

/// Answers all requests with the payload twice.
fn answer(node: &Cluster) {
    let mut requests = node.requests::<Double>();
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let _ = request.respond(&request.0.repeat(2));
        }
    });
}

#[tokio::test]
async fn a_request_of_any_size_is_answered() {
    let nodes = start(&["a", "b"]).await;
    answer(&nodes[1]);
    let parts = 16 << 10;
    for size in [0, 1, 64, 4 << 10, parts - 1, parts, parts + 1, 100_000, 1 << 20, (1 << 20) + 1] {
        let payload: Vec<u8> = (0..=250).cycle().take(size).collect();
        let answer = nodes[0].request("b", &Double(payload.clone())).await.unwrap();
        assert!(answer == payload.repeat(2), "{size} bytes");
    }
}

#[tokio::test]
async fn a_node_that_leaves_refuses_the_requests_that_nobody_has_taken() {
    let nodes = start(&["a", "b"]).await;
    let mut requests = nodes[1].requests::<Double>();
    let (taken, waiting) = (Double(vec![1]), Double(vec![2]));
    let first = tokio::spawn(nodes[0].request("b", &taken).into_future());
    let work = requests.next().await.unwrap();
    let second = tokio::spawn(nodes[0].request("b", &waiting).into_future());
    // Requests arrive in order, so the second one has arrived when this one is refused.
    nodes[0].request("b", &Other).await.unwrap_err();

    nodes[1].leave().await.unwrap();
    work.respond(&vec![7]).unwrap();
    assert_eq!(first.await.unwrap(), Ok(vec![7]), "a request that was taken is answered");
    let error = second.await.unwrap().unwrap_err();
    assert!(!error.may_have_run(), "{error}");
    assert!(requests.next().await.is_none());
}

#[tokio::test]
async fn the_reason_says_whether_the_request_was_carried_out() {
    let nodes = start(&["a", "b"]).await;
    let double = || Double(vec![1]);
    let not_sent = |result| match result {
        Err(CallError::NotSent { why, .. }) => why,
        other => panic!("{other:?}"),
    };
    let why = not_sent(nodes[0].request("c", &double()).await);
    assert!(matches!(&why, NotSent::NoMember { .. }), "{why}");
    assert_eq!(why.to_string(), "no live member matches \"c\"");

    let why = not_sent(nodes[0].request("b", &double()).await);
    assert_eq!(why, NotSent::NoSubscriber { name: "double".into() });
    let why = not_sent(nodes[0].request("b", &Double(vec![7; 3 << 20])).await);
    assert_eq!(why, NotSent::NoSubscriber { name: "double".into() });

    let mut requests = nodes[1].requests::<Double>();
    let too_long = Relay { hops: 0, text: "x".repeat(64 << 20) };
    let why = not_sent(nodes[0].request("b", &too_long).await.map(String::into_bytes));
    assert!(matches!(why, NotSent::TooLong { .. }), "{why}");

    // Nobody takes it in time.
    let time = Duration::from_millis(500);
    let error = nodes[0].request("b", &double()).within(time).await.unwrap_err();
    assert!(error.may_have_run(), "{error}");
    // The receiver counts that time from the arrival, which the refusal of a later request proves.
    not_sent(nodes[0].request("b", &Other).await.map(|()| Vec::new()));
    tokio::time::sleep(time).await;
    let late = tokio::time::timeout(Duration::from_millis(50), requests.next()).await;
    assert!(late.is_err(), "nobody receives a request after its time");
}

#[tokio::test]
async fn a_request_that_is_not_answered_may_have_run() {
    let nodes = start(&["a", "b"]).await;
    let mut requests = nodes[1].requests::<Double>();
    let drops = tokio::spawn(async move {
        drop(requests.next().await);
        let request = requests.next().await.unwrap();
        request.cancelled().await;
        assert!(request.respond(&Vec::new()).is_err());
        requests
    });
    let unclear = |result: Result<Vec<u8>, CallError>| match result {
        Err(CallError::Unclear { why, .. }) => why,
        other => panic!("{other:?}"),
    };
    assert_eq!(unclear(nodes[0].request("b", &Double(vec![1])).await), Unclear::Unanswered);
    let request = nodes[0].request("b", &Double(vec![2])).within(Duration::from_millis(200));
    assert_eq!(unclear(request.await), Unclear::TimedOut);
    let requests = drops.await.unwrap();

    let refused = nodes[0].request("b", &Wrong("a".into(), String::new(), String::new()));
    let reading = tokio::spawn(async move { { requests }.next().await.is_none() });
    let error = refused.await.unwrap_err();
    assert!(error.to_string().contains("use the same type on both sides"), "{error}");
    nodes[1].stop().await;
    assert!(reading.await.unwrap());
}

#[tokio::test]
async fn a_request_whose_caller_gave_up_is_not_carried_out() {
    let nodes = start(&["a", "b"]).await;
    let mut requests = nodes[1].requests::<Double>();
    for to in ["b", "a"] {
        let mut own = nodes[0].requests::<Double>();
        let given_up = nodes[0].request(to, &Double(vec![1])).into_future();
        assert!(tokio::time::timeout(Duration::from_millis(100), given_up).await.is_err());
        // When this is refused, the member also knows that the first caller has given up.
        assert!(nodes[0].raw("nobody").request(to, "").await.is_err());
        let second = tokio::spawn(nodes[0].request(to, &Double(vec![2])).into_future());
        let requests = if to == "b" { &mut requests } else { &mut own };
        let request = requests.next().await.unwrap();
        assert_eq!(request.0, [2], "to {to}");
        request.respond(&vec![3]).unwrap();
        assert_eq!(second.await.unwrap(), Ok(vec![3]));
    }
}

#[tokio::test]
async fn every_member_of_a_group_answers_once() {
    let nodes = start(&["web-1", "web-2", "db-1", "web-3"]).await;
    for node in &nodes[..3] {
        answer(node);
    }
    let mut answers = nodes[0].request_all(Target::tag("role", "web"), &Double(vec![5]));
    let mut results = BTreeMap::<Arc<str>, Result<Vec<u8>, CallError>>::new();
    while let Some(answer) = answers.next().await {
        assert!(results.insert(answer.member, answer.result).is_none());
    }
    let names: Vec<&str> = results.keys().map(|name| &**name).collect();
    assert_eq!(names, ["web-1", "web-2", "web-3"]);
    assert_eq!(results["web-1"], Ok(vec![5, 5]));
    assert_eq!(results["web-2"], Ok(vec![5, 5]));
    assert!(matches!(results["web-3"], Err(CallError::NotSent { .. })), "{results:?}");
    // Names that no live member has are not left out in silence.
    let mut answers = nodes[0].request_all(Target::members(["web-2", "typo"]), &Double(vec![5]));
    let mut results = BTreeMap::new();
    while let Some(answer) = answers.next().await {
        results.insert(answer.member.to_string(), answer.result.is_ok());
    }
    assert_eq!(results, BTreeMap::from([("typo".to_owned(), false), ("web-2".to_owned(), true)]));
    // Any one of the group: the member without a subscriber is passed over.
    for _ in 0..20 {
        let target = Target::tag("role", "web").except(["web-1"]);
        assert_eq!(nodes[0].request(target, &Double(vec![1])).await, Ok(vec![1, 1]));
    }
}

#[tokio::test]
async fn two_nodes_that_request_from_each_other_do_not_block() {
    let nodes = start(&["a", "b"]).await;
    for (node, other) in [(&nodes[0], "b"), (&nodes[1], "a")] {
        let mut requests = node.requests::<Relay>();
        let node = node.clone();
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                let node = node.clone();
                tokio::spawn(async move {
                    let text = request.text.clone();
                    let answer = match request.hops.checked_sub(1) {
                        Some(hops) => {
                            node.request(other, &Relay { hops, text }).within(NEVER).await.unwrap()
                        }
                        None => text,
                    };
                    request.respond(&answer).unwrap();
                });
            }
        });
    }
    // Much more than the window of one name, in both directions.
    let mut calls = tokio::task::JoinSet::new();
    for i in 0..200 {
        let (node, to) = if i % 2 == 0 { (&nodes[0], "b") } else { (&nodes[1], "a") };
        let node = node.clone();
        calls.spawn(async move {
            let request = Relay { hops: 3, text: format!("{i:4}").repeat(5000) };
            assert_eq!(node.request(to, &request).within(NEVER).await.unwrap(), request.text);
        });
    }
    soon(calls.join_all()).await;
}
