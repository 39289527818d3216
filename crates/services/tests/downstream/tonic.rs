//! The manual's code for tonic. `cargo xtask downstream` builds it, so that the workspace does not
//! depend on tonic.

use mingle_services::{Services, tower::Change};
use tonic::transport::{Channel, Endpoint, channel};

fn balanced_channel(services: &Services, name: &str) -> Channel {
    let (balanced, sender) = Channel::balance_channel(1024);
    let mut servers = services.discover(name, |instance| {
        Endpoint::from_shared(format!("http://{}", instance.endpoint())).expect("a valid URI")
    });
    tokio::spawn(async move {
        while let Some(Ok(change)) = servers.next().await {
            let change = match change {
                Change::Insert(key, endpoint) => channel::Change::Insert(key, endpoint),
                Change::Remove(key) => channel::Change::Remove(key),
            };
            if sender.send(change).await.is_err() {
                break;
            }
        }
    });
    balanced
}

/// Accepts what a generated client accepts.
fn client(_: impl tonic::client::GrpcService<tonic::body::Body>) {}

#[tokio::main]
async fn main() -> Result<(), tower::BoxError> {
    let cluster = mingle::Cluster::builder("client").bind("127.0.0.1:0").start().await?;
    let services = Services::open(&cluster);
    client(balanced_channel(&services, "web"));

    let lazy = services.discover("web", |instance| {
        let endpoint = Endpoint::from_shared(format!("http://{}", instance.endpoint()));
        tower::load::Constant::new(endpoint.expect("a valid URI").connect_lazy(), 0)
    });
    client(tower::balance::p2c::Balance::new(lazy));
    Ok(())
}
