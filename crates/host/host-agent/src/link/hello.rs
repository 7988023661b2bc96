//! Builds the `hello` message (CONNECT-3): machine identity, boot id, agent build and all replicas.

use std::sync::Arc;
use std::time::Duration;

use host_proto::message::{AgentBuild, Foreign, Hello, Identity as HelloIdentity, ProtocolVersion};
use tokio::sync::watch;

use crate::handles::Snapshot;
use crate::options::Options;
use crate::{clock, machine};

/// How long to wait for the first observation. The server requires `hello` within five seconds.
const FIRST_OBSERVATION_TIMEOUT: Duration = Duration::from_millis(2500);

/// What every agent of this build supports.
const FEATURES: &[&str] = &[
    "builds",
    "jobs",
    "deflate",
    "logs",
    "image_check",
    "maintenance",
    "netd",
    "nft",
    "streams",
    "upgrade",
    host_proto::delta::FEATURE,
    host_proto::desired::READY_PORTS,
    host_proto::desired::BOOT_ORDER,
    host_proto::desired::SERVICE_ADDRESSES,
    host_proto::probe::FEATURE,
    host_proto::task::EXEC_JOBS,
    host_proto::log_stream::FEATURE,
    host_proto::message::LOG_ARCHIVE,
    host_proto::message::LOG_IGNORE_CASE,
    host_proto::mesh::MESH_INGRESS,
    host_proto::task::backup::XATTRS,
    host_proto::task::backup::DIRECTORIES,
    host_proto::task::backup::LOADERS,
    host_proto::task::backup::REPLAY,
    host_proto::task::masking::FEATURE,
    host_proto::task::repository::FEATURE,
    host_proto::task::schema::FEATURE,
    host_proto::task::sync::FEATURE,
    host_proto::records::FEATURE,
    host_proto::records::server_backups::FEATURE,
];

/// The parts of `hello` that are constant while the agent runs.
#[derive(Debug, Clone)]
pub(crate) struct Machine {
    pub(crate) options: Arc<Options>,
    pub(crate) machine_id: String,
    pub(crate) instance_id: String,
    pub(crate) wg_public_key: String,
    pub(crate) started_at: String,
}

impl Machine {
    pub(crate) async fn hello(&self, mut snapshots: watch::Receiver<Snapshot>) -> Hello {
        // If the engine is unavailable, send what is known.
        let first = snapshots.wait_for(|snapshot| snapshot.observed);
        drop(tokio::time::timeout(FIRST_OBSERVATION_TIMEOUT, first).await);
        let snapshot = snapshots.borrow().clone();
        let docker = snapshot.docker.clone();
        let options = self.options.clone();
        let used_subnets = snapshot.actual.as_ref().and_then(|actual| actual.used_subnets.known().cloned());
        let gathered = tokio::task::spawn_blocking(move || {
            (
                machine::facts(&options, docker),
                used_subnets.unwrap_or_else(host_drivers::used_subnets::from_interfaces_and_routes),
            )
        });
        let (facts, blocks) = gathered.await.unwrap_or_default();
        let known = snapshot.replicas.is_some() && !snapshot.in_progress;
        let replicas = snapshot.replicas.unwrap_or_default();
        let managed = replicas.iter().filter(|replica| replica.container_id.is_some()).count() as u64;
        let foreign = u32::try_from(snapshot.containers.saturating_sub(managed)).unwrap_or(u32::MAX);
        Hello {
            protocol: ProtocolVersion::CURRENT,
            features: FEATURES.iter().copied().map(str::to_owned).collect(),
            agent: AgentBuild {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                arch: std::env::consts::ARCH.to_owned(),
                os: std::env::consts::OS.to_owned(),
                started_at: self.started_at.clone(),
            },
            identity: HelloIdentity {
                machine_id: self.machine_id.clone(),
                instance_id: self.instance_id.clone(),
                boot_id: machine::boot_id(),
                wg_public_key: self.wg_public_key.clone(),
                session_secret_prev: None,
            },
            time_at: clock::wall(),
            facts,
            epoch: None,
            generation: 0,
            section_hashes: snapshot.sections,
            from_cache: snapshot.from_cache,
            cache_age_ms: None,
            replicas,
            replicas_known: known,
            foreign: Foreign { containers: foreign, networks: 0, ports: Vec::new(), blocks },
        }
    }
}
