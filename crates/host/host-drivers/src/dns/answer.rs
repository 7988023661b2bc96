//! Answers one DNS query, or decides to forward it. Pure except for shuffling addresses. The input is untrusted: an
//! invalid query gets an error response or none, and never causes a failure.

use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, PTR, SOA};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};

use super::zone::{Lookup, QueryKind, Zone};

/// Maximum size of a UDP query in bytes. Resolvers send a few hundred at most.
pub const MAX_UDP_QUERY: usize = 4096;
/// Maximum UDP payload that is sent and advertised. It avoids fragmentation on current networks (DNS flag day 2020).
const UDP_PAYLOAD: u16 = 1232;
/// Maximum UDP payload without EDNS (RFC 1035, 4.2.1).
const PLAIN_PAYLOAD: u16 = 512;
/// Size of the shortest answer record: an IPv4 address with a compressed name.
const SHORTEST_RECORD: usize = 16;
/// Header size (RFC 1035, 4.1.1).
const HEADER_LEN: usize = 12;

/// The transport of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// A long response is truncated and marked with TC.
    Udp,
    Tcp,
}

/// How to handle a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// Send this response.
    Answer(Vec<u8>, ResponseKind),
    /// Forward it to the upstream resolvers.
    Forward,
    /// Do not respond: it is not a query, and a response could cause a loop.
    Ignore,
}

/// The kind of response, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResponseKind {
    /// NOERROR, with or without data.
    Found,
    /// NXDOMAIN.
    NxDomain,
    /// An invalid or refused query.
    Refused,
}

/// Answers one encoded query from `client`.
pub fn answer(zone: &Zone, client: IpAddr, packet: &[u8], transport: Transport) -> Reply {
    if packet.len() < HEADER_LEN || packet[2] & 0x80 != 0 {
        return Reply::Ignore;
    }
    let Ok(request) = Message::from_vec(packet) else {
        return error(&Message::query(), packet, ResponseCode::FormErr);
    };
    if request.metadata.message_type != MessageType::Query {
        return Reply::Ignore;
    }
    if request.metadata.op_code != OpCode::Query {
        return error(&request, packet, ResponseCode::NotImp);
    }
    let [question] = request.queries.as_slice() else {
        return error(&request, packet, ResponseCode::FormErr);
    };
    if request.edns.as_ref().is_some_and(|edns| edns.version() != 0) {
        return error(&request, packet, ResponseCode::BADVERS);
    }
    if question.query_class() != DNSClass::IN {
        return error(&request, packet, ResponseCode::Refused);
    }
    let kind = match question.query_type() {
        RecordType::A => QueryKind::V4,
        RecordType::AAAA => QueryKind::V6,
        RecordType::ANY => QueryKind::Any,
        RecordType::PTR => QueryKind::Pointer,
        RecordType::AXFR | RecordType::IXFR => return error(&request, packet, ResponseCode::Refused),
        RecordType::NS | RecordType::SOA | RecordType::DS | RecordType::DNSKEY => QueryKind::Zone,
        _ => QueryKind::Other,
    };
    let name = question.name().to_ascii().to_ascii_lowercase();
    match zone.find(client, name.trim_end_matches('.'), kind) {
        None => error(&request, packet, ResponseCode::Refused),
        Some(Lookup::External) => Reply::Forward,
        Some(found) => authoritative_reply(zone, &request, question, found, transport),
    }
}

/// Builds the SERVFAIL response to an encoded query.
pub(super) fn servfail(packet: &[u8]) -> Option<Vec<u8>> {
    if packet.len() < HEADER_LEN {
        return None;
    }
    let request = Message::from_vec(packet).unwrap_or_else(|_| Message::query());
    match error(&request, packet, ResponseCode::ServFail) {
        Reply::Answer(bytes, _) => Some(bytes),
        Reply::Forward | Reply::Ignore => None,
    }
}

fn response(request: &Message) -> Message {
    let mut response = Message::response(request.metadata.id, request.metadata.op_code);
    response.metadata.recursion_desired = request.metadata.recursion_desired;
    response.metadata.checking_disabled = request.metadata.checking_disabled;
    response.metadata.recursion_available = true;
    response.queries.clone_from(&request.queries);
    if request.edns.is_some() {
        let mut edns = Edns::new();
        edns.set_max_payload(UDP_PAYLOAD);
        response.edns = Some(edns);
    }
    response
}

/// Builds an error response. The id comes from the raw bytes, since the query may not have parsed.
fn error(request: &Message, packet: &[u8], code: ResponseCode) -> Reply {
    let mut response = response(request);
    response.metadata.id = u16::from_be_bytes([packet[0], packet[1]]);
    response.metadata.response_code = code;
    if response.queries.len() > 1 {
        response.queries.clear();
    }
    response.to_vec().map_or(Reply::Ignore, |bytes| Reply::Answer(bytes, ResponseKind::Refused))
}

fn authoritative_reply(
    zone: &Zone,
    request: &Message,
    question: &Query,
    found: Lookup,
    transport: Transport,
) -> Reply {
    let mut response = response(request);
    response.metadata.authoritative = true;
    let name = question.name().clone();
    let ttl = zone.ttl_s();
    let mut response_kind = ResponseKind::Found;
    match found {
        Lookup::Addresses(mut addresses) => {
            fastrand::shuffle(&mut addresses);
            let record = |ip| Record::from_rdata(name.clone(), ttl, address(ip));
            response.answers = addresses.into_iter().map(record).collect();
        }
        Lookup::Pointer(target) => match Name::from_ascii(format!("{target}.")) {
            Ok(target) => response.answers.push(Record::from_rdata(name, ttl, RData::PTR(PTR(target)))),
            Err(_) => response.authorities.push(soa_record(zone, &name)),
        },
        Lookup::NoData => {
            response.add_authority(soa_record(zone, question.name()));
        }
        Lookup::NxDomain | Lookup::External => {
            response_kind = ResponseKind::NxDomain;
            response.metadata.response_code = ResponseCode::NXDomain;
            response.add_authority(soa_record(zone, question.name()));
        }
    }
    let limit = match (transport, &request.edns) {
        (Transport::Tcp, _) => u16::MAX,
        (Transport::Udp, Some(edns)) => edns.max_payload().clamp(PLAIN_PAYLOAD, UDP_PAYLOAD),
        (Transport::Udp, None) => PLAIN_PAYLOAD,
    };
    encode_truncated(&response, limit).map_or(Reply::Ignore, |bytes| Reply::Answer(bytes, response_kind))
}

fn address(ip: IpAddr) -> RData {
    match ip {
        IpAddr::V4(ip) => RData::A(A(ip)),
        IpAddr::V6(ip) => RData::AAAA(AAAA(ip)),
    }
}

/// Returns the SOA record for negative caching (RFC 2308), with the same TTL as positive answers. Names outside the
/// zone, such as a bare `web`, use the root.
fn soa_record(zone: &Zone, name: &Name) -> Record {
    let root = Name::root;
    let apex = Name::from_ascii(format!("{}.", zone.domain())).unwrap_or_else(|_| root());
    let owner = if apex.zone_of(name) { apex.clone() } else { root() };
    let contact =
        Name::from_ascii("nobody").and_then(|nobody| nobody.append_domain(&apex)).unwrap_or_else(|_| root());
    let ttl = zone.ttl_s();
    Record::from_rdata(owner, ttl, RData::SOA(SOA::new(apex, contact, 1, 3600, 600, 86_400, ttl)))
}

/// Encodes a response within `limit`, dropping whole records so that a stub that ignores TC still gets some addresses.
fn encode_truncated(response: &Message, limit: u16) -> Option<Vec<u8>> {
    let limit = usize::from(limit);
    let full = response.to_vec().ok()?;
    if full.len() <= limit {
        return Some(full);
    }
    let mut truncated = response.clone();
    let excess = (full.len() - limit).div_ceil(SHORTEST_RECORD);
    truncated.answers.truncate(truncated.answers.len().saturating_sub(excess));
    truncated.metadata.truncation = true;
    let bytes = truncated.to_vec().ok()?;
    if bytes.len() <= limit { Some(bytes) } else { truncated.truncate().to_vec().ok() }
}

#[cfg(test)]
mod tests;
