//! Clusters of mingle and its peers, and checks that all views of them agree.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Result, ensure};

use super::timeouts;
use crate::context::Context;
use crate::peers::{
    Compression, DelegateVersions, GoPeer, GoPeerOptions, Key, MingleAgent, MingleNode,
    MingleOptions, NodeOptions, SerfAgent, SerfOptions, SerfVersion, free_address,
};
use crate::poll::{Attempt, wait_until};
use crate::view::{Attributes, Expectation, View, wait_until_views_agree};

/// The kinds of peers in a cluster with mingle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerKinds {
    /// Serf agents of both releases, and memberlist nodes that announce Serf's versions. All have
    /// tags.
    All,
    /// Memberlist nodes only, without delegate versions. All have opaque meta.
    MemberlistOnly,
}

/// Settings that all nodes of a cluster share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Setting {
    /// Selects whether the peers compress their messages.
    pub(super) peers: Compression,
    /// Selects whether mingle compresses its messages.
    pub(super) mingle: Compression,
    /// The length of the key in bytes; no encryption if `None`.
    pub(super) key_bytes: Option<u8>,
    /// The label; empty for none.
    pub(super) label: &'static str,
    /// The address of all nodes.
    pub(super) ip: IpAddr,
}

impl Setting {
    /// No compression, encryption or label.
    pub(super) const PLAIN: Self = Self { peers: Compression::Off, ..Self::DEFAULT };
    /// All nodes compress.
    pub(super) const LZW: Self = Self { mingle: Compression::On, ..Self::DEFAULT };
    /// Encryption with AES-128.
    pub(super) const KEY_16: Self = Self { key_bytes: Some(16), ..Self::DEFAULT };
    /// Encryption with AES-192.
    pub(super) const KEY_24: Self = Self { key_bytes: Some(24), ..Self::DEFAULT };
    /// Encryption with AES-256.
    pub(super) const KEY_32: Self = Self { key_bytes: Some(32), ..Self::DEFAULT };
    /// A label, which Serf agents do not support.
    pub(super) const LABEL: Self = Self { label: "interop", ..Self::DEFAULT };
    /// Encryption, a label and compression.
    pub(super) const ALL_AT_ONCE: Self =
        Self { mingle: Compression::On, key_bytes: Some(32), ..Self::LABEL };
    /// All nodes listen on `::1`.
    pub(super) const IPV6: Self = Self { ip: IpAddr::V6(Ipv6Addr::LOCALHOST), ..Self::DEFAULT };

    /// The defaults of the programs: the Go ones compress, mingle does not.
    const DEFAULT: Self = Self {
        peers: Compression::On,
        mingle: Compression::Off,
        key_bytes: None,
        label: "",
        ip: IpAddr::V4(Ipv4Addr::LOCALHOST),
    };
}

/// Starts the nodes of one cluster. Each node's tag or meta has its name as its role at first.
#[derive(Debug)]
pub(super) struct Kit<'a> {
    pub(super) context: &'a Context,
    pub(super) peer_kinds: PeerKinds,
    pub(super) setting: Setting,
}

impl Kit<'_> {
    /// Starts a Serf agent.
    pub(super) fn serf(
        &self,
        version: SerfVersion,
        name: &str,
        join: &[SocketAddr],
    ) -> Result<SerfAgent> {
        SerfAgent::start(self.context, version, &self.serf_options(name, join)?)
    }

    /// Returns options for a Serf agent of this cluster.
    pub(super) fn serf_options(&self, name: &str, join: &[SocketAddr]) -> Result<SerfOptions> {
        Ok(SerfOptions {
            bind: Some(free_address(self.setting.ip)?),
            key: self.key(),
            compression: self.setting.peers,
            join: join.to_vec(),
            ..SerfOptions::named(name).tag(ROLE, name)
        })
    }

    /// Starts a memberlist node that has not joined others.
    pub(super) fn go(&self, name: &str) -> Result<GoPeer> {
        GoPeer::start(self.context, &self.go_options(name)?)
    }

    /// Returns options for a memberlist node of this cluster.
    pub(super) fn go_options(&self, name: &str) -> Result<GoPeerOptions> {
        Ok(GoPeerOptions {
            bind: Some(free_address(self.setting.ip)?),
            key: self.key(),
            label: self.setting.label.to_owned(),
            compression: self.setting.peers,
            delegate: self.peer_kinds.delegate(),
            meta: self.peer_kinds.meta(name),
            ..GoPeerOptions::named(name)
        })
    }

    /// Returns options for a mingle agent of this cluster.
    pub(super) fn agent_options(&self, name: &str, join: &[SocketAddr]) -> Result<MingleOptions> {
        let (tags, meta) = match self.peer_kinds {
            PeerKinds::All => (role_tag(name), None),
            PeerKinds::MemberlistOnly => (BTreeMap::new(), Some(self.peer_kinds.meta(name))),
        };
        Ok(MingleOptions {
            bind: Some(free_address(self.setting.ip)?),
            key: self.key(),
            label: self.setting.label.to_owned(),
            compression: self.setting.mingle,
            delegate: self.peer_kinds.delegate(),
            tags,
            meta,
            join: join.to_vec(),
            ..MingleOptions::named(name)
        })
    }

    /// Starts a mingle agent.
    pub(super) fn agent(&self, name: &str, join: &[SocketAddr]) -> Result<MingleAgent> {
        MingleAgent::start(self.context, &self.agent_options(name, join)?)
    }

    /// Starts a node of the mingle library that has not joined others.
    pub(super) fn node(&self, name: &str) -> Result<MingleNode> {
        let options = NodeOptions {
            bind: Some(free_address(self.setting.ip)?),
            key: self.key(),
            label: self.setting.label.to_owned(),
            compression: self.setting.mingle,
            delegate: self.peer_kinds.delegate(),
            meta: self.peer_kinds.meta(name),
            ..NodeOptions::named(name)
        };
        MingleNode::start(self.context, &options)
    }

    fn key(&self) -> Option<Key> {
        let length = self.setting.key_bytes?;
        Some(Key::of_bytes((1..=length).collect()))
    }
}

pub(super) const ROLE: &str = "role";

fn role_tag(role: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(ROLE.to_owned(), role.to_owned())])
}

impl PeerKinds {
    /// Returns the delegate versions that all nodes announce.
    pub(super) fn delegate(self) -> DelegateVersions {
        match self {
            Self::All => DelegateVersions::SERF,
            Self::MemberlistOnly => DelegateVersions::default(),
        }
    }

    /// Returns the version bytes of mingle nodes, with their mark, as peers must see them.
    pub(super) fn mingle_versions(self) -> [u8; 6] {
        let DelegateVersions { min, max, current } = self.delegate();
        [1, 0xad, 2, min, max, current]
    }

    /// Returns the version bytes of Go nodes.
    fn go_versions(self) -> [u8; 6] {
        let DelegateVersions { min, max, current } = self.delegate();
        [1, 5, 2, min, max, current]
    }

    /// Returns `true` if these attributes contain this role, or if the observing program does not
    /// show attributes.
    pub(super) fn is_role(self, attributes: &Attributes, role: &str) -> bool {
        match attributes {
            Attributes::Tags(tags) => *tags == role_tag(role),
            Attributes::Meta(meta) => *meta == self.meta(role),
            Attributes::NotShown => true,
        }
    }

    /// Encodes a role as meta: as one of Serf's tags, or as plain text.
    pub(super) fn meta(self, role: &str) -> Vec<u8> {
        match self {
            Self::MemberlistOnly => role.as_bytes().to_vec(),
            Self::All => {
                let mut meta = vec![0xff, 0x81];
                for text in [ROLE, role] {
                    let length = u8::try_from(text.len()).expect("roles are short");
                    assert!(length < 32, "MessagePack encodes longer texts differently");
                    meta.push(0xa0 | length);
                    meta.extend_from_slice(text.as_bytes());
                }
                meta
            }
        }
    }
}

/// Two nodes of a kind: one that stays up, and one that is frozen or killed.
#[derive(Debug)]
pub(super) struct Pair<T> {
    pub(super) steady: T,
    pub(super) victim: T,
}

/// A cluster of mingle agents, a node of the mingle library, and real peers.
#[derive(Debug)]
pub(super) struct Cluster<'a> {
    pub(super) kit: Kit<'a>,
    /// Serf 0.9.4, then 0.10.1. Empty in clusters with memberlist only.
    pub(super) serfs: Vec<Pair<SerfAgent>>,
    pub(super) go: Pair<GoPeer>,
    pub(super) agents: Pair<MingleAgent>,
    pub(super) node: MingleNode,
    roles: BTreeMap<String, String>,
}

impl<'a> Cluster<'a> {
    /// Starts a cluster in which Go nodes join mingle nodes and the other way round.
    pub(super) fn start(kit: Kit<'a>) -> Result<Self> {
        match kit.peer_kinds {
            PeerKinds::All => Self::start_all_kinds(kit),
            PeerKinds::MemberlistOnly => Self::start_memberlist_only(kit),
        }
    }

    fn start_all_kinds(kit: Kit<'a>) -> Result<Self> {
        let old = kit.serf(SerfVersion::V0_9_4, "old-1", &[])?;
        let agent = kit.agent("agent-1", &[old.addr()])?;
        let new = kit.serf(SerfVersion::V0_10_1, "new-1", &[agent.addr()])?;
        let old_victim = kit.serf(SerfVersion::V0_9_4, "old-2", &[agent.addr()])?;
        let node = kit.node("node")?;
        node.join(new.addr())?;
        let go = kit.go("go-1")?;
        go.join(node.addr())?;
        let agent_victim = kit.agent("agent-2", &[])?;
        agent_victim.join(go.addr())?;
        let new_victim = kit.serf(SerfVersion::V0_10_1, "new-2", &[go.addr()])?;
        let go_victim = kit.go("go-2")?;
        go_victim.join(old.addr())?;
        let old = Pair { steady: old, victim: old_victim };
        let new = Pair { steady: new, victim: new_victim };
        let go = Pair { steady: go, victim: go_victim };
        let agents = Pair { steady: agent, victim: agent_victim };
        Ok(Self { kit, serfs: vec![old, new], go, agents, node, roles: BTreeMap::new() })
    }

    fn start_memberlist_only(kit: Kit<'a>) -> Result<Self> {
        let go = kit.go("go-1")?;
        let agent = kit.agent("agent-1", &[go.addr()])?;
        let go_victim = kit.go("go-2")?;
        go_victim.join(agent.addr())?;
        let node = kit.node("node")?;
        node.join(go.addr())?;
        let agent_victim = kit.agent("agent-2", &[])?;
        agent_victim.join(go_victim.addr())?;
        let go = Pair { steady: go, victim: go_victim };
        let agents = Pair { steady: agent, victim: agent_victim };
        Ok(Self { kit, serfs: Vec::new(), go, agents, node, roles: BTreeMap::new() })
    }

    /// Returns the views of all nodes.
    pub(super) fn views(&self) -> Vec<&dyn View> {
        let mut views = self.steady();
        views.extend(self.serfs.iter().map(|pair| -> &dyn View { &pair.victim }));
        views.push(&self.go.victim);
        views.push(&self.agents.victim);
        views
    }

    /// Returns the views of the nodes that stay up.
    pub(super) fn steady(&self) -> Vec<&dyn View> {
        let mut views: Vec<&dyn View> = vec![&self.node, &self.go.steady, &self.agents.steady];
        views.extend(self.serfs.iter().map(|pair| -> &dyn View { &pair.steady }));
        views
    }

    /// Returns the views of all nodes but these.
    pub(super) fn views_without(&self, names: &[&str]) -> Vec<&dyn View> {
        self.views().into_iter().filter(|view| !names.contains(&view.name())).collect()
    }

    /// Expects all nodes to be alive.
    pub(super) fn all_alive(&self) -> Expectation {
        Expectation::alive(self.views().iter().map(|view| view.name()))
    }

    /// Waits until all nodes see each other as alive.
    pub(super) fn wait_until_together(&self) -> Result<()> {
        wait_until_views_agree(&self.views(), &self.all_alive(), timeouts::JOIN).map(drop)
    }

    /// Waits until all nodes see the right address and role of each other.
    pub(super) fn wait_until_described(&self) -> Result<()> {
        let addresses = self.addresses();
        wait_until("all addresses and roles to be known", timeouts::JOIN, || {
            for view in self.views() {
                if let Some(mismatch) = self.attribute_mismatch(view, &addresses)? {
                    return Ok(Attempt::NotYet(format!("{} sees {mismatch}", view.name())));
                }
            }
            Ok(Attempt::Done(()))
        })
    }

    /// Changes the role of one node of each kind. mingle agents keep theirs.
    pub(super) fn change_roles(&mut self) -> Result<()> {
        for Pair { steady, .. } in &self.serfs {
            let role = format!("{}, changed", steady.name());
            steady.set_tag(ROLE, &role)?;
            self.roles.insert(steady.name().to_owned(), role);
        }
        self.go.steady.set_meta(&self.kit.peer_kinds.meta("go-1, changed"))?;
        self.roles.insert("go-1".to_owned(), "go-1, changed".to_owned());
        match self.kit.peer_kinds {
            PeerKinds::All => self.node.set_tags(&role_tag("node, changed"))?,
            PeerKinds::MemberlistOnly => self.node.set_meta(b"node, changed")?,
        }
        self.roles.insert("node".to_owned(), "node, changed".to_owned());
        Ok(())
    }

    /// Checks that memberlist nodes see mingle's version bytes, and that the mingle node sees those
    /// of all others, whether directly or through other nodes.
    pub(super) fn check_versions(&self) -> Result<()> {
        let marked = self.kit.peer_kinds.mingle_versions();
        for go in [&self.go.steady, &self.go.victim] {
            for member in go.members()? {
                let is_mingle = ["node", "agent-1", "agent-2"].contains(&member.name.as_str());
                let wanted = if is_mingle { marked } else { self.kit.peer_kinds.go_versions() };
                let (name, seen) = (&member.name, member.versions());
                ensure!(seen == wanted, "{} sees versions {seen:?} of {name}", go.name());
            }
        }
        for view in self.views() {
            let (name, is_go) =
                (view.name(), !["node", "agent-1", "agent-2"].contains(&view.name()));
            let wanted = if is_go { self.kit.peer_kinds.go_versions() } else { marked };
            let seen = self.node.member(name).map(|member| member.versions().0);
            ensure!(seen == Some(wanted), "the mingle node sees versions {seen:?} of {name}");
        }
        Ok(())
    }

    fn attribute_mismatch(
        &self,
        view: &dyn View,
        addresses: &BTreeMap<&str, SocketAddr>,
    ) -> Result<Option<String>> {
        let peer_kinds = self.kit.peer_kinds;
        Ok(view.view()?.into_iter().find_map(|(name, seen)| {
            let role = self.roles.get(&name).unwrap_or(&name);
            let addr_fits = addresses.get(name.as_str()) == Some(&seen.addr);
            let role_fits = peer_kinds.is_role(&seen.attributes, role);
            let all_fits = addr_fits && role_fits;
            (!all_fits).then(|| format!("{name} with {seen:?} instead of {role:?}"))
        }))
    }

    fn addresses(&self) -> BTreeMap<&str, SocketAddr> {
        let mut addresses = BTreeMap::from([(self.node.name(), self.node.addr())]);
        for Pair { steady, victim } in &self.serfs {
            addresses.extend([steady, victim].map(|serf| (serf.name(), serf.addr())));
        }
        addresses.extend([&self.go.steady, &self.go.victim].map(|go| (go.name(), go.addr())));
        let agents = [&self.agents.steady, &self.agents.victim];
        addresses.extend(agents.map(|agent| (agent.name(), agent.addr())));
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_encoded_like_serfs_tags() {
        assert_eq!(PeerKinds::All.meta("web"), b"\xff\x81\xa4role\xa3web");
        assert_eq!(PeerKinds::MemberlistOnly.meta("web"), b"web");
    }
}
