//! Clusters of released and current mingle nodes.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::cluster::{Kit, Pair, PeerKinds, ROLE, Setting};
use super::goodbyes::wait_for;
use super::live::{exchange_messages, wait_for_text};
use super::record::{
    ensure_clean_mingle_log, ensure_clean_record, ensure_clean_released_record, ensure_clean_stats,
};
use super::timeouts;
use crate::context::Context;
use crate::peers::{GoPeer, GoPeerOptions, MingleAgent, MingleNode, MingleOptions, Release};
use crate::poll::{Attempt, wait_until};
use crate::view::{Expectation, MemberState, View, wait_until_views_agree};

/// Nodes of all kinds join, exchange messages, change their tags, die and leave.
pub(super) fn live(context: &Context, setting: Setting, release: Release) -> Result<()> {
    let kit = Kit { context, peer_kinds: PeerKinds::All, setting };
    let cluster = context.step("start and join both ways", || Cluster::start(&kit, release))?;
    context.step("all nodes see each other", || cluster.wait_until_together())?;
    context.step("the doctor names the released ones", || cluster.examine())?;
    context.step("tags change", || cluster.change_tags())?;
    let (node, released) = (&cluster.node, &cluster.released_node);
    context.step("messages", || exchange_messages(node, released))?;
    context.step("broadcasts", || cluster.exchange_broadcasts())?;
    let cluster = context.step("a released agent is upgraded", || cluster.upgrade(&kit))?;
    context.step("messages after an upgrade", || {
        exchange_messages(&cluster.node, &cluster.released_node)
    })?;
    context.step("kill one agent of each", || cluster.kill_one_of_each())?;
    context.step("a service changes", || cluster.change_a_service(&kit, release))?;
    context.step("nothing was refused", || cluster.ensure_clean())?;
    context.step("the others leave", || cluster.leave())
}

fn wait_for_value(what: &str, expected: &Value, read: impl Fn() -> Result<Value>) -> Result<()> {
    wait_until(what, timeouts::JOIN, || {
        let seen = read()?;
        Ok(if seen == *expected { Attempt::Done(()) } else { Attempt::NotYet(seen.to_string()) })
    })
}

struct Cluster {
    released: Pair<MingleAgent>,
    new: Pair<MingleAgent>,
    /// First a released agent, then a new one with the same name, address and state.
    upgraded: (MingleAgent, MingleOptions),
    released_node: GoPeer,
    node: MingleNode,
}

impl Cluster {
    /// Starts the nodes. Released nodes join new ones, and new nodes join released ones.
    fn start(kit: &Kit<'_>, release: Release) -> Result<Self> {
        let peers = kit.context.peers();
        let released_options = |name, join: &[_]| -> Result<_> {
            let program = Some(peers.released_agent(release));
            Ok(MingleOptions { program, ..kit.agent_options(name, join)? })
        };
        let released =
            |name, join: &[_]| MingleAgent::start(kit.context, &released_options(name, join)?);
        let steady_released = released("released-1", &[])?;
        let steady_new = kit.agent("new-1", &[steady_released.addr()])?;
        let released_victim = released("released-2", &[steady_new.addr()])?;
        let new_victim = kit.agent("new-2", &[released_victim.addr()])?;
        let node = kit.node("node")?;
        node.join(steady_released.addr())?;
        let program = Some(peers.released_node(release));
        let options = GoPeerOptions { program, ..kit.go_options("released-node")? };
        let released_node = GoPeer::start(kit.context, &options)?;
        released_node.join(node.addr())?;
        let state = kit.context.log_dir().join("state");
        let mut options = released_options("upgraded", &[node.addr()])?;
        options.extra = vec![format!("--state={}", state.display())];
        let upgraded = MingleAgent::start(kit.context, &options)?;
        Ok(Self {
            released: Pair { steady: steady_released, victim: released_victim },
            new: Pair { steady: steady_new, victim: new_victim },
            upgraded: (upgraded, options),
            released_node,
            node,
        })
    }

    fn views(&self) -> Vec<&dyn View> {
        let mut views = self.survivors();
        views.extend([&self.released.victim, &self.new.victim].map(|agent| -> &dyn View { agent }));
        views
    }

    fn survivors(&self) -> Vec<&dyn View> {
        let agents = [&self.released.steady, &self.new.steady, &self.upgraded.0];
        let mut views: Vec<&dyn View> = vec![&self.node, &self.released_node];
        views.extend(agents.map(|agent| -> &dyn View { agent }));
        views
    }

    fn wait_until_together(&self) -> Result<()> {
        let expected = Expectation::alive(self.views().iter().map(|view| view.name()));
        wait_until_views_agree(&self.views(), &expected, timeouts::JOIN).map(drop)
    }

    fn examine(&self) -> Result<()> {
        let expected = json!(["mixed_versions", true]);
        wait_for_value("the first finding", &expected, || {
            let answer = self.new.steady.call("POST", "/v1/doctor", &json!({}))?;
            let first = &serde_json::from_str::<Value>(&answer)?["findings"][0];
            let members = first["members"].as_array().into_iter().flatten();
            let released = members.filter(|name| *name == "released-1" || *name == "released-2");
            Ok(json!([first["kind"], released.count() == 2]))
        })
    }

    fn change_tags(&self) -> Result<()> {
        let changed = |view: &dyn View| format!("{}, changed", view.name());
        for agent in [&self.released.steady, &self.new.steady] {
            agent.set_tag(ROLE, &changed(agent))?;
        }
        let peer_kinds = PeerKinds::All;
        self.released_node.set_meta(&peer_kinds.meta(&changed(&self.released_node)))?;
        self.node.set_tags(&BTreeMap::from([(ROLE.to_owned(), changed(&self.node))]))?;
        let changing: [&dyn View; 4] =
            [&self.released.steady, &self.new.steady, &self.released_node, &self.node];
        wait_until("the new tags to be known", timeouts::JOIN, || {
            for view in self.views() {
                let seen = view.view()?;
                for member in changing {
                    let attributes = seen.get(member.name()).map(|member| &member.attributes);
                    if !attributes.is_some_and(|seen| peer_kinds.is_role(seen, &changed(member))) {
                        let (viewer, name) = (view.name(), member.name());
                        return Ok(Attempt::NotYet(format!(
                            "{viewer} sees {name} with {attributes:?}"
                        )));
                    }
                }
            }
            Ok(Attempt::Done(()))
        })
    }

    /// Released nodes see one more tag, and carry it to an agent that joins through them.
    fn change_a_service(&self, kit: &Kit<'_>, release: Release) -> Result<()> {
        let (owner, released) = (&self.new.steady, &self.released.steady);
        let tags = |agent: &MingleAgent| -> Result<Value> {
            let member = agent.text(&format!("/v1/members/{}", owner.name()))?;
            Ok(serde_json::from_str::<Value>(&member)?["tags"].take())
        };
        // Versions that know services hide their tag.
        let has_arrived = || -> Result<Value> {
            Ok(Value::from(match release {
                Release::V0_1 | Release::V0_2 => tags(released)?["mingle._svc"].is_string(),
                Release::V0_3 | Release::V0_4 | Release::V0_5 => {
                    released.text("/v1/services")?.contains("\"web\"")
                }
            }))
        };
        let before = tags(released)?;
        owner.call("POST", "/v1/offers", &json!({ "name": "web", "port": 80, "checks": [] }))?;
        wait_for_value("the tag of services", &json!(true), has_arrived)?;
        let late = kit.agent("late", &[released.addr()])?;
        let statuses = || {
            let all: Vec<Value> = serde_json::from_str(&late.text("/v1/services/web")?)?;
            Ok(all.iter().map(|instance| instance["status"].clone()).collect())
        };
        wait_for_value("the service", &json!(["passing"]), statuses)?;
        ensure!(tags(&late)? == before, "a new agent shows the tags {}", tags(&late)?);
        owner.call("PUT", "/v1/offers/web/drain", &Value::Null)?;
        wait_for_value("its new status", &json!(["draining"]), statuses)?;
        owner.call("DELETE", "/v1/offers/web", &Value::Null)?;
        wait_for_value("the tag to go", &json!(false), has_arrived)?;
        ensure!(tags(released)? == before, "a released agent shows the tags {}", tags(released)?);
        late.leave()
    }

    /// Broadcasts from a new and from a released node must reach all others.
    fn exchange_broadcasts(&self) -> Result<()> {
        let others = self.views().len() - 1;
        let receipt = self.node.broadcast(b"from the new node")?;
        let count = [receipt.reached, receipt.of].map(|count| count as usize);
        ensure!(count == [others; 2], "of {others} members the new node reached {receipt:?}");
        wait_for_text(&self.released_node, "from the new node")?;

        let answer =
            self.released_node.command("broadcast from the released node", timeouts::MESSAGE)?;
        let all = [&answer["reached"], &answer["of"]].iter().all(|count| **count == others);
        ensure!(all, "of {others} members the released node reached {answer}");
        self.node.wait_for_broadcast(b"from the released node", timeouts::MESSAGE)
    }

    /// Kills a released agent, and starts the new program with its stored state.
    fn upgrade(mut self, kit: &Kit<'_>) -> Result<Self> {
        let (agent, options) = &mut self.upgraded;
        let incarnation =
            |node: &MingleNode, name: &str| node.member(name).map(|member| member.incarnation);
        let before = incarnation(&self.node, agent.name());
        agent.kill()?;
        options.program = None;
        *agent = MingleAgent::start(kit.context, options)?;
        wait_until("the upgraded agent to be back", timeouts::JOIN, || {
            let now = incarnation(&self.node, &options.name);
            Ok(if now > before { Attempt::Done(()) } else { Attempt::NotYet(format!("{now:?}")) })
        })?;
        self.wait_until_together()?;
        Ok(self)
    }

    fn kill_one_of_each(&self) -> Result<()> {
        let victims = [&self.released.victim, &self.new.victim];
        for victim in victims {
            victim.kill()?;
        }
        let survivors = self.survivors();
        let alive = Expectation::alive(survivors.iter().map(|view| view.name()));
        let expected = victims.iter().map(|victim| victim.name()).fold(alive, Expectation::failed);
        wait_until_views_agree(&survivors, &expected, timeouts::DETECTION).map(drop)
    }

    fn ensure_clean(&self) -> Result<()> {
        let agents = [&self.released, &self.new].map(|pair| [&pair.steady, &pair.victim]);
        for agent in agents.iter().flatten().chain([&&self.upgraded.0]) {
            ensure_clean_mingle_log(agent.name(), &agent.logs()?)?;
        }
        ensure_clean_released_record(&self.released.steady)?;
        ensure_clean_record(&self.new.steady)?;
        ensure_clean_record(&self.upgraded.0)?;
        ensure_clean_stats(&self.node)?;
        ensure_clean_mingle_log(self.node.name(), &self.node.logs()?)?;
        ensure_clean_mingle_log(self.released_node.name(), &self.released_node.logs()?)
    }

    /// A new agent leaves, then a released one. The others must see them as left, not dead.
    fn leave(&self) -> Result<()> {
        let staying: [&dyn View; 3] = [&self.node, &self.released_node, &self.upgraded.0];
        for agent in [&self.new.steady, &self.released.steady] {
            agent.leave()?;
            for view in staying {
                wait_for(view, agent.name(), MemberState::Left)?;
            }
        }
        Ok(())
    }
}
