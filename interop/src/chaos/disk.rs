//! A disk without free space.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result};

use super::cluster::{Cluster, Memory};
use super::machine::SmallDisk;
use super::trial::Trial;

/// One agent stores its state on a small disk. New members join while the disk is full, so that the
/// agent has something to write.
pub(super) fn full(trial: &mut Trial) -> Result<()> {
    trial.mark_disturbed(&[KEEPER]);
    let disk = Arc::new(SmallDisk::mount(DISK_BYTES)?);
    trial.disk = Some(Arc::clone(&disk));
    let state = disk.folder().join("state");
    fs::create_dir(&state)?;
    trial.cluster.add_agent_with(KEEPER, vec![format!("--state={}", state.display())])?;
    trial.one_view("the agent with the small disk has joined", Instant::now(), ONE_VIEW)?;
    let before = warnings(&trial.cluster)?.len();
    disk.fill()?;
    trial.note("the disk is full")?;
    trial.cluster.add_agent("a7", Memory::Nothing)?;
    trial.one_view("one view while the disk is full", Instant::now(), ONE_VIEW)?;
    trial.hold("while the disk is full", Duration::from_secs(15))?;
    let warned = warnings(&trial.cluster)?.split_off(before);
    if warned.len() != 1 {
        let times = warned.len();
        trial.record_failure(format!(
            "{KEEPER} warned {times} times instead of once that it cannot write"
        ))?;
    }
    for line in warned {
        trial.note(&format!("{KEEPER} warns: {line}"))?;
    }
    disk.clear()?;
    let (cleared, cleared_at) = (Instant::now(), SystemTime::now());
    trial.note("the disk has space again")?;
    trial.cluster.add_agent("a8", Memory::Nothing)?;
    trial
        .within("the state is written again", cleared, LIMIT, |_| unwritten(&state, cleared_at))?;
    restart(trial)
}

/// Kills the agent and restarts it from its state, to check that the file is valid.
fn restart(trial: &mut Trial) -> Result<()> {
    trial.excuse_all(&[KEEPER]);
    trial.cluster.agent(KEEPER)?.kill()?;
    trial.cluster.restart(KEEPER, Vec::new())?;
    trial.end_excuses();
    trial.note("it was killed and has restarted from its state")?;
    trial.one_view("one view after the restart", Instant::now(), ONE_VIEW)
}

const KEEPER: &str = "a6";
const DISK_BYTES: u64 = 1024 * 1024;
const LIMIT: Duration = Duration::from_secs(30);
/// Gossip may miss a node of memberlist, whose first push/pull comes up to a minute after its start.
const ONE_VIEW: Duration = Duration::from_secs(70);

/// Returns the warnings and errors that the agent has logged.
fn warnings(cluster: &Cluster) -> Result<Vec<String>> {
    let log = cluster.process(KEEPER)?.log()?;
    let is_warning =
        |line: &&str| line.contains(r#""level":"WARN""#) || line.contains(r#""level":"ERROR""#);
    Ok(log.lines().filter(is_warning).map(str::to_owned).collect())
}

fn unwritten(state: &Path, since: SystemTime) -> Result<Option<String>> {
    let mut files = fs::read_dir(state).with_context(|| format!("reading {}", state.display()))?;
    let is_new = files.any(|file| {
        let Ok(file) = file else { return false };
        let written = file.metadata().and_then(|metadata| metadata.modified());
        let is_state = file.path().extension().is_some_and(|extension| extension == "state");
        is_state && written.is_ok_and(|written| written > since)
    });
    Ok((!is_new).then(|| "the state file was last written while the disk was full".to_owned()))
}
