//! Finds the agents through which any local user can bypass the tokens of the others.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::agent::Agent;
use crate::agent::findings::{Kind, open_ports};
use crate::api::findings::Finding;
use crate::output;
use crate::settings::access::Reach;

/// The protection of an agent's API.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Protection {
    has_token: bool,
    /// `true` if other machines can reach the API, so that the agent would not start without a token.
    is_exposed: bool,
    /// The flags of the TCP ports that need no token or key.
    open_ports: Vec<String>,
}

impl Protection {
    pub(super) fn of(agent: &Agent) -> Self {
        let is_rpc_exposed = agent.serf_rpc.is_some_and(|it| !it.ip().to_canonical().is_loopback());
        Self {
            has_token: agent.access.token().is_some(),
            is_exposed: agent.access.reach == Reach::Network
                || agent.consul_api.as_ref().is_some_and(|place| !place.is_local())
                || (is_rpc_exposed && !agent.rpc_has_key),
            open_ports: open_ports(agent).map(str::to_owned).collect(),
        }
    }
}

/// Reports the open agents if the operator evidently distrusts local users: an agent has a token that
/// nothing forces on it, or the agents with a token outnumber the open ones. A few agents that serve
/// other machines are no such evidence.
pub(super) fn findings(agents: &[(&String, &Protection)]) -> Vec<Finding> {
    const MAX_PORTS: usize = 3;
    let with_token = || agents.iter().filter(|(_, it)| it.has_token);
    let open: Vec<_> = agents.iter().filter(|(_, it)| !it.open_ports.is_empty()).collect();
    if with_token().all(|(_, it)| it.is_exposed) && with_token().count() <= open.len() {
        return Vec::new();
    }
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (name, Protection { open_ports, .. }) in open {
        let ports = output::list(open_ports.iter().map(|flag| output::cell(flag)), MAX_PORTS);
        groups.entry(ports).or_default().push(*name);
    }
    let finding = |(ports, members)| {
        Kind::OpenApi.on(
            members,
            format!(
                "Other agents require an API token, but this API does not ({ports}). Every local \
                 user can use it to act on the whole cluster."
            ),
            "Restart the agent with --http-token-file, or replace its TCP ports with Unix sockets.",
        )
    };
    groups.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_chosen_or_prevalent_token_makes_an_open_api_a_problem() {
        // Each letter is an agent: a token, an exposed API with a token, a Unix socket, or an open port.
        let table = [
            ("ooo", ""),
            ("sso", ""),
            ("tts", ""),
            ("eo", ""),
            ("eeoo", ""),
            ("eeo", "2"),
            ("tsoo", "23"),
        ];
        for (cluster, expected) in table {
            let agent = |(place, letter): (usize, char)| {
                let open_ports = Vec::from_iter((letter == 'o').then(|| "--http".to_owned()));
                let (has_token, is_exposed) = ("te".contains(letter), letter == 'e');
                (place.to_string(), Protection { has_token, is_exposed, open_ports })
            };
            let agents: BTreeMap<_, _> = cluster.char_indices().map(agent).collect();
            let found = findings(&Vec::from_iter(&agents)).into_iter();
            assert_eq!(found.flat_map(|it| it.members).collect::<String>(), expected, "{cluster}");
        }
    }
}
