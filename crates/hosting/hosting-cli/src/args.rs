//! Arguments of the hosting commands.

pub mod apps;
pub(crate) mod backup_data;
pub mod backups;
pub mod builds;
pub mod daily;
pub mod deploy;
pub mod hosts;
pub mod images;
pub mod ingress;
pub mod jobs;
pub mod mesh;
pub mod moves;
pub mod previews;
pub mod rehearsals;
pub mod services;
pub mod sources;
pub mod streams;
pub mod telemetry;
pub mod trash;
pub mod volumes;
