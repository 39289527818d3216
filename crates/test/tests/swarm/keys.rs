//! No rotation locks a member out, wherever it ends.

use std::cell::RefCell;
use std::rc::Rc;

use mingle::serf::{KeyQuery, KeyReport, Listener};
use mingle::{Item, Key, Keyring};

use super::{HOSTS, Member};

/// The keyring that each host has stored.
pub(super) struct Ledger(RefCell<Vec<Keyring>>);

impl Default for Ledger {
    fn default() -> Self {
        Self(RefCell::new(vec![Keyring::new(vec![key(u64::MAX)]); HOSTS]))
    }
}

fn key(number: u64) -> Key {
    Key::from_bytes(&u128::from(number).to_le_bytes()).unwrap()
}

impl Ledger {
    pub(super) fn of(&self, host: usize) -> Keyring {
        self.0.borrow()[host].clone()
    }

    fn store(&self, host: usize, keyring: Keyring) {
        let mut all = self.0.borrow_mut();
        all[host] = keyring;
        for (sender, primary) in all.iter().map(Keyring::primary).enumerate() {
            let deaf =
                all.iter().position(|keyring| !keyring.iter().any(|key| Some(key) == primary));
            assert_eq!(deaf, None, "this host lacks the key with which host-{sender} encrypts");
        }
    }
}

pub(super) async fn answer(member: Rc<Member>, mut queries: Listener<KeyQuery>) {
    let (ledger, host) = (&member.ledger.keys, member.host.index());
    while let Some(item) = queries.next().await {
        let Item::Item(query) = item else { continue };
        let mut keyring = ledger.of(host);
        let result = query.request().apply(&mut keyring).map_err(|refusal| refusal.to_string());
        ledger.store(host, keyring.clone());
        member.node.set_keyring(keyring).unwrap();
        query.answer(&result.map(|()| KeyReport { keys: member.node.list_keys(), warning: None }));
    }
}

pub(super) async fn rotate(member: &Rc<Member>) {
    let mut rotation = member.serf.rotate(key(member.unique()));
    while let Ok(step) = rotation.next().await {
        if step.is_none() {
            return member.count("rotation");
        }
    }
}
