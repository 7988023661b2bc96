//! Validates an encoded message without decoding it.
//!
//! A changed sub-message is validated before it is stored. Decoding it only for that would cost more than the rest of
//! the status report, in allocations of unused strings and maps. `is_valid` may return false negatives: anything it
//! rejects goes to the generated decoder, which is authoritative and whose error is sent to the agent.

use prost::encoding::{WireType, decode_key, decode_varint};

use Kind::{Blob, Fixed64, Map, Message, Text, Varint};

/// The type of a field.
enum Kind {
    Varint,
    Fixed64,
    Text,
    Blob,
    Message(&'static Shape),
    /// A map from text to messages or texts; the entry is a message with a key and a value.
    Map(&'static Kind),
}

/// A message schema: its fields, numbered from 1 without gaps. Any other field is unknown to this version.
pub(super) struct Shape(&'static [(u32, Kind)]);

static ANY_VALUE: Shape = Shape(&[
    (1, Text),
    (2, Varint),
    (3, Varint),
    (4, Fixed64),
    (5, Message(&Shape(&[(1, Message(&ANY_VALUE))]))),
    (6, Message(&Shape(&[(1, Message(&KEY_VALUE))]))),
    (7, Blob),
]);
static KEY_VALUE: Shape = Shape(&[(1, Text), (2, Message(&ANY_VALUE))]);

pub(super) static DESCRIPTION: Shape = Shape(&[(1, Message(&KEY_VALUE)), (2, Message(&KEY_VALUE))]);
pub(super) static HEALTH: Shape = Shape(&[
    (1, Varint),
    (2, Fixed64),
    (3, Text),
    (4, Text),
    (5, Fixed64),
    (6, Map(&Message(&HEALTH))),
    (7, Message(&KEY_VALUE)),
]);
static CONFIG_FILE: Shape = Shape(&[(1, Blob), (2, Text), (3, Text)]);
static CONFIG_MAP: Shape = Shape(&[(1, Map(&Message(&CONFIG_FILE)))]);
pub(super) static EFFECTIVE_CONFIG: Shape = Shape(&[(1, Message(&CONFIG_MAP))]);
/// RemoteConfigStatus and ConnectionSettingsStatus have the same fields.
pub(super) static STATUS: Shape = Shape(&[(1, Blob), (2, Varint), (3, Text)]);
pub(super) static CUSTOM_CAPABILITIES: Shape = Shape(&[(1, Text)]);

/// Maximum nesting depth, well below the generated decoder's limit of 100.
const MAX_DEPTH: u8 = 32;

/// Returns true only if the bytes are definitely a valid message of this shape.
pub(super) fn is_valid(shape: &Shape, bytes: &[u8]) -> bool {
    message(shape.0, bytes, MAX_DEPTH).is_some()
}

fn message(fields: &[(u32, Kind)], mut bytes: &[u8], depth: u8) -> Option<()> {
    let depth = depth.checked_sub(1)?;
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        // Unknown fields are rare, so they are left to the decoder.
        let (_, kind) = fields.get(number as usize - 1).filter(|(known, _)| *known == number)?;
        field(kind, wire_type, &mut bytes, depth)?;
    }
    Some(())
}

#[inline(always)]
fn field(kind: &Kind, wire_type: WireType, bytes: &mut &[u8], depth: u8) -> Option<()> {
    match (kind, wire_type) {
        (Varint, WireType::Varint) => decode_varint(bytes).ok().map(drop),
        (Fixed64, WireType::SixtyFourBit) => bytes.split_off(..8).map(drop),
        (_, WireType::LengthDelimited) => {
            let length = usize::try_from(decode_varint(bytes).ok()?).ok()?;
            content(kind, bytes.split_off(..length)?, depth)
        }
        _ => None,
    }
}

#[inline(always)]
fn content(kind: &Kind, bytes: &[u8], depth: u8) -> Option<()> {
    match kind {
        Blob => Some(()),
        Text => (bytes.is_ascii() || std::str::from_utf8(bytes).is_ok()).then_some(()),
        Message(shape) => message(shape.0, bytes, depth),
        Map(value) => entry(value, bytes, depth),
        Varint | Fixed64 => None,
    }
}

/// An entry of a map: field 1 is the key, field 2 the value.
fn entry(value: &Kind, mut bytes: &[u8], depth: u8) -> Option<()> {
    let depth = depth.checked_sub(1)?;
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        match number {
            1 => field(&Text, wire_type, &mut bytes, depth)?,
            2 => field(value, wire_type, &mut bytes, depth)?,
            _ => return None,
        }
    }
    Some(())
}
