//! The shared column conversions, and those for instance UIDs.

use opamp_proto::InstanceUid;
use store::StoreError;
pub(crate) use store::value::*;

pub(crate) fn uid(bytes: &[u8]) -> Result<InstanceUid, StoreError> {
    InstanceUid::try_from_slice(bytes).map_err(|_| StoreError::Corrupt("instance_uid"))
}

pub(crate) fn optional_uid(bytes: Option<Vec<u8>>) -> Result<Option<InstanceUid>, StoreError> {
    bytes.map(|bytes| uid(&bytes)).transpose()
}
