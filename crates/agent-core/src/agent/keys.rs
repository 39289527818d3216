//! Lists and changes the encryption keys of a running agent.

use std::sync::Arc;

use mingle::serf::{KeyReport, KeyRequest};
use mingle::{Item, Key, Keyring};
use tracing::{info, warn};

use super::Agent;
use crate::api::{KeyView, KeysRequest, KeysView};
use crate::error::Error;
use crate::exit::Failure;
use crate::settings::keys::{self, KeySource, TARGET, fingerprint, fingerprints};
use crate::settings::saving::Saved;
use crate::task::spawn;

/// Returns the keys of an agent as fingerprints.
pub async fn view(agent: &Agent) -> KeysView {
    let changing = agent.changing.lock().await;
    let file = match &changing.key_source {
        KeySource::KeyringFile(path) => Some(path.display().to_string()),
        KeySource::Given | KeySource::PassphraseFile(_) => None,
    };
    drop(changing);
    let stats = agent.cluster.stats_of_node().await;
    let keys = agent.cluster.list_keys();
    KeysView {
        keys: keys
            .iter()
            .map(|key| KeyView { fingerprint: fingerprint(key), bits: key.as_bytes().len() * 8 })
            .collect(),
        ciphers: agent.ciphers.names().map(str::to_owned).collect(),
        file,
        sealed: stats.get("messages_sealed").unwrap_or_default(),
    }
}

/// Changes the keys of an agent. It writes the keyring file first, and changes nothing if that
/// fails. The change completes even if the caller stops waiting, so that the file and the agent
/// agree.
pub async fn change(agent: &Arc<Agent>, request: KeysRequest) -> Result<KeysView, Error> {
    let changed = Arc::clone(agent);
    let changing = spawn(async move { apply(&changed, &resolve(&changed, &request)?).await });
    changing.await.expect("changing keys does not panic")?;
    Ok(view(agent).await)
}

/// Carries out the requests of members, one at a time, until the node stops.
pub(super) fn answer_members(agent: Arc<Agent>) -> impl Future<Output = ()> {
    let mut queries = agent.messages.serf.key_queries();
    async move {
        while let Some(item) = queries.next().await {
            let Item::Item(query) = item else { continue };
            let result = carry_out(&agent, query.request()).await;
            let result =
                result.map_err(|failure| crate::secrets::hide(failure.sentence()).into_owned());
            let (from, is_change) = (query.from(), *query.request() != KeyRequest::List);
            match &result {
                Err(why) if is_change => {
                    warn!(target: TARGET, from, why, "rejected a key change");
                }
                Ok(KeyReport { warning: Some(why), .. }) if is_change => {
                    warn!(target: TARGET, from, "{why}");
                }
                Ok(_) | Err(_) => {}
            }
            query.answer(&result);
        }
    }
}

async fn carry_out(agent: &Agent, request: &KeyRequest) -> Result<KeyReport, Failure> {
    let held = agent.cluster.list_keys();
    if held.is_empty() {
        return Err(unencrypted());
    } else if *request != KeyRequest::List {
        apply(agent, request).await?;
    }
    let warning = match agent.changing.lock().await.key_source {
        KeySource::KeyringFile(_) => None,
        KeySource::Given => Some(
            "a restart would undo changes of the keys; use --keyring-file instead of --encrypt",
        ),
        KeySource::PassphraseFile(_) => Some(PASSPHRASE),
    };
    let keys = if *request == KeyRequest::List { held } else { Vec::new() };
    Ok(KeyReport { keys, warning: warning.map(str::to_owned) })
}

const PASSPHRASE: &str =
    "the keys come from --passphrase-file; change that file, and run \"mingle reload\"";

pub(super) fn unencrypted() -> Failure {
    Failure::Failed(
        "gossip encryption is off; start the agent with --encrypt or --keyring-file".to_owned(),
    )
}

/// Finds the key that a client means.
fn resolve(agent: &Agent, request: &KeysRequest) -> Result<KeyRequest, Failure> {
    check(request)?;
    let held = agent.cluster.list_keys();
    match request {
        _ if held.is_empty() => Err(unencrypted()),
        KeysRequest::Install(text) => keys::given(text).map(KeyRequest::Install),
        KeysRequest::Use(text) => find(&held, text).map(KeyRequest::Use),
        KeysRequest::Remove(text) => find(&held, text).map(KeyRequest::Remove),
    }
}

async fn apply(agent: &Agent, request: &KeyRequest) -> Result<(), Failure> {
    let changing = agent.changing.lock().await;
    if let KeySource::PassphraseFile(_) = changing.key_source {
        return Err(Failure::Failed(PASSPHRASE.to_owned()));
    }
    if let KeyRequest::Install(key) = request {
        // The agent would not start again with such a key in its file.
        agent.ciphers.check(key).map_err(|error| Failure::Invalid(error.to_string()))?;
    }
    let held = Keyring::new(agent.cluster.list_keys());
    let mut ring = held.clone();
    request.apply(&mut ring).map_err(|error| Failure::Failed(error.to_string()))?;
    let saved = if let KeySource::KeyringFile(path) = changing.key_source.clone() {
        let new = ring.clone();
        let writing = tokio::task::spawn_blocking(move || keys::replace(&path, &held, &new));
        writing.await.expect("writing the file does not panic")?
    } else {
        Saved::Durable
    };
    info!(target: TARGET, keys = fingerprints(&ring), "the keys have changed");
    agent.retired_keys.switch(&agent.cluster, ring)?;
    saved.confirm()
}

/// Refuses a request that is invalid whatever keys the agent has.
pub(super) fn check(request: &KeysRequest) -> Result<(), Failure> {
    match request {
        KeysRequest::Install(text) => keys::given(text).map(drop),
        KeysRequest::Use(text) | KeysRequest::Remove(text) => {
            let digits = text.trim();
            let is_fingerprint =
                digits.len() == 8 && digits.bytes().all(|it| it.is_ascii_hexdigit());
            if is_fingerprint || keys::given(text).is_ok() {
                return Ok(());
            }
            Err(Failure::Invalid(
                "the text is neither a key nor a fingerprint; \"mingle keys list\" shows the \
                 fingerprints"
                    .to_owned(),
            ))
        }
    }
}

/// Finds a key in a ring, by its fingerprint or by the key itself.
pub(super) fn find(ring: &[Key], text: &str) -> Result<Key, Failure> {
    let is_meant = |key: &&Key| fingerprint(key).eq_ignore_ascii_case(text.trim());
    let same: Vec<_> = ring.iter().filter(is_meant).collect();
    match same.as_slice() {
        [key] => Ok((*key).clone()),
        [] => {
            let key = keys::given(text).ok().filter(|key| ring.iter().any(|held| held == key));
            key.ok_or_else(|| {
                Failure::Failed(
                    "the agent has no such key; \"mingle keys list\" shows the fingerprints, and \
                     \"mingle keys install\" adds a key"
                        .to_owned(),
                )
            })
        }
        _ => Err(Failure::Failed(
            "several keys have this fingerprint; give the key itself".to_owned(),
        )),
    }
}
