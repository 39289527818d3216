use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::{Cause, Evidence, Via};
use mingle_wire::Incarnation;

/// The evidence for a member's state. Most members have only joined, and then the address that the
/// news came from says everything, in a tenth of the memory.
#[derive(Clone, Debug)]
pub(super) enum Reason {
    JoinInPacket(SocketAddrV4),
    JoinOnStream(SocketAddrV4),
    Other(Arc<Evidence>),
}

impl Reason {
    /// Stores the evidence about a member with this incarnation.
    pub(super) fn new(evidence: &Arc<Evidence>, incarnation: Incarnation) -> Self {
        let is_join = **evidence == join(incarnation, evidence.via);
        match evidence.via {
            Via::Packet(SocketAddr::V4(from)) if is_join => Self::JoinInPacket(from),
            Via::Stream(SocketAddr::V4(from)) if is_join => Self::JoinOnStream(from),
            Via::Own | Via::Packet(_) | Via::Stream(_) => Self::Other(Arc::clone(evidence)),
        }
    }

    /// Returns the evidence. `incarnation` must be the same as in [`Reason::new`].
    pub(super) fn evidence(&self, incarnation: Incarnation) -> Arc<Evidence> {
        match self {
            Self::JoinInPacket(from) => Arc::new(join(incarnation, Via::Packet((*from).into()))),
            Self::JoinOnStream(from) => Arc::new(join(incarnation, Via::Stream((*from).into()))),
            Self::Other(evidence) => Arc::clone(evidence),
        }
    }
}

const fn join(incarnation: Incarnation, via: Via) -> Evidence {
    let (before, last_ack) = (None, None);
    Evidence { incarnation, before, cause: Cause::Announced, via, last_ack, lag: Duration::ZERO }
}

#[cfg(test)]
mod tests {
    use mingle_wire::State;

    use super::*;

    #[test]
    fn all_evidence_reads_back_whole_and_plain_joins_take_no_allocation() {
        let [v4, v6]: [SocketAddr; 2] = ["10.0.0.1:1", "[::1]:1"].map(|it| it.parse().unwrap());
        let first = Incarnation::FIRST;
        let table = [
            (join(first, Via::Packet(v4)), true),
            (join(first, Via::Stream(v4)), true),
            (join(first, Via::Packet(v6)), false),
            (join(first.next(), Via::Packet(v4)), false),
            (Evidence { before: Some(State::Dead), ..join(first, Via::Packet(v4)) }, false),
        ];
        for (evidence, is_compact) in table {
            let evidence = Arc::new(evidence);
            let reason = Reason::new(&evidence, first);
            assert_eq!(Arc::strong_count(&evidence) == 1, is_compact, "{evidence:?}");
            assert_eq!(reason.evidence(first), evidence);
        }
    }
}
