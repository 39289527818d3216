//! The scenarios: one function each, and a table.

mod cluster;
mod control;
mod delegates;
mod goodbyes;
mod live;
mod machines;
mod mark;
mod names;
mod record;
mod refusals;
mod released;
mod rollback;
mod serf_gossip;
mod serf_move;
mod serf_tools;
mod timeouts;
mod tls_names;
mod upgrade;

use anyhow::Result;

use self::cluster::Setting;
use crate::context::Context;
use crate::peers::{Release, Transport};

/// One test with live peers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    /// The name, for `--filter`.
    pub(crate) name: &'static str,
    /// The behaviour that the scenario proves when it passes.
    pub(crate) shows: &'static str,
    /// The test. It fails by returning an error.
    pub(crate) run: fn(&Context) -> Result<()>,
}

/// The scenarios that share the machine, in order. The control group comes first. If it fails, the
/// real peers do not work together on this machine, and the other results say nothing about mingle.
pub(crate) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "control-plain",
        shows: "serf 0.9.4, serf 0.10.1 and memberlist see each other, and notice when one is killed",
        run: control::plain,
    },
    Scenario {
        name: "control-key-32",
        shows: "the same in a cluster encrypted with a 32-byte key",
        run: control::sealed,
    },
    Scenario {
        name: "control-wrong-key",
        shows: "a node with another key stays alone",
        run: control::wrong_key,
    },
    Scenario {
        name: "control-ipv6",
        shows: "the peers see each other on ::1, and messages pass under a label",
        run: control::ipv6_label,
    },
    Scenario {
        name: "control-leave",
        shows: "a serf agent that leaves is seen as left",
        run: control::leave,
    },
    Scenario {
        name: "control-bare-leave",
        shows: "a memberlist node that leaves without Serf's intent is seen by serf as failed",
        run: control::bare_leave,
    },
    Scenario {
        name: "control-pause",
        shows: "a frozen agent is seen as failed, and as alive once it is resumed",
        run: control::pause,
    },
    Scenario {
        name: "control-tags",
        shows: "changed tags reach the other nodes, as meta and as tags",
        run: control::tags,
    },
    Scenario {
        name: "control-memberlist",
        shows: "two memberlist nodes exchange messages, user state and ack payloads",
        run: control::memberlist_delegates,
    },
    Scenario {
        name: "everybody-plain",
        shows: "mingle works with both serfs and memberlist",
        run: |context| live::with_all_kinds(context, Setting::PLAIN),
    },
    Scenario {
        name: "everybody-lzw",
        shows: "mingle works with both serfs and memberlist, with compression",
        run: |context| live::with_all_kinds(context, Setting::LZW),
    },
    Scenario {
        name: "everybody-key-16",
        shows: "mingle works with both serfs and memberlist, encrypted with AES-128",
        run: |context| live::with_all_kinds(context, Setting::KEY_16),
    },
    Scenario {
        name: "everybody-key-24",
        shows: "mingle works with both serfs and memberlist, encrypted with AES-192",
        run: |context| live::with_all_kinds(context, Setting::KEY_24),
    },
    Scenario {
        name: "everybody-key-32",
        shows: "mingle works with both serfs and memberlist, encrypted with AES-256",
        run: |context| live::with_all_kinds(context, Setting::KEY_32),
    },
    Scenario {
        name: "everybody-ipv6",
        shows: "mingle works with both serfs and memberlist, on ::1",
        run: |context| live::with_all_kinds(context, Setting::IPV6),
    },
    Scenario {
        name: "memberlist-plain",
        shows: "mingle works with memberlist alone",
        run: |context| live::with_memberlist_only(context, Setting::PLAIN),
    },
    Scenario {
        name: "memberlist-lzw",
        shows: "mingle works with memberlist alone, with compression",
        run: |context| live::with_memberlist_only(context, Setting::LZW),
    },
    Scenario {
        name: "memberlist-key-16",
        shows: "mingle works with memberlist alone, encrypted with AES-128",
        run: |context| live::with_memberlist_only(context, Setting::KEY_16),
    },
    Scenario {
        name: "memberlist-key-24",
        shows: "mingle works with memberlist alone, encrypted with AES-192",
        run: |context| live::with_memberlist_only(context, Setting::KEY_24),
    },
    Scenario {
        name: "memberlist-key-32",
        shows: "mingle works with memberlist alone, encrypted with AES-256",
        run: |context| live::with_memberlist_only(context, Setting::KEY_32),
    },
    Scenario {
        name: "memberlist-label",
        shows: "mingle works with memberlist alone, with a label",
        run: |context| live::with_memberlist_only(context, Setting::LABEL),
    },
    Scenario {
        name: "memberlist-ipv6",
        shows: "mingle works with memberlist alone, on ::1",
        run: |context| live::with_memberlist_only(context, Setting::IPV6),
    },
    Scenario {
        name: "mark-relayed",
        shows: "both serfs and memberlist forward the mark in mingle's version bytes",
        run: mark::relayed,
    },
    Scenario {
        name: "delegates",
        shows: "mingle and memberlist exchange user states and ack payloads, and mingle receives a broadcast",
        run: delegates::states_and_acks,
    },
    Scenario {
        name: "goodbye-beside-the-dead",
        shows: "a mingle agent's leave message reaches live members soon after others have died",
        run: goodbyes::after_deaths,
    },
    Scenario {
        name: "serf-goodbyes",
        shows: "both serfs see a leaving mingle agent as left and never as failed, mingle sees them as leaving and left, and each prunes for the other",
        run: goodbyes::between_serf_and_mingle,
    },
    Scenario {
        name: "serf-gossip",
        shows: "among many mingle agents, serf's events, queries, changes of keys and force-leave reach all members once",
        run: serf_gossip::among_mingle_agents,
    },
    Scenario {
        name: "serf-tools",
        shows: "each command of serf works against a mingle agent, and those of mingle reach a serf agent",
        run: serf_tools::every_command,
    },
    Scenario {
        name: "serf-discover",
        shows: "both kinds of agent find each other by multicast DNS, but not another cluster",
        run: serf_tools::discovery,
    },
    Scenario {
        name: "serf-name-conflict",
        shows: "when two serf agents use one name among mingle agents, the first one stays",
        run: names::first_of_two_stays,
    },
    Scenario {
        name: "refuse-wrong-key",
        shows: "mingle with another key cannot join, counts the refusals and logs one warning",
        run: |context| refusals::refuse(context, refusals::WRONG_KEY),
    },
    Scenario {
        name: "refuse-no-key",
        shows: "mingle without a key cannot join an encrypted cluster, counts the refusals and logs one warning",
        run: |context| refusals::refuse(context, refusals::NO_KEY),
    },
    Scenario {
        name: "refuse-key-against-plaintext",
        shows: "mingle with a key cannot join an unencrypted cluster, counts the refusals and logs one warning",
        run: |context| refusals::refuse(context, refusals::KEY_AGAINST_PLAINTEXT),
    },
    Scenario {
        name: "refuse-wrong-label",
        shows: "mingle with another label cannot join, counts the refusals and logs one warning",
        run: |context| refusals::refuse(context, refusals::WRONG_LABEL),
    },
    Scenario {
        name: "refuse-no-label",
        shows: "mingle without a label cannot join a labelled cluster, counts the refusals and logs one warning",
        run: |context| refusals::refuse(context, refusals::NO_LABEL),
    },
    Scenario {
        name: "refuse-label-against-none",
        shows: "mingle with a label cannot join an unlabelled cluster, counts the refusals and logs one warning",
        run: |context| refusals::refuse(context, refusals::LABEL_AGAINST_NONE),
    },
    Scenario {
        name: "refuse-application",
        shows: "a memberlist node with another version of the application cannot join, and learns why",
        run: refusals::refuse_application,
    },
    Scenario {
        name: "refuse-delegate",
        shows: "mingle with Serf's versions cannot join another program on memberlist, and names the flag",
        run: refusals::refuse_delegate,
    },
];

/// Scenarios that run after the others. They must restart an agent within 5 s, which the load of the
/// others can prevent.
pub(crate) const MOVES: &[Scenario] = &[
    Scenario {
        name: "serf-move-plain",
        shows: "20 serf agents become mingle agents one by one, and back; no event is lost or repeated, and nobody fails",
        run: serf_move::plain,
    },
    Scenario {
        name: "serf-move-encrypted",
        shows: "the same with a key, which changes once on each way",
        run: serf_move::encrypted,
    },
];

/// Scenarios with released nodes of mingle. They need the repository's history, and no other peers.
pub(crate) const RELEASED: &[Scenario] = &[
    Scenario {
        name: "released-0.1-plain",
        shows: "nodes of mingle 0.1 and new ones form one cluster",
        run: |context| released::live(context, Setting::PLAIN, Release::V0_1),
    },
    Scenario {
        name: "released-0.1-sealed",
        shows: "the same with encryption, a label and compression",
        run: |context| released::live(context, Setting::ALL_AT_ONCE, Release::V0_1),
    },
    Scenario {
        name: "released-0.2-sealed",
        shows: "the same with nodes of mingle 0.2",
        run: |context| released::live(context, Setting::ALL_AT_ONCE, Release::V0_2),
    },
    Scenario {
        name: "released-0.3-sealed",
        shows: "the same with nodes of mingle 0.3",
        run: |context| released::live(context, Setting::ALL_AT_ONCE, Release::V0_3),
    },
    Scenario {
        name: "released-0.4-sealed",
        shows: "the same with nodes of mingle 0.4",
        run: |context| released::live(context, Setting::ALL_AT_ONCE, Release::V0_4),
    },
    Scenario {
        name: "released-0.5-sealed",
        shows: "the same with nodes of mingle 0.5",
        run: |context| released::live(context, Setting::ALL_AT_ONCE, Release::V0_5),
    },
    Scenario {
        name: "released-rollback-0.3",
        shows: "services, jobs and key rotations work during an upgrade from 0.3, and on the way back",
        run: |context| rollback::live(context, Release::V0_3),
    },
    Scenario {
        name: "released-rollback-0.4",
        shows: "the same with mingle 0.4",
        run: |context| rollback::live(context, Release::V0_4),
    },
    Scenario {
        name: "released-rollback-0.5",
        shows: "the same with mingle 0.5",
        run: |context| rollback::live(context, Release::V0_5),
    },
    Scenario {
        name: "released-upgrade",
        shows: "agents of all versions form one cluster; stores, events and locks work during an upgrade",
        run: upgrade::live,
    },
    Scenario {
        name: "released-upgrade-tls",
        shows: "the same on TLS, without mingle 0.1",
        run: |context| upgrade::live(&context.clone().over(Transport::Tls)),
    },
    Scenario {
        name: "released-upgrade-ws",
        shows: "the same on WebSocket",
        run: |context| upgrade::live(&context.clone().over(Transport::WebSocket)),
    },
    Scenario {
        name: "released-tls-names",
        shows: "agents of 0.2 and later work together while they get --tls-names; a new one rejects wrong names",
        run: tls_names::live,
    },
];
