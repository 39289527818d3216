//! The programs that users run next to an agent: a mirror, a Python client, and backups.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::stage::{PATIENCE, RESTARTED, Stage};
use crate::peers::{MingleAgent, Process, mingle_program, run_to_end};
use crate::poll::{Attempt, wait_until};

/// The programs that stay while their agent restarts, with their names.
pub(super) struct Programs {
    pub(super) running: [(&'static str, Process); 2],
    folder: PathBuf,
}

impl Programs {
    pub(super) fn start(stage: &Stage) -> Result<Self> {
        let (agent, folder) = (&stage.agents[RESTARTED], stage.files_of("programs"));
        fs::create_dir(&folder)?;
        let python = env::var_os("MINGLE_PYTHON").context(
            "set MINGLE_PYTHON to a Python with mingle-client, or use \"cargo xtask soak\"",
        )?;
        let mut python = Command::new(python);
        python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../python/tools/soak.py"));
        python.env("MINGLE_HTTP", agent.http().to_string());
        // The value that Python copies comes back through the mirror and its command.
        let mut mirror = kv(agent, "mirror copies/ files -- cp -r files/. result")?;
        let running = [
            ("mirror", Process::spawn("mirror", mirror.current_dir(&folder), &folder)?),
            ("python", Process::spawn("python", &mut python, &folder)?),
        ];
        Ok(Self { running, folder })
    }

    /// Writes a value, and waits until it has passed through both programs.
    pub(super) fn relay(&self, agent: &MingleAgent, number: usize) -> Result<()> {
        agent.call("PUT", "/v1/kv/default/originals/number", &json!(number))?;
        wait_until("the copy of a value", PATIENCE, || {
            self.running.iter().try_for_each(|(_, it)| it.ensure_running())?;
            Ok(match fs::read_to_string(self.folder.join("result/number")) {
                Ok(copy) if copy == number.to_string() => Attempt::Done(()),
                other => Attempt::NotYet(format!("it is {other:?} instead of {number}")),
            })
        })
    }

    /// Exports an entry, removes it, and imports it again.
    pub(super) fn restore(&self, agent: &MingleAgent) -> Result<()> {
        let run = |words| run_to_end(kv(agent, words)?.current_dir(&self.folder), PATIENCE);
        run("put saved/key value")?;
        run("export backup --prefix saved/")?;
        run("rm --prefix saved/")?;
        let imported = run("import backup --held-by 2")?;
        ensure!(imported.contains("1 new"), "the import prints {imported}");
        Ok(())
    }
}

fn kv(agent: &MingleAgent, words: &str) -> Result<Command> {
    let mut command = Command::new(mingle_program()?);
    command.arg("kv").args(words.split(' ')).env("MINGLE_HTTP", agent.http().to_string());
    Ok(command)
}
