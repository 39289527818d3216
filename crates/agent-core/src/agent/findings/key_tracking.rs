//! Counts the use of the agent's keys, and keeps the counts across restarts.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use mingle::durable;
use mingle::sync::lock;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::key_wear::{Keys, Wear};
use crate::agent::Agent;
use crate::api::findings::Finding;
use crate::output;
use crate::settings::keys::fingerprint;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::keys";

/// The length from which random nonces never repeat, in bytes.
const LONG_NONCE: usize = 24;

const INTERVAL: Duration = Duration::from_secs(10);
/// A restart loses the use of at most this long, and an idle disk is rarely woken.
const SAVE_INTERVAL: Duration = Duration::from_secs(600);

impl Agent {
    /// Returns the fingerprint and the use of the primary key, if the cipher wears it out.
    pub(crate) fn primary_key_wear(&self) -> Option<(String, Wear)> {
        let key = primary(self)?;
        let wear = lock(&self.key_wear.0).keys.get(&key).copied().unwrap_or_default();
        Some((key, wear))
    }
}

fn primary(agent: &Agent) -> Option<String> {
    let key = agent.cluster.list_keys().first().map(fingerprint);
    key.filter(|_| agent.ciphers.nonce_length() < LONG_NONCE)
}

pub(super) fn finding(agent: &Agent) -> Option<Finding> {
    let (key, wear) = agent.primary_key_wear()?;
    wear.finding(&key, [agent.cluster.name()])
}

/// Keeps the estimate current and in the state directory, until the node stops.
pub(super) async fn track(agent: &Agent) {
    let cluster = &agent.cluster;
    let file = cluster.state_file().map(|file| file.path.with_extension("key-use"));
    if let Some(path) = file.clone() {
        let keys = spawn_blocking(move || read(&path)).await.unwrap_or_default();
        *lock(&agent.key_wear.0) = keys;
    }
    let probe_interval = agent.timing.of(agent.profile.config()).probe_interval;
    let (mut sampled, mut saved) = (Instant::now(), Instant::now());
    let mut last = (String::new(), 0);
    while timeout(INTERVAL, cluster.stopped()).await.is_err() {
        let Some(key) = primary(agent) else { continue };
        let stats = cluster.stats_of_node().await;
        // After a rotation in between, the counter could be that of either key.
        if primary(agent).as_ref() != Some(&key) {
            continue;
        }
        let [count, members] =
            ["messages_sealed", "members_live"].map(|name| stats.get(name).unwrap_or_default());
        // The counter restarts whenever another key becomes the primary one.
        let sealed = count.checked_sub(last.1).filter(|_| key == last.0).unwrap_or(count);
        let probes = 2 * sampled.elapsed().as_millis() / probe_interval.as_millis().max(1);
        (last, sampled) = ((key.clone(), count), Instant::now());
        let installed: Vec<_> = cluster.list_keys().iter().map(fingerprint).collect();
        let current = {
            let mut all = lock(&agent.key_wear.0);
            all.keys.retain(|key, _| installed.contains(key));
            let probes = u64::try_from(probes).unwrap_or(u64::MAX);
            all.keys.entry(key).or_default().add(sealed, probes, members);
            all.clone()
        };
        if let Some(path) = file.as_ref().filter(|_| saved.elapsed() >= SAVE_INTERVAL) {
            save(path.clone(), current).await;
            saved = Instant::now();
        }
    }
}

fn read(path: &Path) -> Keys {
    let content = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Keys::default(),
        content => content.ok().filter(|content| durable::is_intact(content)),
    };
    content.and_then(|content| serde_json::from_slice(&content).ok()).unwrap_or_else(|| {
        warn!(
            target: TARGET,
            ?path,
            "the record of the key's use is corrupt or unreadable, so the count restarts at zero; \
             check the disk"
        );
        Keys::default()
    })
}

async fn save(path: PathBuf, keys: Keys) {
    let write = move || {
        let text = durable::with_checksum(&output::json(&keys));
        if let Err(error) = durable::replace(&path, text.as_bytes()) {
            warn!(
                target: TARGET,
                ?path, %error,
                "the key's use can't be saved, so a restart would forget some of it; check the disk"
            );
        }
    };
    // This fails only while the runtime shuts down.
    let _ = spawn_blocking(write).await;
}

#[cfg(test)]
mod tests {
    use mingle::transport::MemoryNetwork;
    use mingle::{Cluster, Key, Keyring};
    use mingle_council::Council;

    use super::*;
    use crate::agent::Security;
    use crate::settings::choices::Profile;
    use crate::settings::endpoint::ListenAddress;

    #[tokio::test(start_paused = true)]
    async fn one_agent_estimates_the_use_of_all_members_and_saves_it() {
        let (network, directory) = (MemoryNetwork::new(), tempfile::tempdir().unwrap());
        let key = Key::from_bytes(&[7; 32]).unwrap();
        let start = |host: u8| {
            let builder = Cluster::builder(format!("n{host}"))
                .keyring(Keyring::new(vec![key.clone()]))
                .seeds(["10.0.0.1:7946"]);
            let builder = if host == 1 { builder.state(directory.path()) } else { builder };
            builder.start_on(network.transport(([10, 0, 0, host], 7946).into()).unwrap()).unwrap()
        };
        let nodes = [1, 2, 3, 4, 5].map(start);
        let council = Council::join(&nodes[0]).await.unwrap();
        let http = ListenAddress::Address(nodes[0].local_addr());
        let agent = Agent::new(nodes[0].clone(), council, http, Profile::Lan, Security::Encrypted);
        timeout(SAVE_INTERVAL + INTERVAL, track(&agent)).await.unwrap_err();

        let mut sealed = 0;
        for node in &nodes {
            sealed += node.stats().await.get("messages_sealed").unwrap();
        }
        let Wear { probes, other } =
            read(&directory.path().join("n1.key-use")).keys[&fingerprint(&key)];
        let percent = 100 * (probes + other) / sealed;
        assert!((80..=105).contains(&percent), "{probes} + {other} of {sealed}");
    }
}
