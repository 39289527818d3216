//! The mark that says which member a packet is for, since version 4 of the second dialect.
//!
//! It follows the last part of a compound, where other decoders do not look.

use super::compound::parts;
use super::{COMPOUND_OVERHEAD, PART_OVERHEAD, kind};
use crate::native::Part;

/// Bytes that [`mark_recipient`] adds to a compound.
pub const RECIPIENT_OVERHEAD: usize = 5;

/// Marks a body as meant for the member with this name. A bare message becomes a compound.
///
/// # Panics
///
/// Panics if a bare message exceeds [`super::MAX_PART`].
pub fn mark_recipient(body: &mut Vec<u8>, name: &str) {
    if body.first() != Some(&kind::COMPOUND) {
        let length = u16::try_from(body.len()).expect("a part has at most 65535 bytes");
        let [high, low] = length.to_be_bytes();
        let head: [u8; COMPOUND_OVERHEAD + PART_OVERHEAD] = [kind::COMPOUND, 1, high, low];
        body.splice(..0, head);
    }
    body.push(kind::RECIPIENT);
    body.extend_from_slice(&Part::place_of(name).to_be_bytes());
}

/// Returns `true` if the body is marked as meant for a member with another name.
#[must_use]
pub fn is_marked_for_another(body: &[u8], own_name: &str) -> bool {
    let [kind::COMPOUND, compound @ ..] = body else { return false };
    // Most packets without a mark are recognised without a look at their parts.
    let Some([kind::RECIPIENT, place @ ..]) = compound.last_chunk::<RECIPIENT_OVERHEAD>() else {
        return false;
    };
    u32::from_be_bytes(*place) != Part::place_of(own_name)
        && parts(compound).trailing_bytes() == RECIPIENT_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memberlist::{append_part, split};

    #[test]
    fn a_mark_names_one_recipient_and_leaves_the_parts_unchanged() {
        for messages in [&[&b"\x04one"[..]][..], &[b"\x04one", b"\x03two"]] {
            let mut body = Vec::new();
            messages.iter().for_each(|message| append_part(&mut body, message));
            assert!(!is_marked_for_another(&body, "b"));
            mark_recipient(&mut body, "a");
            assert!(!is_marked_for_another(&body, "a"));
            assert!(is_marked_for_another(&body, "b"));
            assert_eq!(split(&body).collect::<Result<Vec<_>, _>>().unwrap(), messages);
        }
    }

    #[test]
    fn a_part_can_be_appended_to_a_marked_body() {
        let mut body = b"\x04one".to_vec();
        mark_recipient(&mut body, "a");
        append_part(&mut body, b"\x08two");
        assert!(is_marked_for_another(&body, "b"));
        assert_eq!(split(&body).last(), Some(Ok(&b"\x08two"[..])));
    }

    #[test]
    fn the_end_of_a_message_is_never_taken_for_a_mark() {
        let mut body = b"\x08one".to_vec();
        append_part(&mut body, b"\x08\xd6\x01\x02\x03\x04");
        assert!(!is_marked_for_another(&body, "a"));
    }
}
