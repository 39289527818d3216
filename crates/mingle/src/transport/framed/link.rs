//! A stream that carries packets in both directions.
//!
//! Each packet follows its length in two bytes. A length of 0 only says that the packets before it
//! have arrived. Without that, a node would not notice for minutes that a connection is dead.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::outbox::{Link, Outbox};
use crate::sync::lock;

/// The time after which a stream without packets is closed.
const IDLE: Duration = Duration::from_secs(60);
/// The time after which a packet is confirmed, unless a packet goes back anyway.
const CONFIRM_AFTER: Duration = Duration::from_millis(250);
/// The longest time without a sign of life after a packet was sent.
const SILENCE: Duration = Duration::from_secs(2);
const BUFFER: usize = 2 << 10;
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
}

/// Moves packets until the stream fails, has nothing to do, or is no longer needed.
pub(super) async fn run<S>(
    stream: S,
    link: Link,
    outbox: &Outbox,
    deliver: impl Fn(Vec<u8>),
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite,
{
    let (reader, writer) = tokio::io::split(stream);
    let heard = Heard::default();
    tokio::select! {
        ended = receive(reader, &heard, deliver) => ended,
        ended = send(writer, link, outbox, &heard) => ended,
    }
}

async fn receive(
    stream: impl AsyncRead + Unpin,
    heard: &Heard,
    deliver: impl Fn(Vec<u8>),
) -> io::Result<()> {
    let mut stream = BufReader::with_capacity(BUFFER, stream);
    loop {
        let length = match stream.read_u16().await {
            Ok(length) => usize::from(length),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        };
        let mut packet = vec![0; length];
        stream.read_exact(&mut packet).await?;
        let mut news = lock(&heard.news);
        news.is_alive = true;
        if !packet.is_empty() {
            news.unconfirmed.get_or_insert_with(Instant::now);
            deliver(packet);
        }
        drop(news);
        heard.changed.notify_one();
    }
}

async fn send(
    mut stream: impl AsyncWrite + Unpin,
    link: Link,
    outbox: &Outbox,
    heard: &Heard,
) -> io::Result<()> {
    // The times at which the last packet and the first unconfirmed one were sent.
    let (mut used, mut sent) = (Instant::now(), None);
    loop {
        let News { is_alive, unconfirmed } = *lock(&heard.news);
        sent = sent.filter(|_| !is_alive);
        used = unconfirmed.map_or(used, |received| received.max(used));
        let confirm = unconfirmed.map(|received| received + CONFIRM_AFTER);
        let lost = sent.map(|sent| sent + SILENCE);
        let due = confirm.into_iter().chain(lost).fold(used + IDLE, Instant::min);
        let frames = tokio::select! {
            packets = outbox.take(link) => {
                let Some(packets) = packets else { return Ok(()) };
                used = Instant::now();
                if sent.is_none() {
                    sent = Some(used);
                    lock(&heard.news).is_alive = false;
                }
                packets
            }
            () = heard.changed.notified() => continue,
            () = sleep_until(due) => match () {
                () if lost == Some(due) => return Err(io::ErrorKind::TimedOut.into()),
                () if confirm == Some(due) => CONFIRMATION.to_vec(),
                () => return Ok(()),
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
    use tokio::io::DuplexStream;

    use super::super::outbox::{Origin, Pushed};
    use super::*;

    const LINK: Link = Link { origin: Origin::Dialled, number: 1 };

    /// Runs a stream, and returns how it ended and how long that took.
    async fn run_on(stream: DuplexStream, outbox: &Outbox) -> (Result<(), io::ErrorKind>, u64) {
        let began = Instant::now();
        outbox.begin(LINK);
        let ended = run(stream, LINK, outbox, drop).await;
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
        assert_eq!(run_on(ours, &outbox).await, (Ok(()), 60));
        assert!(outbox.take(higher).await.is_some());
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
