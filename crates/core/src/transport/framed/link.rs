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
use tokio::task::yield_now;
use tokio::time::Instant;

use super::outbox::{Link, Outbox};
use crate::host::runtime::{sleep_until, timeout};
use crate::sync::lock;
use crate::transport::retention::{LINGER, Need, Tenure};

/// The time after which a stream without packets is closed, if its peer is needed repeatedly.
const IDLE: Duration = Duration::from_secs(60);
/// The time after which a packet is confirmed, unless a packet goes back anyway.
const CONFIRM_AFTER: Duration = Duration::from_millis(250);
/// The longest time without a sign of life after a packet was sent, on a LAN.
const SILENCE: Duration = Duration::from_secs(2);
/// The round trips that are added to that, so that TCP can repeat a lost segment.
const RETRANSMISSION: u32 = 3;
/// The most bytes to read at once.
const BUFFER: usize = 8 << 10;
/// The number of reads after which the sending half gets a turn, although more bytes wait.
const READS_IN_A_ROW: u8 = 32;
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

/// Moves packets until the stream fails, has nothing to do, or is no longer needed. Calls `on_idle`
/// before it waits for the peer to close its half.
pub(super) async fn run<S>(
    stream: S,
    link: Link,
    outbox: &Outbox,
    tenure: Tenure<'_>,
    deliver: impl Fn(Vec<u8>),
    on_idle: impl FnOnce(),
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
            // A process that wakes from a pause finds many streams that its peers have given up.
            // It must see their ends before it sends anything, or the packets are lost.
            biased;
            ended = &mut receiving => {
                ended?;
                sending.await?
            }
            unused = &mut sending => unused?,
        }
    };
    if matches!(unused, Unused::Idle) {
        on_idle();
        // The peer may be sending a packet right now, so this side reads on until the end.
        let closed = async {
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
    let mut in_a_row = 0;
    loop {
        if in_a_row == READS_IN_A_ROW {
            in_a_row = 0;
            yield_now().await;
        }
        let read = poll_fn(|cx| {
            let read = poll_append(Pin::new(&mut stream), cx, &mut unread);
            in_a_row = if read.is_ready() { in_a_row + 1 } else { 0 };
            read
        });
        if read.await? == 0 {
            break;
        }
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
    let (mut used, mut sent) = (Instant::now(), None::<Instant>);
    let mut round_trip = Duration::ZERO;
    loop {
        let News { is_alive, unconfirmed, has_ended } = *lock(&heard.news);
        if has_ended {
            return Ok(Unused::Idle);
        }
        if let Some(sent) = sent.take_if(|_| is_alive) {
            // Packets that cross each other give short samples, so the estimate falls slowly.
            let sample = sent.elapsed().saturating_sub(CONFIRM_AFTER).min(SILENCE);
            round_trip = sample.max(round_trip * 3 / 4);
        }
        let silence = SILENCE + RETRANSMISSION * round_trip;
        used = unconfirmed.map_or(used, |received| received.max(used));
        let confirm = unconfirmed.map(|received| received + CONFIRM_AFTER);
        let lost = sent.map(|sent| sent + silence);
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
            () = heard.changed.notified() => continue,
            packets = outbox.take(link) => {
                let Some(packets) = packets else { return Ok(Unused::Displaced) };
                used = Instant::now();
                if sent.is_none() {
                    sent = Some(used);
                    lock(&heard.news).is_alive = false;
                }
                packets
            }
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
        timeout(silence, written).await??;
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

    const LINK: Link = Link { origin: Origin::Dialled, number: 1, arrival: 0 };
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
        let ended = run(stream, LINK, outbox, retention.begin(PEER), drop, || ()).await;
        (ended.map_err(|error| error.kind()), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_confirms_nothing_is_given_up_after_two_seconds() {
        let ((ours, _theirs), outbox) = (tokio::io::duplex(64 << 10), Outbox::default());
        outbox.push(b"ping");
        assert_eq!(run_on(ours, &outbox).await, (Err(io::ErrorKind::TimedOut), 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_distant_peer_gets_the_time_for_a_retransmission() {
        let ((ours, mut theirs), outbox) = (tokio::io::duplex(64 << 10), Outbox::default());
        outbox.push(b"ping");
        let peer = async {
            sleep(Duration::from_secs(1) + CONFIRM_AFTER).await;
            theirs.write_all(&CONFIRMATION).await.unwrap();
            sleep(CONFIRM_AFTER).await;
            outbox.push(b"lost");
        };
        assert_eq!(tokio::join!(run_on(ours, &outbox), peer).0, (Err(io::ErrorKind::TimedOut), 6));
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
        let higher = Link { origin: Origin::Accepted, number: 7, arrival: 0 };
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
        let on_idle = || assert!(!outbox.end(LINK));
        let running = run(ours, LINK, &outbox, retention.begin(PEER), deliver, on_idle);
        tokio::join!(running, late).0.unwrap();
        assert_eq!(*lock(&arrived), [&b"ping"[..], b"ack"]);
    }

    #[tokio::test(start_paused = true)]
    async fn no_packet_goes_into_a_stream_that_the_peer_has_given_up() {
        let ((ours, mut theirs), outbox) = (tokio::io::duplex(64), Outbox::default());
        theirs.write_all(b"\0\x04ping").await.unwrap();
        theirs.shutdown().await.unwrap();
        outbox.push(b"ack");
        assert_eq!(run_on(ours, &outbox).await, (Ok(()), 0));
        assert_eq!(theirs.read(&mut [0]).await.unwrap(), 0);
        assert!(outbox.end(LINK), "the peer is dialled");
        outbox.begin(LINK);
        assert_eq!(outbox.take(LINK).await.unwrap(), b"\0\x03ack");
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_closes_each_stream_is_dialled_again_only_once_for_a_packet() {
        let outbox = Outbox::default();
        for _ in 0..2 {
            assert_eq!(outbox.push(b"ping"), Pushed::MustDial);
            for must_dial in [true, false] {
                outbox.begin(LINK);
                assert_eq!(outbox.end(LINK), must_dial);
            }
            assert!(outbox.is_unconnected());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_sends_without_a_break_still_gets_packets() {
        let (outbox, retention, mut sent) = (Outbox::default(), Retention::default(), Vec::new());
        outbox.begin(LINK);
        outbox.push(b"ping");
        let flood = tokio::io::repeat(0).take(1000 * BUFFER as u64);
        let stream = tokio::io::join(flood, &mut sent);
        run(stream, LINK, &outbox, retention.begin(PEER), drop, || ()).await.unwrap();
        assert_eq!(sent, b"\0\x04ping");
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_stream_of_the_peer_stays_whatever_its_number_and_whichever_is_open_first() {
        let old = Link { origin: Origin::Accepted, number: 7, arrival: 1 };
        let new = Link { origin: Origin::Accepted, number: 1, arrival: 2 };
        for links in [[old, new], [new, old]] {
            let outbox = Outbox::default();
            for link in links {
                outbox.begin(link);
            }
            assert_eq!(outbox.push(b"ping"), Pushed::Waits);
            assert_eq!(outbox.take(old).await, None);
            assert!(!outbox.end(old));
            assert!(outbox.take(new).await.is_some());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_stream_of_a_peer_that_is_no_longer_needed_ends() {
        let ((ours, _theirs), outbox) = (tokio::io::duplex(64 << 10), Outbox::default());
        outbox.close();
        assert_eq!(run_on(ours, &outbox).await, (Ok(()), 0));
    }
}
