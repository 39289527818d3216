//! Reloads the settings of a running agent.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mingle::{Keyring, MetaError};
use tracing::{Instrument, info, info_span, warn};

use crate::agent::logs::SetLevel;
use crate::agent::{Agent, Security, key_check};
use crate::api::{ReloadAnswer, SettingChange};
use crate::error::Error;
use crate::exit::Failure;
use crate::settings::cli::{AgentArgs, Command};
use crate::settings::config::{self, Settings};
use crate::settings::files;
use crate::settings::keys::{self, KeySource};
use crate::settings::plan::{self, Advertised, Plan};
use crate::task::spawn;
use crate::{output, secrets};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::reload";

/// The source of an agent's settings, and their values when it last read them.
#[derive(Clone)]
pub struct Source {
    command_line: Vec<OsString>,
    current: Texts,
    /// Warnings about settings that are probably mistakes.
    pub warnings: Vec<String>,
}

/// The values of each setting, as text.
type Texts = BTreeMap<String, Vec<String>>;

impl Source {
    pub fn new(command_line: Vec<OsString>, settings: Option<Settings>) -> Self {
        let warnings = settings.as_ref().map(Settings::warnings).unwrap_or_default();
        let current = settings.map(|settings| settings.texts()).unwrap_or_default();
        Self { command_line, current, warnings }
    }

    /// Reads the settings again without applying them. Returns `None` if some came from a pipe.
    pub(super) async fn next_plan(&self) -> Option<Result<Plan, Failure>> {
        let (command_line, paths) = (self.command_line.clone(), self.paths());
        let reading = tokio::task::spawn_blocking(move || {
            let is_repeatable = paths.iter().all(|path| files::can_be_read_again(path));
            is_repeatable.then(|| read(&command_line).map(|(_, plan, _)| plan))
        });
        reading.await.ok()?
    }

    /// Returns every part of the settings that could be the path of a file.
    fn paths(&self) -> BTreeSet<PathBuf> {
        let words =
            self.command_line.iter().skip(1).cloned().chain(std::env::var_os("MINGLE_CONFIG"));
        let mut values: Vec<_> = words.map(|word| word.to_string_lossy().into_owned()).collect();
        values.extend(self.current.values().flatten().cloned());
        values.iter().flat_map(|value| value.split(['=', ','])).map(PathBuf::from).collect()
    }

    /// Fails if a reload has read the old content of a file, which a restart would not.
    async fn check_mounts(&self) -> Result<(), Failure> {
        let paths = self.paths();
        let search = move || paths.into_iter().find(|path| files::is_stale_mount(path));
        let Ok(Some(stale)) = tokio::task::spawn_blocking(search).await else { return Ok(()) };
        Err(Failure::Failed(format!(
            "{stale:?} was replaced outside the container, but its mount still shows the old content; \
             all other settings were reloaded. Mount the file's directory instead, and restart the \
             container"
        )))
    }

    /// Keeps the old value of a setting that needs a restart, so that each reload reports it again.
    fn remember(&mut self, changes: &[SettingChange], texts: &Texts) {
        for change in changes.iter().filter(|change| change.applied) {
            if let Some(texts) = texts.get(&change.setting) {
                self.current.insert(change.setting.clone(), texts.clone());
            }
        }
    }

    /// Returns the settings that have a value, without anything that may contain a secret.
    pub(crate) fn for_strangers(&self) -> BTreeMap<String, String> {
        let shown = |(id, texts): (&String, &Vec<String>)| {
            let value = match id.as_str() {
                // Commands and checks often have passwords.
                "on" | "service" => format!("({} hidden)", texts.len()),
                _ => {
                    let texts = texts.iter().map(|text| secrets::hide_url(text).to_owned());
                    config::value(id, &texts.collect::<Vec<_>>())
                }
            };
            (id.clone(), value)
        };
        self.current.iter().filter(|(_, texts)| !texts.is_empty()).map(shown).collect()
    }
}

/// The state for changing settings and keys at run time. Each change locks it, so that no change
/// overwrites another one.
#[derive(Default)]
pub struct Changing {
    /// `None` if the agent was not started from a command line.
    pub settings: Option<(Source, SetLevel)>,
    pub key_source: KeySource,
}

/// Reloads the settings and applies those that can change at run time. An invalid setting leaves
/// everything unchanged. The reload finishes even if its caller stops waiting.
pub async fn reload(agent: &Arc<Agent>) -> Result<ReloadAnswer, Error> {
    agent.handlers.forget_failures();
    let agent = Arc::clone(agent);
    let work = async move {
        let result = apply(&agent).await;
        let lasts = result.is_err() && !agent.access.await_certificate();
        agent.has_reload_failed.store(lasts, Ordering::Relaxed);
        result
    };
    let reloading = spawn(work.instrument(info_span!(target: TARGET, "reload")));
    Ok(reloading.await.expect("a reload does not panic")?)
}

async fn apply(agent: &Agent) -> Result<ReloadAnswer, Failure> {
    let changing = &mut *agent.changing.lock().await;
    let Some((source, set_level)) = &mut changing.settings else {
        return Err(Failure::Failed(
            "this agent was started without settings, so there is nothing to reload".to_owned(),
        ));
    };
    let command_line = source.command_line.clone();
    let reading = tokio::task::spawn_blocking(move || read(&command_line));
    let (args, plan, texts) = reading.await.expect("reading settings does not panic")?;
    let mut changes = differences(&source.current, &texts);
    let is_new = |setting| changes.iter().any(|change| change.setting == setting);
    // The secrets were checked for the address in the settings, so use them only if it is
    // unchanged.
    let keeps_place = !is_new("http") && !is_new("http_insecure");
    let takes_keys = takes_keys(agent, &plan, is_new)?;
    let keyring = keyring(agent, &plan, &source.current).filter(|_| takes_keys);
    if let Some((ring, _)) = &keyring {
        key_check::check(agent, ring).await?;
    }
    let advertises_tags = agent.advertises_tags && matches!(plan.advertised, Advertised::Serf(_));
    let (tags_before, mut tags_change) = (agent.cluster.local().tags(), None);
    if is_new("tag")
        && let Advertised::Serf(tags) = &plan.advertised
        && agent.advertises_tags
    {
        // Tags and services come first, because only they can be refused, if they do not fit.
        tags_change = Some(change_tags(agent, &plan, &source.current, tags).await?);
    }
    let is_in_files = change_services(agent, &plan, tags_before).await?
        && !is_new("service")
        && !is_new("service_file");
    if is_new("join") || is_new("retry_join") {
        let seeds = plan.join.iter().chain(&plan.retry_join);
        agent.cluster.set_seeds(seeds).map_err(|error| Failure::Invalid(error.to_string()))?;
        agent.catalogue.has_seeds.store(plan.has_seeds(), Ordering::Relaxed);
    }
    if is_new("on") || is_new("on_timeout") {
        agent.handlers.set(&plan.handlers);
    }
    for change in changes.iter_mut().filter(|it| it.setting == "tag") {
        *change = tags_change.take().unwrap_or_else(|| change.clone());
    }
    if let Some((ring, change)) = keyring {
        agent.retired_keys.switch(&agent.cluster, ring)?;
        changes.push(change);
    }
    changes.extend(is_in_files.then(|| new_content("service_file")));
    changes.extend(agent.transport.reload()?.into_iter().map(new_content));
    if takes_keys {
        changing.key_source = plan.key_source.clone();
    }
    changes.extend(change_secrets(agent, &plan, keeps_place));
    set_level(args.log_level);
    for change in &mut changes {
        change.applied |= match change.setting.as_str() {
            "tag" => advertises_tags,
            "join" | "retry_join" | "log_level" | "on" | "on_timeout" | "service"
            | "service_file" => true,
            "http_token_file" | "http_tls_cert" | "http_tls_key" => keeps_place,
            "encrypt" | "keyring_file" | "passphrase_file" => takes_keys,
            _ => false,
        };
    }
    source.remember(&changes, &texts);
    let answer = ReloadAnswer { changes, warnings: plan.access.warnings(&plan.stores) };
    log(&answer);
    source.check_mounts().await?;
    Ok(answer)
}

/// Applies the difference between the old and the new tags of the settings, so that other changes at
/// run time stay. The result has the agent's tags before and after.
async fn change_tags(
    agent: &Agent,
    plan: &Plan,
    current: &Texts,
    new: &BTreeMap<String, String>,
) -> Result<SettingChange, Failure> {
    let old = plan::tags("--tag", current.get("tag").map(Vec::as_slice).unwrap_or_default())?;
    // A tag of the host returns when the setting that replaced it is removed.
    let of_host = if plan.host_tags { mingle::tags::of_host() } else { Vec::new() };
    let [old, new] =
        [old, new.clone()].map(|own| BTreeMap::from_iter(of_host.iter().cloned().chain(own)));
    let before = agent.cluster.local().tags();
    let mut tags = before.clone();
    tags.retain(|key, value| new.contains_key(key) || old.get(key) != Some(value));
    let changed = new.iter().filter(|&(key, value)| old.get(key) != Some(value));
    tags.extend(changed.map(|(key, value)| (key.clone(), value.clone())));
    agent.cluster.set_tags(&tags).await.map_err(|error| match error {
        MetaError::TooLong { .. } => Failure::Invalid(format!(
            "{error}; this includes the tags from \"mingle tags --set\", so delete some of those"
        )),
        _ => Failure::Failed(error.to_string()),
    })?;
    let [from, to] = [before, tags].map(|tags| {
        let texts: Vec<_> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
        config::value("tag", &texts)
    });
    Ok(SettingChange { setting: "tag".to_owned(), from, to, applied: true })
}

/// Replaces the services of the settings, and returns whether they differ. If they are refused, the tags
/// become those before the reload again.
async fn change_services(
    agent: &Agent,
    plan: &Plan,
    tags: BTreeMap<String, String>,
) -> Result<bool, Failure> {
    let result = agent.offers.reload(&plan.offers).await;
    if result.is_err() && agent.cluster.local().tags() != tags {
        // They have fitted before, so this fails only if the node has stopped.
        let _ = agent.cluster.set_tags(tags).await;
    }
    result
}

/// Lists the changes of the API's tokens and certificate, and makes them if they may apply.
fn change_secrets(agent: &Agent, plan: &Plan, applied: bool) -> Vec<SettingChange> {
    let changes = agent.access.differences(&plan.access).into_iter().map(new_content);
    if applied {
        agent.access.replace_secrets(&plan.access);
    }
    changes.map(|change| SettingChange { applied, ..change }).collect()
}

/// Describes the change of a file without showing its content, which may be a secret.
fn new_content(name: &str) -> SettingChange {
    let (from, to) = ("the old content".to_owned(), "the new content".to_owned());
    SettingChange { setting: name.to_owned(), from, to, applied: true }
}

fn read(command_line: &[OsString]) -> Result<(AgentArgs, Plan, Texts), Failure> {
    let parsed = config::parse(command_line)?;
    let Command::Agent(args) = parsed.cli.command else {
        unreachable!("the same command line started this agent")
    };
    if let Some(once) = args.config.iter().find(|file| !files::can_be_read_again(file)) {
        return Err(Failure::Invalid(format!(
            "the settings came from {}, which can be read only once; restart the agent to \
             change them",
            output::escape(&once.display().to_string())
        )));
    }
    let plan = Plan::new(&args)?;
    plan.builder().validate().map_err(|error| Failure::Invalid(error.to_string()))?;
    let texts = parsed.settings.map(|settings| settings.texts()).unwrap_or_default();
    Ok((*args, plan, texts))
}

fn differences(current: &Texts, new: &Texts) -> Vec<SettingChange> {
    let before = |setting: &str| current.get(setting).map(Vec::as_slice).unwrap_or_default();
    let differ = new.iter().filter(|(setting, texts)| texts.as_slice() != before(setting));
    differ
        .map(|(setting, texts)| {
            // An agent may have dozens of services, so leave out those that stay.
            let value = |these: &[String], others: &[String]| {
                let shown = these.iter().filter(|it| setting != "service" || !others.contains(it));
                config::value(setting, &Vec::from_iter(shown.cloned()))
            };
            let (from, to) = (value(before(setting), texts), value(texts, before(setting)));
            SettingChange { setting: setting.clone(), from, to, applied: false }
        })
        .collect()
}

/// Returns whether the keys of the settings apply now.
fn takes_keys<'a>(
    agent: &Agent,
    plan: &Plan,
    is_new: impl Fn(&'a str) -> bool,
) -> Result<bool, Failure> {
    let is_current = match plan.key_source {
        // An unchanged `--encrypt` key is older than the keys that were installed since.
        KeySource::Given => ["encrypt", "keyring_file", "passphrase_file"].into_iter().any(is_new),
        KeySource::KeyringFile(_) => true,
        // The keys depend on the label, which only changes with a restart.
        KeySource::PassphraseFile(_) => !is_new("label"),
    };
    let ring =
        plan.keyring.as_ref().filter(|_| is_current && agent.security == Security::Encrypted);
    // New ciphers need a restart too, so the keys must work with the running ones.
    for key in ring.into_iter().flat_map(Keyring::iter) {
        agent.ciphers.check(key).map_err(|error| Failure::Invalid(error.to_string()))?;
    }
    Ok(ring.is_some())
}

/// Returns the new keys and a description of the change, if they differ from the current ones.
fn keyring(agent: &Agent, plan: &Plan, texts: &Texts) -> Option<(Keyring, SettingChange)> {
    let current = Keyring::new(agent.cluster.list_keys());
    let mut new = plan.keyring.clone()?;
    // A keyring file has the keys that were installed at run time. Without one, only the old
    // `--encrypt` key is replaced, because members may encrypt with the others.
    let old = texts.get("encrypt").and_then(|texts| keys::parse(texts.first()?).ok());
    if let Some(old) = old.filter(|_| plan.key_source == KeySource::Given) {
        for key in current.iter().filter(|key| Some(*key) != old.primary()) {
            // If the ring is full, the report shows which key is missing.
            let _ = new.add(key.clone());
        }
    }
    let change = SettingChange {
        setting: "keys".to_owned(),
        from: keys::fingerprints(&current),
        to: keys::fingerprints(&new),
        applied: true,
    };
    (new != current).then_some((new, change))
}

fn log(ReloadAnswer { changes, warnings }: &ReloadAnswer) {
    for warning in warnings {
        warn!(target: TARGET, "{warning}");
    }
    if changes.is_empty() {
        info!(target: TARGET, "reloaded the settings; nothing has changed");
    }
    for SettingChange { setting, from, to, applied } in changes {
        if *applied {
            info!(target: TARGET, setting, from, to, "a setting has changed");
        } else {
            warn!(
                target: TARGET,
                setting,
                from, to, "a setting has changed, but takes effect only after a restart"
            );
        }
    }
}
