//! States of hosts, services, volumes and domains.

use host_proto::message;

stored_states! {
    /// How an operator has made a service differ from its project's files or repository.
    pub enum OverrideKind {
        RolledBack = "rolled back",
        Stopped = "stopped",
        Scaled = "scaled",
        Edited = "edited",
        Removed = "removed",
    }
}

states! {
    /// Whether a host is connected.
    pub enum HostState {
        Online = "online",
        Offline = "offline",
        Joining = "joining",
    }

    /// What an entry of the trash holds.
    pub enum TrashKind {
        Volume = "volume",
        Backup = "backup",
        Project = "project",
    }

    /// The stage of an unresponsive host.
    pub enum OutageStage {
        /// It may reconnect shortly.
        Silent = "silent",
        /// Many hosts are unresponsive at the same time, so no action is taken.
        Held = "held",
        /// Its replicas are out of routes and DNS.
        Offline = "offline",
        /// Its stateless replicas are also started elsewhere.
        FailedOver = "failed_over",
    }

    /// What a drain does with a replica.
    pub enum DrainAction {
        Move = "move",
        Restart = "restart",
        Stay = "stay",
    }

    /// The level of a line in a host's log.
    pub enum HostLogLevel {
        Error = "error",
        Warn = "warn",
        Deploy = "deploy",
        Unknown = "unknown",
    }

    /// The source of a host log line.
    pub enum HostLogSource {
        Agent = "agent",
        Docker = "docker",
        Net = "net",
        Replica = "replica",
        Unknown = "unknown",
    }

    /// The progress of an upgrade of host agents.
    pub enum UpgradeState {
        Running = "running",
        Done = "done",
        Failed = "failed",
        Cancelled = "cancelled",
    }

    /// The progress of one host in an upgrade.
    pub enum HostUpgradeState {
        Pending = "pending",
        Downloading = "downloading",
        Restarting = "restarting",
        Upgraded = "upgraded",
        Unchanged = "unchanged",
        Skipped = "skipped",
        Failed = "failed",
        RolledBack = "rolled_back",
    }

    /// Whether a host reaches its peers.
    pub enum MeshHostState {
        Healthy = "healthy",
        Connecting = "connecting",
        Degraded = "degraded",
        Failed = "failed",
        Offline = "offline",
        Standalone = "standalone",
        Unsupported = "unsupported",
    }

    /// Whether a tunnel works.
    pub enum MeshLinkState {
        Up = "up",
        Connecting = "connecting",
        Degraded = "degraded",
        Down = "down",
    }

    /// The summary of a service's replicas.
    pub enum ServiceState {
        Healthy = "healthy",
        Running = "running",
        Degraded = "degraded",
        Failed = "failed",
        Stranded = "stranded",
        Updating = "updating",
        Completed = "completed",
        Stopped = "stopped",
    }

    /// The summary of a replica's report and of its host.
    pub enum ReplicaStatus {
        Starting = "starting",
        Healthy = "healthy",
        Running = "running",
        Unhealthy = "unhealthy",
        Stopped = "stopped",
        Completed = "completed",
        Failed = "failed",
        Replaced = "replaced",
        Stranded = "stranded",
    }

    /// How a deployment changes a service.
    pub enum ServiceChange {
        New = "new",
        /// Its replicas are replaced.
        Changed = "changed",
        /// Its replicas are kept, but their count or ports change.
        Scaled = "scaled",
        Unchanged = "unchanged",
        Removed = "removed",
    }

    /// The progress of one service in a deployment.
    pub enum DeployedState {
        Waiting = "waiting",
        Done = "done",
        Failed = "failed",
    }

    /// The stream that a container wrote a log line to.
    pub enum OutputStream {
        Out = "out",
        Err = "err",
    }

    /// The progress of a task.
    pub enum TaskState {
        Queued = "queued",
        Running = "running",
        Succeeded = "succeeded",
        Failed = "failed",
        Cancelled = "cancelled",
        TimedOut = "timed_out",
        Lost = "lost",
        Skipped = "skipped",
    }

    /// Which missed runs of a job are run late.
    pub enum CatchUp {
        Latest = "latest",
        None = "none",
    }

    /// What a volume is used for.
    pub enum VolumeState {
        InUse = "in_use",
        Unused = "unused",
        Restoring = "restoring",
        Replaced = "replaced",
        Deleting = "deleting",
    }

    /// The protocol of a domain's backends.
    pub enum DomainProtocol {
        Http = "http",
        H2c = "h2c",
    }

    /// Where a domain is defined.
    pub enum DomainSource {
        Compose = "compose",
        Manual = "manual",
    }

    /// The state of a domain's certificate.
    pub enum CertificateState {
        Off = "off",
        Pending = "pending",
        Valid = "valid",
        Renewing = "renewing",
        Failed = "failed",
        Expired = "expired",
    }

    /// Where a certificate came from.
    pub enum CertificateSource {
        Acme = "acme",
        Uploaded = "uploaded",
    }
}

stored_states! {
    /// The progress of a volume backup.
    #[derive(Default)]
    pub enum BackupState {
        /// The host is sending it.
        #[default]
        Running = "running",
        /// Complete on the server's disk, but not yet verified at its target.
        Uploading = "uploading",
        /// A scan found its file or flagged it for verification.
        Verifying = "verifying",
        Succeeded = "succeeded",
        Failed = "failed",
        /// Its file is not at its target any more.
        Missing = "missing",
        Deleting = "deleting",
    }

    /// The progress of a service's move to another host.
    pub enum MoveState {
        /// The services run on the old host.
        Copying = "copying",
        /// The services stop, and the last changes are copied and verified.
        Finishing = "finishing",
        /// The services have switched to the new host.
        Starting = "starting",
        Succeeded = "succeeded",
        Failed = "failed",
        Cancelled = "cancelled",
    }

    /// The progress of a volume restore.
    pub enum RestoreState {
        Planned = "planned",
        /// The host fills the new volumes, and then the services switch.
        Copying = "copying",
        Starting = "starting",
        /// The restore commands read their dumps.
        Loading = "loading",
        Succeeded = "succeeded",
        Failed = "failed",
    }
}

impl From<message::HostLogLevel> for HostLogLevel {
    fn from(value: message::HostLogLevel) -> Self {
        match value {
            message::HostLogLevel::Error => Self::Error,
            message::HostLogLevel::Warn => Self::Warn,
            message::HostLogLevel::Deploy => Self::Deploy,
            message::HostLogLevel::Unknown => Self::Unknown,
        }
    }
}

impl From<message::HostLogSource> for HostLogSource {
    fn from(value: message::HostLogSource) -> Self {
        match value {
            message::HostLogSource::Agent => Self::Agent,
            message::HostLogSource::Docker => Self::Docker,
            message::HostLogSource::Net => Self::Net,
            message::HostLogSource::Replica => Self::Replica,
            message::HostLogSource::Unknown => Self::Unknown,
        }
    }
}

stored_states! {
    /// What a Git source holds.
    pub enum SourceKind {
        Project = "project",
        Configs = "configs",
    }

    /// The sync state of a Git source's latest commit.
    pub enum SourceState {
        Syncing = "syncing",
        Waiting = "waiting",
        Deploying = "deploying",
        Synced = "synced",
        Failed = "failed",
        Superseded = "superseded",
    }

    /// What a Git source is doing, in more detail than its state.
    pub enum SourcePhase {
        Fetching = "fetching",
        WaitingForCi = "waiting for CI",
        CiFailed = "CI failed",
        Building = "building",
        CopyingData = "copying data",
        WaitingForDeployment = "waiting for a deployment",
        WaitingForApproval = "waiting for approval",
        Deploying = "deploying",
        Synced = "synced",
        Failed = "failed",
        RolledBack = "rolled back",
        Superseded = "superseded",
        Paused = "paused",
    }

    /// The software that hosts a repository.
    pub enum ForgeKind {
        GitHub = "github",
        GitLab = "gitlab",
        /// Also Forgejo.
        Gitea = "gitea",
    }

    /// The result of one of a commit's checks.
    pub enum CheckState {
        Running = "running",
        Passed = "passed",
        Failed = "failed",
        /// It did not run, or its failure is allowed.
        Skipped = "skipped",
    }
}
