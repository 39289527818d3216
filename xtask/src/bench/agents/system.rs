//! The differences between the agents of mingle, Serf and Consul.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::http::{self, Sent};
use crate::bench::crowd::address;
use crate::shell::output;

/// The port of the service that each agent offers and checks.
pub(super) const SERVICE_PORT: u16 = 8080;
/// The number of agents that are seeds, voters and Consul's servers.
pub(super) const SEEDS: u16 = 3;
const KEY: &str = "T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Mingle,
    Serf,
    Consul,
}

#[derive(Debug)]
pub(super) struct System {
    pub(super) kind: Kind,
    pub(super) program: PathBuf,
    /// `false` if mingle's agents offer no service, like those of Serf.
    pub(super) has_service: bool,
}

/// The identity of one agent.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) name: String,
    pub(super) ip: String,
    pub(super) folder: PathBuf,
    pub(super) is_seed: bool,
}

impl Site {
    pub(super) fn send(&self, request: &str, body: &str) -> Result<Sent> {
        http::send(&self.socket(), request, body)
            .with_context(|| format!("{}: {request}", self.name))
    }

    pub(super) fn call(&self, request: &str, body: &str) -> Result<String> {
        self.send(request, body)?.body().with_context(|| format!("{}: {request}", self.name))
    }

    pub(super) fn json(&self, request: &str, body: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.call(request, body)?)?)
    }

    fn socket(&self) -> PathBuf {
        self.folder.join("http")
    }

    fn file(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }
}

impl System {
    pub(super) fn version(&self) -> Result<String> {
        let text = output(Command::new(&self.program).arg("version"))?;
        Ok(text.lines().next().unwrap_or_default().to_owned())
    }

    /// Returns the command of an agent with a key, a state folder, and a service if it can have one.
    pub(super) fn agent(&self, site: &Site) -> Result<Command> {
        let Site { name, ip, .. } = site;
        let keys = site.file("keys.json");
        if !fs::exists(&keys)? {
            fs::write(&keys, json!([KEY]).to_string())?;
            fs::set_permissions(&keys, Permissions::from_mode(0o600))?;
        }
        let seeds = (0..SEEDS).map(|number| address(number.into()));
        let mut command = Command::new(&self.program);
        command.arg("agent");
        match self.kind {
            Kind::Mingle => command
                .args(["--name", name, "--bind", ip, "--keyring-file", &keys])
                .args(["--state", &site.file("state"), "--log-format", "json"])
                .arg(format!("--http=unix:{}", site.socket().display()))
                .args(
                    self.has_service.then(|| format!("--service=web:{SERVICE_PORT},id=web-{name}")),
                )
                .args(seeds.map(|seed| format!("--retry-join={seed}"))),
            Kind::Serf => command
                .args(["-node", name, "-bind", ip, "-keyring-file", &keys])
                .args(["-snapshot", &site.file("state"), "-rpc-addr", &format!("{ip}:7373")])
                .args(["-retry-interval", "1s"])
                .args(seeds.filter(|seed| seed != ip).map(|seed| format!("-retry-join={seed}"))),
            Kind::Consul => {
                fs::write(site.file("consul.json"), consul_settings(site, seeds).to_string())?;
                command.args(["-config-file", &site.file("consul.json")])
            }
        };
        Ok(command)
    }

    /// Returns the number of healthy instances that an agent lists, or of live members without services.
    pub(super) fn healthy(&self, site: &Site) -> Result<u64> {
        let live = |stats: &Value| {
            let [all, failed, left] = ["members", "failed", "left"]
                .map(|key| stats[key].as_str().and_then(|text| text.parse::<u64>().ok()));
            all?.checked_sub(failed? + left?)
        };
        let count = match self.kind {
            Kind::Mingle if !self.has_service => {
                let members = site.json("GET /v1/members?state=alive", "")?;
                members.as_array().map(|all| all.len() as u64)
            }
            Kind::Mingle => site.json("GET /v1/services", "")?[0]["passing"].as_u64(),
            Kind::Serf => {
                let info = self.serf(site, &["info", "-format=json"], &[])?;
                live(&serde_json::from_str::<Value>(&info)?["serf"])
            }
            // Only the servers have the catalogue, and a request of each client would copy it.
            Kind::Consul if site.is_seed => {
                let passing = site.json("GET /v1/health/service/web?passing", "")?;
                passing.as_array().map(|all| all.len() as u64)
            }
            Kind::Consul => live(&site.json("GET /v1/agent/self", "")?["Stats"]["serf_lan"]),
        };
        count.context("the agent lists nothing")
    }

    /// Runs a command of Serf's client.
    pub(super) fn serf(&self, site: &Site, command: &[&str], rest: &[&str]) -> Result<String> {
        let agent = format!("-rpc-addr={}:7373", site.ip);
        let result = Command::new(&self.program).args(command).arg(agent).args(rest).output()?;
        let text = String::from_utf8(result.stdout)?;
        anyhow::ensure!(result.status.success(), "serf {}: {text}", command.join(" "));
        Ok(text)
    }
}

fn consul_settings(site: &Site, seeds: impl Iterator<Item = String>) -> Value {
    let check = json!({ "tcp": format!("{}:{SERVICE_PORT}", site.ip), "interval": "2s" });
    json!({
        "node_name": site.name,
        "bind_addr": site.ip,
        "data_dir": site.file("state"),
        "encrypt": KEY,
        "server": site.is_seed,
        "bootstrap_expect": if site.is_seed { SEEDS } else { 0 },
        "retry_join": seeds.collect::<Vec<_>>(),
        "retry_interval": "1s",
        "disable_update_check": true,
        "addresses": { "http": format!("unix://{}", site.socket().display()) },
        "ports": { "dns": -1 },
        "service": { "name": "web", "id": site.name, "port": SERVICE_PORT, "check": check },
    })
}
