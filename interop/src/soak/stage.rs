//! The cluster of a soak test.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tempfile::TempDir;

use super::flapping::FLAPPING;
use super::services;
use crate::context::Context;
use crate::peers::{Key, MingleAgent, MingleOptions, Peers, Profile, Transport, loopback_v4};
use crate::poll::{Attempt, wait_until};
use crate::view::{Expectation, View, wait_until_views_agree};

/// Five agents with state folders, recordings, two keys and handlers. The first three are voters.
pub(super) struct Stage {
    pub(super) agents: Vec<MingleAgent>,
    options: Vec<MingleOptions>,
    context: Context,
    folder: TempDir,
}

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const SEEDS: &str = "seeds";
/// The agent that has a handler for the event `run`.
pub(super) const RUNNER: &str = NAMES[3];
/// The voter that [`Stage::restart_voter`] restarts.
pub(super) const RESTARTED: usize = 2;
/// The agent that [`Stage::replace_visitor`] replaces.
pub(super) const VISITOR: usize = 4;

/// Longer than a cluster needs to form, or to recover, on a busy machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

impl Stage {
    /// Starts the agents, and founds their council. The one that flaps runs in `group`.
    pub(super) fn start(transport: Transport, group: Option<u32>) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("mingle-soak-").tempdir()?;
        let context = Context::new(Peers::from_env(), folder.path().to_owned()).over(transport);
        let mut stage = Self { agents: Vec::new(), options: Vec::new(), context, folder };
        fs::write(stage.folder.path().join(SEEDS), "# Each agent reads this file every second.\n")?;
        for name in NAMES {
            let group = group.filter(|_| name == NAMES[FLAPPING]);
            let options = MingleOptions { group, ..stage.options_for(name)? };
            stage.agents.push(MingleAgent::start(&stage.context, &options)?);
            stage.options.push(options);
        }
        let views: Vec<_> = stage.agents.iter().map(|agent| -> &dyn View { agent }).collect();
        wait_until_views_agree(&views, &Expectation::alive(NAMES), PATIENCE)?;
        stage.agents[0].call("POST", "/v1/council", &json!({ "voters": NAMES[..3] }))?;
        for agent in &stage.agents {
            wait_until(&format!("{} to find the council", agent.name()), PATIENCE, || {
                let answer = agent.text("/v1/council/locks/any");
                Ok(answer.map_or_else(|error| Attempt::NotYet(format!("{error:#}")), Attempt::Done))
            })?;
        }
        Ok(stage)
    }

    fn options_for(&self, name: &str) -> Result<MingleOptions> {
        let files = self.files_of(name);
        let keyring = files.join("keys.json");
        fs::create_dir_all(&files)?;
        Key::write_keyring(&keyring, &[1, 2].map(Key::of_32_bytes))?;
        let http = loopback_v4()?;
        let mut extra = vec![
            format!("--keyring-file={}", keyring.display()),
            format!("--retry-join-file={}", self.folder.path().join(SEEDS).display()),
            format!("--state={}", files.join("state").display()),
            format!("--record={}", files.join("recording").display()),
            "--record-size=1MiB".to_owned(),
            "--on=query:echo=cat".to_owned(),
            // With the default of a day, no run would see a member forgotten.
            "--reap-time=5m".to_owned(),
            "--rest-time=10s".to_owned(),
            "--zone=east".to_owned(),
            "--prefer-zone=50%".to_owned(),
            format!("--service=agent:{},address={},http=/healthz", http.port(), http.ip()),
            format!("--serf-rpc={}", super::serf::rpc(http)),
            format!("--dns={}", services::dns(http)),
            format!("--consul-api={}", services::consul(http)),
        ];
        // Two agents are one step ahead in a change of the cipher, so that both ciphers are in use.
        extra.push(match name {
            "b" | "d" => "--cipher=xchacha20-poly1305,aes-gcm".to_owned(),
            _ => "--cipher=aes-gcm,xchacha20-poly1305".to_owned(),
        });
        extra.extend((name == RUNNER).then(|| "--on=user:run=cat".to_owned()));
        extra.extend((name == RUNNER).then(|| "--on=service:agent=cat".to_owned()));
        extra.extend((name == RUNNER).then(|| "--on=kv:removed/=cat".to_owned()));
        Ok(MingleOptions {
            bind: Some(loopback_v4()?),
            http: Some(http),
            profile: Profile::Lan,
            join: self.agents.first().map(MingleAgent::addr).into_iter().collect(),
            extra,
            ..MingleOptions::named(name)
        })
    }

    /// Returns the folder with the state and the recording of an agent.
    pub(super) fn files_of(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Keeps the logs and the state of all agents after the test, and returns their folder.
    pub(super) fn keep_files(&mut self) -> &Path {
        self.folder.disable_cleanup(true);
        self.folder.path()
    }

    /// Restarts a voter with its state.
    pub(super) fn restart_voter(&mut self, end: End) -> Result<()> {
        self.stop(RESTARTED, end)?;
        self.agents[RESTARTED] = MingleAgent::start(&self.context, &self.options[RESTARTED])?;
        Ok(())
    }

    /// Replaces an agent by one with a new name, a new address and no state, as a deployment does.
    pub(super) fn replace_visitor(&mut self, name: &str, end: End) -> Result<()> {
        self.stop(VISITOR, end)?;
        fs::remove_dir_all(self.files_of(self.agents[VISITOR].name()))?;
        self.options[VISITOR] = self.options_for(name)?;
        self.agents[VISITOR] = MingleAgent::start(&self.context, &self.options[VISITOR])?;
        Ok(())
    }

    fn stop(&self, index: usize, end: End) -> Result<()> {
        let agent = &self.agents[index];
        agent.process().ensure_running()?;
        match end {
            End::Kill => agent.kill()?,
            End::Terminate => {
                agent.call("POST", "/v1/leaving", &json!({}))?;
                agent.process().terminate()?;
                agent.process().wait_for_exit(PATIENCE)?;
            }
        }
        ensure_no_panic(agent)?;
        // The next start waits for a line that this log already has.
        Ok(fs::remove_file(agent.process().log_path())?)
    }

    /// Checks that all agents run, and that none of their tasks has panicked.
    pub(super) fn ensure_sound(&self) -> Result<()> {
        self.agents.iter().try_for_each(ensure_no_panic)?;
        self.agents.iter().try_for_each(|agent| agent.process().ensure_running())
    }
}

/// The way in which an agent ends.
#[derive(Debug, Clone, Copy)]
pub(super) enum End {
    Kill,
    Terminate,
}

pub(super) fn ensure_no_panic(agent: &MingleAgent) -> Result<()> {
    let log = agent.logs()?;
    let panic = log.lines().find(|line| line.contains("panicked"));
    ensure!(panic.is_none(), "{} logs {}", agent.name(), panic.unwrap_or_default());
    Ok(())
}
