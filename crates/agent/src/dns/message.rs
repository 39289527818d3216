//! Reads a question, and writes an answer that fits.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::{DNSClass, RecordType};
use hickory_proto::serialize::binary::BinDecodable as _;

use super::records::{Found, Zone};
use crate::agent::Agent;

/// The way on which a question has come.
#[derive(Clone, Copy)]
pub(super) enum Carrier {
    /// UDP from another machine.
    Udp,
    /// UDP from this machine.
    Loopback,
    Tcp,
}

impl Carrier {
    /// Returns the most bytes in an answer, if the client says that it takes so many.
    fn room(self, asked: u16) -> u16 {
        match self {
            // Larger datagrams are fragmented, and would amplify attacks.
            Self::Udp => asked.min(1232),
            // HAProxy asks for up to this, and never repeats a question by TCP.
            Self::Loopback => asked.min(8192),
            Self::Tcp => u16::MAX,
        }
    }
}

/// The fewest bytes of a record.
const SHORTEST: usize = 16;

/// Returns `None` for bytes that get no answer: too few for a header, or an answer themselves.
pub(super) async fn answer(
    agent: &Agent,
    zone: &Zone,
    bytes: &[u8],
    carrier: Carrier,
) -> Option<Vec<u8>> {
    let counters = &agent.catalogue.dns;
    let header = Header::from_bytes(bytes).ok();
    let Some(header) = header.filter(|it| it.metadata.message_type == MessageType::Query) else {
        counters.refused.fetch_add(1, Ordering::Relaxed);
        return None;
    };
    let mut response = Message::response(0, OpCode::Query);
    response.metadata = Metadata::response_from_request(&header.metadata);
    let (mut room, mut result) = (carrier.room(512), Err(ResponseCode::FormErr));
    if let Ok(question) = Message::from_vec(bytes) {
        room = carrier.room(question.max_payload());
        result = find(agent, zone, &question).await;
        response.edns = question.edns.map(|_| Edns::new().set_max_payload(1232).clone());
        response.queries = question.queries.into_iter().take(1).collect();
    }
    let code = result.as_ref().err().copied().unwrap_or(ResponseCode::NoError);
    let found = result.unwrap_or_default();
    response.metadata.response_code = code;
    response.metadata.authoritative =
        [ResponseCode::NoError, ResponseCode::NXDomain].contains(&code);
    if response.metadata.authoritative && found.is_empty() {
        response.authorities.push(zone.authority());
    }
    let bytes = fill(&mut response, zone, found, room.into());
    let counter = match code {
        ResponseCode::NoError if response.metadata.truncation => &counters.truncated,
        ResponseCode::NoError => &counters.answered,
        ResponseCode::NXDomain => &counters.unknown,
        ResponseCode::ServFail => &counters.failed,
        _ => &counters.refused,
    };
    counter.fetch_add(1, Ordering::Relaxed);
    bytes
}

async fn find(agent: &Agent, zone: &Zone, question: &Message) -> Result<Vec<Found>, ResponseCode> {
    match &question.queries[..] {
        _ if question.metadata.op_code != OpCode::Query => Err(ResponseCode::NotImp),
        _ if question.version() > 0 => Err(ResponseCode::BADVERS),
        [query] if [RecordType::AXFR, RecordType::IXFR].contains(&query.query_type) => {
            Err(ResponseCode::Refused)
        }
        [query] if query.query_class == DNSClass::IN => zone.find(agent, query).await,
        [_] => Err(ResponseCode::Refused),
        _ => Err(ResponseCode::FormErr),
    }
}

/// Encodes the response with as many records as fit, in random order. Each SRV record comes with its
/// address, because HAProxy drops a server without one.
fn fill(
    response: &mut Message,
    zone: &Zone,
    mut found: Vec<Found>,
    room: usize,
) -> Option<Vec<u8>> {
    fastrand::shuffle(&mut found);
    let mut count = found.len().min(room / SHORTEST);
    loop {
        let record = |&found| zone.record(&response.queries[0].name, found);
        response.answers = found[..count].iter().map(record).collect();
        let target =
            |found: &Found| if let Found::Server { ip, .. } = *found { Some(ip) } else { None };
        let targets = BTreeSet::from_iter(found[..count].iter().filter_map(target));
        response.additionals = targets.into_iter().map(|ip| zone.glue(ip)).collect();
        response.metadata.truncation = false;
        let bytes = response.to_vec().ok()?;
        // The encoder itself stops at 64 KiB, wherever that is.
        let is_cut = Header::from_bytes(&bytes).ok()?.metadata.truncation;
        if count == 0 || (bytes.len() <= room && !is_cut) {
            response.metadata.truncation = count < found.len();
            return if count < found.len() { response.to_vec().ok() } else { Some(bytes) };
        }
        count = if is_cut { count * 7 / 8 } else { count * room / bytes.len() };
    }
}
