//! Queries one DNS server with hickory.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use hickory_resolver::Resolver;
use hickory_resolver::config::{
    ConnectionConfig, NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts,
};
use hickory_resolver::net::runtime::{
    DnsUdpSocket, RuntimeProvider, TokioHandle, TokioRuntimeProvider, TokioTime,
};
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::ResponseCode;
use hickory_resolver::proto::rr::{Name, RData};
use tokio::io::{Interest, ReadBuf};
use tokio::net::UdpSocket;

use super::dns_settings::QuerySettings;

/// The records that a lookup wants.
#[derive(Clone, Copy)]
pub(super) enum Wanted {
    /// A and AAAA records. `/etc/hosts` takes precedence.
    Addresses,
    Services,
}

/// Returns the records of an absolute name, or none if the server says that there are none.
pub(super) async fn query(
    server: SocketAddr,
    mut settings: QuerySettings,
    name: Name,
    wanted: Wanted,
) -> Result<Vec<RData>, NetError> {
    loop {
        let client = client(server, settings, wanted)?;
        let found = match wanted {
            Wanted::Addresses => {
                client.lookup_ip(name.clone()).await.map(|it| it.iter().map(RData::from).collect())
            }
            Wanted::Services => client.srv_lookup(name.clone()).await.map(|found| {
                let records = found.answers().iter().map(|record| record.data.clone());
                records.filter(|data| matches!(data, RData::SRV(_))).collect()
            }),
        };
        match found {
            // A server without EDNS responds with FORMERR (RFC 6891, section 7).
            Err(NetError::Dns(DnsError::ResponseCode(ResponseCode::FormErr)))
                if settings.uses_edns =>
            {
                settings.uses_edns = false;
            }
            // A referral says nothing about the name (RFC 2308, section 2.2).
            Err(NetError::Dns(DnsError::NoRecordsFound(none)))
                if none.response_code == ResponseCode::NoError
                    && none.ns.is_some()
                    && none.soa.is_none() =>
            {
                return Err("it does not offer recursion".into());
            }
            Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
            found => return found,
        }
    }
}

fn client(
    server: SocketAddr,
    settings: QuerySettings,
    wanted: Wanted,
) -> Result<Resolver<Sockets>, NetError> {
    let mut config = NameServerConfig::udp_and_tcp(server.ip());
    if settings.uses_only_tcp {
        config.connections = vec![ConnectionConfig::tcp()];
    }
    for connection in &mut config.connections {
        connection.port = server.port();
    }
    let mut options = ResolverOpts::default();
    options.timeout = settings.timeout;
    options.edns0 = settings.uses_edns;
    // Hickory counts only repetitions, and those must wait until the other servers have had a turn.
    options.attempts = 0;
    options.use_hosts_file = match wanted {
        Wanted::Addresses => ResolveHosts::Always,
        Wanted::Services => ResolveHosts::Never,
    };
    let sockets = Sockets { server, runtime: TokioRuntimeProvider::default() };
    Resolver::builder_with_config(ResolverConfig::from_name_servers(vec![config]), sockets)
        .with_options(options)
        .build()
}

/// Connects hickory's sockets to a server. Its own sockets lose the scope of an IPv6 address, and
/// wait for the timeout if the server's UDP port is closed.
#[derive(Clone)]
struct Sockets {
    server: SocketAddr,
    runtime: TokioRuntimeProvider,
}

type Pending<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

impl RuntimeProvider for Sockets {
    type Handle = TokioHandle;
    type Timer = TokioTime;
    type Udp = Connected;
    type Tcp = <TokioRuntimeProvider as RuntimeProvider>::Tcp;

    fn create_handle(&self) -> TokioHandle {
        self.runtime.create_handle()
    }

    fn connect_tcp(
        &self,
        _: SocketAddr,
        local: Option<SocketAddr>,
        timeout: Option<Duration>,
    ) -> Pending<'static, Self::Tcp> {
        self.runtime.connect_tcp(self.server, local, timeout)
    }

    fn bind_udp(&self, local: SocketAddr, unscoped: SocketAddr) -> Pending<'static, Connected> {
        let server = self.server;
        Box::pin(async move {
            let socket = UdpSocket::bind(local).await?;
            socket.connect(server).await?;
            Ok(Connected { socket, peer: unscoped })
        })
    }
}

struct Connected {
    socket: UdpSocket,
    /// The address from which hickory expects responses.
    peer: SocketAddr,
}

impl DnsUdpSocket for Connected {
    type Time = TokioTime;

    fn poll_send_to(
        &self,
        context: &mut Context<'_>,
        bytes: &[u8],
        _: SocketAddr,
    ) -> Poll<io::Result<usize>> {
        self.socket.poll_send(context, bytes)
    }

    fn poll_recv_from(
        &self,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        let mut buffer = ReadBuf::new(buffer);
        self.socket.poll_recv(context, &mut buffer).map_ok(|()| (buffer.filled().len(), self.peer))
    }

    /// Also waits for an error, which does not wake `poll_recv`.
    fn recv_from<'socket: 'both, 'buffer: 'both, 'both>(
        &'socket self,
        buffer: &'buffer mut [u8],
    ) -> Pending<'both, (usize, SocketAddr)> {
        Box::pin(async move {
            tokio::select! {
                biased;
                length = self.socket.recv(buffer) => Ok((length?, self.peer)),
                _ = self.socket.ready(Interest::ERROR) => {
                    Err(self.socket.take_error()?.unwrap_or_else(|| io::ErrorKind::Other.into()))
                }
            }
        })
    }
}
