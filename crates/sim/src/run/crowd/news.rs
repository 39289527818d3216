use std::collections::BTreeMap;

use mingle_wire::memberlist;

/// The gossip queue of an average peer. It has at most one claim about each peer, and sends claims
/// with the fewest transmits first, as a real queue does.
#[derive(Debug)]
pub(super) struct News {
    /// The claims, by transmits and then by age.
    queue: BTreeMap<(u32, u64), Item>,
    by_peer: BTreeMap<u32, (u32, u64)>,
    order: u64,
    /// The number of transmits of each claim.
    limit: u32,
}

#[derive(Debug)]
struct Item {
    peer: u32,
    spelling: Vec<u8>,
}

/// Bytes that a compound message needs for each part, in addition to the part.
const PER_PART: usize = 2;
/// The maximum number of parts in a compound message.
const MOST_PARTS: usize = 255;

impl News {
    pub(super) fn new(limit: u32) -> Self {
        Self { queue: BTreeMap::new(), by_peer: BTreeMap::new(), order: 0, limit }
    }

    /// Adds a claim about a peer, which replaces the previous one.
    pub(super) fn add(&mut self, peer: u32, spelling: Vec<u8>) {
        self.order += 1;
        let key = (0, self.order);
        if let Some(old) = self.by_peer.insert(peer, key) {
            self.queue.remove(&old);
        }
        self.queue.insert(key, Item { peer, spelling });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Adds claims to the packet, up to a size of `room` bytes.
    pub(super) fn fill(&mut self, packet: &mut Vec<u8>, room: usize) {
        let mut sent = Vec::new();
        for (&key, item) in &self.queue {
            let fits = packet.len() + item.spelling.len() + 2 * PER_PART + 2 <= room;
            if !fits || memberlist::part_count(packet) + 1 >= MOST_PARTS {
                break;
            }
            memberlist::append_part(packet, &item.spelling);
            sent.push(key);
        }
        for key in sent {
            let Some(item) = self.queue.remove(&key) else { continue };
            if key.0 + 1 < self.limit {
                self.by_peer.insert(item.peer, (key.0 + 1, key.1));
                self.queue.insert((key.0 + 1, key.1), item);
            } else {
                self.by_peer.remove(&item.peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_are_sent_up_to_the_limit_and_replace_older_ones() {
        let mut news = News::new(3);
        news.add(1, vec![4; 50]);
        news.add(2, vec![4; 50]);
        news.add(1, vec![4; 60]);
        let mut bytes = 0;
        for _ in 0..3 {
            let mut packet = Vec::new();
            news.fill(&mut packet, 1395);
            bytes += packet.len();
        }
        assert!(news.is_empty());
        assert_eq!(bytes, 3 * (50 + 60 + 2 + 2 * PER_PART));
    }

    #[test]
    fn packets_are_filled_but_keep_to_their_room() {
        let mut news = News::new(3);
        (0..100).for_each(|peer| news.add(peer, vec![4; 50]));
        let mut packet = Vec::new();
        news.fill(&mut packet, 1000);
        assert!(packet.len() <= 1000 && packet.len() > 900, "{}", packet.len());
    }
}
