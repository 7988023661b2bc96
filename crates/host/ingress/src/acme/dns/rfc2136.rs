//! Dynamic updates (RFC 2136) signed with TSIG (RFC 8945). hickory encodes the messages; its own signer would need all of
//! its DNSSEC code.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hickory_proto::op::{Header, Message, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::TXT;
use hickory_proto::rr::rdata::tsig::{TSIG, TsigAlgorithm, TsigError};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder, BinEncoder};

use super::{Change, TTL, TxtRecord, propagation};
use crate::BoxError;

/// Allowed clock skew in seconds.
const FUDGE: u16 = 300;
/// Position of ARCOUNT in the message header.
const ADDITIONAL_COUNT: std::ops::Range<usize> = 10..12;

/// A TSIG key.
#[derive(Debug)]
pub struct Key {
    name: Name,
    algorithm: TsigAlgorithm,
    secret: hmac::Key,
}

impl Key {
    /// Parses `[ALGORITHM:]NAME` and a base64 secret.
    ///
    /// # Errors
    /// Returns a message that names the invalid part.
    pub fn new(name: &str, secret: &str) -> Result<Self, &'static str> {
        let (algorithm, name) = name.split_once(':').unwrap_or(("hmac-sha256", name));
        let (algorithm, hash) = match algorithm {
            "hmac-sha256" => (TsigAlgorithm::HmacSha256, hmac::HMAC_SHA256),
            "hmac-sha384" => (TsigAlgorithm::HmacSha384, hmac::HMAC_SHA384),
            "hmac-sha512" => (TsigAlgorithm::HmacSha512, hmac::HMAC_SHA512),
            _ => return Err("the TSIG algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512"),
        };
        let name = absolute(name).ok().filter(|it| !it.is_root()).ok_or("the TSIG key needs a valid name")?;
        let secret = STANDARD.decode(secret).map_err(|_| "the TSIG secret must be in base64")?;
        Ok(Self { name, algorithm, secret: hmac::Key::new(hash, &secret) })
    }

    /// Returns the data that a MAC covers: `prefix`, the message without its TSIG record, and that record's variables.
    fn signed_data(&self, prefix: &[u8], message: &[u8], tsig: &TSIG) -> Result<Vec<u8>, BoxError> {
        let mut variables = Vec::new();
        tsig.emit_tsig_for_mac(&mut BinEncoder::new(&mut variables), &self.name)?;
        Ok([prefix, message, &variables].concat())
    }

    /// Returns the signed message and its MAC.
    fn sign(&self, mut message: Message, now: u64) -> Result<(Vec<u8>, Vec<u8>), BoxError> {
        let tsig =
            TSIG::new(self.algorithm.clone(), now, FUDGE, Vec::new(), message.metadata.id, None, Vec::new());
        let mac =
            hmac::sign(&self.secret, &self.signed_data(&[], &message.to_vec()?, &tsig)?).as_ref().to_vec();
        let mut record = Record::from_rdata(self.name.clone(), 0, RData::TSIG(tsig.set_mac(mac.clone())));
        record.dns_class = DNSClass::ANY;
        message.add_additional(record);
        Ok((message.to_vec()?, mac))
    }

    /// Accepts only a successful response that is signed for the request with this MAC.
    ///
    /// # Errors
    /// Fails if the server rejected the update or the response is invalid.
    pub fn check_response(&self, response: &[u8], request_mac: &[u8]) -> Result<(), BoxError> {
        let mut decoder = BinDecoder::new(response);
        let Header { metadata, counts } = Header::read(&mut decoder)?;
        Message::read_queries(&mut decoder, counts.queries.into())?;
        let mut last = None;
        for _ in [counts.answers, counts.authorities, counts.additionals].into_iter().flat_map(|it| 0..it) {
            last = Some((decoder.index(), Record::<RData>::read(&mut decoder)?.data));
        }
        let signature = match last {
            Some((start, RData::TSIG(tsig))) if counts.additionals > 0 => Some((start, tsig)),
            _ => None,
        };
        if let Some(reason) =
            rejection_message(metadata.response_code, signature.as_ref().and_then(|(_, it)| it.error))
        {
            return Err(reason.into());
        }
        let (start, tsig) = signature.ok_or("the name server's response is not signed")?;
        let mut message = response[..start].to_vec();
        message[..2].copy_from_slice(&tsig.oid.to_be_bytes());
        message[ADDITIONAL_COUNT].copy_from_slice(&(counts.additionals - 1).to_be_bytes());
        let prefix = [&u16::try_from(request_mac.len())?.to_be_bytes()[..], request_mac].concat();
        let verified = hmac::verify(&self.secret, &self.signed_data(&prefix, &message, &tsig)?, &tsig.mac);
        verified.map_err(|_| "the name server's response has a wrong signature".into())
    }
}

fn rejection_message(code: ResponseCode, tsig: Option<TsigError>) -> Option<String> {
    let reason = match (code, tsig) {
        (ResponseCode::NoError, None) => return None,
        (_, Some(TsigError::BadSig)) => "the TSIG secret is wrong".to_owned(),
        (_, Some(TsigError::BadKey)) => {
            "check the TSIG key's name and algorithm, and that it may update the zone".to_owned()
        }
        (_, Some(TsigError::BadTime)) => {
            "its clock differs from this server's by more than 5 minutes".to_owned()
        }
        _ => format!("{code}; check that it is the zone's primary and lets the key update TXT records"),
    };
    Some(format!("the name server refused the update: {reason}"))
}

fn absolute(name: &str) -> Result<Name, BoxError> {
    Ok(Name::from_ascii(format!("{}.", name.trim_end_matches('.')))?)
}

pub(super) async fn update(
    server: &str,
    key: &Key,
    change: Change,
    txt: TxtRecord<'_>,
) -> Result<(), BoxError> {
    let mut record =
        Record::from_rdata(absolute(txt.name)?, TTL, RData::TXT(TXT::new(vec![txt.value.to_owned()])));
    if change == Change::Remove {
        // Section 2.5.4: deletes this value only.
        record.dns_class = DNSClass::NONE;
        record.ttl = 0;
    }
    let mut message = Message::query();
    message.metadata.op_code = OpCode::Update;
    message.add_query(Query::query(absolute(txt.zone)?, RecordType::SOA)).add_authority(record);
    let (request, mac) = key.sign(message, std::time::UNIX_EPOCH.elapsed()?.as_secs())?;
    key.check_response(&propagation::exchange(server, &request).await?, &mac)
}
