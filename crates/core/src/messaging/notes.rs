//! Short typed messages in single packets, which need no connection and may get lost or arrive twice.

use std::net::SocketAddr;

use bytes::Bytes;
use mingle_wire::Checksum;
use mingle_wire::messaging::Note;

use super::codec::encode;
use super::links::echoes::{self, Echo};
use super::payload::Payload;
use super::publishing::topics::TopicMessage;
use super::{CodecMessage, Messaging};

/// The first dialect that has notes.
const DIALECT: u8 = 3;

/// Sends a note to the subscribers on a member. Returns `None` unless that is alive and reads notes.
pub(crate) fn send<M: CodecMessage>(messaging: &Messaging, to: &str, message: &M) -> Option<()> {
    let (address, Payload { codec, bytes, .. }) = prepare(messaging, to, message)?;
    let note = Note::new(&messaging.shared.published.name, M::NAME, codec, &bytes);
    messaging.shared.traffic.send_routed(address, |out| note.encode(out)).ok()
}

/// Sends a note that tests the link, and therefore never gets a copy on a stream.
pub(crate) fn send_directly<M: CodecMessage>(messaging: &Messaging, to: &str, message: &M) {
    if let Some((address, Payload { codec, bytes, .. })) = prepare(messaging, to, message) {
        let note = Note::new(&messaging.shared.published.name, M::NAME, codec, &bytes);
        // This fails only after the node has stopped.
        let _ = messaging.shared.traffic.send_body((address, Checksum::Add), |it| note.encode(it));
    }
}

fn prepare<M: CodecMessage>(
    messaging: &Messaging,
    to: &str,
    message: &M,
) -> Option<(SocketAddr, Payload)> {
    let member = messaging.shared.published.live_member(to);
    let member = member.filter(|member| member.versions().dialect() >= Some(DIALECT))?;
    Some((member.address(), encode::<M::Codec, M>(message).ok()?))
}

/// Returns the length of the message that fills a packet.
pub(crate) fn room<M: CodecMessage>(messaging: &Messaging) -> usize {
    let (shared, mut head) = (&messaging.shared, Vec::new());
    Note::new(&shared.published.name, M::NAME, 0, &[]).encode(&mut head);
    let overhead = shared.traffic.sealer.current().envelope.overhead() + head.len();
    shared.traffic.packets.packet_size.saturating_sub(overhead)
}

/// Passes a note on to its subscribers. Only the library has notes, so none reaches a program.
pub(crate) fn deliver(messaging: &Messaging, note: Note<'_>) {
    if note.name == Echo::NAME {
        echoes::on_note(messaging, note.sender, note.message);
    } else if note.name.starts_with("mingle/notes/") {
        let bytes = Bytes::copy_from_slice(note.message);
        let payload = Payload { codec: note.codec, plain: 0, bytes };
        messaging.topics.deliver(
            note.name,
            TopicMessage { from: note.sender.into(), payload },
            None,
        );
    }
}
