//! Watchers of a large view, each of which gets a snapshot.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::Case;
use super::stage::{Reader, Stage};
use crate::bench::gauge::memory_kib;
use crate::shell::{run, target_folder};

pub(super) const CASE: Case = Case {
    name: "watchers",
    load: "256 clients watch a view of 100,000 members, and every second client does not read",
    flags: &[],
    reader: Reader::File,
    press,
};

const WATCHERS: usize = 256;
const MEMBERS: u64 = 100_000;
const TIME: Duration = Duration::from_secs(15);
/// The time after which all agents know all members.
const SETTLE: Duration = Duration::from_secs(15);
/// The memory limit for all watchers together, without the view itself.
const MAX_MEMORY_KIB: u64 = 400 * 1024;

/// Returns the path of the program that sends an agent many members.
fn crowd() -> PathBuf {
    target_folder().join("debug/examples/crowd")
}

fn press(stage: &mut Stage) -> Result<()> {
    let place = stage.place();
    run(Command::new(crowd()).args(["told", &place.gossip().to_string(), &MEMBERS.to_string()]))?;
    let begin = Instant::now();
    // There are no nodes at these addresses, so some members are suspected at once.
    while stage.metric("mingle_members{state=\"alive\"}")? < MEMBERS * 9 / 10 {
        ensure!(begin.elapsed() < TIME, "the agent did not take the members in");
        thread::sleep(Duration::from_millis(100));
    }
    // Processing and spreading so many new members is gossip, which this case must not measure.
    thread::sleep(SETTLE);
    stage.begin()?;
    let before = memory_kib(stage.process())?;
    let watchers = (0..WATCHERS).map(|_| watch(place.http())).collect::<Result<Vec<_>>>()?;
    let begin = Instant::now();
    let mut most = before;
    thread::scope(|scope| -> Result<()> {
        let reader = scope.spawn(|| snapshots(watchers.iter().step_by(2)));
        while !reader.is_finished() || begin.elapsed() < TIME {
            most = most.max(memory_kib(stage.process())?);
            thread::sleep(Duration::from_millis(100));
        }
        reader.join().expect("it does not panic")
    })?;
    let cost = most.saturating_sub(before);
    println!("watchers: {} MiB at most, {} MiB without them", most / 1024, before / 1024);
    ensure!(cost < MAX_MEMORY_KIB, "the watchers cost {} MiB", cost / 1024);
    Ok(())
}

fn watch(server: SocketAddr) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    write!(stream, "GET /v1/watch HTTP/1.0\r\nHost: {server}\r\n\r\n")?;
    Ok(stream)
}

/// Reads all members from these streams in turn. With a thread for each, the agent would wait for a core.
fn snapshots<'a>(streams: impl Iterator<Item = &'a TcpStream>) -> Result<()> {
    let (mut streams, mut piece) = (Vec::from_iter(streams.map(BufReader::new)), Vec::new());
    for members in 0..MEMBERS {
        for stream in &mut streams {
            while !piece.windows(FIELD.len()).any(|bytes| bytes == FIELD) {
                piece.clear();
                let length = stream.read_until(b'}', &mut piece)?;
                ensure!(length > 0, "a stream ended after {members} members");
            }
            piece.clear();
        }
    }
    Ok(())
}

/// A field that each member has once.
const FIELD: &[u8] = b"\"incarnation\":";
