//! Builds datagrams that no honest node sends.

use mingle_wire::{Checksum, Envelope, Incarnation, Message, Scratch, Suspect};

use crate::base::rng::Rng;
use crate::scenario::Hostile;

/// Builds a datagram of this kind. Claims in it are about the node `about`.
pub(crate) fn datagram(kind: Hostile, about: &str, rng: &mut Rng) -> Vec<u8> {
    let body = match kind {
        Hostile::Garbage => (0..200).map(|_| rng.next().to_le_bytes()[0]).collect(),
        // A compound message (type 7) that announces 255 parts of 65,535 bytes each.
        Hostile::HugeCount => [7].into_iter().chain([0xff; 1 + 255 * 2]).collect(),
        Hostile::Bomb => vec![0; 1_000_000],
        Hostile::FarFuture => far_future(about),
    };
    let mut datagram = Vec::new();
    Envelope::default().seal_packet(
        &body,
        Checksum::Omit,
        [0; 12],
        &mut Scratch::default(),
        &mut datagram,
    );
    datagram
}

/// Returns a suspect message with incarnation `u32::MAX`, which is above the last valid one.
///
/// The encoder accepts only valid incarnations, so the number is overwritten in the encoded bytes.
fn far_future(about: &str) -> Vec<u8> {
    let mut body = Vec::new();
    let incarnation = Incarnation::LAST;
    Message::Suspect(Suspect { incarnation, node: about, from: "nobody" }).encode(&mut body);
    let last = incarnation.get().to_be_bytes();
    if let Some(at) = body.windows(4).position(|bytes| bytes == last) {
        body[at..at + 4].fill(0xff);
    }
    body
}

/// Returns the message bodies in the datagram, or `None` if the envelope refuses it.
pub(crate) fn open(datagram: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut bodies = Vec::new();
    let mut scratch = Scratch::default();
    Envelope::default()
        .open_packet(datagram, &mut scratch, |body| bodies.push(body.to_vec()))
        .ok()?;
    Some(bodies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bomb_is_small_and_is_refused() {
        let bomb = datagram(Hostile::Bomb, "n1", &mut Rng::new(1));
        assert!(bomb.len() < 10_000, "{}", bomb.len());
        assert_eq!(open(&bomb), None);
    }

    #[test]
    fn an_incarnation_of_the_far_future_passes_the_envelope_and_fails_to_parse() {
        let datagram = datagram(Hostile::FarFuture, "n1", &mut Rng::new(1));
        let bodies = open(&datagram).unwrap();
        let mut messages = mingle_wire::memberlist::messages(&bodies[0]);
        assert!(messages.next().unwrap().is_err());
    }
}
