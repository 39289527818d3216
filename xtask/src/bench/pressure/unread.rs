//! A log that is never read.

use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::Case;
use super::stage::{Reader, Stage};
use crate::agent::loopback::ask;

pub(super) const CASE: Case = Case {
    name: "unread",
    load: "the agent logs 20,000 lines a second to a pipe that is never read, for 10 s",
    flags: &["--log-level", "trace"],
    reader: Reader::None,
    press,
};

const TIME: Duration = Duration::from_secs(10);

fn press(stage: &mut Stage) -> Result<()> {
    let place = stage.place();
    let socket = UdpSocket::bind((place.ip(), 0))?;
    let begin = Instant::now();
    while begin.elapsed() < TIME {
        // An invalid packet, for which the agent logs that it was received and refused.
        for _ in 0..100 {
            socket.send_to(&[0xff], place.gossip())?;
        }
        thread::sleep(Duration::from_millis(10));
    }
    let (health, _) = ask(place.http(), "/healthz")?;
    ensure!(health == 200, "/healthz answered with {health}");
    let dropped = stage.metric("mingle_log_lines_dropped_total")?;
    ensure!(dropped > 0, "no line was dropped, so the log was not full");
    Ok(())
}
