//! An agent's identity: 16 bytes. Any 16 bytes that are not all zero are accepted; generated values are UUIDv7.
//!
//! Specification: [AgentToServer Message](https://opentelemetry.io/docs/specs/opamp/#agenttoserver-message).

use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

use bytes::Bytes;

/// An instance_uid. Created only from 16 bytes, from text or by [`InstanceUid::generate`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceUid([u8; 16]);

/// An invalid `instance_uid`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidUid {
    /// The length is not 16 bytes.
    #[error("instance_uid has {0} bytes; expected 16")]
    Length(usize),
    /// All bytes are zero, which cannot identify an agent.
    #[error("instance_uid is all zero")]
    Zero,
    /// The text is not a valid UUID.
    #[error("invalid UUID {0:?}")]
    Text(String),
}

impl InstanceUid {
    /// Parses 16 bytes that are not all zero.
    pub fn try_from_slice(bytes: &[u8]) -> Result<Self, InvalidUid> {
        let array: [u8; 16] = bytes.try_into().map_err(|_| InvalidUid::Length(bytes.len()))?;
        if array == [0; 16] {
            return Err(InvalidUid::Zero);
        }
        Ok(Self(array))
    }

    /// A UUID version 7 from the time in milliseconds since 1970 and ten random bytes.
    pub fn generate(unix_millis: u64, random: [u8; 10]) -> Self {
        Self(uuid::Builder::from_unix_timestamp_millis(unix_millis, &random).into_uuid().into_bytes())
    }

    /// The 16 bytes.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// The 16 bytes as a message field.
    pub fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }
}

impl Hash for InstanceUid {
    /// One write. The derived implementation would hash the array's constant length first.
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.0);
    }
}

impl From<InstanceUid> for uuid::Uuid {
    fn from(uid: InstanceUid) -> Self {
        Self::from_bytes(uid.0)
    }
}

impl fmt::Display for InstanceUid {
    /// The canonical text of the UUID, as in the `OpAMP-Instance-UID` header.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        uuid::Uuid::from_bytes(self.0).hyphenated().fmt(f)
    }
}

impl fmt::Debug for InstanceUid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for InstanceUid {
    type Err = InvalidUid;

    fn from_str(text: &str) -> Result<Self, InvalidUid> {
        let uuid =
            uuid::Uuid::try_parse(text).map_err(|_| InvalidUid::Text(text.chars().take(64).collect()))?;
        Self::try_from_slice(uuid.as_bytes())
    }
}
