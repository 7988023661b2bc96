//! The custom capability with which a supervisor validates a configuration with a build that it has not installed. Each
//! message is an ID, followed by protobuf.

use opamp_proto::wire::{AgentConfigMap, PackageAvailable};
use prost::Message;

use crate::renames::Rename;

pub const CAPABILITY: &str = "io.muster.supervisor.build-check";
pub const ID_BYTES: usize = size_of::<u64>();

#[derive(Clone, PartialEq, Message)]
pub struct Request {
    #[prost(message, required, tag = "1")]
    pub build: PackageAvailable,
    /// The remote files. Without any, the agent takes those that it runs.
    #[prost(message, optional, tag = "2")]
    pub config: Option<AgentConfigMap>,
    /// The package's name, which the executable in an archive may have.
    #[prost(string, tag = "3")]
    pub name: String,
}

/// The configuration is valid if none of the first three fields is set.
#[derive(Clone, PartialEq, Message, serde::Serialize, serde::Deserialize)]
pub struct Response {
    /// The download goes on. A later request for the same build takes it up.
    #[prost(bool, tag = "1")]
    pub is_pending: bool,
    /// Why the agent could not download, verify or unpack the build.
    #[prost(string, optional, tag = "2")]
    pub build_error: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub validation_error: Option<String>,
    /// Every type of the running build that has another name in this one.
    #[prost(message, repeated, tag = "4")]
    pub renames: Vec<Rename>,
}
