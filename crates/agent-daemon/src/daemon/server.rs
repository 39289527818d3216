//! Starts and stops the core together with its front ends.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt as _;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::agent::Agent;
use crate::exit::Failure;
use crate::listener::{self, Connections};
use crate::settings::access::Access;
use crate::settings::endpoint::ListenAddress;
use crate::settings::plan::Plan;
use crate::settings::serf::SerfArgs;
use crate::settings::services::ServiceArgs;
use crate::{consul, dns, http, output, serf_rpc};

/// The sockets of the front ends that are off by default.
#[derive(Default)]
pub(crate) struct Ports {
    dns: Option<dns::Sockets>,
    /// The listener for Consul's clients, and the name of the datacenter.
    consul: Option<(Connections, String)>,
    rpc: Option<serf_rpc::Port>,
    socket: Option<Connections>,
    metrics: Option<Connections>,
}

impl Ports {
    pub(crate) async fn bind(args: &ServiceArgs, access: &Arc<Access>) -> Result<Self, Failure> {
        let mut ports = Self::default();
        if let Some(address) = args.dns {
            let bound = dns::Sockets::bind(address, args).await;
            ports.dns = Some(bound.map_err(|error| refusal("--dns", address, &error))?);
        }
        if let Some(address) = args.consul_api {
            let bound = listener::bind(&ListenAddress::Address(address), Arc::clone(access)).await;
            let connections = bound.map_err(|error| refusal("--consul-api", address, &error))?;
            ports.consul = Some((
                connections.for_consul(consul::LONGEST_WAIT),
                args.consul_datacenter.clone(),
            ));
        }
        Ok(ports)
    }

    pub(crate) async fn with_rpc(mut self, args: &SerfArgs) -> Result<Self, Failure> {
        if let Some(address) = args.serf_rpc {
            let bound = serf_rpc::Port::bind(address, args.serf_rpc_auth.as_deref()).await;
            self.rpc = Some(bound.map_err(|error| refusal("--serf-rpc", address, &error))?);
        }
        Ok(self)
    }

    pub(crate) async fn with_http(mut self, plan: &Plan) -> Result<Self, Failure> {
        if let Some(place) = &plan.http_socket {
            let bound = listener::bind(place, Arc::clone(&plan.access)).await;
            self.socket = Some(bound.map_err(|error| {
                let reason = output::reason(&error);
                Failure::Failed(format!(
                    "can't listen on {place}: {reason}; choose another path with --http-socket"
                ))
            })?);
        }
        if let Some(address) = plan.metrics {
            let place = ListenAddress::Address(address);
            let bound = listener::bind(&place, Arc::clone(&plan.access)).await;
            let connections = bound.map_err(|error| refusal("--metrics", address, &error))?;
            self.metrics = Some(connections.for_metrics());
        }
        Ok(self)
    }

    pub(crate) fn metrics(&self) -> Option<SocketAddr> {
        match self.metrics.as_ref()?.place() {
            ListenAddress::Address(address) => Some(*address),
            ListenAddress::Socket(_) => None,
        }
    }

    pub(crate) fn rpc(&self) -> Option<SocketAddr> {
        self.rpc.as_ref().map(serf_rpc::Port::address)
    }

    pub(crate) fn dns(&self) -> Option<SocketAddr> {
        self.dns.as_ref().map(dns::Sockets::address)
    }

    pub(crate) fn consul(&self) -> Option<ListenAddress> {
        self.consul.as_ref().map(|(connections, _)| connections.place().clone())
    }
}

fn refusal(flag: &str, address: SocketAddr, error: &io::Error) -> Failure {
    let reason = output::reason(error);
    if error.kind() == io::ErrorKind::PermissionDenied {
        return Failure::Invalid(format!(
            "can't listen on {address}: {reason}; give {flag} a port above 1023, or the agent \
             CAP_NET_BIND_SERVICE"
        ));
    }
    Failure::Failed(format!(
        "can't listen on {address}: {reason}; choose another address with {flag}"
    ))
}

/// Serves the clients of an agent until it is stopped.
pub(crate) struct Server {
    agent: Arc<Agent>,
    front_ends: JoinSet<()>,
    /// Dropping these stops the front ends.
    running: Vec<oneshot::Sender<()>>,
}

impl Server {
    pub(crate) fn start(connections: Connections, ports: Ports, agent: Arc<Agent>) -> Self {
        agent.start();
        let (mut front_ends, mut running) = (JoinSet::new(), Vec::new());
        let mut stop = || {
            let (sender, receiver) = oneshot::channel();
            running.push(sender);
            receiver
        };
        for connections in [connections].into_iter().chain(ports.socket) {
            front_ends.spawn(http::serve(connections, Arc::clone(&agent), stop()).boxed());
        }
        if let Some(connections) = ports.metrics {
            front_ends.spawn(http::serve_metrics(connections, Arc::clone(&agent), stop()).boxed());
        }
        if let Some((connections, datacenter)) = ports.consul {
            front_ends
                .spawn(consul::serve(connections, Arc::clone(&agent), datacenter, stop()).boxed());
        }
        if let Some(sockets) = ports.dns {
            front_ends.spawn(sockets.serve(Arc::clone(&agent), stop()).boxed());
        }
        if let Some(port) = ports.rpc {
            front_ends.spawn(port.serve(Arc::clone(&agent), stop()).boxed());
        }
        Self { agent, front_ends, running }
    }

    /// Accepts no further requests, ends all event streams, and waits for the requests in progress.
    pub(crate) async fn stop(self) {
        self.agent.end_streams();
        drop(self.running);
        self.front_ends.join_all().await;
    }
}
