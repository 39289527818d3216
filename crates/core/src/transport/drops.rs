//! Reads the number of datagrams that the kernel dropped at a socket from `/proc`. The socket
//! option for this needs unsafe code.

use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

/// The kernel's tables of UDP sockets, for IPv4 and IPv6.
const TABLES: [&str; 2] = ["/proc/self/net/udp", "/proc/self/net/udp6"];

/// Returns the number of datagrams dropped since the socket was bound because its receive buffer
/// was full. Reads files, so it may block.
pub(super) fn count(socket: &impl AsRawFd) -> Option<u64> {
    let socket = fs::metadata(format!("/proc/self/fd/{}", socket.as_raw_fd())).ok()?;
    TABLES.iter().find_map(|table| find(&fs::read_to_string(table).ok()?, socket.ino()))
}

fn find(table: &str, inode: u64) -> Option<u64> {
    table.lines().find_map(|line| {
        let mut columns = line.split_whitespace().skip(INODE);
        let is_ours = columns.next()?.parse() == Ok(inode);
        is_ours.then(|| columns.nth(DROPS - INODE - 1)?.parse().ok())?
    })
}

/// Indexes of columns in these tables.
const INODE: usize = 9;
const DROPS: usize = 12;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drops_are_read_from_the_row_of_the_socket() {
        let table = "\
   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops
  123: 0100007F:1F0A 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4242 2 0000000000000000 17
  124: 0100007F:1F0B 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4243 2 0000000000000000 0
";
        assert_eq!(find(table, 4242), Some(17));
        assert_eq!(find(table, 4243), Some(0));
        assert_eq!(find(table, 17), None);
    }
}
