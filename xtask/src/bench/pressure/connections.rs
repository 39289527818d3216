//! Connections that are opened and then not used.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::Case;
use super::stage::{Reader, Stage};
use crate::agent::loopback::ask;

pub(super) const CASE: Case = Case {
    name: "connections",
    load: "320 connections ask /healthz once and stay open, and 320 send half a request, in turn for 10 s",
    flags: &[],
    reader: Reader::File,
    press,
};

const CONNECTIONS: usize = 320;
const TIME: Duration = Duration::from_secs(10);
/// The time limit for other clients. Half-sent requests occupy their connections for 20 s.
const OTHERS_WAIT: Duration = Duration::from_secs(25);

fn press(stage: &mut Stage) -> Result<()> {
    let server = stage.place().http();
    let begin = Instant::now();
    while begin.elapsed() < TIME {
        for request in
            ["GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n", "GET /healthz HTTP/1.1\r\n"]
        {
            let open =
                (0..CONNECTIONS).map(|_| open(server, request)).collect::<Result<Vec<_>>>()?;
            let asked = Instant::now();
            let (answer, _) = ask(server, "/healthz")?;
            let waited = asked.elapsed();
            ensure!(answer == 200 && waited < OTHERS_WAIT, "{answer} after {waited:?}");
            drop(open);
        }
    }
    Ok(())
}

/// Sends a request, and waits for its answer if it is whole.
fn open(server: SocketAddr, request: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(OTHERS_WAIT))?;
    stream.write_all(request.as_bytes())?;
    if request.ends_with("\r\n\r\n") {
        stream.read_exact(&mut [0; 12]).context("no answer")?;
    }
    Ok(stream)
}
