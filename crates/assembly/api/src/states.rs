//! The enums of the OpenAPI document, with their released values. A field names one with `#[schema(value_type)]` and
//! stays a `String`, so that a client can read a value that a newer server added.

use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

macro_rules! publish {
    ($($name:ident = $values:expr,)*) => {$(
        pub(crate) enum $name {}

        impl ToSchema for $name {}

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                one_of($values.into_iter().map(String::from).collect())
            }
        }
    )*};
}

fn one_of(values: Vec<String>) -> RefOr<Schema> {
    ObjectBuilder::new().schema_type(Type::String).enum_values(Some(values)).into()
}

publish! {
    ActorKind = ["user", "token", "system"],
    CanaryState = ["pending", "soaking", "too little traffic", "awaiting approval", "passed", "not judged", "failed", "cancelled"],
    ImageUpdateAction = ["off", "notify", "deploy"],
    ImageUpdateState = ["not checked", "up to date", "update available", "check failed", "no registry tag"],
    AlertChannelKind = ["mail", "slack", "teams", "discord", "ntfy", "pagerduty", "webhook"],
    AlertRuleName = ["service_down", "service_degraded", "job_failed", "backup_overdue", "certificate_expiring", "git_sync_failed", "image_outdated", "image_check_failed", "host_offline", "disk_filling", "agents_unhealthy", "agents_gone", "agents_not_delivering"],
    AlertSeverity = ["warning", "critical"],
    AlertState = ["pending", "firing", "resolved"],
    Area = ["receiver", "processor", "exporter", "connector", "extension", "pipeline", "service", "other"],
    AssignmentKind = ["config", "package", "opamp", "telemetry", "other"],
    AssignmentState = ["rolling", "paused", "done", "aborted", "clearing", "rolling back", "rolled back"],
    AttributeType = ["string", "bool", "int", "double", "bytes", "array", "map", "empty"],
    BackupState = ["running", "uploading", "verifying", "succeeded", "failed", "missing", "deleting"],
    CatchUp = ["latest", "none"],
    CertificateSource = ["acme", "uploaded"],
    CertificateState = ["off", "pending", "valid", "renewing", "failed", "expired"],
    ChangeKind = ["added", "removed", "changed"],
    ConfigState = ["unmanaged", "in sync", "offered", "applying", "failed", "drifted", "not configurable"],
    ConnectionKind = ["opamp", "telemetry", "other"],
    ConnectionState = ["connected", "silent", "disconnected"],
    CredentialKind = ["certificate", "token"],
    CustomMessageDirection = ["from_agent", "to_agent"],
    Database = ["sqlite", "postgresql"],
    DeliveryState = ["pending", "delivered", "failed"],
    DeployedState = ["waiting", "done", "failed"],
    DeploymentState = ["running", "rolling back", "done", "rolled back", "superseded"],
    DiffLineKind = ["same", "added", "removed"],
    DomainProtocol = ["http", "h2c"],
    DomainSource = ["compose", "manual"],
    DrainAction = ["move", "restart", "stay"],
    Encoding = ["utf8", "base64"],
    HostLogLevel = ["error", "warn", "deploy", "unknown"],
    HostLogSource = ["agent", "docker", "net", "replica", "unknown"],
    HostMode = ["normal", "cordoned", "draining", "maintenance"],
    HostState = ["online", "offline", "joining"],
    HostUpgradeState = ["pending", "downloading", "restarting", "upgraded", "unchanged", "skipped", "failed", "rolled_back"],
    IssuedCredential = ["certificate", "token", "none"],
    JoinTokenState = ["waiting", "used", "expired", "revoked"],
    MeshHostState = ["healthy", "connecting", "degraded", "failed", "offline", "standalone", "unsupported"],
    MeshLinkState = ["up", "connecting", "degraded", "down"],
    MessageDirection = ["from agent", "to agent"],
    OnFailure = ["pause", "rollback"],
    OutageStage = ["silent", "held", "offline", "failed_over"],
    OutputStream = ["out", "err"],
    Overlap = ["skip", "queue", "replace", "allow"],
    PackageType = ["top-level", "addon"],
    PauseKind = ["failed", "health lost", "no answer", "left", "operator", "restart loop", "disconnected", "telemetry", "no canary"],
    PreviewEffect = ["gets", "has it", "offline", "not configurable", "outranked", "overridden"],
    RemoteConfigState = ["unset", "applied", "applying", "failed"],
    ReplicaPhase = ["preparing", "starting", "serving", "draining", "removing"],
    ReplicaStatus = ["starting", "healthy", "running", "unhealthy", "stopped", "completed", "failed", "replaced", "stranded"],
    RestartState = ["requested", "restarted", "reconnected", "unhealthy", "timed out", "offline", "unsupported", "unapproved"],
    RestoreState = ["planned", "copying", "starting", "loading", "succeeded", "failed"],
    Role = ["viewer", "operator", "admin"],
    RotationState = ["rotating", "done", "cancelled"],
    SaveOutcome = ["created", "changed", "unchanged"],
    ServiceChange = ["new", "changed", "scaled", "unchanged", "removed"],
    ServiceState = ["healthy", "running", "degraded", "failed", "stranded", "updating", "completed", "stopped"],
    SettableHostMode = ["normal", "cordoned"],
    Severity = ["error", "warning"],
    SourceKind = ["project", "configs"],
    SourceState = ["syncing", "waiting", "deploying", "synced", "failed", "superseded"],
    StageApproval = ["none", "first", "every"],
    StagePhase = ["applying", "soaking", "verifying", "awaiting approval"],
    TaskKind = ["build", "pre_deploy", "cron", "one_off", "backup", "restore"],
    TaskState = ["queued", "running", "succeeded", "failed", "cancelled", "timed_out", "lost", "skipped"],
    Transport = ["websocket", "http"],
    TrustAction = ["approve", "reject", "revoke", "reset", "rotate"],
    TrustOrigin = ["token", "bootstrap", "anonymous"],
    TrustState = ["pending", "approved", "rejected", "revoked"],
    UpgradeState = ["running", "done", "failed", "cancelled"],
    VariableSource = ["file", "label", "attribute", "default"],
    VolumeState = ["in_use", "unused", "restoring", "replaced", "deleting"],
}
