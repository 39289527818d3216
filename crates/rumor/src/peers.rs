//! Chooses the peers for announcements and probes.

use std::collections::VecDeque;
use std::net::SocketAddr;

use mingle_reconcile::mix;

/// The peers that the driver lists, and those that are known to take part.
///
/// Only three of a thousand members may have a store, so a random choice would rarely find them.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    /// Sorted.
    listed: Vec<SocketAddr>,
    /// Listed peers that have not been probed yet.
    new: Vec<SocketAddr>,
    /// The peers that sent something, the latest first. They need not be listed.
    contacts: VecDeque<Contact>,
    /// A bit for each of the last probes of contacts, which is set if it got no answer.
    losses: u16,
    random: u64,
}

#[derive(Clone, Debug)]
struct Contact {
    address: SocketAddr,
    /// The number of probes since its last message.
    unanswered: u32,
    /// The number of repeated probes since then.
    retries: u32,
    /// The number of writes that it has seen.
    writes: u64,
}

/// The number of peers that receive an announcement.
const FANOUT: usize = 8;
const MAX_CONTACTS: usize = 64;
/// The number of contacts that ends the search among new peers, and the size of each step.
const ENOUGH: usize = 16;
/// The number of unanswered probes after which a contact counts as silent.
const SILENT: u32 = 4;
/// The most repeated probes for one silence of a contact.
const MAX_RETRIES: u32 = 40;
/// The number of unanswered probes among the last 16 at which the network counts as lossy.
const LOSSY: u32 = 4;

impl Peers {
    pub(crate) const fn new(seed: u64) -> Self {
        Self {
            listed: Vec::new(),
            new: Vec::new(),
            contacts: VecDeque::new(),
            losses: 0,
            random: seed,
        }
    }

    /// Returns `true` if the peer is new.
    pub(crate) fn add(&mut self, peer: SocketAddr) -> bool {
        let Err(place) = self.listed.binary_search(&peer) else { return false };
        self.listed.insert(place, peer);
        // All nodes learn of a new member at once, and only a few of them need to probe it.
        if self.answering().count() < ENOUGH || self.below(self.listed.len()) < FANOUT {
            self.new.push(peer);
        }
        true
    }

    pub(crate) fn remove(&mut self, peer: SocketAddr) {
        let Ok(place) = self.listed.binary_search(&peer) else { return };
        self.listed.remove(place);
        self.new.retain(|&other| other != peer);
        self.forget_contact(peer);
    }

    pub(crate) fn forget_contact(&mut self, peer: SocketAddr) {
        self.contacts.retain(|contact| contact.address != peer);
    }

    pub(crate) fn listed(&self) -> &[SocketAddr] {
        &self.listed
    }

    pub(crate) fn is_listed(&self, peer: SocketAddr) -> bool {
        self.listed.binary_search(&peer).is_ok()
    }

    pub(crate) fn is_known(&self, peer: SocketAddr) -> bool {
        self.is_listed(peer) || self.contacts.iter().any(|contact| contact.address == peer)
    }

    pub(crate) fn received_from(&mut self, address: SocketAddr, writes: u64) {
        let is_searching = self.has_new() && self.answering().count() < ENOUGH;
        self.contacts.retain(|contact| contact.address != address);
        self.contacts.truncate(MAX_CONTACTS - 1);
        self.contacts.push_front(Contact { address, unanswered: 0, retries: 0, writes });
        if is_searching && self.answering().count() >= ENOUGH {
            self.new.clear();
        }
    }

    pub(crate) fn answering(&self) -> impl Iterator<Item = SocketAddr> {
        self.contacts.iter().filter(|it| it.unanswered < SILENT).map(|contact| contact.address)
    }

    /// Returns the highest number of writes among the contacts that answer.
    pub(crate) fn most_writes(&self) -> Option<u64> {
        self.contacts.iter().filter(|it| it.unanswered < SILENT).map(|it| it.writes).max()
    }

    /// Returns the number of writes that a contact has seen.
    pub(crate) fn writes_of(&self, peer: SocketAddr) -> Option<u64> {
        self.contacts.iter().find(|it| it.address == peer).map(|it| it.writes)
    }

    pub(crate) const fn has_new(&self) -> bool {
        !self.new.is_empty()
    }

    /// Returns the next new peers to probe.
    pub(crate) fn take_new(&mut self) -> Vec<SocketAddr> {
        let mut new = std::mem::take(&mut self.new);
        let chosen = self.draw(&mut new, ENOUGH);
        if self.answering().count() < ENOUGH {
            self.new = new;
        }
        chosen
    }

    /// Returns the receivers of an announcement: contacts, and other peers if those are too few.
    pub(crate) fn audience(&mut self) -> Vec<SocketAddr> {
        let mut chosen = self.draw(&mut self.answering().collect(), FANOUT);
        let start = self.below(self.listed.len());
        let (before, after) = self.listed.split_at(start);
        let others = after.iter().chain(before).filter(|peer| !chosen.contains(peer));
        let others: Vec<_> = others.take(FANOUT - chosen.len()).collect();
        chosen.extend(others);
        chosen
    }

    pub(crate) fn any_listed(&mut self) -> Option<SocketAddr> {
        let index = self.below(self.listed.len());
        self.listed.get(index).copied()
    }

    /// Returns `true` if a probe of this peer is worth repeating, because it is a contact that was not silent for long.
    pub(crate) fn may_retry(&self, peer: SocketAddr) -> bool {
        self.contacts.iter().any(|it| it.address == peer && it.retries < MAX_RETRIES)
    }

    pub(crate) fn note_retry(&mut self, peer: SocketAddr) {
        if let Some(contact) = self.contacts.iter_mut().find(|it| it.address == peer) {
            self.losses |= u16::from(contact.retries == 0);
            contact.retries += 1;
        }
    }

    /// Notes a first probe of a contact.
    pub(crate) const fn note_probe(&mut self) {
        self.losses <<= 1;
    }

    pub(crate) const fn is_lossy(&self) -> bool {
        self.losses.count_ones() >= LOSSY
    }

    /// Returns a contact to probe. Forgets it if it is silent and not listed.
    pub(crate) fn contact_to_probe(&mut self) -> Option<SocketAddr> {
        let index = self.below(self.contacts.len());
        let contact = self.contacts.get_mut(index)?;
        contact.unanswered = contact.unanswered.saturating_add(1);
        let address = contact.address;
        if contact.unanswered > SILENT && !self.is_listed(address) {
            self.contacts.remove(index);
        }
        Some(address)
    }

    fn draw(&mut self, from: &mut Vec<SocketAddr>, most: usize) -> Vec<SocketAddr> {
        (0..most.min(from.len())).map(|_| from.swap_remove(self.below(from.len()))).collect()
    }

    /// Returns a random number below the bound, or 0.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_add(1);
        let number = mix(self.random).checked_rem(bound as u64).unwrap_or(0);
        usize::try_from(number).expect("it is below a usize")
    }
}
