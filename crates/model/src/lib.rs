//! The control plane's domain model: agents, attributes, selectors, states and credentials. The crate does no I/O; the
//! time and random bytes are passed as arguments. Database rows are in `store` and JSON types in `api`; both convert
//! from these types.
//!
//! Reading order: [`attribute`], [`label`] and [`selector`], [`agent`] with [`state`], [`health`], [`remote_config`]
//! and [`replacement`]; [`service`], [`hosting`]; then [`credential`], [`user`] and [`api_token`]; the small types
//! [`time`] and [`epoch`].

#[macro_use]
pub mod states;

pub mod agent;
pub mod alert;
pub mod api_token;
pub mod assignment;
pub mod attribute;
pub mod credential;
pub mod document;
pub mod duration;
pub mod epoch;
pub mod health;
pub mod hosting;
pub mod label;
pub mod name;
pub mod remote_config;
pub mod replacement;
pub mod restart;
pub mod schedule;
pub mod scope;
pub mod selector;
pub mod service;
pub mod state;
pub mod time;
pub mod trust;
pub mod user;

pub use agent::{AgentDetail, AgentFacts, AgentParts, AgentSummary};
pub use api_token::{ApiToken, ApiTokenId, ApiTokenText};
pub use assignment::{
    Assignment, AssignmentId, AssignmentState, ConfigId, ConfigPlacement, ConfigState, Grant, RevisionId,
    Slot,
};
pub use attribute::{Attribute, AttributeValue, Attributes};
pub use credential::{Credential, CredentialId, EnrolmentToken, TokenHash};
pub use epoch::{ServerEpoch, SessionEpoch};
pub use health::HealthTree;
pub use label::{LabelChange, Labels};
pub use remote_config::{RemoteConfigState, RemoteConfigStatus};
pub use replacement::Identity;
pub use scope::Scope;
pub use selector::Selector;
pub use service::{ContainerSpec, ImageRef, ServiceSpec};
pub use state::{ConnectionState, Transport};
pub use time::UnixMillis;
pub use user::{Role, Session, User, UserId};
