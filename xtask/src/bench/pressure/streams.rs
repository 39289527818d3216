//! Streams on the gossip port that are opened and then not used.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::Case;
use super::stage::{Reader, Stage};
use crate::agent::loopback::Place;

pub(super) const CASE: Case = Case {
    name: "streams",
    load: "300 streams on the gossip port send nothing, or only the beginning of a push/pull, and are reopened when they end, for 10 s",
    flags: &[],
    reader: Reader::File,
    press,
};

const STREAMS: usize = 300;
const TIME: Duration = Duration::from_secs(10);
/// The longest that a join may take, which is also the time that the agents have for it.
const JOINED_WITHIN: Duration = Duration::from_secs(1);

fn press(stage: &mut Stage) -> Result<()> {
    let to = stage.place().gossip();
    let begin = Instant::now();
    thread::scope(|scope| {
        for number in 0..STREAMS {
            scope.spawn(move || {
                while begin.elapsed() < TIME {
                    let Ok(mut stream) = TcpStream::connect(to) else { continue };
                    let beginning = if number % 2 == 0 { &[][..] } else { b"\x06\x83\xa4Join" };
                    let sent = stream.write_all(beginning);
                    let closed = stream.set_read_timeout(Some(TIME)).and(sent);
                    // Wait until the agent closes the stream.
                    let _ = closed.and_then(|()| stream.read(&mut [0]));
                }
            });
        }
        while begin.elapsed() < TIME {
            thread::sleep(Duration::from_millis(500));
            join(stage)?;
        }
        Ok(())
    })
}

/// Makes another agent join the one under load again.
pub(super) fn join(stage: &Stage) -> Result<()> {
    let pressed = stage.place();
    let other = Place { agent: pressed.agent + 1, ..pressed }.http();
    let body = format!("{{\"addresses\": [\"{}\"]}}", pressed.gossip());
    let begin = Instant::now();
    let mut stream = TcpStream::connect(other)?;
    write!(
        stream,
        "POST /v1/join HTTP/1.0\r\nHost: {other}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let took = begin.elapsed();
    let is_joined = answer.contains("\"joined\": true") || answer.contains("\"joined\":true");
    ensure!(is_joined && took < JOINED_WITHIN, "a join took {took:?}: {answer}");
    Ok(())
}
