//! HTTP plumbing for the API: request context, extractors, problem details and middleware.

pub mod caller;
pub mod client_address;
pub mod context;
pub mod editable;
pub mod headers;
pub mod idempotency;
pub mod openapi;
pub mod outgoing;
pub mod preconditions;
pub mod problem;
pub mod request;
pub mod route;
pub mod streams;
pub mod version;
