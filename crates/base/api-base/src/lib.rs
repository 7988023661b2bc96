//! The shared part of /api/v1: request and response types, problem details and the HTTP client.
//!
//! The server and the CLI use these types, `fleet-api` and `hosting-api`. Only their JSON is stable: fields are added,
//! never renamed.

pub mod alerts;
pub mod api_tokens;
pub mod audit;
pub mod blobs;
pub mod client;
pub mod cluster;
pub mod holds;
pub mod problem;
pub mod scopes;
pub mod secrets;
pub mod session;
pub mod shown;
pub mod states;
pub mod status;
pub mod users;
pub mod webhooks;

pub use client::{ChangeStream, Client, ClientError, TaggedResponse, Trust};
pub use problem::Problem;
pub use shown::redact_userinfo;
