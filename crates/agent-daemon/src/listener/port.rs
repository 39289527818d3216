//! TCP ports, with the options that all front ends need.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::serve::Listener;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use super::slots::{Eviction, Slot, Slots};

/// The port of a front end that does not speak HTTP, with slots of its own.
pub(crate) struct Port {
    listener: TcpListener,
    slots: Arc<Slots>,
}

impl Port {
    pub(crate) async fn bind(address: SocketAddr, connections: usize) -> io::Result<Self> {
        Ok(Self { listener: listen(address).await?, slots: Slots::new(connections) })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.listener.local_addr().expect("a bound socket has an address")
    }

    /// Waits for a connection. It gets no slot if all those for its source are in use.
    pub(crate) async fn accept(&mut self) -> (TcpStream, SocketAddr, Option<(Slot, Eviction)>) {
        let (stream, from) = accept(&mut self.listener).await;
        (stream, from, self.slots.take(Some(from.ip())))
    }
}

/// The connections that the system holds until they are accepted. It drops further attempts, which
/// clients repeat only after a second.
const BACKLOG: i32 = 1024;
/// The bytes that the system buffers for a slow reader. By default it takes several megabytes.
#[cfg(target_os = "linux")]
const UNSENT: u32 = 128 << 10;

pub(super) async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address).await?;
    SockRef::from(&listener).listen(BACKLOG)?;
    // Connections inherit this. It only saves memory, so ignore a kernel that lacks it.
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(&listener).set_tcp_notsent_lowat(UNSENT);
    Ok(listener)
}

/// Accepts a connection. Its options only fail if the client is gone already.
pub(super) async fn accept(listener: &mut TcpListener) -> (TcpStream, SocketAddr) {
    let (stream, from) = Listener::accept(listener).await;
    // Otherwise the second event of a stream waits 40 ms for the client's delayed acknowledgement.
    let _ = stream.set_nodelay(true);
    // A client whose machine is gone would otherwise keep its slot for ever.
    let _ = SockRef::from(&stream)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(Duration::from_secs(60)));
    (stream, from)
}
