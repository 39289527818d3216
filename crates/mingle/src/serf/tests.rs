//! Agents in one process. A test delays a batch by sending a copy of it later.

use std::net::SocketAddr;

use mingle::transport::MemoryNetwork;
use mingle::{Config, Incarnation, Item, Subscriber};

use super::wire::{Batch, UserEvent};
use super::*;
use crate::api::{DecisionView, StreamEvent};
use crate::settings::handlers::USER;

const DEADLINE: Duration = Duration::from_secs(40);

struct Agent {
    messages: Arc<Messages>,
    handled: QueueReceiver,
    batches: Subscriber<Batch>,
}

impl Agent {
    /// Starts an agent whose clock gives it this incarnation, and joins another one.
    async fn start(network: &MemoryNetwork, n: u8, incarnation: u32, seed: Option<&Self>) -> Self {
        let address = SocketAddr::from(([10, 0, 0, n], 7946));
        let builder = Cluster::builder(format!("n{n}")).config(Config::lan());
        let builder = builder.incarnation(Incarnation::new(incarnation).unwrap());
        let cluster = builder.start_on(network.transport(address).unwrap()).unwrap();
        let messages = Messages::new(cluster.clone(), Feed::new(SystemTime::now()));
        let (listener, handled) = Listener::new(vec![EventType::all_of(USER)], Takes::Events);
        messages.set_handlers(vec![listener]);
        messages.start();
        if let Some(seed) = seed.map(|seed| &seed.messages.cluster) {
            assert!(cluster.join([seed.local_addr()]).await.succeeded());
            let is_known = || seed.member(cluster.name()).is_some_and(|it| it.state.is_live());
            let known = async {
                while !is_known() {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            tokio::time::timeout(DEADLINE, known).await.unwrap();
        }
        Self { messages, handled, batches: cluster.subscribe() }
    }

    async fn pair(network: &MemoryNetwork) -> (Self, Self) {
        let sender = Self::start(network, 1, 1000, None).await;
        let receiver = Self::start(network, 2, 1000, Some(&sender)).await;
        (sender, receiver)
    }

    /// Sends an event, and returns its batch.
    async fn send(&mut self, name: &str) -> Batch {
        let receipt = self.messages.outbox.send(name.to_owned(), Vec::new()).await.unwrap();
        assert!(receipt.is_complete(), "{receipt}");
        let Some(Item::Item(batch)) = self.batches.next().await else { panic!("no batch") };
        batch.message
    }

    async fn send_late(&self, batch: &Batch) {
        assert!(self.messages.cluster.publish("n2", batch).await.unwrap().is_complete());
    }

    async fn expect(&mut self, name: &str) {
        match tokio::time::timeout(DEADLINE, self.handled.next()).await.unwrap() {
            Some(Delivery::Notice(notice)) => assert_eq!(notice.name(), Some(name)),
            other => panic!("{other:?}"),
        }
    }

    fn dropped(&self) -> Vec<String> {
        let (history, _) = self.messages.journal.history();
        let dropped = history.iter().filter(|entry| entry.kind == "event_dropped");
        dropped.map(DecisionView::sentence).collect()
    }

    async fn stop(self) {
        self.messages.cluster.stop().await;
    }
}

#[tokio::test]
async fn a_late_event_is_dropped_and_reported() {
    let network = MemoryNetwork::new();
    let mut sender = Agent::start(&network, 1, 1000, None).await;
    let late = sender.send("1").await;
    let mut receiver = Agent::start(&network, 2, 1000, Some(&sender)).await;
    sender.send("2").await;
    receiver.expect("2").await;
    let mut client = receiver.messages.subscribe(vec![EventType::all_of(USER)]).unwrap();
    sender.send_late(&late).await;
    sender.send("3").await;
    receiver.expect("3").await;
    let [sentence] = &receiver.dropped()[..] else { panic!("{:?}", receiver.dropped()) };
    assert!(sentence.starts_with("\"n1\" sent the event \"1\", which was dropped"), "{sentence}");
    assert_eq!(receiver.messages.late.load(Ordering::Relaxed), 1);
    assert!(matches!(client.next().await, Some(StreamEvent::Gap(_))));
}

#[tokio::test]
async fn a_restarted_receiver_runs_no_event_from_before_its_start() {
    let network = MemoryNetwork::new();
    let (mut sender, mut receiver) = Agent::pair(&network).await;
    let late = sender.send("1").await;
    receiver.expect("1").await;
    sender.send("2").await;
    receiver.expect("2").await;
    receiver.stop().await;
    let mut receiver = Agent::start(&network, 2, 1001, Some(&sender)).await;
    sender.send_late(&late).await;
    sender.send("3").await;
    receiver.expect("3").await;
    assert_eq!(receiver.dropped().len(), 1);
}

#[tokio::test]
async fn events_of_a_restarted_sender_are_later_whatever_its_clock_says() {
    for incarnation in [1, 1000, 5000] {
        let network = MemoryNetwork::new();
        let (mut sender, mut receiver) = Agent::pair(&network).await;
        let mut late = sender.send("1").await;
        receiver.expect("1").await;
        late.stamp.number += 1;
        sender.stop().await;
        let mut sender = Agent::start(&network, 1, incarnation, Some(&receiver)).await;
        sender.send("2").await;
        receiver.expect("2").await;
        sender.send_late(&late).await;
        // This is the late event of a run that the receiver has never met.
        late.stamp.run ^= 1;
        late.stamp.incarnation += 10_000;
        sender.send_late(&late).await;
        sender.send("3").await;
        receiver.expect("3").await;
        assert_eq!(receiver.dropped().len(), 2, "{incarnation}");
    }
}

#[tokio::test]
async fn the_last_event_of_a_sender_that_is_gone_still_runs() {
    let network = MemoryNetwork::new();
    let mut sender = Agent::start(&network, 1, 1000, None).await;
    let last = sender.send("1").await;
    let mut receiver = Agent::start(&network, 2, 1000, Some(&sender)).await;
    let address = |agent: &Agent| agent.messages.cluster.local_addr();
    // A node that only has the sender's name cannot answer a question about the batch.
    let (from, to) = (address(&sender), address(&receiver));
    sender.stop().await;
    let builder = Cluster::builder("n1").config(Config::lan());
    let silent = builder.start_on(network.transport(from).unwrap()).unwrap();
    assert!(silent.join([to]).await.succeeded());
    assert!(silent.publish("n2", &last).await.unwrap().is_complete());
    silent.leave().await.unwrap();
    receiver.expect("1").await;
}

#[tokio::test]
async fn events_in_the_released_form_run_until_their_sender_uses_batches() {
    let network = MemoryNetwork::new();
    let (mut sender, mut receiver) = Agent::pair(&network).await;
    let cluster = sender.messages.cluster.clone();
    let released = async |name: &str| {
        let event = UserEvent { name: name.to_owned(), ltime: 1, payload: Vec::new() };
        assert!(cluster.publish("n2", &event).await.unwrap().is_complete());
    };
    released("1").await;
    receiver.expect("1").await;
    sender.send("2").await;
    receiver.expect("2").await;
    released("late").await;
    sender.send("3").await;
    receiver.expect("3").await;
}

#[tokio::test]
async fn a_flush_passes_on_confirmed_events_and_later_ones_are_reported() {
    let network = MemoryNetwork::new();
    let (mut sender, mut receiver) = Agent::pair(&network).await;
    let messages = Arc::clone(&receiver.messages);
    sender.send("1").await;
    messages.flush().await;
    messages.end();
    sender.send("2").await;
    messages.flush().await;
    receiver.expect("1").await;
    assert!(receiver.handled.next().await.is_none());
    assert!(receiver.dropped()[0].ends_with("the agent is stopping"));
}

#[test]
fn the_next_event_is_later_than_all_received_ones() {
    let clock = LamportClock(AtomicU64::new(1));
    assert_eq!([clock.tick(), clock.tick()], [1, 2]);
    clock.witness(9);
    clock.witness(4);
    assert_eq!(clock.tick(), 10);
}
