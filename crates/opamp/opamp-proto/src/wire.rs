//! The messages and enums of OpAMP, as generated from `proto/`. Names are the published schema's; maps are ordered, so
//! that equal messages have equal encodings.
//!
//! Specification: [Communication Model](https://opentelemetry.io/docs/specs/opamp/#communication-model).

#[rustfmt::skip] // keeps the generator's exact output, which tidy compares
#[allow(missing_docs, clippy::all, clippy::pedantic)]
mod generated;

pub use generated::*;
pub use prost::Message;

use crate::uid::InstanceUid;

impl ServerToAgent {
    /// An empty acknowledgement (S2A-2).
    pub fn acknowledge(uid: InstanceUid) -> Self {
        Self { instance_uid: uid.to_bytes(), ..Self::default() }
    }

    /// An error response with no other field set. `uid` echoes the sender's value even if it is invalid, because
    /// nothing else matches the response to its sender.
    pub fn refuse(uid: bytes::Bytes, kind: ServerErrorResponseType, message: impl Into<String>) -> Self {
        let error = ServerErrorResponse { r#type: kind.into(), error_message: message.into(), details: None };
        Self { instance_uid: uid, error_response: Some(error), ..Self::default() }
    }

    /// An UNAVAILABLE response that asks the agent to retry after `retry_after_nanoseconds`; 0 omits the delay.
    pub fn unavailable(uid: bytes::Bytes, message: impl Into<String>, retry_after_nanoseconds: u64) -> Self {
        let details = (retry_after_nanoseconds > 0)
            .then_some(server_error_response::Details::RetryInfo(RetryInfo { retry_after_nanoseconds }));
        let kind = ServerErrorResponseType::Unavailable;
        let error = ServerErrorResponse { r#type: kind.into(), error_message: message.into(), details };
        Self { instance_uid: uid, error_response: Some(error), ..Self::default() }
    }
}

impl PackageStatus {
    /// The state, or `None` for one of a later version. The generated `status` returns INSTALLED for those.
    pub fn known_status(&self) -> Option<PackageStatusEnum> {
        PackageStatusEnum::try_from(self.status).ok()
    }
}
