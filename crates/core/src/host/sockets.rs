//! The ways in which the sockets of macOS and Windows differ from those of Linux.

use std::io;

use socket2::Socket;

/// Lets a UDP socket send datagrams of any size. macOS rejects those that exceed the send buffer,
/// which has 9,216 bytes by default.
pub(crate) fn allow_large_datagrams(socket: &Socket) {
    if cfg!(target_os = "macos") {
        // If this fails, packets of the default size still fit.
        let _ = socket.set_send_buffer_size(1 << 16);
    }
}

/// Returns `true` if a UDP receive has only failed because of an ICMP message about an earlier send.
/// Linux keeps those from a socket that is not connected.
#[cfg(not(unix))]
pub(crate) fn is_icmp_report(error: &io::Error) -> bool {
    /// The packet's TTL has expired.
    const WSAENETRESET: i32 = 10052;
    /// The port is closed.
    const WSAECONNRESET: i32 = 10054;
    matches!(error.raw_os_error(), Some(WSAENETRESET | WSAECONNRESET))
}

/// Returns `true` if setting an option has only failed because the peer has reset the connection.
/// Linux accepts the option, and reports the reset to the first read.
pub(crate) fn is_early_reset(error: &io::Error) -> bool {
    cfg!(target_os = "macos")
        && matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::ConnectionReset)
}

/// Returns an addition to the error of a connection attempt, if the system may have forbidden it.
pub(crate) fn permission_hint(kind: io::ErrorKind) -> &'static str {
    if cfg!(target_os = "macos") && kind == io::ErrorKind::HostUnreachable {
        "; check the Local Network permission under Privacy & Security in System Settings"
    } else {
        ""
    }
}
