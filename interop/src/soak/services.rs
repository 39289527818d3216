//! The operation of a soak test that uses services, on all three front ends.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::peers::MingleAgent;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the address of the DNS of an agent with this HTTP address.
pub(super) fn dns(http: SocketAddr) -> SocketAddr {
    ([127, 0, 0, 53], http.port()).into()
}

/// Returns the address of its routes for Consul's clients.
pub(super) fn consul(http: SocketAddr) -> SocketAddr {
    ([127, 0, 0, 85], http.port()).into()
}

pub(super) fn run(agent: &MingleAgent, number: usize) -> Result<()> {
    // Each name is new, so that nothing may be kept for it.
    let name = format!("Job-{number}");
    // On WebSocket, an agent has none to give to its services.
    let address = agent.http().ip();
    match number % 16 {
        // A removal waits for its announcement, so there are few.
        0 if number.is_multiple_of(64) => {
            let checks = json!([{ "ttl": "1h" }, { "http": format!("http://{}/healthz", agent.http()) }, { "grpc": agent.http() }]);
            let job =
                json!({ "name": name, "address": format!("{name}.invalid"), "checks": checks });
            let of_node = json!({ "name": name, "ttl": "1h", "status": "passing" });
            request(agent, "PUT /v1/agent/check/register", &of_node.to_string())?;
            request(agent, "PUT /v1/agent/service/register", &job.to_string())?;
            request(agent, &format!("PUT /v1/agent/check/pass/service:{name}:1"), "")?;
            request(agent, &format!("PUT /v1/agent/check/deregister/{name}"), "")?;
            request(agent, &format!("PUT /v1/agent/service/deregister/{name}"), "")
        }
        0 => {
            let id = format!("reused-{}", number / 16 % 4);
            let check = json!({ "ttl": "100ms", "DeregisterCriticalServiceAfter": "1m" });
            let job = json!({ "name": name, "id": id, "address": address, "check": check });
            request(agent, "PUT /v1/agent/service/register", &job.to_string())
        }
        // This one stays, with a new definition for the others to fetch.
        1 => {
            let lasting = json!({ "name": "lasting", "address": address, "tags": [name] });
            request(agent, "PUT /v1/agent/service/register", &lasting.to_string())
        }
        2 => agent.text("/v1/services/agent/why").map(drop),
        3..6 => agent.text("/v1/targets").map(drop),
        6 => request(
            agent,
            &format!("GET /v1/catalog/services?filter=Node+matches+%22{name}%22"),
            "",
        ),
        7..11 => request(agent, &format!("GET /v1/health/service/{name}?index=1"), ""),
        _ => look_up(agent),
    }
}

fn request(agent: &MingleAgent, line: &str, body: &str) -> Result<()> {
    let (mut stream, mut answer) = (TcpStream::connect(consul(agent.http()))?, String::new());
    stream.set_read_timeout(Some(TIMEOUT))?;
    let headers = "Host: localhost\r\nConnection: close\r\nContent-Length";
    stream.write_all(
        format!("{line} HTTP/1.1\r\n{headers}: {}\r\n\r\n{body}", body.len()).as_bytes(),
    )?;
    stream.read_to_string(&mut answer)?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "{line} gets {answer}");
    Ok(())
}

fn look_up(agent: &MingleAgent) -> Result<()> {
    const QUESTION: &[u8] =
        b"\0\0\0\0\0\x01\0\0\0\0\0\0\x05agent\x07service\x06mingle\0\0\x21\0\x01";
    let (socket, mut answer) = (UdpSocket::bind("127.0.0.1:0")?, [0; 512]);
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.send_to(QUESTION, dns(agent.http()))?;
    socket.recv(&mut answer)?;
    let (code, records) = (answer[3] & 0xf, answer[7]);
    ensure!(code == 0 && records > 0, "DNS answers with the code {code} and {records} records");
    Ok(())
}
