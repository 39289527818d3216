use std::collections::BTreeMap;
use std::sync::Arc;

use mingle::{Change, EventKind, Member, State};

use super::notice::Notice;

/// Derives Serf's member events from those of the node.
///
/// It knows all members, so that it can compare them with a new snapshot after a gap.
#[derive(Default)]
pub(super) struct Members(BTreeMap<String, Arc<Member>>);

impl Members {
    /// Returns the member events that an event of the node stands for.
    pub(super) fn take(&mut self, event: &EventKind) -> Vec<Notice> {
        match event {
            EventKind::Member(change) => {
                let member = &change.member;
                let before = self.0.insert(member.name().to_owned(), Arc::clone(member));
                let kind = match change.change {
                    Change::Joined => "member-join",
                    Change::Left => "member-leave",
                    Change::Failed => "member-failed",
                    // Serf has no event for a member that begins to leave.
                    Change::Updated
                        if before.is_some_and(|it| only_leaving_differs(&it, member)) =>
                    {
                        return Vec::new();
                    }
                    Change::Updated => "member-update",
                    Change::Reaped => {
                        self.0.remove(member.name());
                        "member-reap"
                    }
                    Change::Suspected | Change::Recovered | Change::Renewed => return Vec::new(),
                };
                vec![Notice::Member(kind, Arc::clone(member))]
            }
            EventKind::Snapshot(members) => self.replace(members),
            _ => Vec::new(),
        }
    }

    fn replace(&mut self, members: &[Arc<Member>]) -> Vec<Notice> {
        let named = |member: &Arc<Member>| (member.name().to_owned(), Arc::clone(member));
        let known = std::mem::replace(&mut self.0, members.iter().map(named).collect());
        let is_gone = |member: &&Arc<Member>| !self.0.contains_key(member.name());
        let reaped = known.values().filter(is_gone);
        let reaped = reaped.map(|member| Notice::Member("member-reap", Arc::clone(member)));
        let change = |member: &Arc<Member>| {
            let was_live = known.get(member.name()).is_some_and(|before| before.state.is_live());
            let kind = match (was_live, member.state) {
                (false, State::Alive | State::Suspect) => "member-join",
                (true, State::Dead) => "member-failed",
                (true, State::Left) => "member-leave",
                (true, State::Alive | State::Suspect) | (false, State::Dead | State::Left) => {
                    return None;
                }
            };
            Some(Notice::Member(kind, Arc::clone(member)))
        };
        reaped.chain(members.iter().filter_map(change)).collect()
    }
}

fn only_leaving_differs(before: &Member, after: &Member) -> bool {
    let is_leaving = |member: &Member| (member.is_leaving(), member.versions().is_leaving());
    is_leaving(before) != is_leaving(after)
        && (before.meta(), before.address()) == (after.meta(), after.address())
}

#[cfg(test)]
mod tests {
    use mingle::transport::MemoryNetwork;
    use mingle::{Cluster, Config};

    use super::*;

    #[tokio::test]
    async fn a_member_that_begins_to_leave_causes_no_update() {
        let transport = MemoryNetwork::new().transport(([10, 0, 0, 1], 7946).into()).unwrap();
        let node = Cluster::builder("a").start_on(transport).unwrap();
        let (mut events, mut members) = (node.events(), Members::default());
        members.take(&events.next().await.unwrap().kind);
        node.announce_leaving().await.unwrap();
        assert!(members.take(&events.next().await.unwrap().kind).is_empty());
        node.set_tag("jobs", &3).await.unwrap();
        let notices = members.take(&events.next().await.unwrap().kind);
        assert!(matches!(notices[..], [Notice::Member("member-update", _)]), "{notices:?}");
    }

    #[tokio::test]
    async fn a_snapshot_after_a_gap_is_compared_with_the_known_members() {
        let network = MemoryNetwork::new();
        let start = |name: &str, n: u8| {
            let transport = network.transport(([10, 0, 0, n], 7946).into()).unwrap();
            Cluster::builder(name).config(Config::local()).start_on(transport).unwrap()
        };
        let (a, b) = (start("a", 1), start("b", 2));
        let mut members = Members::default();
        let mut take = |event: &EventKind| {
            let notices = members.take(event).into_iter();
            let text = |notice| match notice {
                Notice::Member(kind, member) => format!("{kind} {}", member.name()),
                other => panic!("{other:?}"),
            };
            notices.map(text).collect::<Vec<_>>()
        };
        let snapshot = |cluster: &Cluster| EventKind::Snapshot(cluster.members());
        let alone = snapshot(&a);
        assert_eq!(take(&alone), ["member-join a"]);
        assert!(b.join([a.local_addr()]).await.succeeded());
        assert_eq!(take(&snapshot(&b)), ["member-join b"]);
        assert_eq!(take(&snapshot(&b)), [""; 0]);
        b.leave().await.unwrap();
        assert_eq!(take(&snapshot(&b)), ["member-leave b"]);
        assert_eq!(take(&alone), ["member-reap b"]);
        a.stop().await;
        b.stop().await;
    }
}
