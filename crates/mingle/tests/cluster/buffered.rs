//! Byte streams over a transport that behaves like TLS on a slow link: it buffers what is written, and
//! ends each direction with a message that must be read.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use mingle::transport::{Dialer, Framed, Tcp};
use mingle::{ByteStream, Cluster};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufWriter, Join, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use crate::common::soon;
use crate::transports::start_on;

/// Only the test's own stream carries this many bytes.
const LONG: usize = 1 << 20;

struct Buffered {
    tcp: Tcp,
    /// The number of times that a long stream was read to its end.
    ends: Arc<AtomicUsize>,
}

struct Reader {
    half: OwnedReadHalf,
    bytes: usize,
    ends: Arc<AtomicUsize>,
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.half).poll_read(context, buffer))?;
        let length = buffer.filled().len() - before;
        self.bytes += length;
        self.ends.fetch_add(usize::from(length == 0 && self.bytes >= LONG), Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl Dialer for Buffered {
    type Incoming = TcpStream;
    type Stream = Join<Reader, BufWriter<OwnedWriteHalf>>;

    fn local_addr(&self) -> SocketAddr {
        self.tcp.local_addr()
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        self.tcp.accept().await
    }

    async fn handshake(&self, incoming: TcpStream) -> io::Result<Self::Stream> {
        let ((half, writer), ends) = (incoming.into_split(), Arc::clone(&self.ends));
        Ok(tokio::io::join(Reader { half, bytes: 0, ends }, BufWriter::new(writer)))
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Self::Stream> {
        self.handshake(self.tcp.dial(to).await?).await
    }
}

async fn connect(ends: &Arc<AtomicUsize>) -> (Vec<Cluster>, [ByteStream; 2]) {
    let transport = async || {
        let tcp = Tcp::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        Framed::new(Buffered { tcp, ends: Arc::clone(ends) })
    };
    let nodes = start_on(vec![transport().await, transport().await]).await;
    let mut streams = nodes[1].streams("bytes");
    let ours = nodes[0].open("node-1", "bytes").await.unwrap();
    (nodes, [ours, soon(streams.next()).await.unwrap()])
}

#[tokio::test]
async fn a_flush_empties_the_buffer_of_the_transport() {
    let (_nodes, [mut ours, mut theirs]) = connect(&Arc::default()).await;
    ours.write_u8(7).await.unwrap();
    ours.flush().await.unwrap();
    assert_eq!(soon(theirs.read_u8()).await.unwrap(), 7);
}

#[tokio::test]
async fn reading_to_the_end_leaves_nothing_that_would_reset_the_connection() {
    let ends = Arc::default();
    let (_nodes, [mut ours, mut theirs]) = connect(&ends).await;
    let writing = async {
        ours.write_all(&vec![7; LONG]).await.unwrap();
        ours.shutdown().await.unwrap();
    };
    let reading = async { theirs.read_to_end(&mut Vec::new()).await.unwrap() };
    assert_eq!(tokio::join!(writing, soon(reading)).1, LONG);
    assert_eq!(ends.load(Ordering::Relaxed), 1);
}
