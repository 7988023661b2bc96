//! The table of rules: each type of condition, and the alert that it raises.

use super::Severity::{self, Critical, Warning};
use crate::condition::ObjectKind::{
    self, Agent, Channel, Domain, Hold, Host, Job, Rollout, Server, Service, Source, Telemetry, Volume,
};

stored_states! {
    /// A type of condition, named for the alert that it raises when it is false.
    pub enum Rule {
        ServiceDown = "service_down",
        ServiceDegraded = "service_degraded",
        JobFailed = "job_failed",
        BackupOverdue = "backup_overdue",
        CertificateExpiring = "certificate_expiring",
        GitSyncFailed = "git_sync_failed",
        ImageOutdated = "image_outdated",
        ImageCheckFailed = "image_check_failed",
        ReindexFailed = "reindex_failed",
        HostOffline = "host_offline",
        DiskFilling = "disk_filling",
        AgentsUnhealthy = "agents_unhealthy",
        AgentsGone = "agents_gone",
        AgentsNotDelivering = "agents_not_delivering",
        ChangeHeld = "change_held",
        AgentsNotConfigured = "agents_not_configured",
        AgentsDrifted = "agents_drifted",
        AgentsPending = "agents_pending",
        RolloutFailed = "rollout_failed",
        RolloutStalled = "rollout_stalled",
        DeploymentFailed = "deployment_failed",
        VolumeShared = "volume_shared",
        VolumeMissing = "volume_missing",
        HostDegraded = "host_degraded",
        ChannelFailing = "channel_failing",
        ServerDiskFilling = "server_disk_filling",
        ServerDegraded = "server_degraded",
        RestoreTestFailed = "restore_test_failed",
        BackupLagging = "backup_lagging",
        DomainFailing = "domain_failing",
        ServiceMemoryHigh = "service_memory_high",
        HostMemoryHigh = "host_memory_high",
        SourceSilent = "source_silent",
        SourceFlooding = "source_flooding",
        ScrapeTargetDown = "scrape_target_down",
        DataLost = "data_lost",
        SetupIncomplete = "setup_incomplete",
    }
}

pub(super) struct Definition {
    kind: ObjectKind,
    condition: &'static str,
    severity: Severity,
    pub(super) delay_minutes: u64,
    pub(super) resolve_minutes: u64,
    description: &'static str,
}

impl Rule {
    #[rustfmt::skip]
    pub(super) const fn definition(self) -> Definition {
        let (kind, condition, severity, delay_minutes, resolve_minutes, description) = match self {
            Self::AgentsGone => (Agent, "Connected", Warning, 10, 2,
                "Agents are gone or have shut down, and were not retired"),
            Self::AgentsUnhealthy => (Agent, "Healthy", Warning, 5, 2,
                "Agents report that they are unhealthy"),
            Self::AgentsNotDelivering => (Agent, "Delivering", Critical, 5, 2,
                "Collectors cannot export their telemetry"),
            Self::AgentsNotConfigured => (Agent, "Configured", Warning, 5, 2,
                "Agents do not run the configuration that is assigned to them"),
            Self::AgentsDrifted => (Agent, "InSync", Warning, 60, 2,
                "Agents have drifted from the configuration that they applied"),
            Self::AgentsPending => (Agent, "Approved", Warning, 60, 2,
                "Agents wait for approval"),
            Self::DataLost => (Telemetry, "Lossless", Warning, 2, 3,
                "Collectors keep losing records"),
            Self::SourceSilent => (Telemetry, "Sending", Warning, 2, 3,
                "A source that sent telemetry steadily has stopped"),
            Self::SourceFlooding => (Telemetry, "UsualVolume", Warning, 2, 3,
                "A source suddenly sends many times as much telemetry"),
            Self::ScrapeTargetDown => (Telemetry, "Scraped", Warning, 2, 3,
                "A Collector cannot scrape a Prometheus target"),
            Self::RolloutFailed => (Rollout, "Succeeded", Warning, 60, 1,
                "A rollout was stopped or rolled back, or has not reached its agents"),
            Self::RolloutStalled => (Rollout, "Progressing", Warning, 30, 1,
                "A rollout waits for a person, an agent or a backend"),
            Self::ServiceDown => (Service, "Available", Critical, 1, 5,
                "Every replica of a service is down or crash-looping"),
            Self::ServiceDegraded => (Service, "Ready", Warning, 5, 5,
                "Some replicas of a service are down or crash-looping"),
            Self::ServiceMemoryHigh => (Service, "MemoryAvailable", Warning, 5, 5,
                "A replica stays near its memory limit"),
            Self::DeploymentFailed => (Service, "Deployed", Warning, 60, 1,
                "A service's latest deployment failed or was rolled back"),
            Self::ImageOutdated => (Service, "ImageCurrent", Warning, 0, 1,
                "A service's image tag has moved"),
            Self::ImageCheckFailed => (Service, "ImageChecked", Warning, 60, 1,
                "A service's image tag cannot be checked"),
            Self::ReindexFailed => (Service, "Indexed", Critical, 0, 1,
                "PostgreSQL's image sorts text differently, and an index cannot be rebuilt"),
            Self::JobFailed => (Job, "Succeeded", Warning, 0, 1,
                "The latest run of a cron job failed"),
            Self::DomainFailing => (Domain, "Answering", Critical, 1, 5,
                "A domain answers with errors, or cannot be reached"),
            Self::CertificateExpiring => (Domain, "CertificateValid", Warning, 60, 1,
                "A domain's certificate expires soon, or it has none"),
            Self::VolumeShared => (Volume, "SingleWriter", Critical, 0, 1,
                "A container that Muster does not manage writes to a volume in use"),
            Self::VolumeMissing => (Volume, "Present", Warning, 5, 1,
                "A volume is gone from its host"),
            Self::BackupOverdue => (Volume, "BackedUp", Warning, 60, 1,
                "A scheduled backup has not succeeded, or does not cover the data in use"),
            // A volume has one `BackedUp` condition. This rule takes it over where an hour would be too long.
            Self::BackupLagging => (Volume, "BackedUp", Warning, 2, 1,
                "A continuous backup is not storing its log"),
            Self::RestoreTestFailed => (Volume, "Restorable", Warning, 0, 1,
                "The latest restore test of a backup failed, or one is overdue"),
            Self::HostOffline => (Host, "Connected", Critical, 2, 1,
                "A host is offline, or its Docker engine is down"),
            Self::DiskFilling => (Host, "DiskAvailable", Warning, 5, 5,
                "A host's disk is nearly full"),
            Self::HostMemoryHigh => (Host, "MemoryAvailable", Warning, 5, 5,
                "A host stays nearly out of memory"),
            Self::HostDegraded => (Host, "Reconciled", Warning, 10, 2,
                "A host cannot apply its desired state, or reports another problem"),
            Self::GitSyncFailed => (Source, "Synced", Warning, 5, 1,
                "A Git source cannot apply its newest commit"),
            Self::ChangeHeld => (Hold, "Confirmed", Warning, 1, 1,
                "A change is held until a person approves or rejects it"),
            Self::ChannelFailing => (Channel, "Delivering", Warning, 5, 1,
                "A notification channel or webhook does not accept messages"),
            Self::ServerDiskFilling => (Server, "DiskAvailable", Warning, 1, 5,
                "The server's disk is nearly full"),
            Self::ServerDegraded => (Server, "Running", Warning, 1, 5,
                "A background task of the server keeps failing, a check cannot run, or a certificate needs renewal"),
            Self::SetupIncomplete => (Server, "SetUp", Warning, 60, 1,
                "After its first day, the server lacks a bucket, a saved recovery file or an alert channel"),
        };
        Definition { kind, condition, severity, delay_minutes, resolve_minutes, description }
    }

    /// The rules for one kind of object.
    pub fn of_kind(kind: ObjectKind) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |rule| rule.kind() == kind)
    }

    /// The kind of object that has the condition.
    pub const fn kind(self) -> ObjectKind {
        self.definition().kind
    }

    /// The condition's type, such as `Delivering`.
    pub const fn condition_type(self) -> &'static str {
        self.definition().condition
    }

    /// The severity of its alerts.
    pub const fn severity(self) -> Severity {
        self.definition().severity
    }

    /// What it detects.
    pub const fn description(self) -> &'static str {
        self.definition().description
    }
}
