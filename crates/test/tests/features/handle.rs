//! The node's own handle, outside of tokio and next to another cluster.

use std::io;
use std::sync::{Arc, Mutex};

use mingle::Cluster;
use mingle::monitoring::{Path, Paths};
use mingle::serf::Serf;
use mingle::shutdown::StopReason;
use mingle::transport::{Framed, Tcp};
use mingle_store::Store;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::bench::{PATIENCE, node, pair, program, wait};

#[test]
fn all_ways_to_send_work_from_a_plain_thread() {
    let (a, b) = pair();
    let (a, mut requests) = (&a.cluster, b.cluster.raw("ask").requests());
    b.runtime.spawn(async move {
        while let Some(call) = requests.next().await {
            call.respond(&mingle::messaging::Raw("yes".into())).unwrap();
        }
    });
    assert!(wait(a.join([format!("localhost:{}", b.cluster.local_addr().port())])).succeeded());
    assert_eq!(wait(a.raw("ask").request("b", "")).unwrap().0, "yes");
    assert!(wait(a.raw("ask").request_all("b", "").next()).unwrap().result.is_ok());

    let mut news = b.cluster.raw("news").subscribe();
    for length in [1, 1_000_000] {
        assert!(wait(a.raw("news").publish("b", vec![0; length])).unwrap().missing.is_empty());
        assert!(wait(news.next()).is_some());
    }

    let mut streams = b.cluster.streams("file");
    let mut stream = wait(a.open("b", "file")).unwrap();
    wait(stream.write_u8(7)).unwrap();
    wait(stream.flush()).unwrap();
    assert_eq!(wait(wait(streams.next()).unwrap().read_u8()).unwrap(), 7);

    let _answering = (Paths::open(&b.cluster), Serf::open(&b.cluster));
    assert!(matches!(wait(Paths::open(a).test("b", PATIENCE)), Path::Open));
    assert!(wait(wait(Serf::open(a).query("load", "").to("b")).unwrap().next()).is_some());
    assert_eq!(wait(a.stats()).get("members_live"), Some(2));
}

#[test]
fn a_connection_for_packets_belongs_to_the_node_and_not_to_its_first_sender() {
    let (gossip, busy) = (node("unused").runtime, program());
    let [a, b] = ["a", "b"].map(|name| {
        let transport = async |at| Ok(Framed::new(Tcp::bind(at).await?));
        gossip.block_on(Cluster::builder(name).bind("127.0.0.1:0").start_with(transport)).unwrap()
    });
    let mut messages = b.messages();
    let _context = busy.enter();
    wait(a.send(b.local_addr(), "hello")).unwrap();
    assert!(wait(messages.next()).is_some());
}

#[test]
fn a_stopped_node_tells_why() {
    let [stopped, shut_down, ended] = ["a", "b", "c"].map(node);
    assert_eq!(stopped.cluster.stop_reason(), None);
    wait(stopped.cluster.stop());
    wait(shut_down.cluster.shutdown(PATIENCE));
    drop((stopped.runtime, ended.runtime));
    assert_eq!(
        [stopped.cluster, shut_down.cluster, ended.cluster].map(|it| it.stop_reason().unwrap()),
        [StopReason::Requested, StopReason::ShutDown, StopReason::RuntimeEnded]
    );
}

#[test]
fn the_text_for_prometheus_labels_each_store() {
    let a = node("a");
    let stores = ["one", "two"].map(|name| wait(Store::open(&a.cluster, name)).unwrap());
    wait(stores[1].put("key", "value")).unwrap();
    let stats = wait(a.cluster.stats());
    let expected = "# TYPE mingle_replica_items gauge\n\
                    mingle_replica_items{replica=\"store.one\"} 0\n\
                    mingle_replica_items{replica=\"store.two\"} 1\n";
    assert!(stats.prometheus().contains(expected), "{}", stats.prometheus());
    assert_eq!(stats.get_reason("replica_items", "store.two"), Some(1));
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::Write::write(&mut *self.0.lock().unwrap(), bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn log_lines_name_their_node() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone());
    // With a subscriber for one thread, other tests would make tracing disable these lines for all.
    tracing::subscriber::set_global_default(subscriber.finish()).unwrap();
    let [east, west] = ["east", "west"].map(node);
    assert!(wait(east.cluster.join([west.cluster.local_addr()])).succeeded());
    wait(east.cluster.stop());
    let text = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    let is_meant =
        |it: &str| it.contains(r#"node{name="east"}"#) && it.contains(r#"member="west""#);
    assert!(text.lines().any(is_meant), "{text}");
}
