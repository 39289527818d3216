//! Reads a question, and writes an answer that fits.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use hickory_proto::ProtoError;
use hickory_proto::op::{
    Edns, Header, Message, MessageType, Metadata, OpCode, ResponseCode, emit_message_parts,
};
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use hickory_proto::serialize::binary::{BinDecodable as _, BinEncodable, BinEncoder};

use super::records::{Found, Records, Zone};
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
/// The flag `tc` in the third byte of a message.
const TRUNCATED: u8 = 0x02;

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
    let records = result.unwrap_or_else(|code| Records { error: Some(code), ..Records::default() });
    let code = records.error.unwrap_or(ResponseCode::NoError);
    response.metadata.response_code = code;
    response.metadata.authoritative =
        [ResponseCode::NoError, ResponseCode::NXDomain].contains(&code);
    if response.metadata.authoritative && records.found.is_empty() && records.aliases.is_empty() {
        response.authorities.push(zone.authority());
    }
    let has_addresses = matches!(records.found.first(), Some(Found::Address(_)));
    let mut bytes = fill(&mut response, zone, records, room.into());
    // A client without EDNS may lack TCP too, and dnsmasq removes all records from an answer with the flag.
    if let Some(bytes) = bytes.as_mut().filter(|_| has_addresses && response.edns.is_none()) {
        bytes[2] &= !TRUNCATED;
    }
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

async fn find(agent: &Agent, zone: &Zone, question: &Message) -> Result<Records, ResponseCode> {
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
/// address if that is known, because HAProxy drops a server without one.
fn fill(
    response: &mut Message,
    zone: &Zone,
    Records { aliases, mut found, .. }: Records,
    room: usize,
) -> Option<Vec<u8>> {
    fastrand::shuffle(&mut found);
    found.splice(..0, aliases.iter().cloned().map(Found::Alias));
    let mut count = found.len().min(room / SHORTEST);
    loop {
        // Each alias is the name of the next record, and the last one that of all others.
        let answer = |(place, found): (usize, _)| {
            let name = aliases[..place.min(aliases.len())].last().map(|name| &**name);
            Answer { name, data: zone.data(found), ttl: zone.ttl }
        };
        let answers = Vec::from_iter(found[..count].iter().enumerate().map(answer));
        let target =
            |found: &Found| if let Found::Server { ip, .. } = *found { Some(ip) } else { None };
        let targets = BTreeSet::from_iter(found[..count].iter().filter_map(target));
        response.additionals = targets.into_iter().map(|ip| zone.glue(ip)).collect();
        response.metadata.truncation = count < found.len();
        let mut bytes = Vec::with_capacity(512);
        let header = emit_message_parts(
            &response.metadata,
            &mut response.queries.iter(),
            &mut answers.iter(),
            &mut response.authorities.iter(),
            &mut response.additionals.iter(),
            response.edns.as_ref(),
            None,
            &mut BinEncoder::new(&mut bytes),
        );
        // The encoder itself stops at 64 KiB, wherever that is.
        let counts = header.ok()?.counts;
        let others = response.additionals.len() + usize::from(response.edns.is_some());
        let is_cut = [counts.answers, counts.additionals].map(usize::from) != [count, others];
        if count == 0 || (bytes.len() <= room && !is_cut) {
            return Some(bytes);
        }
        count = if is_cut { count * 7 / 8 } else { count * room / bytes.len() };
    }
}

/// A record. hickory compresses only the first 120 names of a message, which would halve the number of
/// addresses in a long one.
struct Answer<'a> {
    /// `None` for the name in the question.
    name: Option<&'a Name>,
    data: RData,
    ttl: u32,
}

impl BinEncodable for Answer<'_> {
    fn emit(&self, encoder: &mut BinEncoder<'_>) -> Result<(), ProtoError> {
        match self.name {
            Some(name) => name.emit(encoder)?,
            // A pointer to the end of the header, where the question begins.
            None => encoder.emit_u16(0xc000 | 12)?,
        }
        self.data.record_type().emit(encoder)?;
        DNSClass::IN.emit(encoder)?;
        encoder.emit_u32(self.ttl)?;
        let place = encoder.place::<u16>()?;
        self.data.emit(encoder)?;
        let length = u16::try_from(encoder.len_since_place(&place)).expect("a record is short");
        place.replace(encoder, length)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use hickory_proto::op::Query;

    use super::*;

    /// Returns the answer by TCP if there are so many records.
    fn by_tcp(count: u32, kind: RecordType) -> Message {
        let ips = (0..count).map(|n| Ipv4Addr::from_bits(n).into());
        let server = |ip| Found::Server { ip, port: 80, weight: 1 };
        let found =
            ips.map(|ip| if kind == RecordType::A { Found::Address(ip) } else { server(ip) });
        let mut response = Message::response(0, OpCode::Query);
        response.add_query(Query::query("web.service.mingle.".parse().unwrap(), kind));
        let zone = Zone::new("mingle", "dc1", 0);
        let records = Records { found: found.collect(), ..Records::default() };
        let bytes = fill(&mut response, &zone, records, u16::MAX.into());
        Message::from_vec(&bytes.unwrap()).unwrap()
    }

    #[test]
    fn thousands_of_addresses_fit_and_an_answer_with_more_says_that_it_is_cut() {
        let whole = by_tcp(4000, RecordType::A);
        assert!(whole.answers.iter().all(|record| record.name == whole.queries[0].name));
        let different = BTreeSet::from_iter(whole.answers.iter().map(|it| it.data.to_string()));
        assert_eq!((different.len(), whole.metadata.truncation), (4000, false));
        for (kind, least, glue) in [(RecordType::A, 3500, 0), (RecordType::SRV, 800, 1)] {
            let Message { metadata, answers, additionals, .. } = by_tcp(30_000, kind);
            assert!(metadata.truncation && answers.len() >= least, "{}", answers.len());
            assert_eq!(additionals.len(), glue * answers.len());
        }
    }
}
