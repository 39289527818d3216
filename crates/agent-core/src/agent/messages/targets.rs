//! Chooses the members of an event or a query.

use mingle::join::Census;
use mingle::{Cluster, State, Target};

use crate::agent::members;
use crate::api::{MissingMember, SKIPPED};
use crate::error::{Code, Error};

pub(super) struct Chosen {
    pub(super) live: Target,
    /// The members that match, but count as dead.
    pub(super) dead: Vec<String>,
    /// The members that are named, but not live.
    pub(super) absent: Vec<MissingMember>,
}

/// Chooses the members that have one of these names, if there are any, and all of these tags. `needs_all` is `true`
/// if no member may be overlooked.
pub(super) async fn choose(
    cluster: &Cluster,
    nodes: &[String],
    tags: Vec<String>,
    needs_all: bool,
) -> Result<Chosen, Error> {
    let census = if needs_all && nodes.is_empty() {
        Census::take(cluster).await?
    } else {
        Census::local(cluster)
    };
    // Their tags are unknown, so they may match.
    let may_match = nodes.is_empty() && (needs_all || tags.is_empty());
    let pairs = tags.into_iter().map(|tag| ("tag".to_owned(), tag)).collect();
    let members = members::select(cluster, pairs).await?;
    let is_seen = |name: &str| members.binary_search_by(|member| member.name().cmp(name)).is_ok();
    let unseen = census.absent.iter().filter(|name| may_match && !is_seen(name));
    let missing = |name: &String| {
        let error = match cluster.member(name).map(|member| member.state) {
            Some(State::Alive | State::Suspect) => return None,
            Some(State::Dead) => SKIPPED,
            Some(State::Left) | None => "no live member has this name; see \"mingle members\"",
        };
        Some(MissingMember { name: name.clone(), error: error.to_owned() })
    };
    let absent = Vec::from_iter(nodes.iter().filter_map(missing));
    let dead = members.iter().filter(|member| nodes.is_empty() && member.state == State::Dead);
    let dead: Vec<_> = dead
        .map(|member| member.name().to_owned())
        .chain(unseen.map(ToString::to_string))
        .collect();
    let live = members.iter().filter(|member| member.state.is_live()).map(|member| member.name());
    let live =
        Vec::from_iter(live.filter(|name| nodes.is_empty() || nodes.iter().any(|it| it == name)));
    if live.is_empty() && dead.is_empty() && absent.is_empty() {
        let detail = "no live member matches; see \"mingle members\"";
        return Err(Error::new(Code::NoMatchingMember, detail));
    }
    Ok(Chosen { live: Target::members(live), dead, absent })
}
