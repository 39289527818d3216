//! QUIC handshakes between distant members.

use mingle::transport::{Quic, Transport as _};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UdpSocket;

use crate::certificates::Signer;
use crate::common::soon;

#[tokio::test]
async fn a_handshake_that_the_dialer_abandons_does_not_count_as_refused() {
    let files = Signer::root("root").issue(|_| {});
    let bind = || Quic::bind("127.0.0.1:0".parse().unwrap(), files.read().unwrap());
    let (dialer, listener) = (bind().await.unwrap(), bind().await.unwrap());
    // The relay forwards no responses, so the handshake cannot finish.
    let relay = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (mut hello, mut close) = (Vec::with_capacity(2048), Vec::with_capacity(2048));
    tokio::select! {
        dialled = dialer.dial(relay.local_addr().unwrap()) => panic!("{dialled:?}"),
        received = relay.recv_buf_from(&mut hello) => received.unwrap(),
    };
    soon(relay.recv_buf_from(&mut close)).await.unwrap();
    for datagram in [hello, close] {
        relay.send_to(&datagram, listener.local_addr()).await.unwrap();
    }

    // The listener handles those datagrams before it accepts a later connection.
    let mut stream = dialer.dial(listener.local_addr()).await.unwrap();
    stream.write_u8(7).await.unwrap();
    soon(listener.accept()).await.unwrap();
    assert_eq!(listener.streams_refused(), Some(0));
}
