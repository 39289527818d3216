//! Findings about an agent that works now, but would not survive a restart.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mingle::{Key, Keyring};
use tokio::task::spawn_blocking;

use super::Kind;
use super::words::argument;
use crate::agent::Agent;
use crate::api::findings::Finding;
use crate::settings::keys::{self, KeySource};

pub(super) async fn of_settings(agent: &Agent) -> Option<Finding> {
    // The lock keeps a key rotation from changing the file and the keys in between.
    let changing = agent.changing.lock().await;
    let (source, _) = changing.settings.as_ref()?;
    let Ok(plan) = source.next_plan().await? else {
        // A reload would apply stale keys, so they must be reported before a reload is advised.
        if let KeySource::KeyringFile(path) = changing.key_source.clone()
            && let Ok(Ok(keyring)) = spawn_blocking(move || keys::read(&path)).await
            && let Some(stale) = of_keys(agent, &keyring, &changing.key_source)
        {
            return Some(stale);
        }
        // The reason stays on this machine, because it can quote the settings.
        return (!agent.has_reload_failed.load(Ordering::Relaxed)).then(|| {
            Kind::RestartUnsafe.here(
                "The agent would fail to start, because its configuration or a file that it names \
                 is now invalid or missing.",
                "Run \"mingle reload\", and correct the reported error.",
            )
        });
    };
    of_keys(agent, &plan.keyring.unwrap_or_default(), &plan.key_source)
}

pub(super) fn unchecked(within: Duration) -> Finding {
    Kind::RestartUnsafe.here(
        format!("The restart check did not finish within {within:?}, so a restart may fail."),
        "Check the CPU load, and the file systems of the configuration and the keys. Then run \
         \"mingle doctor\" again.",
    )
}

fn of_keys(agent: &Agent, configured: &Keyring, source: &KeySource) -> Option<Finding> {
    if can_communicate(configured, &agent.cluster.list_keys()) {
        return None;
    }
    let fix = match source {
        KeySource::KeyringFile(path) => {
            format!(
                "Replace {path:?} with the keyring file of an unaffected member. If you are replacing \
                 a stolen key, run \"mingle reload\" on all members instead."
            )
        }
        KeySource::PassphraseFile(path) => {
            format!("Restore the cluster's passphrases in {path:?}.")
        }
        KeySource::Given => "Put the current keys in a file, and use --keyring-file.".to_owned(),
    };
    let cause = "The configured encryption keys differ from the keys in use, so a restart or a \
                 reload can lock the agent out of the cluster.";
    Some(Kind::RestartUnsafe.here(cause, fix))
}

/// Returns whether each side can decrypt what the other side encrypts with its first key.
fn can_communicate(configured: &Keyring, in_use: &[Key]) -> bool {
    match (configured.primary(), in_use.first()) {
        (Some(next), Some(current)) => {
            in_use.contains(next) && configured.iter().any(|key| key == current)
        }
        (next, current) => next == current,
    }
}

/// Finds a voter whose file was deleted or replaced. The voter keeps using the open file until it stops.
pub(super) fn of_voter(state_directory: &Path, name: &str) -> Option<Finding> {
    let file = state_directory.join("council.redb");
    let (fate, steps) = match file.try_exists().ok()? {
        false => ("deleted", "Restart"),
        true if is_open(&file)? => return None,
        true => ("replaced", "Move the file away, restart"),
    };
    Some(Kind::RestartUnsafe.here(
        format!("The council file {file:?} was {fate}, so a restart would cost the council a voter."),
        format!(
            "{steps} the agent while all other voters are running, and run \"mingle council add {}\". \
             Repair one voter at a time.",
            argument(name)
        ),
    ))
}

/// Returns whether this process has opened the file that is now at this path, if the system tells.
#[cfg(target_os = "linux")]
fn is_open(file: &Path) -> Option<bool> {
    use std::os::unix::fs::MetadataExt as _;

    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let wanted = identity(file)?;
    let mut descriptors = std::fs::read_dir("/proc/self/fd").ok()?.flatten();
    Some(descriptors.any(|descriptor| identity(&descriptor.path()) == Some(wanted)))
}

#[cfg(not(target_os = "linux"))]
const fn is_open(_file: &Path) -> Option<bool> {
    None
}

#[cfg(test)]
mod tests {
    use mingle::Cluster;
    use mingle_council::Council;

    use super::*;
    use crate::agent::Security;
    use crate::settings::choices::Profile;
    use crate::settings::endpoint::ListenAddress;

    #[tokio::test]
    async fn a_check_that_times_out_is_a_finding() {
        let cluster = Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let council = Council::join(&cluster).await.unwrap();
        let http = ListenAddress::Address(cluster.local_addr());
        let agent = Agent::new(cluster, council, http, Profile::Lan, Security::Loopback);
        tokio::time::pause();
        let within = Duration::from_secs(2);
        assert_eq!(agent.rehearse_restart(within).await, None);
        let _stuck_reload = agent.changing.lock().await;
        let finding = agent.rehearse_restart(within).await.unwrap();
        assert!(Kind::RestartUnsafe.is(&finding) && finding.cause.contains("did not finish"));
        assert_eq!(finding.members, ["a"]);
    }
}
