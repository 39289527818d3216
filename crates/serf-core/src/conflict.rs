//! The answer to an agent's query about the owner of a name (Serf's `handleConflict`).

use mingle_proto::Member;
use mingle_wire::State;
use mingle_wire::memberlist::tags;
use mingle_wire::msgpack::Writer;

use crate::message::kind;

/// The query that agents send if two nodes claim the same name (Serf's `resolveNodeConflict`).
pub(crate) const QUERY: &str = "_serf_conflict";

/// The numbers of Serf's `MemberStatus`.
#[derive(Clone, Copy, Debug)]
pub enum MemberStatus {
    /// Alive or suspect.
    Alive = 1,
    /// It has announced that it leaves.
    Leaving = 2,
    /// It has said goodbye.
    Left = 3,
    /// It was declared dead.
    Failed = 4,
}

impl From<State> for MemberStatus {
    fn from(state: State) -> Self {
        match state {
            State::Alive | State::Suspect => Self::Alive,
            State::Left => Self::Left,
            State::Dead => Self::Failed,
        }
    }
}

/// Describes the owner, without its tags if they would take more than so many bytes.
pub(crate) fn answer(owner: &Member, room: usize) -> Vec<u8> {
    let whole = encode_member(owner, owner.meta());
    if whole.len() <= room { whole } else { encode_member(owner, &NO_TAGS) }
}

/// The meta of a node without tags.
const NO_TAGS: [u8; 2] = [0xff, 0x80];

fn encode_member(member: &Member, meta: &[u8]) -> Vec<u8> {
    let (address, [pmin, pmax, pcur, dmin, dmax, dcur]) =
        (member.address(), member.versions().0.map(u64::from));
    let mut bytes = vec![kind::CONFLICT];
    let mut writer = Writer::new(&mut bytes);
    writer.map(11).str("Addr").bytes(address.ip.as_bytes());
    writer.str("DelegateCur").u64(dcur).str("DelegateMax").u64(dmax).str("DelegateMin").u64(dmin);
    writer.str("Name").str(member.name()).str("Port").u64(address.port.into());
    writer.str("ProtocolCur").u64(pcur).str("ProtocolMax").u64(pmax).str("ProtocolMin").u64(pmin);
    writer.str("Status").u64(MemberStatus::from(member.state) as u64);
    let tags = tags::decode(meta);
    writer.str("Tags").map(tags.len());
    for (name, value) in &tags {
        writer.str(name).str(value);
    }
    bytes
}
