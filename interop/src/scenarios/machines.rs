//! A machine with the settings of a Serf agent, on which either Serf or mingle runs.

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::timeouts;
use crate::context::Context;
use crate::peers::{Key, Process, SerfVersion, loopback_v4, mingle_program, run_to_end};
use crate::poll::{Attempt, wait_until};

const AUTH: &str = "sesame";

pub(super) struct Machine {
    pub(super) name: String,
    pub(super) bind: SocketAddr,
    rpc: SocketAddr,
    http: SocketAddr,
    folder: PathBuf,
    serf: PathBuf,
    process: Option<Process>,
    starts: usize,
}

impl Machine {
    /// Writes the settings. The two versions of Serf take turns.
    pub(super) fn new(
        context: &Context,
        number: usize,
        seed: Option<&Self>,
        key: Option<&Key>,
    ) -> Result<Self> {
        let name = format!("m{number}");
        let (folder, serf) =
            (context.log_dir().join(&name), context.peers().serf(SerfVersion::ALL[number % 2]));
        fs::create_dir_all(&folder)?;
        let (bind, rpc, http) = (loopback_v4()?, loopback_v4()?, loopback_v4()?);
        let mut settings = json!({
            "node_name": name,
            "bind": bind,
            "rpc_addr": rpc,
            "rpc_auth": AUTH,
            "tags_file": "tags.json",
            "snapshot_path": "snapshot",
            "retry_join": Vec::from_iter(seed.map(|seed| seed.bind)),
            "event_handlers": [
                "user=echo $SERF_USER_EVENT >> events",
                "query:who=echo $SERF_SELF_NAME",
                "member-failed=cat >> failed",
            ],
        });
        if let Some(key) = key {
            Key::write_keyring(&folder.join("keys.json"), std::slice::from_ref(key))?;
            settings["keyring_file"] = json!("keys.json");
        }
        fs::write(folder.join("serf.json"), settings.to_string())?;
        Ok(Self { name, bind, rpc, http, folder, serf, process: None, starts: 0 })
    }

    /// Starts Serf as the guide says for the way back.
    pub(super) fn start_serf(&mut self) -> Result<()> {
        if let Ok(clocks) = fs::read(self.folder.join("snapshot.mingle/serf.clocks")) {
            fs::File::options()
                .append(true)
                .open(self.folder.join("snapshot"))?
                .write_all(&clocks)?;
        }
        self.start(Command::new(&self.serf).args(["agent", "-config-file=serf.json", "-replay"]))
    }

    pub(super) fn start_mingle(&mut self) -> Result<()> {
        let http = format!("--http={}", self.http);
        self.start(Command::new(mingle_program()?).args([
            "agent",
            "--from-serf-config=serf.json",
            "--record=recording",
            &http,
        ]))
    }

    fn start(&mut self, command: &mut Command) -> Result<()> {
        self.starts += 1;
        let process = Process::spawn(
            &format!("run-{}", self.starts),
            command.current_dir(&self.folder),
            &self.folder,
        )?;
        wait_until(&format!("{} to answer", self.name), timeouts::MESSAGE, || {
            process.ensure_running()?;
            Ok(self
                .serf("info", &[])
                .map_or_else(|error| Attempt::NotYet(format!("{error:#}")), |_| Attempt::Done(())))
        })?;
        self.process = Some(process);
        Ok(())
    }

    pub(super) fn process(&self) -> Result<&Process> {
        self.process.as_ref().context("nothing runs")
    }

    pub(super) fn stop(&self) -> Result<()> {
        self.process()?.terminate()?;
        self.process()?.wait_for_exit(timeouts::MESSAGE).map(drop)
    }

    /// Returns a command of Serf for whichever agent runs.
    pub(super) fn serf_command(&self, verb: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.serf);
        command
            .arg(verb)
            .args([format!("-rpc-addr={}", self.rpc), format!("-rpc-auth={AUTH}")])
            .args(arguments);
        command
    }

    pub(super) fn serf(&self, verb: &str, arguments: &[&str]) -> Result<String> {
        run_to_end(&mut self.serf_command(verb, arguments), timeouts::MESSAGE)
            .with_context(|| format!("on {}", self.name))
    }

    pub(super) fn mingle(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(mingle_program()?);
        run_to_end(command.args(arguments).arg(format!("--http={}", self.http)), timeouts::MESSAGE)
    }

    /// Returns the incarnation of a member, as the mingle agent on this machine knows it.
    pub(super) fn incarnation_of(&self, name: &str) -> Result<u64> {
        let list: Value = serde_json::from_str(&self.mingle(&["members", "--json"])?)?;
        let member = list.as_array().into_iter().flatten().find(|it| it["name"] == name);
        member
            .and_then(|it| it["incarnation"].as_u64())
            .with_context(|| format!("no {name}: {list}"))
    }

    /// Returns the content of one of its files, or nothing.
    pub(super) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.join(file)).unwrap_or_default()
    }

    /// Returns `true` if the recordings of mingle have these bytes. They are complete once it has stopped.
    pub(super) fn has_recorded(&self, bytes: &[u8]) -> Result<bool> {
        let mut all = Vec::new();
        for file in fs::read_dir(self.folder.join("recording"))? {
            all.extend(fs::read(file?.path())?);
        }
        Ok(all.windows(bytes.len()).any(|part| part == bytes))
    }

    /// Waits until the agent lists so many members with this status.
    pub(super) fn wait_for(&self, count: usize, status: &str) -> Result<()> {
        wait_until(
            &format!("{} to see {count} members {status}", self.name),
            timeouts::JOIN,
            || {
                let text = self.serf("members", &["-status", status])?;
                // Without members, it prints an empty line.
                Ok(if text.trim().lines().count() == count {
                    Attempt::Done(())
                } else {
                    Attempt::NotYet(text)
                })
            },
        )
    }

    /// Asks with `serf query`, and checks that exactly these members acknowledge and answer.
    pub(super) fn ask(&self, flags: &[&str], expected: &[&Self]) -> Result<()> {
        let result: Value = serde_json::from_str(
            &self.serf("query", &[flags, &["-format=json", "-timeout=4s", "who"]].concat())?,
        )?;
        let answers =
            Value::from_iter(expected.iter().map(|it| (it.name.clone(), format!("{}\n", it.name))));
        let acks = result["Acks"].as_array().map_or(0, Vec::len);
        ensure!(
            acks == expected.len() && result["Responses"] == answers,
            "{} got {result}",
            self.name
        );
        Ok(())
    }
}
