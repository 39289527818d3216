//! The first bytes of each stream. They say what the stream carries, and at which address members
//! reach its dialer. The IP is `::` if the dialer does not name it, and then it is the one from which
//! the stream comes. Nodes of 0.2.0 name it and use it only if their transport has places.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::addresses::canonical;
use crate::transport::refusal::{Explained, other_transport};

/// The content of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Whatever the node sends on a stream of its own.
    Stream = 0,
    /// Packets in both directions.
    Packets = 1,
}

/// The last byte is the version of the format.
const MAGIC: [u8; 4] = *b"mgl\x01";

/// The first bytes of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Opening {
    pub(super) content: Content,
    /// The address at which the dialer accepts streams.
    pub(super) own: SocketAddr,
    /// If two members dial each other at once, both send only on the stream with the higher number.
    pub(super) number: u32,
}

pub(super) async fn write<S>(stream: &mut S, opening: Opening) -> io::Result<()>
where
    S: AsyncWrite + Unpin,
{
    let Opening { content, own, number } = opening;
    let ip = match own {
        SocketAddr::V4(v4) => v4.ip().to_ipv6_mapped(),
        SocketAddr::V6(v6) => *v6.ip(),
    };
    let (ip, port, number) = (ip.octets(), own.port().to_be_bytes(), number.to_be_bytes());
    let opening = [&MAGIC[..], &[content as u8], &ip, &port, &number].concat();
    stream.write_all(&opening).await?;
    stream.flush().await
}

pub(super) async fn read<S>(stream: &mut S) -> io::Result<Opening>
where
    S: AsyncRead + Unpin,
{
    let mut magic = [0; MAGIC.len()];
    stream.read_exact(&mut magic).await?;
    if magic != MAGIC {
        return Err(foreign(magic));
    }
    let content = match stream.read_u8().await? {
        0 => Content::Stream,
        1 => Content::Packets,
        _ => return Err(invalid("the peer sent a stream of an unknown kind")),
    };
    let ip = Ipv6Addr::from_bits(stream.read_u128().await?);
    let own = canonical(SocketAddr::new(ip.into(), stream.read_u16().await?));
    Ok(Opening { content, own, number: stream.read_u32().await? })
}

/// Returns the error for a stream that begins with other bytes.
fn foreign(first: [u8; 4]) -> io::Error {
    let remedy = match first {
        [b'm', b'g', b'l', _] => {
            Some("the peer uses a newer form of this transport; upgrade this node")
        }
        // memberlist's types for a view, a compressed and an encrypted message, and a label.
        [6 | 9 | 10 | 244, ..] => Some(
            "the peer uses the transport udp, and this node does not; give all members the same \
             transport",
        ),
        _ => other_transport(&first),
    };
    match remedy {
        Some(remedy) => Explained::new(remedy).into_error(io::ErrorKind::InvalidData),
        None => invalid("the peer does not use this transport"),
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
