//! Both sides of a transfer, over a stream that breaks or lies.

use std::sync::atomic::{AtomicUsize, Ordering};

use mingle_reconcile::{Now, Replica};
use mingle_rumor::{Machine, Output, Pieces};
use tokio::io::{DuplexStream, duplex};

use super::*;
use crate::replication::Settings;
use crate::replication::download::Downloads;
use crate::replication::link::Purpose;

const SIZE: usize = 1_000_000;

fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

/// Passes each response through `tamper`, which also receives the number of the stream.
#[derive(Clone)]
struct Wire {
    uploads: Arc<Uploads>,
    dials: Arc<AtomicUsize>,
    tamper: fn(usize, &mut Vec<u8>),
}

impl Wire {
    /// Returns a source with one large value, and a new machine with its request.
    fn new(tamper: fn(usize, &mut Vec<u8>)) -> (Self, Machine, Vec<u8>) {
        let settings =
            Settings { name: "test", node: "a", limit: 2 * SIZE, room: 1400, folder: None };
        let core = Arc::new(Core::open(&settings).unwrap());
        let wire = Self { uploads: Server::new(&core).uploads, dials: Arc::default(), tamper };
        let source = &mut core.lock().machine;
        source.replica_mut().put("key", value().into(), None).unwrap();
        source.add_peer(address(1));
        let mut new = Machine::new(Replica::new("b", 1, 2 * SIZE, Now::ORIGIN), 2, 1400);
        new.add_peer(address(0));
        loop {
            while let Some(Output::Packet { bytes, .. }) = source.poll_output() {
                new.handle_packet(address(0), &bytes);
            }
            match new.poll_output().unwrap() {
                Output::Packet { bytes, .. } => source.handle_packet(address(1), &bytes),
                Output::Request { bytes, .. } => return (wire, new, bytes),
                other => panic!("{other:?}"),
            }
        }
    }

    async fn response(&self, peer: SocketAddr, request: Vec<u8>) -> Vec<u8> {
        let ((mut near, far), this, mut bytes) = (duplex(BUFFER), self.clone(), Vec::new());
        tokio::spawn(async move { this.uploads.respond(&this, peer, request, far).await });
        near.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    async fn download(&self, request: Vec<u8>) -> io::Result<Pieces> {
        let mut downloads = Downloads::new(&Arc::new(self.clone()), 2 * SIZE);
        downloads.start(address(0), request, true);
        let (_, result) = downloads.next().await.unwrap();
        assert!(downloads.next().await.is_none());
        result
    }

    fn snapshots(&self) -> usize {
        lock(&self.uploads.snapshots).len()
    }
}

fn value() -> Vec<u8> {
    (0..).flat_map(u32::to_le_bytes).take(SIZE).collect()
}

impl Link for Wire {
    type Stream = DuplexStream;

    fn send(&self, _: SocketAddr, _: &[u8]) {}

    async fn dial(&self, _: SocketAddr, _: Purpose) -> io::Result<DuplexStream> {
        let ((near, mut far), this) = (duplex(BUFFER), self.clone());
        tokio::spawn(async move {
            let mut response = this.response(address(1), read_request(&mut far).await?).await;
            // The snapshot must not change with the replica.
            this.uploads.core.lock().machine.replica_mut().remove("key");
            (this.tamper)(this.dials.fetch_add(1, Ordering::Relaxed), &mut response);
            far.write_all(&response).await
        });
        Ok(near)
    }

    async fn listen(self: Arc<Self>, _: &Arc<Core>) {}
}

#[tokio::test(start_paused = true)]
async fn a_transfer_resumes_from_its_snapshot_and_then_frees_it() {
    let (wire, mut new, request) = Wire::new(|_, response| response.truncate(300_001));
    new.handle_response_pieces(address(0), Some(wire.download(request).await.unwrap()));
    assert!(new.replica().get("key").unwrap().value == value());
    assert_eq!((wire.dials.load(Ordering::Relaxed), wire.snapshots()), (5, 0));
}

#[tokio::test(start_paused = true)]
async fn a_resume_point_that_does_not_match_ends_the_transfer() {
    fn change<const BYTE: usize>(dial: usize, response: &mut Vec<u8>) {
        response.truncate(600_000);
        response[BYTE] ^= u8::from(dial > 0);
    }
    for tamper in [change::<7>, change::<15>, change::<23>] {
        let (wire, _, request) = Wire::new(tamper);
        assert_eq!(wire.download(request).await.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}

#[tokio::test(start_paused = true)]
async fn an_excessive_size_is_rejected_before_its_bytes() {
    let (wire, _, request) = Wire::new(|_, response| response[8] = 1);
    assert_eq!(wire.download(request).await.unwrap_err().kind(), io::ErrorKind::FileTooLarge);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_without_progress_ends_after_the_retention() {
    let (wire, _, request) = Wire::new(|dial, it| it.truncate(if dial == 0 { 999_000 } else { 0 }));
    let began = Instant::now();
    assert!(wire.download(request).await.is_err());
    assert_eq!(began.elapsed().as_secs(), RETENTION.as_secs());
}

#[tokio::test(start_paused = true)]
async fn abandoned_snapshots_are_limited_and_expire() {
    let (wire, _, request) = Wire::new(|_, _| {});
    for port in 0..40 {
        wire.response(address(port), [&MARK, &[0; Position::SIZE][..], &request].concat()).await;
    }
    assert_eq!(wire.snapshots(), MAX_IDLE);
    sleep(RETENTION + STALL).await;
    assert_eq!(wire.snapshots(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_transfer_frees_its_snapshot() {
    let (wire, _, request) = Wire::new(|dial, it| it.truncate(if dial == 0 { 999_000 } else { 0 }));
    let mut downloads = Downloads::new(&Arc::new(wire.clone()), 2 * SIZE);
    downloads.start(address(0), request, true);
    sleep(Duration::from_millis(1250)).await;
    assert_eq!(wire.snapshots(), 1);
    downloads.cancel(address(0));
    assert!(downloads.next().await.is_none());
    assert_eq!(wire.snapshots(), 0);
}
