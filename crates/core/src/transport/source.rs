//! Opens TCP connections from the address at which the node listens.
//!
//! Firewalls and peers know a member by that address. However, some machines can reach a peer only
//! from the address that the system chooses, so that is tried too.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream};

use super::redial::PAUSE;
use crate::addresses::source_towards;
use crate::host::runtime::timeout;

/// The time for which only the preferred attempt runs.
const HEAD_START: Duration = Duration::from_millis(100);

/// Connects to a peer, preferably from the IP address of `local`.
pub(super) async fn connect(local: SocketAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let ip = local.ip();
    let can_reach = ip.is_ipv4() == to.is_ipv4() && ip.is_loopback() == to.ip().is_loopback();
    if ip.is_unspecified() || !can_reach || source_towards(to) == Some(ip) {
        return connect_from(None, to).await;
    }
    Box::pin(either(connect_from(Some(local), to), connect_from(None, to))).await
}

async fn connect_from(source: Option<SocketAddr>, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(mut source) = source {
        source.set_port(0);
        // Otherwise, closed connections would use up the ports of this address.
        socket.set_reuseaddr(true)?;
        socket.bind(source)?;
    }
    socket.connect(to).await
}

/// Returns the first success of two attempts. The second begins when the first has failed or is late.
async fn either<T, F: Future<Output = io::Result<T>>>(first: F, second: F) -> io::Result<T> {
    let (mut first, mut second) = (pin!(first), pin!(second));
    let (result, other) = match timeout(HEAD_START, &mut first).await {
        Ok(result) => (result, second),
        Err(_) => tokio::select! {
            biased;
            result = &mut first => (result, second),
            result = &mut second => (result, first),
        },
    };
    match result {
        Ok(connection) => Ok(connection),
        // Failure detection needs to hear of a closed port, even if a firewall drops the other attempt.
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            timeout(PAUSE, other).await.ok().and_then(Result::ok).ok_or(error)
        }
        Err(_) => other.await,
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{self, ConnectionRefused, NetworkUnreachable};

    use tokio::time::{Instant, sleep};

    use super::*;

    /// The milliseconds that an attempt takes, and its result.
    type Attempt = (u64, Result<&'static str, ErrorKind>);

    const DROPPED: Attempt = (60_000, Err(ErrorKind::TimedOut));

    #[tokio::test(start_paused = true)]
    async fn the_first_attempt_is_preferred_and_no_failure_hides_a_success() {
        let table: [[Attempt; 3]; 8] = [
            [(50, Ok("first")), (0, Ok("second")), (50, Ok("first"))],
            [(500, Ok("first")), (500, Ok("second")), (500, Ok("first"))],
            [DROPPED, (10, Ok("second")), (110, Ok("second"))],
            [(10, Err(ConnectionRefused)), (10, Ok("second")), (20, Ok("second"))],
            [(0, Err(NetworkUnreachable)), (900, Ok("second")), (900, Ok("second"))],
            [(200, Ok("first")), (0, Err(ConnectionRefused)), (200, Ok("first"))],
            [(10, Err(ConnectionRefused)), DROPPED, (310, Err(ConnectionRefused))],
            [DROPPED, (10, Err(ConnectionRefused)), (410, Err(ConnectionRefused))],
        ];
        let run = async |(millis, result): Attempt| {
            sleep(Duration::from_millis(millis)).await;
            result.map_err(io::Error::from)
        };
        for [first, second, (millis, expected)] in table {
            let began = Instant::now();
            let result = either(run(first), run(second)).await.map_err(|error| error.kind());
            assert_eq!((result, began.elapsed()), (expected, Duration::from_millis(millis)));
        }
    }
}
