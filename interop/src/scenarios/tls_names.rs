//! Agents of all versions with TLS introduce `--tls-names`, one restart at a time.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};

use super::timeouts;
use super::upgrade::{stop, wait_for_each};
use crate::context::Context;
use crate::peers::{MingleAgent, MingleOptions, Profile, Release, loopback_v4};
use crate::view::{Expectation, View, wait_until_views_agree};

/// The agents in the order in which they get the flag. The first one runs this version.
const AGENTS: [(&str, Option<Release>); 6] = [
    ("new-1", None),
    ("v2", Some(Release::V0_2)),
    ("v3", Some(Release::V0_3)),
    ("new-2", None),
    ("v4", Some(Release::V0_4)),
    ("v5", Some(Release::V0_5)),
];
/// All errors about a name in a certificate have these words.
const CAUSE: &str = "DNS name";

pub(super) fn live(context: &Context) -> Result<()> {
    let mut cluster = context.step("start without the flag", || Cluster::start(context))?;
    for (index, (name, _)) in AGENTS.into_iter().enumerate() {
        context.step(&format!("{name} gets the flag"), || cluster.restart_with_flag(index))?;
        context.step("entries, queries and locks", || cluster.share(index))?;
    }
    context.step("joins in both directions", || cluster.join_all())?;
    context.step("no name was rejected", || cluster.ensure_no_rejection())?;
    context.step("misnamed agents of each version", || cluster.reject_misnamed())
}

struct Cluster<'c> {
    context: &'c Context,
    authority: Issuer<'static, KeyPair>,
    agents: Vec<MingleAgent>,
    options: Vec<MingleOptions>,
}

impl<'c> Cluster<'c> {
    fn start(context: &'c Context) -> Result<Self> {
        let (mut params, key) = (CertificateParams::new(Vec::new())?, KeyPair::generate()?);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fs::write(context.log_dir().join("authority.pem"), params.self_signed(&key)?.pem())?;
        let authority = Issuer::new(params, key);
        let mut cluster = Self { context, authority, agents: Vec::new(), options: Vec::new() };
        for (name, release) in AGENTS {
            let mut options = cluster.options(name, name, release)?;
            options.join.extend(cluster.agents.last().map(MingleAgent::addr));
            cluster.agents.push(MingleAgent::start(context, &options)?);
            // After a restart, the agent must find the others through its state.
            options.join.clear();
            cluster.options.push(options);
        }
        cluster.wait_until_together()?;
        let voters = json!({ "voters": ["new-1", "v2", "v5"] });
        cluster.agents[0].call("POST", "/v1/council", &voters)?;
        Ok(cluster)
    }

    /// Returns the options of an agent with a new certificate for `host`.
    fn options(&self, name: &str, host: &str, release: Option<Release>) -> Result<MingleOptions> {
        let folder = self.context.log_dir();
        let (file, key) = (folder.join(name).display().to_string(), KeyPair::generate()?);
        let params = CertificateParams::new([host.to_owned()])?;
        fs::write(format!("{file}.pem"), params.signed_by(&key, &self.authority)?.pem())?;
        fs::write(format!("{file}.key"), key.serialize_pem())?;
        fs::set_permissions(format!("{file}.key"), fs::Permissions::from_mode(0o600))?;
        Ok(MingleOptions {
            program: release.map(|release| self.context.peers().released_agent(release)),
            bind: Some(loopback_v4()?),
            profile: Profile::Lan,
            extra: vec![
                "--transport=tls".to_owned(),
                format!("--tls-cert={file}.pem"),
                format!("--tls-key={file}.key"),
                format!("--tls-authority={}", folder.join("authority.pem").display()),
                format!("--state={file}.state"),
                "--on=query:greet=echo hello".to_owned(),
            ],
            ..MingleOptions::named(name)
        })
    }

    fn wait_until_together(&self) -> Result<()> {
        let views: Vec<_> = self.agents.iter().map(|agent| -> &dyn View { agent }).collect();
        let expected = Expectation::alive(AGENTS.map(|(name, _)| name));
        wait_until_views_agree(&views, &expected, timeouts::JOIN).map(drop)
    }

    fn restart_with_flag(&mut self, index: usize) -> Result<()> {
        stop(&self.agents[index], "without-flag")?;
        self.options[index].extra.push("--tls-names".to_owned());
        self.agents[index] = MingleAgent::start(self.context, &self.options[index])?;
        self.wait_until_together()
    }

    /// Each agent writes an entry that all must confirm, queries all, and takes a lock.
    fn share(&self, round: usize) -> Result<()> {
        wait_for_each(&self.agents, "the requests", |agent| {
            let name = format!("{round}-{}", agent.name());
            let entry = format!("/v1/kv/default/{name}?held_by={}", AGENTS.len());
            agent.call("PUT", &entry, &json!(1))?;
            let answers = agent.call("POST", "/v1/queries", &json!({ "name": "greet" }))?;
            ensure!(answers.matches("hello").count() == AGENTS.len(), "it gets {answers}");
            agent.call("POST", &format!("/v1/council/locks/{name}?ttl=1s"), &json!({})).map(drop)
        })
    }

    fn join_all(&self) -> Result<()> {
        let new = &self.agents[0];
        self.agents[1..].iter().try_for_each(|other| {
            new.join(other.addr())?;
            other.join(new.addr())
        })
    }

    fn ensure_no_rejection(&self) -> Result<()> {
        self.agents.iter().try_for_each(|agent| {
            let log = agent.logs()?;
            let line = log.lines().find(|line| line.contains(CAUSE));
            ensure!(line.is_none(), "{} logs {line:?}", agent.name());
            Ok(())
        })
    }

    /// The misnamed agents only meet a new one, because released ones would admit them.
    fn reject_misnamed(&self) -> Result<()> {
        let new = &self.agents[0];
        for (name, release) in &AGENTS[1..] {
            let options = self.options(&format!("misnamed-{name}"), "laptop", *release)?;
            let misnamed = MingleAgent::start(self.context, &options)?;
            for (from, to) in [(&misnamed, new), (new, &misnamed)] {
                let error = from.join(to.addr()).err().context("the join has succeeded")?;
                ensure!(format!("{error:#}").contains(CAUSE), "{} gets {error:#}", from.name());
            }
            let known: Vec<Value> = serde_json::from_str(&misnamed.text("/v1/members")?)?;
            ensure!(known.len() == 1, "{} knows {known:?}", misnamed.name());
        }
        self.wait_until_together()
    }
}
