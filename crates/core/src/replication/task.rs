//! The task of a replica, which carries out the machine's outputs and writes its file.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_rumor::{Output, Pieces, SharedSave};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::core::State;
use super::download::Downloads;
use super::feeds::Feeds;
use super::{Core, Link, Status, file, first_sync, repairs, salvage, snapshots, writers};
use crate::host;
use crate::host::runtime::{self, sleep, timeout};

const TARGET: &str = "mingle::replication::task";

/// The pause after a failed write to the file.
const DISK_RETRY: Duration = Duration::from_secs(1);

/// Starts the task. It ends when the replica is closed and saved.
pub(crate) fn spawn(core: &Arc<Core>, link: impl Link) {
    snapshots::register(core);
    let on_end = OnEnd(Arc::clone(core));
    runtime::spawn(async move {
        let (core, link) = (&on_end.0, Arc::new(link));
        tokio::join!(
            send(core, &link),
            Arc::clone(&link).listen(core),
            save_changes(core),
            first_sync::track(core, &*link),
            salvage::settle(core, &*link)
        );
        writers::leave(core).await;
        drop(link);
        drop(on_end);
    });
}

/// Ends all waits when the task ends, even if its runtime shuts down.
struct OnEnd(Arc<Core>);

impl Drop for OnEnd {
    fn drop(&mut self) {
        self.0.close();
        self.0.stopped.settle(true);
    }
}

async fn send(core: &Core, link: &Arc<impl Link>) {
    let mut downloads = Downloads::new(link, core.lock().machine.replica().longest_delta());
    let (mut feeds, mut logged) = (Feeds::default(), Vec::new());
    loop {
        let changed = core.changed.notified();
        let Some((outputs, pause)) = take_outputs(core, &downloads) else { break };
        for output in outputs {
            match output {
                Output::Packet { to, bytes } => link.send(to, &bytes),
                Output::Request { to, bytes } => downloads.start(to, bytes, false),
                Output::Transfer { to, bytes } => downloads.start(to, bytes, true),
                Output::Cancel { to } => downloads.cancel(to),
                Output::Feed { to, bytes } => feeds.send(link, to, bytes),
                Output::EndFeed { to } => feeds.end(to),
                _ => {}
            }
        }
        let overdue = std::mem::take(&mut core.lock().overdue);
        overdue.into_iter().for_each(|peer| link.doubt(peer));
        feeds.tidy();
        log_warnings(core, &mut logged);
        tokio::select! {
            () = changed => {}
            () = core.outputs.notified() => {}
            () = sleep(pause) => {}
            Some((peer, result)) = downloads.next() => on_response(core, peer, result),
        }
    }
    tokio::join!(downloads.stop(), feeds.stop());
}

/// Returns the outputs and the time until the next ones; `None` if the replica is closed.
fn take_outputs(core: &Core, downloads: &Downloads<impl Link>) -> Option<(Vec<Output>, Duration)> {
    let mut state = core.lock_open()?;
    state.watchers.tidy(Instant::now());
    let machine = &mut state.machine;
    downloads.report(machine);
    let outputs = std::iter::from_fn(|| machine.poll_output()).collect();
    Some((outputs, machine.poll_timeout().map_or(Duration::MAX, |at| core.clock.until(at))))
}

fn on_response(core: &Core, peer: SocketAddr, result: io::Result<Pieces>) {
    if let Err(error) = &result {
        debug!(target: TARGET, replica = core.name, %peer, %error, "a pull on a stream failed");
    }
    let State { machine, repairs, .. } = &mut *core.input();
    match result {
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => machine.handle_too_large(peer),
        result => machine.handle_response_pieces(peer, result.ok()),
    }
    repairs.collect(&core.name, core.file.is_some(), machine);
}

/// Logs each problem when it begins.
fn log_warnings(core: &Core, logged: &mut Vec<String>) {
    // A damaged file was logged when it was found.
    let warnings = Status { damaged: None, incomplete: None, ..Status::of(core) }.warnings();
    for warning in warnings.iter().filter(|warning| !logged.contains(warning)) {
        warn!(target: TARGET, "{warning}");
    }
    *logged = warnings;
}

/// Saves all changes. Those that arrive during one write share the next one.
async fn save_changes(core: &Arc<Core>) {
    while let Some(changes) = core.until(|state| state.machine.poll_save_shared()).await {
        if save(core, changes).await.is_err() {
            // A stop ends the pause early.
            let _ = timeout(DISK_RETRY, core.closed()).await;
        }
    }
    let length = core.lock().machine.file_length();
    if let Some((path, length)) = core.file.clone().zip(length)
        && host::blocking(move || file::is_tampered(&path, length)).await.unwrap_or(false)
    {
        rewrite(core);
    }
    // The last changes, and then the record that ends the file.
    for _ in 0..2 {
        let Some(last) = core.lock().machine.poll_save_shared() else { return };
        if let Err(error) = save(core, last).await {
            return warn!(target: TARGET, replica = core.name, %error, "the last changes were not saved; check the disk");
        }
    }
}

/// Makes the next save replace the file with the entries in memory.
fn rewrite(core: &Core) {
    warn!(target: TARGET, file = ?core.file, "another program has changed or deleted the file, so it is written again");
    let mut state = core.input();
    state.saving_since = None;
    state.machine.handle_saved(&Err(()));
}

async fn save(core: &Core, save: SharedSave) -> io::Result<()> {
    let path = core.file.clone().expect("only a machine with a file saves");
    let (undecided, offset) = {
        let mut state = core.lock();
        state.saving_since = Some(Instant::now());
        let end = state.machine.file_length().filter(|_| !save.replaces);
        (state.repairs.unsaved.clone(), end.map(|end| end - save.bytes.size()))
    };
    let length = undecided.len();
    let written = host::blocking(move || {
        if offset.is_some_and(|offset| file::is_tampered(&path, offset)) {
            return None;
        }
        let kept = if undecided.is_empty() { Ok(()) } else { repairs::save(&path, &undecided) };
        Some(kept.map(|()| file::save(&path, &save)))
    });
    let Some(written) = written.await.unwrap_or_else(|error| Some(Err(error.into()))) else {
        rewrite(core);
        return Ok(());
    };
    let mut state = core.input();
    if length > 0 && written.is_ok() {
        state.repairs.unsaved = state.repairs.unsaved.split_off(length);
        state.repairs.has_file = true;
    }
    let result = written.and_then(|saved| saved);
    state.saving_since = None;
    state.machine.handle_saved(&result);
    state.disk_errors += u64::from(result.is_err());
    state.disk_error = result.as_ref().err().map(io::Error::kind);
    result
}

/// The most bytes that are written to a stream or a file at once.
pub(super) const BUFFER: usize = 64 << 10;
