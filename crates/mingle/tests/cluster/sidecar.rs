//! Streams whose source address is not that of their dialer, and the streams of 0.2.0.

use std::net::{Ipv6Addr, SocketAddr};

use mingle::transport::{Dialer as _, Framed, Tcp, Transport};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::common::soon;

async fn framed() -> Framed<Tcp> {
    let transport = Framed::new(Tcp::bind("127.0.0.1:0".parse().unwrap()).await.unwrap());
    transport.advertise(transport.local_addr());
    transport
}

pub(crate) async fn receive(transport: &impl Transport) -> (Vec<u8>, SocketAddr) {
    let mut buffer = vec![0; 2000];
    soon(transport.readable()).await.unwrap();
    let (length, from) = transport.try_recv_from(&mut buffer).unwrap();
    (buffer[..length].to_vec(), from)
}

/// Returns the first bytes of a stream for packets with the highest number, and one packet.
fn opening(ip: Ipv6Addr, port: u16) -> Vec<u8> {
    [&b"mgl\x01\x01"[..], &ip.octets(), &port.to_be_bytes(), &[0xff; 4], b"\0\x04ping"].concat()
}

/// Reads the next packet, without the confirmations before it.
async fn packet(stream: &mut TcpStream) -> Vec<u8> {
    loop {
        let mut packet = vec![0; soon(stream.read_u16()).await.unwrap().into()];
        stream.read_exact(&mut packet).await.unwrap();
        if !packet.is_empty() {
            return packet;
        }
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn members_behind_sidecars_are_told_apart() {
    use mingle::{Cluster, Item};
    use tokio::net::TcpListener;

    use crate::common::{all_see_alive, eventually, quick};

    // As in a mesh, all have the same port, and see all peers at 127.0.0.1.
    let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = taken.local_addr().unwrap().port();
    let mut nodes: Vec<Cluster> = Vec::new();
    for n in 1..=4 {
        let [inner, outer] = [61, 62].map(|net| SocketAddr::from(([127, 0, net, n], port)));
        let sidecar = TcpListener::bind(outer).await.unwrap();
        tokio::spawn(async move {
            while let Ok((mut peer, _)) = sidecar.accept().await {
                let mut node = TcpStream::connect(inner).await.unwrap();
                tokio::spawn(
                    async move { tokio::io::copy_bidirectional(&mut peer, &mut node).await },
                );
            }
        });
        let transport = Framed::new(Tcp::bind(inner.into()).await.unwrap());
        let builder = Cluster::builder(format!("node-{n}")).config(quick()).advertise(outer);
        let node = builder.start_on(transport).unwrap();
        if let Some(first) = nodes.first() {
            assert!(node.join([first.local().address()]).await.succeeded());
        }
        nodes.push(node);
    }
    eventually("all see each other", || all_see_alive(&nodes, 4)).await;
    let mut messages = nodes[0].messages();
    for node in nodes[1..].iter().cycle().take(30) {
        node.send("node-1", "packet").await.unwrap();
        node.send_reliable("node-1", "stream").await.unwrap();
        for _ in 0..2 {
            let Some(Item::Item(message)) = soon(messages.next()).await else { panic!("a gap") };
            assert_eq!(message.from, node.local().address());
        }
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_stream_that_names_another_address_does_not_get_its_packets() {
    let node = framed().await;
    let member = Framed::new(Tcp::bind("127.0.0.9:0".parse().unwrap()).await.unwrap());
    let SocketAddr::V4(named) = member.local_addr() else { panic!("it is IPv4") };
    let mut other = TcpStream::connect(node.local_addr()).await.unwrap();
    other.write_all(&opening(named.ip().to_ipv6_mapped(), named.port())).await.unwrap();
    assert_eq!(receive(&node).await, (b"ping".to_vec(), named.into()));
    node.try_send_to(b"ack", named.into()).unwrap();
    assert_eq!(receive(&member).await.0, b"ack");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_real_source_shows_if_the_named_address_can_not_be_dialled() {
    let node = framed().await;
    let port = node.local_addr().port();
    let named = std::net::SocketAddrV4::new([127, 0, 0, 9].into(), port);
    let mut behind_nat = TcpStream::connect(node.local_addr()).await.unwrap();
    behind_nat.write_all(&opening(named.ip().to_ipv6_mapped(), port)).await.unwrap();
    receive(&node).await;
    let is_refused = |error: std::io::Error| error.kind() == std::io::ErrorKind::ConnectionRefused;
    let fails = || node.try_send_to(b"ack", named.into()).is_err_and(is_refused);
    crate::common::eventually("dialling fails", fails).await;
    behind_nat.write_all(b"\0\x04ping").await.unwrap();
    assert_eq!(receive(&node).await.1, SocketAddr::from(([127, 0, 0, 1], port)));
}

#[tokio::test]
async fn a_dialer_of_version_0_2_names_no_ip_and_gets_packets_on_its_stream() {
    let node = framed().await;
    let mut old = TcpStream::connect(node.local_addr()).await.unwrap();
    old.write_all(&opening(Ipv6Addr::UNSPECIFIED, 1)).await.unwrap();
    let (ping, from) = receive(&node).await;
    assert_eq!((&ping[..], from), (&b"ping"[..], SocketAddr::from(([127, 0, 0, 1], 1))));
    node.try_send_to(b"ack", from).unwrap();
    assert_eq!(packet(&mut old).await, b"ack");
}

#[tokio::test]
async fn a_listener_of_version_0_2_gets_the_format_that_it_knows() {
    let (node, old) = (framed().await, Tcp::bind("127.0.0.1:0".parse().unwrap()).await.unwrap());
    node.try_send_to(b"ping", old.local_addr()).unwrap();
    let (mut stream, _) = old.accept().await.unwrap();
    let mut first = [0; 27];
    stream.read_exact(&mut first).await.unwrap();
    assert_eq!(first[..5], *b"mgl\x01\x01");
    assert_eq!(first[21..23], node.local_addr().port().to_be_bytes());
    assert_eq!(packet(&mut stream).await, b"ping");
    stream.write_all(b"\0\x03ack").await.unwrap();
    assert_eq!(receive(&node).await, (b"ack".to_vec(), old.local_addr()));
}
