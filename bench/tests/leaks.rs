//! Nodes of the library have the same live allocations after 10,000 operations as after 1,000.
//!
//! All nodes run on the test's thread, with a network in memory. Its timers do not wait.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

use std::time::Duration;

use allocation_counter::measure;
use mingle::transport::MemoryNetwork;
use mingle::{Cluster, Raw, Target};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

const MOMENT: Duration = Duration::from_millis(1);

/// Repeats the operation that `prepare` returns for two nodes, and checks that nothing stays behind.
fn check<O: AsyncFnMut()>(prepare: impl FnOnce(Cluster, Cluster) -> O) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    let mut operation = runtime.block_on(async {
        let network = MemoryNetwork::new();
        let [a, b] = [("a", 1), ("b", 2)].map(|(name, host)| {
            let transport = network.transport(([10, 0, 0, host], 7946).into()).unwrap();
            Cluster::builder(name).start_on(transport).unwrap()
        });
        assert!(a.join([b.local_addr()]).await.succeeded());
        prepare(a, b)
    });
    let mut repeat = |times| {
        runtime.block_on(async {
            for _ in 0..times {
                operation().await;
            }
            // This is too short for an idle session to close, which would hide what it keeps.
            sleep(Duration::from_secs(1)).await;
        });
    };
    repeat(1_000);
    let grown = measure(|| repeat(9_000));
    assert!(grown.count_current < 50 && grown.bytes_current < 18_000, "{grown:?}");
}

/// Answers each request in a task of its own, after `delay`, unless the caller gives up before.
fn serve(node: &Cluster, delay: Duration) {
    let mut requests = node.raw("work").requests();
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            tokio::spawn(async move {
                if timeout(delay, request.cancelled()).await.is_err() {
                    request.respond(&Raw("done".into())).unwrap();
                }
            });
        }
    });
}

#[test]
fn answered_requests_leave_nothing() {
    check(|a, b| {
        serve(&b, MOMENT);
        async move || assert_eq!(a.raw("work").request(b.name(), "").await.unwrap().0, "done")
    });
}

#[test]
fn abandoned_requests_leave_nothing() {
    check(|a, b| {
        serve(&b, Duration::MAX);
        async move || assert!(timeout(MOMENT, a.raw("work").request(b.name(), "")).await.is_err())
    });
}

#[test]
fn subscribers_that_end_before_anything_arrives_leave_nothing() {
    check(|a, b| {
        let lasting = (a.raw("work").requests(), a.streams("bytes"), a.raw("news").subscribe(), b);
        async move || {
            let _lasting = &lasting;
            let (mut requests, mut streams) = (a.raw("work").requests(), a.streams("bytes"));
            let (mut news, mut messages) = (a.raw("news").subscribe(), a.messages());
            let others = (a.events(), a.group(Target::all()), a.broadcasts(), a.user_states());
            let subscriber = tokio::spawn(async move {
                let all = async {
                    tokio::join!(requests.next(), streams.next(), news.next(), messages.next())
                };
                assert!(timeout(MOMENT, all).await.is_err());
                drop(others);
            });
            subscriber.await.unwrap();
        }
    });
}

#[test]
fn published_and_user_messages_leave_nothing() {
    check(|a, b| {
        let (mut news, mut messages) = (b.raw("news").subscribe(), b.messages());
        async move || {
            let receipt = a.raw("news").publish(b.name(), "text").await.unwrap();
            assert!(receipt.is_complete() && news.next().await.is_some());
            a.send_reliable(b.name(), b"text".to_vec()).await.unwrap();
            assert!(messages.next().await.is_some());
        }
    });
}

#[test]
fn streams_of_bytes_leave_nothing() {
    check(|a, b| {
        let mut streams = b.streams("bytes");
        async move || {
            let mut out = a.open(b.name(), "bytes").await.unwrap();
            out.write_all(b"x").await.unwrap();
            out.flush().await.unwrap();
            assert_eq!(streams.next().await.unwrap().read_u8().await.unwrap(), b'x');
        }
    });
}
