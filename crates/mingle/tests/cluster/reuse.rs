//! A node of another cluster takes over the address of a failed member. The clusters do not merge,
//! and both report the reason (R6 in `docs/internals/regressions.md`).

use mingle::transport::MemoryNetwork;
use mingle::{Builder, Cluster, Event, EventKind, Key, Keyring, State};

use crate::common::{eventually, eventually_stats, memory_address, quick, states, stop_all};

fn start(
    network: &MemoryNetwork,
    n: u8,
    name: &str,
    configure: impl Fn(Builder) -> Builder,
) -> Cluster {
    let transport = network.transport(memory_address(n)).unwrap();
    configure(Cluster::builder(name).config(quick())).start_on(transport).unwrap()
}

/// Returns the texts of all attempts to reach a member again.
fn attempts(node: &Cluster, name: &str) -> Vec<String> {
    let events = node.why(name).unwrap().events;
    let is_attempt = |event: &&Event| matches!(event.kind, EventKind::Reconnect(_));
    events.iter().filter(is_attempt).map(Event::to_string).collect()
}

/// Starts a blue and a green cluster, lets a green node take over the address of a failed blue one,
/// and checks that both clusters keep their members.
///
/// The green node must count the blue packets under `reason`, and the blue node's attempts to reach
/// the failed member must mention `hint`.
async fn check_clusters_stay_apart(
    blue: impl Fn(Builder) -> Builder,
    green: impl Fn(Builder) -> Builder,
    reason: &'static str,
    hint: &str,
) {
    let network = MemoryNetwork::new();
    let [first, second] = [(1, "a"), (2, "b")].map(|(n, name)| start(&network, n, name, &blue));
    let other = start(&network, 3, "c", &green);
    assert!(second.join([memory_address(1)]).await.succeeded());
    eventually("a sees b", || states(&first).len() == 2).await;
    second.stop().await;
    let successor = start(&network, 2, "d", &green);
    assert!(successor.join([memory_address(3)]).await.succeeded());
    let green_members = [("c".to_owned(), State::Alive), ("d".to_owned(), State::Alive)];
    let is_dead = || first.member("b").is_some_and(|member| member.state == State::Dead);
    eventually("a sees that b is dead", is_dead).await;
    eventually("a tries to reach b again", || {
        attempts(&first, "b").iter().any(|text| text.contains(hint))
    })
    .await;
    eventually_stats("d refuses the packets of a", &successor, |stats| {
        stats.get_reason("envelopes_refused", reason) > Some(3)
    })
    .await;
    assert_eq!(states(&first).into_keys().collect::<Vec<_>>(), ["a", "b"]);
    for node in [&other, &successor] {
        assert_eq!(states(node), green_members.clone().into());
    }
    stop_all(&[first, other, successor]).await;
}

#[tokio::test]
async fn clusters_with_different_labels_stay_apart() {
    let with = |label: &'static str| move |builder: Builder| builder.label(label);
    check_clusters_stay_apart(with("blue"), with("green"), "label_mismatch", "label").await;
}

#[tokio::test]
async fn clusters_with_different_keys_stay_apart() {
    let key = |byte: u8| Key::from_bytes(&[byte; 16]).unwrap();
    let with = |byte: u8| move |builder: Builder| builder.keyring(Keyring::new(vec![key(byte)]));
    check_clusters_stay_apart(with(1), with(2), "decrypt", "key").await;
}
