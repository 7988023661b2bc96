//! Protocol messages: `ToServer` from a host, `ToAgent` from the control plane.

mod error;
mod ingress;
mod logs;
mod metrics;
mod session;
mod state;

pub use error::{CloseCode, ErrorCode, ErrorMessage};
pub use ingress::{
    CertFailed, CertFailure, CertIssued, DomainTraffic, HostFirewall, IngressStatus, ServiceTraffic,
};
pub use logs::{
    Direction, EndReason, HostLogLevel, HostLogLine, HostLogSource, HostLogsTail, LOG_ARCHIVE,
    LOG_ARCHIVE_PERIOD, LOG_IGNORE_CASE, LogLine, LogLines, LogStream, LogsAck, LogsCancel, LogsEnded,
    LogsQuery, LogsResult, LogsSubscribe, LogsUnsubscribe,
};
pub use metrics::{
    AgentMetrics, DiskMetrics, EngineMetrics, HostMetrics, Metrics, NetMetrics, ReplicaMetrics,
};
use serde_json::value::{RawValue, to_raw_value};
pub use session::{
    AgentBuild, Disk, DockerFacts, Facts, Foreign, Goodbye, Hello, HelloAck, Identity, Intervals, Limits,
    Ping, Pong, ProtocolVersion, SubnetUser, TokenRotate, TokenRotated, UsedSubnet, WireGuardFacts,
};
pub use state::{
    HostRemoved, NetSelftest, OrphanedVolume, ReplicaStatus, SectionResult, StateApplied, StateProgress,
};

use crate::delta::StateDelta;
use crate::desired::DesiredState;
use crate::frame::{Body, FieldError};
use crate::image_check::{ImageCheck, ImageChecked};
use crate::log_stream::LogsOpen;
use crate::maintenance::{Maintenance, MaintenanceStatus};
use crate::records::{RecordsRequest, RecordsResult};
use crate::stream::{ExecOpen, TcpOpen};
use crate::task::{Build, Job, TaskLog, TaskRef, TaskResult};
use crate::upgrade::{Upgrade, UpgradeStatus};
use crate::volume_check::{VolumeCheck, VolumeChecked};

macro_rules! messages {
    ($(#[$doc:meta])* $name:ident { $($(#[$what:meta])* $variant:ident($body:ty) = $kind:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq)]
        pub enum $name {
            $($(#[$what])* $variant($body),)*
        }

        #[cfg(test)]
        impl $name {
            pub(crate) fn frame_schemas(definitions: &mut crate::schema::Definitions) -> Vec<serde_json::Value> {
                vec![$(definitions.frame::<$body>($kind, stringify!($body)),)*]
            }
        }

        impl Body for $name {
            fn kind(&self) -> &'static str {
                match self { $(Self::$variant(_) => $kind,)* }
            }

            fn data(&self) -> Result<Box<RawValue>, serde_json::Error> {
                match self { $(Self::$variant(body) => to_raw_value(body),)* }
            }

            fn read(kind: &str, data: &RawValue) -> Option<Result<Self, FieldError>> {
                let data = &mut serde_json::Deserializer::from_str(data.get());
                match kind {
                    $($kind => Some(serde_path_to_error::deserialize(data).map(Self::$variant)),)*
                    _ => None,
                }
            }
        }
    };
}

messages! {
    /// A message from a host.
    ToServer {
        /// The first message of a connection (CONNECT-3).
        Hello(Box<Hello>) = "hello",
        /// Application-level ping.
        Ping(Ping) = "ping",
        /// Response to `ping`.
        Pong(Pong) = "pong",
        /// Graceful disconnect.
        Goodbye(Goodbye) = "goodbye",
        /// An error report.
        Error(ErrorMessage) = "error",
        /// The new token is on disk (TOKEN-3).
        TokenRotated(TokenRotated) = "token_rotated",
        /// The result of applying a desired state (STATE-2).
        StateApplied(Box<StateApplied>) = "state_applied",
        /// Replica status changes.
        ReplicaStatus(ReplicaStatus) = "replica_status",
        /// The primary ingress host obtained a certificate (REQ-10).
        CertIssued(CertIssued) = "cert_issued",
        /// A certificate order failed.
        CertFailed(CertFailed) = "cert_failed",
        /// Which replicas the host's proxy uses.
        IngressStatus(IngressStatus) = "ingress_status",
        /// Drain progress (REQ-7).
        MaintenanceStatus(MaintenanceStatus) = "maintenance_status",
        /// Output of a build (REQ-1).
        BuildLog(TaskLog) = "build_log",
        /// How a build ended.
        BuildResult(TaskResult) = "build_result",
        /// Output of a job (REQ-2).
        JobLog(TaskLog) = "job_log",
        /// How a job ended.
        JobResult(TaskResult) = "job_result",
        /// Response to `logs_query` (REQ-3).
        LogsResult(LogsResult) = "logs_result",
        /// Lines of a subscription (REQ-3).
        LogLines(LogLines) = "log_lines",
        /// A subscription ended.
        LogsEnded(LogsEnded) = "logs_ended",
        /// Counters of the host and its replicas (REQ-8).
        Metrics(Box<Metrics>) = "metrics",
        /// Recent host agent log lines (REQ-9).
        HostLogsTail(HostLogsTail) = "host_logs_tail",
        /// Response to `upgrade` (REQ-5).
        UpgradeStatus(UpgradeStatus) = "upgrade_status",
        /// Response to `image_check`.
        ImageChecked(ImageChecked) = "image_checked",
        /// Response to `volume_check`.
        VolumeChecked(VolumeChecked) = "volume_checked",
        /// Response to `records_request`.
        RecordsResult(RecordsResult) = "records_result",
    }
}

messages! {
    /// A message from the control plane.
    ToAgent {
        /// Response to `hello` (CONNECT-4).
        HelloAck(HelloAck) = "hello_ack",
        /// Application-level ping.
        Ping(Ping) = "ping",
        /// Response to `ping`.
        Pong(Pong) = "pong",
        /// Graceful disconnect.
        Goodbye(Goodbye) = "goodbye",
        /// An error report.
        Error(ErrorMessage) = "error",
        /// A new host token (TOKEN-1).
        TokenRotate(TokenRotate) = "token_rotate",
        /// The host's desired state (STATE-1).
        DesiredState(Box<DesiredState>) = "desired_state",
        /// The next desired state, as its difference from the previous one (R26).
        StateDelta(StateDelta) = "state_delta",
        /// A drain request (REQ-7).
        Maintenance(Maintenance) = "maintenance",
        /// Build an image (REQ-1).
        Build(Box<Build>) = "build",
        /// Stop a build.
        BuildCancel(TaskRef) = "build_cancel",
        /// Run a job (REQ-2).
        Job(Box<Job>) = "job",
        /// Stop a job.
        JobCancel(TaskRef) = "job_cancel",
        /// The result of a build or job is stored.
        ResultAck(TaskRef) = "result_ack",
        /// Query replica logs (REQ-3).
        LogsQuery(LogsQuery) = "logs_query",
        /// Cancel a log query.
        LogsCancel(LogsCancel) = "logs_cancel",
        /// Read replica logs on a stream.
        LogsOpen(LogsOpen) = "logs_open",
        /// Follow replica logs (REQ-3).
        LogsSubscribe(LogsSubscribe) = "logs_subscribe",
        /// Acknowledge log batches.
        LogsAck(LogsAck) = "logs_ack",
        /// End a log subscription.
        LogsUnsubscribe(LogsUnsubscribe) = "logs_unsubscribe",
        /// Run a command in a replica (REQ-4).
        ExecOpen(Box<ExecOpen>) = "exec_open",
        /// Connect to a port of a replica (REQ-4).
        TcpOpen(TcpOpen) = "tcp_open",
        /// Replace the agent's binary (REQ-5).
        Upgrade(Upgrade) = "upgrade",
        /// Look up an image tag.
        ImageCheck(ImageCheck) = "image_check",
        /// Measure a volume and the free space.
        VolumeCheck(VolumeCheck) = "volume_check",
        /// List, read or change the records that the host keeps for the server.
        RecordsRequest(RecordsRequest) = "records_request",
        /// The operator removed this host (R7): containers stay.
        HostRemoved(HostRemoved) = "host_removed",
    }
}
