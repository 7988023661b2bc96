//! Decodes only what load generation needs of a `ServerToAgent`: `instance_uid`, the flags, the error message and the
//! offered configuration hash.

/// An invalid response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ResponseError {
    /// Invalid protobuf.
    #[error("the response is not a ServerToAgent")]
    Malformed,
    /// The response is addressed to another agent.
    #[error("the response has a missing or wrong instance_uid")]
    Uid,
    /// `error_response` is set: the message was not processed.
    #[error("the server refused the message: {0}")]
    Refused(String),
    /// The server lost state: a message was dropped or reordered.
    #[error("the server requested the full state again")]
    FullStateRequested,
    /// The agent requires signed messages.
    #[error("the response is not signed")]
    Unsigned,
    /// An HTTP status other than 200.
    #[error("the server answered with HTTP status {0}")]
    Status(u16),
}

const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const BYTES: u64 = 2;
const FIXED32: u64 = 5;

/// Validates the response to a message from `uid`.
pub(super) fn check(mut rest: &[u8], uid: &[u8; 16]) -> Result<(), ResponseError> {
    let mut found = false;
    while !rest.is_empty() {
        let tag = varint(&mut rest)?;
        match (tag >> 3, tag & 7) {
            (1, BYTES) => found = take(&mut rest)? == uid,
            (2, BYTES) => return Err(ResponseError::Refused(reason(take(&mut rest)?))),
            (6, VARINT) if varint(&mut rest)? & 1 == 1 => return Err(ResponseError::FullStateRequested),
            (6, VARINT) => {}
            (_, wire_type) => skip(&mut rest, wire_type)?,
        }
    }
    if found { Ok(()) } else { Err(ResponseError::Uid) }
}

/// The payload of a signed message, or an unsigned heartbeat response. The signature is not verified, which would take
/// more of the machine than the server under test.
pub(super) fn signed_payload(response: &[u8]) -> Result<&[u8], ResponseError> {
    let mut rest = response;
    let mut payload = None;
    let mut has_signature = false;
    while !rest.is_empty() {
        let tag = varint(&mut rest)?;
        match (tag >> 3, tag & 7) {
            (14, BYTES) => payload = Some(take(&mut rest)?),
            (15, BYTES) => has_signature = !take(&mut rest)?.is_empty(),
            (1 | 16, wire_type) => skip(&mut rest, wire_type)?,
            _ => return Err(ResponseError::Unsigned),
        }
    }
    match payload {
        Some(_) if !has_signature => Err(ResponseError::Unsigned),
        Some(payload) => Ok(payload),
        None => Ok(response),
    }
}

/// The hash of the remote configuration that a message offers.
pub(super) fn offered_hash(mut rest: &[u8]) -> Result<Option<&[u8]>, ResponseError> {
    while !rest.is_empty() {
        let tag = varint(&mut rest)?;
        match (tag >> 3, tag & 7) {
            (3, BYTES) => {
                let mut offer = take(&mut rest)?;
                while !offer.is_empty() {
                    let tag = varint(&mut offer)?;
                    match (tag >> 3, tag & 7) {
                        (2, BYTES) => return take(&mut offer).map(Some),
                        (_, wire_type) => skip(&mut offer, wire_type)?,
                    }
                }
                return Err(ResponseError::Malformed);
            }
            (_, wire_type) => skip(&mut rest, wire_type)?,
        }
    }
    Ok(None)
}

fn skip(rest: &mut &[u8], wire_type: u64) -> Result<(), ResponseError> {
    let length = match wire_type {
        VARINT => return varint(rest).map(drop),
        BYTES => return take(rest).map(drop),
        FIXED64 => 8,
        FIXED32 => 4,
        _ => return Err(ResponseError::Malformed),
    };
    *rest = rest.get(length..).ok_or(ResponseError::Malformed)?;
    Ok(())
}

/// The `error_message` of a `ServerErrorResponse`, or a placeholder.
fn reason(mut rest: &[u8]) -> String {
    while let Ok(tag) = varint(&mut rest) {
        match (tag >> 3, tag & 7) {
            (2, BYTES) => {
                return take(&mut rest).map(|text| String::from_utf8_lossy(text).into()).unwrap_or_default();
            }
            (_, wire_type) if skip(&mut rest, wire_type).is_ok() => {}
            _ => break,
        }
    }
    "no reason given".into()
}

fn varint(rest: &mut &[u8]) -> Result<u64, ResponseError> {
    let mut value = 0;
    for index in 0..10 {
        let (&byte, tail) = rest.split_first().ok_or(ResponseError::Malformed)?;
        *rest = tail;
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(ResponseError::Malformed)
}

fn take<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], ResponseError> {
    let length = usize::try_from(varint(rest)?).map_err(|_| ResponseError::Malformed)?;
    let (head, tail) = rest.split_at_checked(length).ok_or(ResponseError::Malformed)?;
    *rest = tail;
    Ok(head)
}

#[cfg(test)]
mod tests {
    use opamp_proto::wire::{Message, ServerErrorResponseType, ServerToAgent, SignedServerToAgent};

    use super::*;

    const UID: [u8; 16] = [7; 16];

    fn checked(message: &ServerToAgent) -> Result<(), ResponseError> {
        check(&message.encode_to_vec(), &UID)
    }

    #[test]
    fn only_a_heartbeat_response_passes_without_a_signature() {
        let heartbeat = ServerToAgent { instance_uid: UID.to_vec().into(), ..Default::default() };
        let plain = ServerToAgent { capabilities: 7, ..heartbeat.clone() }.encode_to_vec();
        let heartbeat = heartbeat.encode_to_vec();
        assert_eq!(signed_payload(&heartbeat), Ok(&heartbeat[..]));
        assert_eq!(signed_payload(&plain), Err(ResponseError::Unsigned));
        let mut envelope = SignedServerToAgent { payload: plain.clone().into(), ..Default::default() };
        assert_eq!(signed_payload(&envelope.encode_to_vec()), Err(ResponseError::Unsigned));
        envelope.signature = "signature".into();
        assert_eq!(signed_payload(&envelope.encode_to_vec()), Ok(&plain[..]));
    }

    #[test]
    fn accepts_only_a_plain_response() {
        let good = ServerToAgent { instance_uid: UID.to_vec().into(), capabilities: 7, ..Default::default() };
        assert_eq!(checked(&good), Ok(()));
        let other = ServerToAgent { instance_uid: vec![8; 16].into(), ..Default::default() };
        assert_eq!(checked(&other), Err(ResponseError::Uid));
        assert_eq!(checked(&ServerToAgent::default()), Err(ResponseError::Uid));
        let again = ServerToAgent { flags: 1, ..good.clone() };
        assert_eq!(checked(&again), Err(ResponseError::FullStateRequested));
        let refusal =
            ServerToAgent::refuse(UID.to_vec().into(), ServerErrorResponseType::BadRequest, "too odd");
        assert_eq!(checked(&refusal), Err(ResponseError::Refused("too odd".into())));
    }

    #[test]
    fn extracts_the_offered_hash() {
        use opamp_proto::wire::{AgentConfigMap, AgentRemoteConfig};
        let config = AgentRemoteConfig {
            config: Some(AgentConfigMap::default()),
            config_hash: b"hash".to_vec().into(),
        };
        let offer = ServerToAgent {
            instance_uid: UID.to_vec().into(),
            remote_config: Some(config),
            ..Default::default()
        };
        assert_eq!(offered_hash(&offer.encode_to_vec()), Ok(Some(&b"hash"[..])));
        assert_eq!(offered_hash(&ServerToAgent::default().encode_to_vec()), Ok(None));
    }

    #[test]
    fn truncated_response_is_malformed() {
        let bytes = ServerToAgent { instance_uid: UID.to_vec().into(), ..Default::default() }.encode_to_vec();
        assert_eq!(check(&bytes[..bytes.len() - 1], &UID), Err(ResponseError::Malformed));
        assert_eq!(check(&[0xff; 12], &UID), Err(ResponseError::Malformed));
    }
}
