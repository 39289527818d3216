//! A stream that carries packets in both directions.
//!
//! Each packet follows its length in two bytes. A length of 0 only says that the packets before it
//! have arrived. Without that, a node would not notice for minutes that a connection is dead.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::outbox::{Link, Outbox};
use crate::sync::lock;
use crate::transport::retention::{LINGER, Need, Tenure};

/// The time after which a stream without packets is closed, if its peer is needed repeatedly.
const IDLE: Duration = Duration::from_secs(60);
/// The time after which a packet is confirmed, unless a packet goes back anyway.
const CONFIRM_AFTER: Duration = Duration::from_millis(250);
/// The longest time without a sign of life after a packet was sent.
const SILENCE: Duration = Duration::from_secs(2);
/// The most bytes to read at once.
const BUFFER: usize = 8 << 10;
const CONFIRMATION: [u8; 2] = [0; 2];

/// The news of the receiving half of a stream for the sending half.
#[derive(Default)]
struct Heard {
    news: Mutex<News>,
    changed: Notify,
}

#[derive(Clone, Copy, Default)]
struct News {
    /// `true` if anything has arrived since a packet was sent.
    is_alive: bool,
    /// The time at which the first unconfirmed packet arrived.
    unconfirmed: Option<Instant>,
    /// `true` once the peer has closed its half.
    has_ended: bool,
}

/// The reason why a stream that works is no longer used.
enum Unused {
    Idle,
    /// Another stream has replaced it, or the node has too many peers.
    Displaced,
}

/// Moves packets until the stream fails, has nothing to do, or is no longer needed.
pub(super) async fn run<S>(
    stream: S,
    link: Link,
    outbox: &Outbox,
    tenure: Tenure<'_>,
    deliver: impl Fn(Vec<u8>),
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite,
{
    let (reader, mut writer) = tokio::io::split(stream);
    let heard = Heard::default();
    let mut receiving = pin!(receive(reader, &heard, deliver));
    let unused = {
        let mut sending = pin!(send(&mut writer, link, outbox, tenure, &heard));
        tokio::select! {
            ended = &mut receiving => {
                ended?;
                sending.await?
            }
            unused = &mut sending => unused?,
        }
    };
    if matches!(unused, Unused::Idle) {
        // Either side may have a packet right now, so each reads on until the other has closed its
        // half too.
        let last = outbox.end(link);
        let closed = async {
            writer.write_all(&last).await?;
            writer.shutdown().await?;
            let has_ended = lock(&heard.news).has_ended;
            if has_ended { Ok(()) } else { receiving.await }
        };
        let _ = timeout(SILENCE, closed).await;
    }
    Ok(())
}

async fn receive(
    mut stream: impl AsyncRead + Unpin,
    heard: &Heard,
    deliver: impl Fn(Vec<u8>),
) -> io::Result<()> {
    let mut unread = Vec::new();
    while poll_fn(|cx| poll_append(Pin::new(&mut stream), cx, &mut unread)).await? > 0 {
        let mut rest = &unread[..];
        let mut news = lock(&heard.news);
        news.is_alive = true;
        while let Some((packet, after)) = split_packet(rest) {
            if !packet.is_empty() {
                news.unconfirmed.get_or_insert_with(Instant::now);
                deliver(packet.to_vec());
            }
            rest = after;
        }
        drop(news);
        if rest.len() < unread.len() {
            unread = rest.to_vec();
        }
        heard.changed.notify_one();
    }
    lock(&heard.news).has_ended = true;
    heard.changed.notify_one();
    if unread.is_empty() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Appends the bytes that have arrived, and returns their number, or 0 at the end. It reads on the
/// stack, so that a stream that waits has no buffer.
fn poll_append(
    stream: Pin<&mut impl AsyncRead>,
    cx: &mut Context<'_>,
    bytes: &mut Vec<u8>,
) -> Poll<io::Result<usize>> {
    let mut buffer = [MaybeUninit::uninit(); BUFFER];
    let mut buffer = ReadBuf::uninit(&mut buffer);
    stream.poll_read(cx, &mut buffer).map(|read| match read {
        // TLS reports this if the peer has closed the connection without a notice.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
        Err(error) => Err(error),
        Ok(()) => {
            bytes.extend_from_slice(buffer.filled());
            Ok(buffer.filled().len())
        }
    })
}

/// Returns the first packet and the bytes after it, if it is complete.
fn split_packet(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u16::from_be_bytes(*length).into())
}

async fn send(
    mut stream: impl AsyncWrite + Unpin,
    link: Link,
    outbox: &Outbox,
    mut tenure: Tenure<'_>,
    heard: &Heard,
) -> io::Result<Unused> {
    // The times at which the last packet and the first unconfirmed one were sent.
    let (mut used, mut sent) = (Instant::now(), None);
    loop {
        let News { is_alive, unconfirmed, has_ended } = *lock(&heard.news);
        if has_ended {
            return Ok(Unused::Idle);
        }
        sent = sent.filter(|_| !is_alive);
        used = unconfirmed.map_or(used, |received| received.max(used));
        let confirm = unconfirmed.map(|received| received + CONFIRM_AFTER);
        let lost = sent.map(|sent| sent + SILENCE);
        let idle = match tenure.need() {
            Need::Lasting if !outbox.is_spare(link) => None,
            Need::Lasting | Need::Passing => Some(used + LINGER),
            Need::Repeated => Some(used + IDLE),
        };
        // A lasting stream wakes up too, to notice if it has become spare.
        let latest = idle.unwrap_or_else(|| Instant::now() + IDLE);
        let due = confirm.into_iter().chain(lost).fold(latest, Instant::min);
        let frames = tokio::select! {
            biased;
            packets = outbox.take(link) => {
                let Some(packets) = packets else { return Ok(Unused::Displaced) };
                used = Instant::now();
                if sent.is_none() {
                    sent = Some(used);
                    lock(&heard.news).is_alive = false;
                }
                packets
            }
            () = heard.changed.notified() => continue,
            () = tenure.changed() => continue,
            () = sleep_until(due) => match () {
                () if lost == Some(due) => return Err(io::ErrorKind::TimedOut.into()),
                () if confirm == Some(due) => CONFIRMATION.to_vec(),
                () if idle == Some(due) => return Ok(Unused::Idle),
                () => continue,
            },
        };
        lock(&heard.news).unconfirmed = None;
        let written = async {
            stream.write_all(&frames).await?;
            stream.flush().await
        };
        timeout(SILENCE, written).await??;
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, SocketAddr};

    use tokio::io::{AsyncReadExt as _, DuplexStream};
    use tokio::time::sleep;

    use super::super::outbox::{Origin, Pushed};
    use super::*;
    use crate::transport::retention::Retention;

    const LINK: Link = Link { origin: Origin::Dialled, number: 1 };
    const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

    /// Runs a stream, and returns how it ended and how long that took.
    async fn run_on(stream: DuplexStream, outbox: &Outbox) -> (Result<(), io::ErrorKind>, u64) {
        run_with(stream, outbox, &Retention::default()).await
    }

    async fn run_with(
        stream: DuplexStream,
        outbox: &Outbox,
        retention: &Retention,
    ) -> (Result<(), io::ErrorKind>, u64) {
        let began = Instant::now();
        outbox.begin(LINK);
        let ended = run(stream, LINK, outbox, retention.begin(PEER), drop).await;
        (ended.map_err(|error| error.kind()), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_confirms_nothing_is_given_up_after_two_seconds() {
        let ((ours, _theirs), outbox) = (tokio::io::duplex(64 << 10), Outbox::default());
        outbox.push(b"ping");
        assert_eq!(run_on(ours, &outbox).await, (Err(io::ErrorKind::TimedOut), 2));
    }

    #[tokio::test(start_paused = true)]
    async fn packets_are_confirmed_and_a_stream_without_any_is_closed() {
        let (ours, theirs) = tokio::io::duplex(64 << 10);
        let (outbox, other) = (Outbox::default(), Outbox::default());
        outbox.push(b"ping");
        let (first, second) = tokio::join!(run_on(ours, &outbox), run_on(theirs, &other));
        assert_eq!([first, second], [(Ok(()), 60), (Ok(()), 60)]);
    }

    #[tokio::test(start_paused = true)]
    async fn of_two_streams_the_one_with_the_higher_number_carries_and_the_other_idles_out() {
        let ((ours, _theirs), outbox) = (tokio::io::duplex(64 << 10), Outbox::default());
        let higher = Link { origin: Origin::Accepted, number: 7 };
        outbox.begin(higher);
        outbox.push(b"ping");
        let retention = Retention::default();
        retention.keep(&[PEER]);
        // The peer does not close its half, which costs two more seconds.
        assert_eq!(run_with(ours, &outbox, &retention).await, (Ok(()), 4));
        assert!(outbox.take(higher).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_lasts_while_its_peer_is_a_neighbour() {
        let (ours, theirs) = tokio::io::duplex(64 << 10);
        let (outbox, other, retention) =
            (Outbox::default(), Outbox::default(), Retention::default());
        retention.keep(&[PEER]);
        let replaced = async {
            sleep(Duration::from_secs(1000)).await;
            retention.keep(&[]);
        };
        let (first, second, ()) = tokio::join!(
            run_with(ours, &outbox, &retention),
            run_with(theirs, &other, &retention),
            replaced
        );
        assert_eq!([first, second], [(Ok(()), 1000), (Ok(()), 1000)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_to_another_peer_closes_soon_and_the_next_one_stays() {
        let retention = Retention::default();
        retention.keep(&[]);
        for expected in [2, 60] {
            let (ours, theirs) = tokio::io::duplex(64 << 10);
            let (outbox, other) = (Outbox::default(), Outbox::default());
            outbox.push(b"ping");
            // The peer keeps no neighbours, like a node of 0.2.0.
            let ended = tokio::join!(run_with(ours, &outbox, &retention), run_on(theirs, &other));
            assert_eq!(ended, ((Ok(()), expected), (Ok(()), expected)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn packets_that_cross_the_end_of_an_idle_stream_arrive_whole() {
        // The small buffer splits each length and each packet.
        let ((ours, mut theirs), outbox) = (tokio::io::duplex(3), Outbox::default());
        let (retention, arrived) = (Retention::default(), Mutex::new(Vec::new()));
        outbox.begin(LINK);
        let late = async {
            assert_eq!(theirs.read(&mut [0]).await.unwrap(), 0);
            assert_eq!(outbox.push(b"next"), Pushed::MustDial);
            theirs.write_all(b"\0\0\0\x04ping\0\x03ack").await.unwrap();
            drop(theirs);
        };
        let deliver = |packet| lock(&arrived).push(packet);
        tokio::join!(run(ours, LINK, &outbox, retention.begin(PEER), deliver), late).0.unwrap();
        assert_eq!(*lock(&arrived), [&b"ping"[..], b"ack"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_packet_that_waits_when_the_peer_closes_its_half_is_still_sent() {
        // Either half may be polled first.
        for _ in 0..20 {
            let ((ours, mut theirs), outbox) = (tokio::io::duplex(64), Outbox::default());
            theirs.shutdown().await.unwrap();
            outbox.push(b"ping");
            assert_eq!(run_on(ours, &outbox).await, (Ok(()), 0));
            let mut arrived = Vec::new();
            theirs.read_to_end(&mut arrived).await.unwrap();
            assert_eq!(arrived, b"\0\x04ping");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_stream_of_the_peer_replaces_its_last_one_whatever_its_number() {
        let outbox = Outbox::default();
        let [old, new] = [7, 1].map(|number| Link { origin: Origin::Accepted, number });
        outbox.begin(old);
        outbox.begin(new);
        assert_eq!(outbox.push(b"ping"), Pushed::Waits);
        assert_eq!(outbox.take(old).await, None);
        outbox.end(old);
        assert!(outbox.take(new).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_stream_of_a_peer_that_is_no_longer_needed_ends() {
        let ((ours, _theirs), outbox) = (tokio::io::duplex(64 << 10), Outbox::default());
        outbox.close();
        assert_eq!(run_on(ours, &outbox).await, (Ok(()), 0));
    }
}
