//! The manual's code for tonic. `cargo xtask downstream` runs it, so that the workspace does not
//! depend on tonic.

use std::time::Duration;

use mingle_services::{Services, tower::Change};
use tonic::transport::{Channel, Endpoint, channel};

fn balanced_channel(services: &Services, name: &str) -> Channel {
    let (balanced, sender) = Channel::balance_channel(1024);
    let mut servers = services.discover(name, |instance| {
        Endpoint::from_shared(format!("http://{}", instance.endpoint()))
            .expect("a valid URI")
            .connect_timeout(Duration::from_secs(2))
            .http2_keep_alive_interval(Duration::from_secs(2))
            .keep_alive_timeout(Duration::from_secs(2))
            .keep_alive_while_idle(true)
    });
    tokio::spawn(async move {
        loop {
            let next = tokio::select! {
                next = servers.next() => next,
                () = sender.closed() => None,
            };
            let change = match next {
                Some(Ok(Change::Insert(key, endpoint))) => channel::Change::Insert(key, endpoint),
                Some(Ok(Change::Remove(key))) => channel::Change::Remove(key),
                Some(Err(_)) | None => break,
            };
            if sender.send(change).await.is_err() {
                break;
            }
        }
    });
    balanced
}

const PATIENCE: Duration = Duration::from_secs(30);

/// Accepts what a generated client accepts.
fn client(_: impl tonic::client::GrpcService<tonic::body::Body>) {}

#[tokio::main]
async fn main() -> Result<(), tower::BoxError> {
    use mingle_services::{Service, Status};
    use tokio::time::timeout;
    use tower::ServiceExt;

    let cluster = mingle::Cluster::builder("client").bind("127.0.0.1:0").start().await?;
    let services = Services::open(&cluster);
    client(balanced_channel(&services, "web"));

    let lazy = services.discover("web", |instance| {
        let endpoint = Endpoint::from_shared(format!("http://{}", instance.endpoint()));
        tower::load::Constant::new(endpoint.expect("a valid URI").connect_lazy(), 0)
    });
    client(tower::balance::p2c::Balance::new(lazy));

    // A server that never responds looks like one whose network is gone.
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    services.offer(Service::new("web", silent.local_addr()?.port()), Status::Passing)?;
    let call = balanced_channel(&services, "web").oneshot(Default::default());
    let result = timeout(PATIENCE, call).await.expect("a dead connection is closed");
    assert!(result.is_err());

    let mut events = cluster.events();
    drop((services, cluster));
    let stopped = async { while events.next().await.is_some() {} };
    timeout(PATIENCE, stopped).await.expect("a dropped channel releases the node");
    Ok(())
}
