//! The control plane's side of the protocol. `Session` is the sans-I/O state machine for one connection, `admission`
//! verifies the identity in a `hello`, and `join` decides join requests. The caller provides I/O, time and stored data.

pub mod admission;
mod input;
pub mod join;
mod outbox;
mod output;
mod pacer;
mod probe;
pub mod ratchet;
mod rate_limit;
mod rotation;
mod session;

pub use admission::{Admission, AdmissionDecision, Alert, Claimant, EnrolledIdentity, Refusal};
pub use input::{Input, SessionParams};
pub use output::{Output, Plan};
pub use ratchet::Ratchet;
pub use rate_limit::HostRateLimiter;
pub use session::{Session, Settings};
