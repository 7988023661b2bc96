//! The reasons for refusing an adoption, and their texts.

use host_proto::inventory::Storage;

use super::Unreachable;

/// Why a Compose project cannot be adopted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdoptionRefusal {
    #[error("{0}")]
    HostUnreachable(Unreachable),
    #[error("an adoption of {project} is in progress; see muster deployments list --project {project}")]
    InProgress { project: String },
    #[error("Muster already runs a project {project}; remove it, or adopt under another name with --project")]
    AlreadyRunning { project: String },
    #[error("{host} has not reported its containers; upgrade its agent with muster hosts upgrade")]
    NoInventory { host: String },
    #[error("{host} has too many containers or volumes to report; prune unused ones")]
    TruncatedInventory { host: String },
    #[error(
        "{host} stops no containers after a server restore; run muster hosts set {host} --adopting=false"
    )]
    HostOnHold { host: String },
    #[error(
        "adoption stops containers and uses directories on {host}, which needs host access; run on that \
         host: sudo muster agent host-access allow (it takes effect within 30 s)"
    )]
    NoHostAccess { host: String },
    #[error(
        "{host} has no Docker Compose project {project}; see muster hosts show {host}, or pass --directory \
         if it has no containers"
    )]
    NotFound { host: String, project: String },
    #[error(
        "container {container} runs the service {service}, which these files do not define; add its --file \
         or --profile, or stop it"
    )]
    UndefinedService { container: String, service: String },
    #[error(
        "container {container} has exited, but Muster would keep restarting {service}; if it runs once, set \
         restart: \"no\", otherwise start or remove the container"
    )]
    WouldRestart { container: String, service: String },
    #[error("the restart policy of container {container} is unknown; try again shortly")]
    UnknownRestartPolicy { container: String },
    #[error(
        "{container} mounts {storage} at {target}, but the files mount something else there; use the files \
         and variables that it runs with"
    )]
    DifferentMount { container: String, storage: Storage, target: String },
    #[error(
        "no container shows where {path} is; pass the project's absolute path on the host with --directory"
    )]
    UnknownDirectory { path: String },
    #[error(
        "project {project} has other data for volume {volume}, in the Docker volume {engine_name}, which may \
         be newer than that of Docker Compose; to run on it, stop the Compose project and use muster deploy, \
         or keep it and adopt under another name with --project"
    )]
    OtherData { project: String, volume: String, engine_name: String },
}
