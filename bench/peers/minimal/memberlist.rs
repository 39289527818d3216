//! Joins a cluster with memberlist and prints its changes: `minimal ADDRESS [SEED]`.

use std::net::SocketAddr;

use memberlist::Options;
use memberlist::delegate::{CompositeDelegate, SubscribleEventDelegate};
use memberlist::net::NetTransportOptions;
use memberlist::proto::MaybeResolvedAddress;
use memberlist::tokio::{TokioSocketAddrResolver, TokioTcp, TokioTcpMemberlist};
use memberlist::transport::NodeId;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let address: SocketAddr = arguments.next().ok_or("no address")?.parse()?;
    let name = NodeId::new(format!("port-{}", address.port()))?;
    let mut transport = NetTransportOptions::<NodeId, TokioSocketAddrResolver, TokioTcp>::new(name);
    transport.add_bind_address(address);
    let (sender, events) = SubscribleEventDelegate::unbounded();
    let delegate = CompositeDelegate::new().with_event_delegate(sender);
    let node = TokioTcpMemberlist::with_delegate(delegate, transport, Options::lan()).await?;
    for seed in arguments {
        node.join(MaybeResolvedAddress::resolved(seed.parse()?)).await?;
    }
    println!("started");
    while let Ok(event) = events.recv().await {
        println!("{:?} {}", event.kind(), event.node_state().address());
    }
    Ok(())
}
