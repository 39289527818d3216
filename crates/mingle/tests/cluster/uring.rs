//! Nodes whose packets pass through io_uring.
//!
//! On a machine that forbids io_uring, each test only checks the error.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};

use compio::driver::ProactorBuilder;
use mingle::transport::{IoUring, Transport};
use mingle::{Builder, Cluster, StartError};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

use crate::common::{eventually, loopback, soon, stop_all};
use crate::{bundles, loopback as live, transports};

async fn bind() -> Result<IoUring, StartError> {
    IoUring::bind("127.0.0.1:0".parse().unwrap()).await
}

async fn start(builder: Builder) -> Result<Cluster, StartError> {
    builder.start_with(IoUring::bind).await
}

/// Asks the kernel without mingle, so that a broken transport can't skip its own tests.
async fn is_available() -> bool {
    let is_available = ProactorBuilder::new().single_issuer(true).build().is_ok();
    if !is_available {
        assert!(matches!(bind().await, Err(StartError::IoUring { .. })));
    }
    is_available
}

async fn receive(transport: &IoUring) -> (Vec<u8>, SocketAddr) {
    soon(transport.readable()).await.unwrap();
    let mut buffer = vec![0; 1 << 16];
    let (length, from) = transport.try_recv_from(&mut buffer).unwrap();
    (buffer[..length].to_vec(), from)
}

#[tokio::test]
async fn the_live_tests_of_the_ordinary_transport_pass() {
    if is_available().await {
        live::join_exchange_messages_and_leave(start).await;
        live::use_ipv6(start).await;
        live::bind_all_addresses(start).await;
        bundles::send_concurrently(start).await;
    }
}

#[tokio::test]
async fn a_crash_and_a_leave_are_noticed() {
    if is_available().await {
        let (a, b, c, d) = tokio::try_join!(bind(), bind(), bind(), bind()).unwrap();
        transports::crash_and_leave(transports::start_on(vec![a, b, c, d]).await).await;
    }
}

#[tokio::test]
async fn it_forms_a_cluster_with_the_ordinary_transport() {
    if is_available().await {
        let nodes = [start(loopback("a")).await.unwrap(), loopback("b").start().await.unwrap()];
        assert!(nodes[0].join([nodes[1].local_addr()]).await.succeeded());
        let is_measured = || nodes[0].rtt("b").is_some() && nodes[1].rtt("a").is_some();
        eventually("both answer pings", is_measured).await;
        stop_all(&nodes).await;
    }
}

#[tokio::test]
async fn empty_datagrams_and_the_longest_ones_arrive_whole() {
    if is_available().await {
        let (transport, peer) = (bind().await.unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
        for packet in [vec![], vec![7; 65_507], vec![1]] {
            peer.send_to(&packet, transport.local_addr()).unwrap();
            assert!(receive(&transport).await == (packet, peer.local_addr().unwrap()));
        }
    }
}

/// The burst is longer than the sender's queue, and has more packets than the receiver has buffers.
#[tokio::test]
async fn a_burst_just_before_the_end_arrives_and_the_port_is_free() {
    if is_available().await {
        let receiver = bind().await.unwrap();
        let mut sender = bind().await.unwrap();
        let address = sender.local_addr();
        for _ in 0..20 {
            for number in 0..200 {
                sender.try_send_to(&[number], receiver.local_addr()).unwrap();
            }
            drop(sender);
            sender = IoUring::bind(address.into()).await.unwrap();
            let mut numbers = Vec::new();
            while numbers.len() < 200 {
                numbers.extend(receive(&receiver).await.0);
            }
            numbers.sort_unstable();
            assert!(numbers.into_iter().eq(0..200));
        }
        assert_eq!(receiver.packets_dropped(), Some(0));
    }
}

#[tokio::test]
async fn a_failed_send_is_reported_once() {
    if is_available().await {
        let transport = bind().await.unwrap();
        transport.try_send_to(&vec![0; 70_000], transport.local_addr()).unwrap();
        let error = || transport.try_recv_from(&mut [0; 16]).unwrap_err().kind();
        eventually("the error is reported", || error() == ErrorKind::Other).await;
        assert_eq!(error(), ErrorKind::WouldBlock);
    }
}

/// Container runtimes forbid these system calls with such a filter. It applies to one thread and
/// those that it starts.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
#[test]
fn the_error_names_the_ordinary_transport_where_io_uring_is_forbidden() {
    // `io_uring_setup`, `io_uring_enter` and `io_uring_register`; `EPERM` and `ENOSYS`.
    for (call, errno) in [(425, 1), (425, 38), (426, 1), (427, 1)] {
        let forbidden = move || {
            let rules = BTreeMap::from([(call, Vec::new())]);
            let machine = std::env::consts::ARCH.try_into().unwrap();
            let filter = SeccompFilter::new(
                rules,
                SeccompAction::Allow,
                SeccompAction::Errno(errno),
                machine,
            );
            seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                let error = start(loopback("a")).await.unwrap_err();
                assert!(matches!(error, StartError::IoUring { .. }), "{error}");
                assert!(
                    error.to_string().contains("--transport udp, or Builder::start"),
                    "{error}"
                );
                loopback("a").start().await.unwrap().stop().await;
            });
        };
        std::thread::spawn(forbidden).join().unwrap();
    }
}
