//! Published messages of all sizes, between real nodes.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle::{Cluster, Item, Subscriber, Target, TypedMessage};
use serde::{Deserialize, Serialize};

use crate::common::{cluster, eventually, in_memory, loopback, memory_address};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct News {
    number: u32,
    text: String,
}

impl TypedMessage for News {
    const NAME: &'static str = "news";
}

/// Creates a message that cannot be compressed.
fn news(number: u32, length: usize) -> News {
    let mut state = u64::from(number) + 1;
    let mut byte = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'0' + (state >> 58) as u8)
    };
    News { number, text: (0..length).map(|_| byte()).collect() }
}

async fn next(subscriber: &mut Subscriber<News>) -> News {
    let item = tokio::time::timeout(Duration::from_secs(20), subscriber.next()).await;
    match item.expect("a message arrives") {
        Some(Item::Item(news)) => news.message,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn everybody_gets_each_message_once_and_in_order() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 20).await;
    let mut subscribers: Vec<_> = nodes.iter().map(Cluster::subscribe::<News>).collect();
    let sizes = [0, 1, 700, 850, 900, 950, 1000, 2000, 65_000, 66_000, 1 << 20, 3 << 20];
    for (number, size) in (0..).zip(sizes) {
        let sent = news(number, size);
        let receipt = nodes[3].publish(Target::all(), &sent).await.unwrap();
        assert_eq!((receipt.reached.len(), receipt.is_complete()), (20, true), "{size}: {receipt}");
        for subscriber in &mut subscribers {
            assert!(next(subscriber).await == sent, "{size} bytes");
        }
    }
}

/// Around the limit of a packet, the message takes another way.
#[tokio::test(start_paused = true)]
async fn a_short_message_of_every_length_arrives() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let mut subscriber = nodes[1].subscribe::<News>();
    for size in 0..=1100 {
        let sent = news(1, size);
        let receipt = nodes[0].publish(Target::others(), &sent).await.unwrap();
        assert!(receipt.is_complete() && next(&mut subscriber).await == sent, "{size}");
    }
    let huge = News { number: 1, text: "x".repeat(64 << 20) };
    let too_long = nodes[0].publish(Target::others(), &huge).await;
    assert!(too_long.unwrap_err().to_string().contains("at most 67108864 are allowed"));
}

#[tokio::test(start_paused = true)]
async fn no_member_is_missed_while_others_die() {
    let network = MemoryNetwork::new();
    let mut nodes = cluster(&network, 24).await;
    let mut subscribers: Vec<_> = nodes.iter().map(Cluster::subscribe::<News>).collect();
    let sent = news(7, 4 << 20);
    let publisher = nodes[0].clone();
    let publishing = {
        let sent = sent.clone();
        tokio::spawn(async move {
            let publishing = publisher.publish(Target::others(), &sent);
            publishing.within(Duration::from_secs(30)).await
        })
    };
    let dying: Vec<_> = [5, 9, 14].map(|n| nodes.remove(n)).into();
    let _silent: Vec<_> = [5, 9, 14].map(|n| subscribers.remove(n)).into();
    for node in &dying {
        tokio::time::sleep(Duration::from_millis(15)).await;
        node.stop().await;
    }
    let receipt = publishing.await.unwrap().unwrap();
    for subscriber in &mut subscribers[1..] {
        assert!(next(subscriber).await == sent);
    }
    assert!(receipt.reached.len() >= 20, "{receipt}");
    let names: Vec<&str> = dying.iter().map(Cluster::name).collect();
    for error in &receipt.missing {
        assert!(names.iter().any(|name| error.to_string().contains(name)), "{receipt}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_target_selects_the_receivers() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 5).await;
    nodes[1].set_tags([("role", "db")]).await.unwrap();
    nodes[2].set_tags([("role", "db")]).await.unwrap();
    eventually("all see the tags", || {
        nodes.iter().all(|node| node.select(&Target::tag("role", "db")).len() == 2)
    })
    .await;
    let receivers = async |target: Target| {
        let receipt = nodes[0].publish(target, &news(1, 10)).await.unwrap();
        let mut names: Vec<_> = receipt.reached.iter().map(|name| name.to_string()).collect();
        names.sort_unstable();
        (names.join(" "), receipt.missing.len())
    };
    assert_eq!(receivers("node-4".into()).await, ("node-4".to_owned(), 0));
    assert_eq!(receivers(Target::tag("role", "db")).await, ("node-2 node-3".to_owned(), 0));
    let except = Target::others().except(["node-2"]);
    assert_eq!(receivers(except).await, ("node-3 node-4 node-5".to_owned(), 0));
    assert_eq!(receivers(Target::members(["node-5", "typo"])).await, ("node-5".to_owned(), 1));
    let (one, missing) = receivers(Target::tag("role", "db").one()).await;
    assert!(["node-2", "node-3"].contains(&&*one) && missing == 0, "{one}");
}

#[tokio::test]
async fn a_slow_subscriber_gets_a_gap_and_stops_nobody() {
    let nodes = [loopback("a").start().await.unwrap(), loopback("b").start().await.unwrap()];
    assert!(nodes[1].join([nodes[0].local_addr()]).await.succeeded());
    let (mut quick, mut stalled) = (nodes[1].subscribe::<News>(), nodes[1].subscribe::<News>());
    let reader = tokio::spawn(async move {
        for number in 0..1500 {
            assert_eq!(next(&mut quick).await.number, number);
        }
    });
    for number in 0..1500 {
        let receipt = nodes[0].publish("b", &news(number, 10)).within(Duration::from_secs(60));
        assert!(receipt.await.unwrap().is_complete());
    }
    reader.await.unwrap();
    let Some(Item::Gap { missed }) = stalled.next().await else { panic!("no gap") };
    assert_eq!(missed, 1500 - 1024);
    let stats = nodes[1].stats().await;
    assert_eq!(stats.get("published_missed"), Some(missed));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_joins_later_gets_only_later_messages() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    assert!(nodes[0].publish(Target::all(), &news(1, 5)).await.unwrap().is_complete());
    let late = in_memory(&network, 3);
    let mut subscriber = late.subscribe::<News>();
    assert!(late.join([memory_address(1)]).await.succeeded());
    eventually("it is known", || nodes[0].members().len() == 3).await;
    assert!(nodes[0].publish(Target::all(), &news(2, 5)).await.unwrap().is_complete());
    assert_eq!(next(&mut subscriber).await.number, 2);
}

#[tokio::test(start_paused = true)]
async fn no_message_overtakes_those_that_wait_for_a_slow_subscriber() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let mut subscriber = nodes[1].subscribe::<News>();
    // A publisher that gives up early fills the subscriber's queue, and the list behind it.
    for number in 0..2100 {
        let publishing = nodes[0].publish(Target::others(), &news(number, 1));
        drop(publishing.within(Duration::ZERO).await.unwrap());
    }
    let mut expected = 0;
    while expected < 2100 {
        match subscriber.next().await.unwrap() {
            Item::Gap { missed } => expected += missed,
            Item::Item(news) => {
                assert_eq!(u64::from(news.number), expected);
                expected += 1;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_out_only_during_the_broadcast_gets_the_message() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let sent = news(1, 1);
    let mut publishing = nodes[0].publish(Target::all(), &sent).into_future();
    let mut step = async || {
        let result = poll_fn(|context| Poll::Ready(publishing.as_mut().poll(context))).await;
        assert!(result.is_pending(), "{result:?}");
    };
    // Without a budget, the publisher yields after it has selected the members.
    while tokio::task::coop::has_budget_remaining() {
        tokio::task::coop::consume_budget().await;
    }
    step().await;
    nodes[1].leave().await.unwrap();
    eventually("it has left", || nodes[0].select(&Target::others()).is_empty()).await;
    step().await;

    nodes[1].stop().await;
    let returned = in_memory(&network, 2);
    let mut subscriber = returned.subscribe::<News>();
    assert!(returned.join([memory_address(1)]).await.succeeded());
    eventually("it is back", || nodes[0].select(&Target::others()).len() == 1).await;
    assert_eq!(publishing.await.unwrap().reached, ["node-1".into(), "node-2".into()]);
    assert_eq!(next(&mut subscriber).await, sent);
}
