//! Recovers from a corrupt file, which is set aside as `NAME.replica.damaged-N`.
//!
//! An empty marker next to it keeps the state across restarts: `*.pending` while readable writes wait
//! for the peers, and `*.incomplete` if no peer could replace the rest. An operator accepts that loss by
//! moving the corrupt file away, unless a member returns with the lost writes.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use mingle_rumor::Machine;
use tracing::{info, warn};

use super::{Core, FirstSync, Link};
use crate::disk::files::{self, check_file, refused, with_suffix};
use crate::durable::{folder_of, rename_all};
use crate::error::StartError;
use crate::host::files::{File, Open};
use crate::host::runtime::timeout;
use crate::host::{self, files as disk};

const TARGET: &str = "mingle::replication::salvage";

const PENDING: &str = ".pending";
const INCOMPLETE: &str = ".incomplete";
/// The pause between two looks at the members and at the corrupt files.
const PAUSE: Duration = Duration::from_millis(250);

/// The corrupt files whose writes the replica may lack.
#[derive(Clone, Debug, Default)]
pub(super) struct Damage {
    pub(super) pending: Vec<PathBuf>,
    pub(super) incomplete: Vec<PathBuf>,
}

/// Renames a corrupt file, and returns its new path.
pub(super) fn set_aside(file: &Path) -> Result<PathBuf, StartError> {
    let aside = files::free_aside(file)?;
    // An earlier file of this name may have left its marker.
    let _ = disk::remove(&with_suffix(&aside, INCOMPLETE));
    // The marker comes first, so that no crash leaves an empty replica that counts as complete.
    let marked = File::open(&with_suffix(&aside, PENDING), Open::Update)
        .and_then(|_| rename_all([(file.to_owned(), aside.clone())]));
    marked.map(|()| aside).map_err(|error| refused(folder_of(file), &error))
}

/// Reads the corrupt files that this or an earlier run has set aside, unless they are settled.
pub(super) fn load(file: &Path, machine: &mut Machine) -> Result<Damage, StartError> {
    let (mut damage, failed) = (Damage::default(), |error| refused(folder_of(file), &error));
    let exists = |path: &Path| disk::exists(path).unwrap_or(false);
    for aside in files::asides(file).filter(|aside| exists(aside)) {
        if exists(&with_suffix(&aside, PENDING)) {
            check_file(&aside)?;
            let unreadable = machine.salvage(&disk::read(&aside, u64::MAX).map_err(failed)?);
            info!(target: TARGET, file = ?aside, unreadable, "the intact parts of a corrupt file are read");
            damage.pending.push(aside);
        } else if exists(&with_suffix(&aside, INCOMPLETE)) {
            damage.incomplete.push(aside);
        }
    }
    if let [aside] = &damage.incomplete[..] {
        check_file(aside)?;
        machine.recall_loss(&disk::read(aside, u64::MAX).map_err(failed)?);
    }
    Ok(damage)
}

/// Runs until the replica is complete again, or closed.
pub(super) async fn settle(core: &Core, link: &impl Link) -> Option<()> {
    if !core.lock().damage.pending.is_empty() {
        let is_repaired = loop {
            if let Some(is_repaired) = try_adopt(core, link) {
                break is_repaired;
            }
            pause(core).await?;
        };
        let last = core.lock().machine.replica().seen().since(0).last();
        core.until(|state| last.is_none_or(|(_, id)| state.machine.is_stored(id)).then_some(()))
            .await?;
        let pending = core.lock().damage.pending.clone();
        // After a failure, the next start only reads the files again.
        drop(host::blocking(move || conclude(&pending, is_repaired)).await);
        let damage = &mut core.input().damage;
        let settled = std::mem::take(&mut damage.pending);
        damage.incomplete.extend(settled.into_iter().filter(|_| !is_repaired));
    }
    loop {
        let mut incomplete = core.lock().damage.incomplete.clone();
        incomplete.first()?;
        pause(core).await?;
        // The machine knows the loss of only one file.
        let is_whole = incomplete.len() == 1 && core.lock().machine.has_made_up_loss();
        let remaining = host::blocking(move || {
            let is_gone =
                |aside: &mut PathBuf| is_whole || disk::exists(aside).is_ok_and(|exists| !exists);
            for aside in incomplete.extract_if(.., is_gone) {
                let _ = disk::remove(&with_suffix(&aside, INCOMPLETE));
            }
            incomplete
        });
        let remaining = remaining.await.ok()?;
        core.lock().damage.incomplete = remaining;
    }
}

async fn pause(core: &Core) -> Option<()> {
    timeout(PAUSE, core.closed()).await.err().map(drop)
}

/// Returns `None` while a peer may have more, and then `true` if the peers have replaced the file.
fn try_adopt(core: &Core, link: &impl Link) -> Option<bool> {
    let (has_missing, is_alone) = (link.has_missing_peers(), link.is_alone());
    let machine = &mut core.lock().machine;
    let is_synced = machine.first_sync() == FirstSync::Complete;
    let has_source = machine.contacts().next().is_some() && machine.replica().seen().count() > 0;
    let is_repaired = is_synced && has_source && !machine.has_salvage();
    if !is_repaired && (has_missing || !(is_synced || is_alone)) {
        return None;
    }
    machine.adopt_salvage();
    if is_repaired {
        info!(target: TARGET, replica = core.name, "the peers have replaced the corrupt file");
    } else {
        warn!(target: TARGET, replica = core.name, "no peer has a full copy, so the unreadable writes are lost");
    }
    Some(is_repaired)
}

fn conclude(pending: &[PathBuf], is_repaired: bool) -> io::Result<()> {
    let mut markers =
        pending.iter().map(|it| (with_suffix(it, PENDING), with_suffix(it, INCOMPLETE)));
    if is_repaired {
        markers.try_for_each(|(marker, _)| disk::remove(&marker))
    } else {
        rename_all(markers)
    }
}
