//! The operation of a soak test that uses Serf's RPC, and the requests to all members.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Result, ensure};
use serde_json::json;

use super::stage::{PATIENCE, RUNNER};
use crate::peers::MingleAgent;

/// Returns the address of the RPC of an agent with this HTTP address.
pub(super) fn rpc(http: SocketAddr) -> SocketAddr {
    ([127, 0, 0, 73], http.port()).into()
}

pub(super) fn run(agent: &MingleAgent, number: usize) -> Result<()> {
    match number % 32 {
        0 => agent.text("/v1/cluster/keys").map(drop),
        1 => agent.call("POST", "/v1/reachability", &json!({})).map(drop),
        2 => agent.text("/v1/coordinates").map(drop),
        3 => agent.text("/v1/rtt?member=b").map(drop),
        // Each name is new, so that nothing may be kept for it.
        4..8 => {
            let event =
                json!({ "name": format!("burst-{number}"), "nodes": [RUNNER], "coalesce": true });
            agent.call("POST", "/v1/events", &event).map(drop)
        }
        8 => call(agent, b"\xa5query\xa3Seq\x02\x82\xa4Name\xa7unheard\xaaRequestAck\xc3", b"ack"),
        9..16 => call(agent, b"\xa6stream\xa3Seq\x02\x81\xa4Type\xa4user", b"\xa0\xa3Seq\x02"),
        _ => call(agent, b"\xa7members\xa3Seq\x02", b"alive"),
    }
}

/// Sends the rest of a request after its key `Command`, and closes the connection once these bytes have come.
fn call(agent: &MingleAgent, request: &[u8], expected: &[u8]) -> Result<()> {
    const HANDSHAKE: &[u8] = b"\x82\xa7Command\xa9handshake\xa3Seq\x01\x81\xa7Version\x01";
    let mut stream = TcpStream::connect(rpc(agent.http()))?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(&[HANDSHAKE, b"\x82\xa7Command", request].concat())?;
    let (mut response, mut piece) = (Vec::new(), [0; 4096]);
    while !response.windows(expected.len()).any(|it| it == expected) {
        let length = stream.read(&mut piece)?;
        ensure!(length > 0, "the RPC has ended after {}", response.escape_ascii());
        response.extend(&piece[..length]);
    }
    Ok(())
}
