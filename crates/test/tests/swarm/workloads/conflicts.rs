//! Of two concurrent writes the later one wins, and the other writer learns that it has lost. A
//! write replaces or removes only what its member has seen, whatever the clocks say.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mingle_store::{Change, Entry, Version};
use tokio::time::sleep;

use super::{Workload, ensure};
use crate::SECOND;
use crate::fleet::{Fleet, Run};
use crate::member::Member;
use crate::promises::Promise;

#[derive(Default)]
pub(super) struct Conflicts {
    /// The writes of each contested key. No writer has seen a value of that key before.
    contests: RefCell<BTreeMap<String, Vec<Attempt>>>,
    /// The values that a write has replaced or removed, each with the run that has written.
    replaced: RefCell<Vec<(Entry, Rc<Run>)>>,
}

struct Attempt {
    entry: Entry,
    run: Rc<Run>,
    has_lost: bool,
}

impl Workload for Conflicts {
    fn successes(&self) -> &'static [&'static str] {
        &["contested write", "overwrite"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let mut changes = member.store().watch("contest/");
        member.spawn(&self, async move |this, member| {
            while let Some(change) = changes.next().await {
                match change {
                    Change::Put(entry) => this.follow_correction(member, &entry),
                    Change::Lost { ours, winner } => this.lose(member, &ours, &winner),
                    Change::Removed(entry) => {
                        panic!("{} was removed without being seen", entry.key)
                    }
                    _ => {}
                }
            }
        });
        member.repeat(&self, 500, Self::contest);
        member.repeat(&self, 600, Self::overwrite);
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        let members = fleet.members();
        let store = members[0].store();
        for (key, attempts) in self.contests.borrow().iter() {
            let winner = store.get(key);
            for Attempt { entry, run, has_lost } in attempts.iter().filter(|it| it.run.is_running())
            {
                let Some(winner) = &winner else { return Err(format!("{key} has no value")) };
                ensure!(
                    winner.written >= entry.written,
                    "{winner:?} has beaten the later {entry:?}"
                );
                let has_won = winner.version == entry.version;
                ensure!(has_won != *has_lost, "{} is wrong about its write of {key}", run.name());
            }
        }
        for (old, run) in self.replaced.borrow().iter().filter(|(_, run)| run.is_running()) {
            let present = store.get(&old.key).map(|entry| entry.version);
            ensure!(present != Some(old.version), "{} has replaced {old:?} in vain", run.name());
        }
        Ok(())
    }
}

impl Conflicts {
    /// Members write one key at the same moment, or on both sides of a partition.
    async fn contest(&self, member: &Member) {
        let (fleet, store) = (&member.fleet, member.store());
        let round = fleet.now().as_secs() / 2 + 1;
        sleep(2 * SECOND * u32::try_from(round).unwrap() - fleet.now() + fleet.time(0..=3)).await;
        let key = format!("contest/{round}");
        if store.get(&key).is_some() {
            return;
        }
        if fleet.chance(15) {
            let removed = store.remove(&key).await.map_or(0, |written| written.removed);
            return assert_eq!(removed, 0, "{key} did not exist");
        }
        let Ok(written) = store.put(&key, fleet.unique().to_string()).await else {
            return assert!(member.run.is_leaving.get(), "the write of {key} has failed");
        };
        let attempt = Attempt {
            entry: read_back(member, &key, written.version),
            run: Rc::clone(&member.run),
            has_lost: false,
        };
        self.contests.borrow_mut().entry(key).or_default().push(attempt);
        member.count("contested write");
    }

    /// A member that finds its clock wrong repeats its unsent writes, with the time of the others.
    fn follow_correction(&self, member: &Member, entry: &Entry) {
        if *entry.writer == *member.name()
            && !member.fleet.wrong_clocks.since(Duration::ZERO).is_empty()
        {
            let mut contests = self.contests.borrow_mut();
            let mut attempts = contests.get_mut(&*entry.key).into_iter().flatten();
            if let Some(attempt) = attempts.find(|attempt| attempt.entry.value == entry.value) {
                attempt.entry = entry.clone();
            }
        }
    }

    fn lose(&self, member: &Member, ours: &Entry, winner: &Entry) {
        self.follow_correction(member, ours);
        assert_eq!(*ours.writer, *member.name(), "a member has lost the write of another");
        assert!(winner.written >= ours.written, "{ours:?} has lost to the earlier {winner:?}");
        let mut contests = self.contests.borrow_mut();
        let mut attempts = contests.get_mut(&*ours.key).into_iter().flatten();
        attempts.find(|attempt| attempt.entry.version == ours.version).unwrap().has_lost = true;
        member.fleet.checked(Promise::LoserOfConflictIsTold);
    }

    /// All members keep writing and removing a few keys.
    async fn overwrite(&self, member: &Member) {
        let (fleet, store) = (&member.fleet, member.store());
        let key = format!("hot/{}", fleet.number(0..=2));
        let old = store.get(&key);
        if fleet.chance(25) {
            let Ok(written) = store.remove(&key).await else { return };
            assert_eq!(written.removed, usize::from(old.is_some()), "a wrong count for {key}");
            assert_eq!(store.get(&key), None, "a removal is not visible to its writer");
        } else {
            let Ok(written) = store.put(&key, fleet.unique().to_string()).await else { return };
            read_back(member, &key, written.version);
        }
        self.replaced.borrow_mut().extend(old.map(|old| (old, Rc::clone(&member.run))));
        member.count("overwrite");
    }
}

fn read_back(member: &Member, key: &str, version: Version) -> Entry {
    let entry = member.store().get(key).filter(|entry| entry.version == version);
    entry.unwrap_or_else(|| panic!("the write of {key} is not visible to its writer"))
}
