//! Lists, changes and rotates the keys of all members.

use std::sync::Arc;

use mingle::join::Census;
use mingle::serf::{KeyReports, KeyRequest, Rotation, Serf};
use mingle::{Cluster, Key, State};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::Agent;
use super::audit::Record;
use super::keys::{check, find, unencrypted};
use crate::api::keys::{ClusterKeysView, MemberKeys, RotationRequest, RotationStep};
use crate::api::{KeysRequest, MissingMember};
use crate::error::{Code, Error};
use crate::settings::keys::{self, TARGET, fingerprint};
use crate::task::spawn;

pub async fn list(serf: &Serf) -> Result<ClusterKeysView, Error> {
    Ok(view(serf.keys(&KeyRequest::List).await?))
}

fn view(reports: KeyReports) -> ClusterKeysView {
    let members = reports.into_iter().map(|(name, result)| {
        let (report, error) = (result.clone().unwrap_or_default(), result.err());
        let keys = report.keys.iter().map(fingerprint).collect();
        MemberKeys { name: name.to_string(), keys, warning: report.warning, error }
    });
    ClusterKeysView { members: members.collect() }
}

/// Changes the keys of all members, and returns what they have afterwards. Without `force`, it refuses a
/// change that could cut one of them off.
pub async fn change(
    agent: &Agent,
    change: &KeysRequest,
    force: bool,
) -> Result<ClusterKeysView, Error> {
    check(change)?;
    Census::take_from(&agent.cluster, 0).await?;
    let serf = &agent.messages.serf;
    let before = serf.keys(&KeyRequest::List).await?;
    let mut known: Vec<Key> = before.values().flatten().flat_map(|it| it.keys.clone()).collect();
    known.sort_by(|one, other| one.as_bytes().cmp(other.as_bytes()));
    known.dedup();
    let meant = |text| keys::given(text).or_else(|_| find(&known, text));
    let (request, key) = match change {
        KeysRequest::Install(text) => {
            keys::given(text).map(|key| (KeyRequest::Install(key.clone()), key))?
        }
        KeysRequest::Use(text) => meant(text).map(|key| (KeyRequest::Use(key.clone()), key))?,
        KeysRequest::Remove(text) => {
            meant(text).map(|key| (KeyRequest::Remove(key.clone()), key))?
        }
    };
    if let Some(danger) =
        view(before.clone()).danger(change, &fingerprint(&key), true).filter(|_| !force)
    {
        return Err(Error::new(Code::Conflict, format!("{danger}, or use --force")));
    }
    let changed = serf.keys(&request).await?;
    let listed = serf.keys(&KeyRequest::List).await?;
    let mut after = view(listed.clone());
    for name in before.keys().filter(|name| !listed.contains_key(*name)) {
        let error = Some("it left during the change".to_owned());
        after.members.push(MemberKeys {
            name: name.to_string(),
            keys: Vec::new(),
            warning: None,
            error,
        });
    }
    for member in &mut after.members {
        if let Some(Err(why)) = changed.get(&*member.name) {
            member.error = Some(why.clone());
        }
    }
    Ok(after)
}

/// Starts a rotation, and returns its steps. It stops if the caller drops them.
pub fn rotate(
    agent: &Agent,
    RotationRequest { compromised, exclude }: RotationRequest,
    record: Arc<Record>,
) -> Result<mpsc::UnboundedReceiver<RotationStep>, Error> {
    if agent.cluster.list_keys().is_empty() {
        return Err(unencrypted().into());
    }
    let new = keys::random(32)?;
    let (sender, steps) = mpsc::unbounded_channel();
    let last = RotationStep { key: fingerprint(&new), ..RotationStep::default() };
    let rotation = agent.messages.serf.rotate(new).despite_missing(compromised).excluding(&exclude);
    record.set_resource(format_args!("key {}, excluded {exclude:?}", last.key));
    record.defer();
    let running = run(agent.cluster.clone(), rotation, exclude, last, sender);
    spawn(async move { record.finish(&running.await) });
    Ok(steps)
}

async fn run(
    cluster: Cluster,
    mut rotation: Rotation,
    excluded: Vec<String>,
    mut last: RotationStep,
    steps: mpsc::UnboundedSender<RotationStep>,
) -> Result<(), Error> {
    let error = loop {
        let next = tokio::select! {
            biased;
            () = steps.closed() => {
                rotation.abort().await;
                break Some("the client disconnected; run the rotation again".to_owned());
            }
            next = rotation.next() => next,
        };
        let (step, key, members) = match next {
            Ok(Some((KeyRequest::Install(key), members))) => ("install", key, members),
            Ok(Some((KeyRequest::UseAmong(key, _), members))) => ("use", key, members),
            Ok(Some((KeyRequest::Remove(key), members))) => ("remove", key, members),
            Ok(Some(_)) => continue,
            ended => break ended.err().map(|error| error.to_string()),
        };
        last.members = members;
        let _ = steps.send(RotationStep {
            step: step.to_owned(),
            key: fingerprint(&key),
            members,
            ..RotationStep::default()
        });
    };
    let left = cluster.members().into_iter().filter(|member| member.state == State::Left);
    last.left = left.map(|member| member.name().to_owned()).collect();
    last.skipped = rotation.skipped().iter().map(ToString::to_string).collect();
    // The result advises giving these members the new key.
    for names in [&mut last.left, &mut last.skipped] {
        names.retain(|name| !excluded.contains(name));
    }
    last.recipients = rotation.recipients().iter().map(ToString::to_string).collect();
    let missing = rotation.missing().iter();
    last.missing = missing
        .map(|(name, why)| MissingMember { name: name.to_string(), error: why.clone() })
        .collect();
    let missing = Vec::from_iter(last.missing.iter().map(|it| &it.name));
    if let Some(why) = &error {
        warn!(target: TARGET, why, ?missing, "the keys of the cluster were not replaced");
    } else if missing.is_empty() && excluded.is_empty() {
        info!(target: TARGET, key = last.key, skipped = last.skipped.len(), "replaced the keys of the cluster");
    } else {
        warn!(target: TARGET, key = last.key, ?missing, ?excluded, "replaced the keys, and locked members out");
    }
    let step = if error.is_some() { "stopped" } else { "done" }.to_owned();
    let _ = steps.send(RotationStep { step, error: error.clone(), ..last });
    error.map_or(Ok(()), |why| Err(Error::new(Code::Conflict, why)))
}
