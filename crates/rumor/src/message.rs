//! The messages between peers, in packets and on streams.

use mingle_reconcile::codec::{Malformed, Reader, put_bytes, put_number, put_word};
use mingle_reconcile::{Digest, Id};

use crate::Progress;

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
    /// `None` in a delta, and from or for a node of version 1, which ignores these bytes.
    pub(crate) extension: Option<Extension<'a>>,
}

/// The end of a message. It begins with [`VERSION`], and announces that the sender reads such deltas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extension<'a> {
    /// The bytes that the sender stores.
    pub(crate) size: u64,
    /// A probe has a question about times to live here, and a reply has the answer.
    pub(crate) times: &'a [u8],
    /// `None` from or for a node before mingle 0.5, which ignores these bytes.
    pub(crate) report: Option<Report>,
}

/// The state of the sender. It announces that the sender knows all kinds from [`Kind::PullUpTo`] on.
///
/// Its encoding is a number with one bit for each field, and then the optional fields that are set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    /// `true` if its first sync is complete.
    pub(crate) is_synced: bool,
    /// `true` if the receiver is its parent.
    pub(crate) is_child: bool,
    /// In the probes and replies of a gateway, its mean distance to the other zones.
    pub(crate) remoteness: Option<u16>,
    /// In an offer, the last count that the receiver has acknowledged.
    pub(crate) acknowledged: Option<u64>,
    /// In the reply to an equal digest, [`Replica::content`](mingle_reconcile::Replica::content) as a
    /// word. It came with mingle 0.6.
    pub(crate) content: Option<u64>,
}

const VERSION: u64 = 2;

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
    /// Refuses a pull, because its digest lists too few writers. Its own digest lists more of them, or none.
    Ambiguous,
    /// Requests a [`Kind::Held`] as soon as the receiver has stored this write.
    Confirm(Id),
    /// Confirms that the sender has stored this write.
    Held(Id),
    /// Passes on the deltas that lead to the sender's `count`, each with its length in front. They need
    /// the push that led to `after`, unless that is 0. With `has_ages`, each delta follows its age in
    /// milliseconds.
    Push { after: u64, count: u64, deltas: &'a [u8], has_ages: bool },
    /// Announces the digest to a neighbour in the tree, and requests a [`Kind::Ack`].
    Offer,
    /// Reports that the sender has all that the receiver had at this count; 0 if that is unknown.
    Ack(u64),
    /// Announces the digest, and asks the receiver to announce its writes up to this count too.
    Alarm(u64),
    /// Pulls on a stream, unless the delta has more bytes than this.
    PullUpTo(u64),
    /// Reports that the sender has not opened the replica.
    Absent,
    /// Asks a nearby peer to wait for the sender's download.
    Fetching(Progress),
    /// Asks a peer to wait for the tree, because a zone above is downloading.
    Coming,
}

/// The most bytes of a pull or a delta, without listed writers and the delta itself.
pub(crate) const HEAD: usize = 48;
/// The most bytes of a push, without its deltas.
pub(crate) const PUSH_HEAD: usize = HEAD + 28;

/// Returns the response to a packet for a replica that is not open, if the sender expects one.
#[must_use]
pub fn answer_absent(packet: &[u8]) -> Option<Vec<u8>> {
    let Message { token: echo, kind, extension, .. } = Message::decode(packet, 0).ok()?;
    let expects_answer = matches!(kind, Kind::Probe(_) | Kind::Offer | Kind::Push { .. });
    let (digest, kind) = (Digest::default(), Kind::Absent);
    let answer = Message { wall: 0, token: 0, echo, digest, kind, extension: None };
    (expects_answer && extension?.report.is_some()).then(|| answer.encode(0))
}

impl<'a> Message<'a> {
    /// Encodes the start of a message. Only a delta can continue in `more` bytes.
    pub(crate) fn encode(&self, more: usize) -> Vec<u8> {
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
            Kind::Push { has_ages: false, .. } => 9,
            Kind::Offer => 10,
            Kind::Ack(_) => 11,
            Kind::Alarm(_) => 12,
            Kind::PullUpTo(_) => 13,
            Kind::Absent => 14,
            Kind::Fetching(_) => 15,
            Kind::Coming => 16,
            Kind::Push { has_ages: true, .. } => 17,
        });
        match self.kind {
            Kind::Probe(time) | Kind::Reply(time) => put_number(time, &mut out),
            Kind::Ack(count) | Kind::Alarm(count) => put_number(count, &mut out),
            Kind::PullUpTo(bytes) => put_number(bytes, &mut out),
            Kind::Fetching(Progress { received, total }) => {
                put_number(received, &mut out);
                put_number(total.unwrap_or(0), &mut out);
            }
            Kind::Confirm(id) | Kind::Held(id) => id.encode(&mut out),
            Kind::Push { after, count, deltas, .. } => {
                put_number(after, &mut out);
                put_number(count, &mut out);
                put_bytes(deltas, &mut out);
            }
            Kind::Delta(delta) => {
                // A delta that is cut off between two writers would look complete.
                put_number((delta.len() + more) as u64, &mut out);
                out.extend_from_slice(delta);
            }
            Kind::News
            | Kind::Pull
            | Kind::TooLong
            | Kind::Ambiguous
            | Kind::Offer
            | Kind::Absent
            | Kind::Coming => {}
        }
        if let Some(Extension { size, times, report }) = self.extension {
            [VERSION, size, times.len() as u64].into_iter().for_each(|it| put_number(it, &mut out));
            out.extend_from_slice(times);
            report.into_iter().for_each(|report| report.encode(&mut out));
        }
        out
    }

    /// Decodes the start of a message. Only a delta can continue in `more` bytes.
    pub(crate) fn decode(bytes: &'a [u8], more: usize) -> Result<Self, Malformed> {
        let reader = &mut Reader::new(bytes);
        let (wall, token, echo) = (reader.number()?, reader.word()?, reader.word()?);
        let digest = Digest::decode(reader)?;
        let kind = match reader.number()? {
            0 => Kind::News,
            1 => Kind::Probe(reader.number()?),
            2 => Kind::Reply(reader.number()?),
            3 => Kind::Pull,
            4 if reader.number()? == (reader.rest().len() + more) as u64 => {
                let kind = Kind::Delta(reader.rest());
                return Ok(Self { wall, token, echo, digest, kind, extension: None });
            }
            5 => Kind::TooLong,
            6 => Kind::Ambiguous,
            7 => Kind::Confirm(Id::decode(reader)?),
            8 => Kind::Held(Id::decode(reader)?),
            kind @ (9 | 17) => Kind::Push {
                has_ages: kind == 17,
                after: reader.number()?,
                count: reader.number()?,
                deltas: reader.bytes()?,
            },
            10 => Kind::Offer,
            11 => Kind::Ack(reader.number()?),
            12 => Kind::Alarm(reader.number()?),
            13 => Kind::PullUpTo(reader.number()?),
            14 => Kind::Absent,
            15 => Kind::Fetching(Progress {
                received: reader.number()?,
                total: Some(reader.number()?).filter(|&total| total > 0),
            }),
            16 => Kind::Coming,
            _ => return Err(Malformed::default()),
        };
        let extension =
            (!reader.rest().is_empty()).then(|| Extension::decode(reader)).transpose()?;
        Ok(Self { wall, token, echo, digest, kind, extension })
    }
}

impl<'a> Extension<'a> {
    /// Ignores further bytes, which later versions may add.
    fn decode(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let (version, size, times) = (reader.number()?, reader.number()?, reader.bytes()?);
        let report = (!reader.rest().is_empty()).then(|| Report::decode(reader)).transpose()?;
        (version >= VERSION).then_some(Self { size, times, report }).ok_or_else(Malformed::default)
    }
}

impl Report {
    fn encode(self, out: &mut Vec<u8>) {
        let fields = [self.remoteness.map(u64::from), self.acknowledged];
        let bits = [self.is_synced, self.is_child].into_iter().chain(fields.map(|it| it.is_some()));
        let bits = bits.chain([self.content.is_some()]);
        put_number(bits.zip(0..).map(|(is_set, bit)| u64::from(is_set) << bit).sum(), out);
        fields.into_iter().flatten().for_each(|field| put_number(field, out));
        self.content.into_iter().for_each(|content| put_word(content, out));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let bits = reader.number()?;
        let is_set = |bit: u32| bits & (1 << bit) != 0;
        let mut field = |bit| is_set(bit).then(|| reader.number()).transpose();
        let remoteness = field(2)?.map(|number| u16::try_from(number).unwrap_or(u16::MAX));
        let (acknowledged, content) = (field(3)?, is_set(4).then(|| reader.word()).transpose()?);
        Ok(Self { is_synced: is_set(0), is_child: is_set(1), remoteness, acknowledged, content })
    }
}
