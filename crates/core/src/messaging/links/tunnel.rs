//! Carries copies of packets on a stream, in both directions, while the packets themselves are lost.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::Duration;

use mingle_wire::Side;
use mingle_wire::messaging::{MAX_RECORD, Opening};
use tokio::sync::mpsc::{self, Receiver};
use tokio::time::Instant;

use crate::driver::Command;
use crate::host::runtime::{sleep, sleep_until};
use crate::messaging::Messaging;
use crate::messaging::record_streams::dialing;
use crate::messaging::record_streams::records::Records;
use crate::stats::Tally;
use crate::streams::routes::{Connections, MAX_QUEUED, PATIENCE, Route};

/// The time without a packet from the other end after which a tunnel closes.
const IDLE: Duration = Duration::from_secs(30);

/// Opens a tunnel whenever packets wait for one.
pub(super) async fn dial(messaging: &Messaging, name: &str, mut packets: Receiver<Vec<u8>>) {
    let (shared, routes) = (&messaging.shared, &messaging.shared.traffic.routes);
    while let Some(first) = packets.recv().await {
        let way = routes.connections(name);
        let member = shared.published.live_member(name).filter(|_| way != Connections::Blocked);
        let Some(member) = member else { continue };
        let Ok(mut records) = Box::pin(dialing::open(shared, &member, Opening::Packets)).await
        else {
            sleep(PATIENCE).await;
            continue;
        };
        let way = routes.connections(name);
        let has_changed = |route: Option<&Route>| route.is_none_or(|it| it.connections != way);
        put(messaging, &mut records, &first);
        tokio::select! {
            _ = carry(messaging, records, (member.address(), Side::Dialer), &mut packets) => {}
            () = routes.until(name, has_changed) => {}
        }
    }
}

/// Serves the tunnel of a member. It counts as that member's packets, so the same addresses are allowed.
pub(crate) async fn serve(messaging: &Messaging, records: Records, name: &str) {
    let (published, traffic) = (&messaging.shared.published, &messaging.shared.traffic);
    let member = published.timeline.member(name);
    let Some(member) = member.filter(|_| traffic.relaying.allows(records.peer.ip())) else {
        return;
    };
    let (from, (tunnel, mut packets)) = (member.address(), mpsc::channel(MAX_QUEUED));
    // This ends an earlier tunnel of the member.
    traffic.routes.table.send_modify(|table| drop(table.returns.insert(from, tunnel)));
    carry(messaging, records, (from, Side::Listener), &mut packets).await;
    drop(packets);
    traffic.routes.table.send_modify(|table| table.returns.retain(|_, it| !it.is_closed()));
}

fn put(messaging: &Messaging, records: &mut Records, body: &[u8]) {
    if body.len() <= MAX_RECORD {
        messaging.shared.traffic.tallies.count(Tally::PacketsOnStreams);
        records.put(body);
    }
}

async fn carry(
    messaging: &Messaging,
    mut records: Records,
    (from, side): (SocketAddr, Side),
    packets: &mut Receiver<Vec<u8>>,
) -> Option<()> {
    loop {
        let (mut body, end) = (Vec::new(), Instant::now() + IDLE);
        let received = poll_fn(|context| {
            while let Poll::Ready(flushed) = records.poll_flush(context) {
                match flushed.ok().map(|()| packets.poll_recv(context)) {
                    Some(Poll::Ready(Some(packet))) => put(messaging, &mut records, &packet),
                    Some(Poll::Pending) => break,
                    Some(Poll::Ready(None)) | None => return Poll::Ready(false),
                }
            }
            records.poll_record(context, &mut body).map(|record| matches!(record, Ok(true)))
        });
        tokio::select! {
            has_packet = received => has_packet.then_some(())?,
            () = sleep_until(end) => return None,
        }
        // The dialer's empty packets keep the tunnel open only if something comes back.
        if body.is_empty() && side == Side::Listener && records.is_flushed() {
            records.put(&[]);
        }
        messaging.driver.upgrade()?.send(Box::new(Command::Packet { from, body })).await.ok()?;
    }
}
