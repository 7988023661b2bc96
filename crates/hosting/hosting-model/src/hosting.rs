//! The control plane's model of hosts, projects, services, releases, replicas and deployments. Service specifications
//! are in `crate::service`; scheduling decisions are in `scheduler`.

mod adoption;
pub mod agent_version;
pub mod copy;
mod data_steps;
mod deployment;
mod effect;
mod exposure;
mod failure;
mod host;
pub mod ingress;
mod kind;
mod mesh;
mod migration;
mod placement;
mod project;
mod project_snapshot;
mod registry_grant;
mod replica;
mod risk;
mod task;
pub mod traffic;

pub use adoption::Adoption;
pub use data_steps::{DataStage, DataSteps, LinkedBackup, Reload, ReplacedData};
pub use deployment::{
    Deployment, DeploymentId, DeploymentItem, DeploymentStage, DeploymentState, ItemOutcome, WATCH_PERIOD,
    Watch,
};
pub use effect::Effect;
pub use exposure::Exposure;
pub use failure::{DeploymentFailure, FailureNote};
pub use host::{Host, HostMode, JoinToken, JoinTokenId, JoinTokenState};
pub use host_proto::cidr::Subnet;
pub use kind::{Ability, Classification, Exemption, LOCK_USER, ProjectKind};
pub use mesh::{MeshHost, MeshSettings, Segment};
pub use migration::{Migration, Reading, SchemaCheck, SchemaSource};
pub use placement::{Moving, PlacementState, VolumeDocument, VolumePlacement};
pub use project::{FileKind, FileVersion, NetworkPlacement, Project, RegistryCredential, Release, Service};
pub use project_snapshot::{DesiredReplicas, ProjectSnapshot};
pub use registry_grant::RegistryGrant;
pub use replica::{Address, Phase, Replica, ReplicaHistory};
pub use risk::{Risk, RiskKind};
pub use task::{JobContainer, Task, TaskDetails, TaskKind};
