//! The messages between peers, in packets and on streams.

use mingle_reconcile::codec::{Malformed, Reader, put_number, put_word};
use mingle_reconcile::{Digest, Id};

/// A message. The fields are encoded in this order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    /// The sender's wall clock, in milliseconds since 1970.
    pub(crate) wall: u64,
    /// A number that the sender derives from its run and the receiver's address.
    pub(crate) token: u64,
    /// The token of the message that this one answers, or 0. It proves the sender's address.
    pub(crate) echo: u64,
    /// The writes that the sender has seen.
    pub(crate) digest: Digest,
    pub(crate) kind: Kind<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind<'a> {
    /// Announces the digest.
    News,
    /// Requests a [`Kind::Reply`]. Has the sender's monotonic time, in microseconds.
    Probe(u64),
    /// Answers a probe, and repeats its time.
    Reply(u64),
    /// Requests everything that the digest lacks.
    Pull,
    /// Answers a pull.
    Delta(&'a [u8]),
    /// Refuses a pull, because the delta needs a stream.
    TooLong,
    /// Refuses a pull, because its digest lists too few writers.
    Ambiguous,
    /// Requests a [`Kind::Held`] as soon as the receiver has stored this write.
    Confirm(Id),
    /// Confirms that the sender has stored this write.
    Held(Id),
}

/// The most bytes of a pull or a delta, without listed writers and the delta itself.
pub(crate) const HEAD: usize = 48;

impl<'a> Message<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(2 * HEAD);
        put_number(self.wall, &mut out);
        put_word(self.token, &mut out);
        put_word(self.echo, &mut out);
        self.digest.encode(&mut out);
        out.push(match self.kind {
            Kind::News => 0,
            Kind::Probe(_) => 1,
            Kind::Reply(_) => 2,
            Kind::Pull => 3,
            Kind::Delta(_) => 4,
            Kind::TooLong => 5,
            Kind::Ambiguous => 6,
            Kind::Confirm(_) => 7,
            Kind::Held(_) => 8,
        });
        match self.kind {
            Kind::Probe(time) | Kind::Reply(time) => put_number(time, &mut out),
            Kind::Confirm(id) | Kind::Held(id) => id.encode(&mut out),
            Kind::Delta(delta) => {
                // A delta that is cut off between two writers would look complete.
                put_number(delta.len() as u64, &mut out);
                out.extend_from_slice(delta);
            }
            Kind::News | Kind::Pull | Kind::TooLong | Kind::Ambiguous => {}
        }
        out
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let reader = &mut Reader::new(bytes);
        let (wall, token, echo) = (reader.number()?, reader.word()?, reader.word()?);
        let digest = Digest::decode(reader)?;
        let kind = match reader.number()? {
            0 => Kind::News,
            1 => Kind::Probe(reader.number()?),
            2 => Kind::Reply(reader.number()?),
            3 => Kind::Pull,
            4 if reader.number()? == reader.rest().len() as u64 => Kind::Delta(reader.rest()),
            5 => Kind::TooLong,
            6 => Kind::Ambiguous,
            7 => Kind::Confirm(Id::decode(reader)?),
            8 => Kind::Held(Id::decode(reader)?),
            _ => return Err(Malformed::default()),
        };
        Ok(Self { wall, token, echo, digest, kind })
    }
}
