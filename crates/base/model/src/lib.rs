//! The domain model shared by fleet management and hosting. The crate does no I/O; the time and random bytes are passed
//! as arguments. `fleet-model` and `hosting-model` build on it.

#[macro_use]
pub mod states;

pub mod alert;
pub mod api_token;
pub mod attribute;
pub mod chart;
pub mod condition;
pub mod credential;
pub mod document;
pub mod duration;
pub mod epoch;
pub mod hash;
pub mod hold;
mod ids;
pub mod label;
pub mod name;
pub mod release;
pub mod scope;
pub mod selector;
pub mod shell;
pub mod stages;
pub mod text;
pub mod time;
pub mod user;
pub mod version;
pub mod wording;

pub use api_token::{ApiToken, ApiTokenId, ApiTokenText};
pub use attribute::{Attribute, AttributeValue, Attributes};
pub use credential::{Credential, CredentialId, EnrolmentToken, TokenHash};
pub use epoch::{ServerEpoch, SessionEpoch};
pub use ids::{AssignmentId, ConfigId, RevisionId};
pub use label::{LabelChange, Labels};
pub use scope::Scope;
pub use selector::Selector;
pub use time::{Calendar, RunningTime, WallTime};
pub use user::{Role, Session, User, UserId};
