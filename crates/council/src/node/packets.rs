//! Repeats an overdue renewal in single packets.
//!
//! A saturated link can drop a quarter of all packets. A stream then waits for retransmissions, which
//! take longer than a lease lasts if the link is also long.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::Item;
use mingle::host::random;
use mingle::host::runtime::{JoinSet, sleep, timeout};
use mingle::messaging::{CodecMessage, OnlyPostcard};
use mingle::sync::lock;
use mingle_leases::{Command, MAX_LEASES, Reply, Ticket};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{HELLO, Node};
use crate::messages::{Order, Request, Response};
use crate::roster::{Roster, names};

const DIALECT: u8 = 4;
const COPIES: usize = 10;
const PAUSE: Duration = Duration::from_millis(250);

/// The random `call` keeps a late reply from confirming a later renewal.
#[derive(Serialize, Deserialize)]
enum Packet {
    Renew { call: u64, council: u64, ticket: Ticket },
    Reply { call: u64, reply: Reply },
}

impl CodecMessage for Packet {
    const NAME: &'static str = "mingle/notes/renewal";
    type Codec = OnlyPostcard;
}

/// The calls that wait for a reply.
#[derive(Default)]
pub(crate) struct Packets(Mutex<BTreeMap<u64, oneshot::Sender<Reply>>>);

impl Packets {
    /// Sends the copies to a distant leader. Never returns if they or their replies are lost.
    pub(super) async fn renew(&self, node: &Node, ticket: Ticket) -> Option<Reply> {
        sleep(2 * HELLO).await;
        let (call, (sender, mut reply)) = (Call(self, random()), oneshot::channel());
        lock(&self.0).insert(call.1, sender);
        // On a LAN, a slow renewal means an overloaded leader, which copies would harm.
        let is_suitable = |leader: &String| {
            !node.lacks(leader, DIALECT) && !node.cluster.round_trip([leader]).is_zero()
        };
        for _ in 0..COPIES {
            let Roster { council, voters, .. } = node.rosters.current().ok()?;
            // A failed stream makes the node forget the leader, and the search needs streams too.
            let leader = node.locator.leader.borrow().clone();
            let candidates = leader.map_or_else(|| names(&voters), |leader| vec![leader]);
            for voter in candidates.into_iter().filter(is_suitable) {
                let _ = node.cluster.note(&voter, &Packet::Renew { call: call.1, council, ticket });
            }
            if let Ok(reply) = timeout(PAUSE, &mut reply).await {
                return reply.ok();
            }
        }
        reply.await.ok()
    }

    /// Handles the packets of clients and of the leader, until the node stops.
    pub(crate) async fn run(&self, node: &Arc<Node>) {
        let mut packets = node.cluster.subscribe::<Packet>();
        let (mut renewals, mut running) = (JoinSet::new(), BTreeSet::new());
        loop {
            let packet = tokio::select! {
                Some(Ok(call)) = renewals.join_next() => {
                    running.remove(&call);
                    continue;
                }
                packet = packets.next() => match packet {
                    Some(Item::Item(packet)) => packet,
                    Some(_) => continue,
                    None => return,
                }
            };
            match packet.message {
                Packet::Renew { call, council, ticket } => {
                    if running.len() < MAX_LEASES && running.insert(call) {
                        let request =
                            Request::Leader(council, Order::Apply(Command::Renew(ticket)));
                        renewals.spawn(respond(Arc::clone(node), packet.from, call, request));
                    }
                }
                Packet::Reply { call, reply } => {
                    if let Some(sender) = lock(&self.0).remove(&call) {
                        drop(sender.send(reply));
                    }
                }
            }
        }
    }
}

/// Errors get no reply, because the client learns of them on its stream.
async fn respond(node: Arc<Node>, client: Arc<str>, call: u64, request: Request) -> u64 {
    if let Ok(Response::Reply(reply)) = timeout(10 * HELLO, node.answer(request)).await {
        let _ = node.cluster.note(&client, &Packet::Reply { call, reply });
    }
    call
}

struct Call<'a>(&'a Packets, u64);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        lock(&self.0.0).remove(&self.1);
    }
}
