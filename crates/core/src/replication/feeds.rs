//! The streams that carry pushes which exceed a packet. Each push has its length in front.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_rumor::MAX_PUSH;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::link::{Link, Purpose, within};
use crate::host::runtime::{JoinSet, timeout};

/// The time without a push after which the sender closes a stream. The receiver waits twice as long.
const IDLE: Duration = Duration::from_secs(30);
/// The most pushes that wait for a stream. The machine limits their bytes, and repairs losses.
const MAX_QUEUED: usize = 1024;

#[derive(Default)]
pub(super) struct Feeds {
    open: BTreeMap<SocketAddr, (mpsc::Sender<Vec<u8>>, AbortHandle)>,
    tasks: JoinSet<io::Result<()>>,
}

impl Feeds {
    pub(super) fn send(&mut self, link: &Arc<impl Link>, to: SocketAddr, push: Vec<u8>) {
        self.tidy();
        let (queue, _) = self.open.entry(to).or_insert_with(|| {
            let (queue, pushes) = mpsc::channel(MAX_QUEUED);
            (queue, self.tasks.spawn(write(Arc::clone(link), to, pushes)))
        });
        let _ = queue.try_send(push);
    }

    pub(super) fn end(&mut self, to: SocketAddr) {
        if let Some((_, task)) = self.open.remove(&to) {
            task.abort();
        }
    }

    /// Frees the streams that have ended.
    pub(super) fn tidy(&mut self) {
        while self.tasks.try_join_next().is_some() {
            self.open.retain(|_, (queue, _)| !queue.is_closed());
        }
    }

    pub(super) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

async fn write(
    link: Arc<impl Link>,
    to: SocketAddr,
    mut pushes: mpsc::Receiver<Vec<u8>>,
) -> io::Result<()> {
    let mut stream = link.dial(to, Purpose::Feed).await?;
    loop {
        let next = tokio::select! {
            // The peer sends nothing, so this is the end of the stream.
            _ = stream.read_u8() => None,
            push = timeout(IDLE, pushes.recv()) => push.ok().flatten(),
        };
        let Some(push) = next else { return within(IDLE, stream.shutdown()).await };
        let length = u32::try_from(push.len()).map_err(io::Error::other)?;
        within(IDLE, stream.write_all(&[&length.to_be_bytes(), &push[..]].concat())).await?;
        within(IDLE, stream.flush()).await?;
    }
}

pub(crate) async fn read_push(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = within(2 * IDLE, stream.read_u32()).await? as usize;
    if length > MAX_PUSH {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut push = vec![0; length];
    within(IDLE, stream.read_exact(&mut push)).await?;
    Ok(push)
}
