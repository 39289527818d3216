//! Asks the system's resolver for checks. That cannot be interrupted, so each name takes one thread, and
//! later runs of a check wait for the same answer.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Mutex;

use mingle::sync::lock;
use tokio::sync::watch;

use crate::output;

/// The addresses or the error, once they are known.
type Answer = watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>;

/// The lookups in progress, by name.
static RUNNING: Mutex<BTreeMap<String, Answer>> = Mutex::new(BTreeMap::new());
/// Twice the checks of an agent, because the lookups of removed ones go on.
const MAX_RUNNING: usize = 512;

pub(super) async fn addresses(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let found = start(host)?.wait_for(Option::is_some).await.map_err(io::Error::other)?.clone();
    let mut all = found.expect("it has waited for that").map_err(io::Error::other)?;
    all.iter_mut().for_each(|address| address.set_port(port));
    Ok(all)
}

pub(super) fn is_running(host: &str) -> bool {
    lock(&RUNNING).contains_key(host)
}

fn start(host: &str) -> io::Result<Answer> {
    let mut running = lock(&RUNNING);
    if let Some(answer) = running.get(host) {
        return Ok(answer.clone());
    }
    if running.len() >= MAX_RUNNING {
        return Err(io::Error::other("too many lookups hang; check the resolver of this machine"));
    }
    let ((reply, answer), name) = (watch::channel(None), host.to_owned());
    std::thread::Builder::new().name("mingle lookup".to_owned()).spawn(move || {
        let found = (&*name, 0).to_socket_addrs();
        lock(&RUNNING).remove(&name);
        reply.send_replace(Some(found.map(Iterator::collect).map_err(|it| output::reason(&it))));
    })?;
    running.insert(host.to_owned(), answer.clone());
    Ok(answer)
}
