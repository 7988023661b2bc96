//! Every reason to refuse a plan, with its text.

use std::fmt;

use bytesize::ByteSize;
use host_proto::desired::Domain;
use hosting_model::hosting::{DeploymentId, DeploymentState, Risk};
use hosting_model::service::HostAccess;
use scheduler::adoption::AdoptionRefusal;
use scheduler::certificates::Unobtainable;
use scheduler::data_steps::DataRefusal;
use scheduler::place::PlacementFailure;
use scheduler::published::UnservableDomain;
use scheduler::size::MAX_STATE_BYTES;
use scheduler::storage::StorageRefusal;

use super::draft::volumes::VolumeTarget;
use super::host_access::MissingHostAccess;
use super::intent::MAX_HISTORY;
use crate::domains::conflicts::IngressConflict;

/// Why a deployment could not complete.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PlanRefusal {
    // The request
    #[error("the secret {secret} is not set; set it with muster secrets set {project}/{secret}")]
    SecretNotSet { project: String, secret: String },
    #[error(
        "{project} was deployed by a version that did not keep its variables and other files; run muster \
         deploy with its files once"
    )]
    FilesNotKept { project: String },
    #[error(
        "this server lacks the uploaded files {path} of {service}, as after a takeover or a recovery, so a new \
         container could not start; run muster deploy in the project's directory to send them again"
    )]
    UploadMissing { service: String, path: String },
    #[error("{project}/{service} is stopped; start it with muster services start {project}/{service}")]
    Stopped { project: String, service: String },
    #[error(
        "{service} runs a release with host access that its files lack, so it cannot take this change; deploy \
         corrected files, or end its rollback with muster projects redeploy {project} --reset"
    )]
    EditNeedsHostAccess { project: String, service: String },
    #[error("x-muster.telemetry: {0}")]
    Telemetry(TelemetryRefusal),

    // Consent and rights
    #[error("{0}")]
    HostAccess(MissingHostAccess),
    #[error("a person must approve this first: {0}")]
    NeedsApproval(Risk),
    /// The action has no way to confirm a risk.
    #[error("{0}")]
    Destructive(Risk),
    #[error("{0}")]
    Scope(ScopeRefusal),
    #[error("{service}: {reason}")]
    ServiceScope { service: String, reason: ScopeRefusal },

    // Builds
    #[error(
        "{service} is built from {context}, which was not uploaded; deploy it with the CLI: muster deploy"
    )]
    ContextNotUploaded { service: String, context: String },
    #[error("the image of {service} is not built; deploy it with the CLI: muster deploy")]
    ImageNotBuilt { service: String },
    #[error("no host can build; {BUILDER_REQUIREMENTS}")]
    NoBuilder,
    #[error("host {host} cannot build; {BUILDER_REQUIREMENTS}")]
    UnfitBuilder { host: String },

    // Other work in progress
    #[error("{}", describe_unfinished(.project, *.id, *.state))]
    DeploymentInProgress { project: String, id: DeploymentId, state: DeploymentState },
    #[error(
        "deployment {number} is replacing volumes; wait for it to finish, or abort it: muster deployments \
         abort {number}"
    )]
    ReloadInProgress { number: i64 },
    #[error(
        "an adoption of {project} is in progress; wait for it or abort it, see muster deployments list \
         --project {project}"
    )]
    AdoptionInProgress { project: String },
    #[error("{project} has the move {id} in progress; wait for it, or see muster services moves")]
    MoveInProgress { project: String, id: String },

    // Hosts
    #[error("{service}: {failure}")]
    Placement { service: String, failure: PlacementFailure },
    #[error("{service}: {host} {reason}")]
    UnfitHost { service: String, host: String, reason: scheduler::Refusal },
    #[error(
        "{service}: its update stops the old replica first, but {host} removes nothing after a server \
         restore; run muster hosts set {host} --adopting=false"
    )]
    HostRemovesNothing { service: String, host: String },
    #[error(
        "{service} would keep running, because {host} removes nothing after a server restore; run muster \
         hosts set {host} --adopting=false"
    )]
    HostStopsNothing { service: String, host: String },
    #[error(
        "{service}: the desired state of {host} would be {}, including {} for {replicas} replicas of this \
         service, but the limit is {}; use fewer replicas, or smaller variables, labels and files",
        ByteSize(*.total_bytes as u64), ByteSize(*.service_bytes as u64), ByteSize(MAX_STATE_BYTES as u64)
    )]
    StateTooLarge { service: String, host: String, total_bytes: usize, service_bytes: usize, replicas: usize },
    #[error(
        "{service}: container:{container} matches {first} and {second}; write container:PROJECT-SERVICE-1"
    )]
    AmbiguousContainer { service: String, container: String, first: String, second: String },
    #[error("{service}: container:{container} runs on {host}; place this service there too")]
    ContainerElsewhere { service: String, container: String, host: String },

    // Traffic
    #[error("{project} is locked, because it holds production's data, but {obstacle}")]
    LeavesLock { project: String, obstacle: scheduler::copy::lock::Obstacle },
    #[error("{service}: no automatic host port is free; set one under ports:")]
    NoFreePort { service: String },
    #[error("{service}: domain {domain} is already used by {owner}")]
    DomainTaken { service: String, domain: Domain, owner: String },
    #[error("{service}: {domain}: {reason}")]
    NoCertificate { service: String, domain: Domain, reason: Unobtainable },
    #[error("{service}: {reason}")]
    UnservableDomain { service: String, reason: UnservableDomain },
    #[error("{0}")]
    Ingress(IngressConflict),
    #[error(
        "{service}: a canary runs two releases at once, but this service is updated stop-first; remove \
         x-muster.canary, or set x-muster.update_order: start_first if both may use its named volumes"
    )]
    CanaryStopsFirst { service: String },
    #[error(
        "{service}: the ingress on {host} cannot split traffic; upgrade its agent and restart muster-netd, \
         or label a host of the published wire format ingress=false"
    )]
    CanaryUnsupported { service: String, host: String },
    #[error(
        "{service}: release {release} would make network {network} internal for {isolated} but not for \
         {open}; deploy files that define it consistently"
    )]
    NetworkIsolation { service: String, release: u32, network: String, isolated: String, open: String },

    // Data
    #[error("{0}")]
    Storage(StorageRefusal),
    #[error("{0}")]
    DataSteps(DataRefusal),
    #[error("{0}")]
    Adoption(AdoptionRefusal),
    #[error(
        "volume {volume} has its data in the Docker volume {docker_volume}, and cannot switch to {target}; \
         give it a new key{} under volumes:, which keeps both",
        if *.needs_new_name { " and another name" } else { "" }
    )]
    VolumeRedefined { volume: String, docker_volume: String, target: VolumeTarget, needs_new_name: bool },
    #[error("{0}")]
    TrashedName(TrashedName),
    #[error(
        "another project is named {project}; move it to the trash first: muster projects rm {project} --volumes"
    )]
    ProjectNameTaken { project: String },

    // Undo
    #[error("{project} has no earlier state that worked; see muster deployments list -p {project}")]
    NoEarlierState { project: String },
    #[error("{project} has no successful deployment {number}; see muster deployments list -p {project}")]
    NoSuchState { project: String, number: String },
    #[error("nothing has changed in {project} since deployment {number}")]
    UnchangedSince { project: String, number: String },
    #[error("{project} was deployed after this rollback was planned; plan it again")]
    RollbackOutdated { project: String },
    #[error("deployment {number} is not among the last {MAX_HISTORY} of {project}")]
    TooOldToUndo { project: String, number: i64 },
    #[error("deployment {number} is an undo; the data that it set aside is in muster trash")]
    UndoOfUndo { number: i64 },
    #[error(
        "deployment {number} has no backup of volume {volume}; return its code with muster services rollback, and see muster backups list for an earlier backup"
    )]
    NoBackup { number: i64, volume: String },
    #[error(
        "deployment {number} may have migrated the data of {service}, and has no backup of it; return its code with muster rollback, and see muster backups list for an earlier backup"
    )]
    NoBackupOfService { number: i64, service: String },
    #[error(
        "backup {backup} of volume {volume} has expired or been deleted; see muster trash and muster \
         backups list"
    )]
    BackupExpired { backup: String, volume: String },
    #[error(
        "{service} has been removed or renamed since; restore volume {volume} with muster backups restore"
    )]
    BackupWithoutService { service: String, volume: String },
    #[error("the earlier release of {service} is no longer kept")]
    ReleaseNotKept { service: String },
    #[error("{project} has no deployment before {number} to return to")]
    NoEarlierDeployment { project: String, number: i64 },
    #[error("{project} already runs what it ran before deployment {number}")]
    AlreadyUndone { project: String, number: i64 },
}

const BUILDER_REQUIREMENTS: &str =
    "a builder must be online, with Docker running and a current agent (see muster hosts list)";

/// What a caller's scope does not allow.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ScopeRefusal {
    #[error("this token and its owner have no hosts in common; create a new token")]
    NoHosts,
    #[error("only an operator without a scope can adopt a project")]
    Adoption,
    #[error("only an operator without a scope can deploy {0}")]
    NeedsHostAccess(HostAccess),
    #[error("only an operator without a scope can allow host access")]
    AllowsHostAccess,
    #[error("{0}; have an operator without a scope deploy it once")]
    NetworkVolume(Risk),
    #[error(
        "the network {name} may belong to another scope; name it {project}_NAME, or have an operator \
         without a scope deploy it once"
    )]
    ForeignNetwork { project: String, name: String },
    #[error(
        "the volume {name} may belong to another scope; name it {project}_NAME, or have an operator \
         without a scope deploy it once"
    )]
    ForeignVolume { project: String, name: String },
    #[error("the image {repository} is outside your scope")]
    ForeignImage { repository: String },
    #[error(
        "previews and scoped teams can build only with the frontend docker/dockerfile:1.2 or later, because another \
         could share its cache with other projects; change `# syntax=` or BUILDKIT_SYNTAX"
    )]
    CustomFrontend,
    #[error("only an operator without a scope can add the wildcard domain {0}")]
    WildcardDomain(Domain),
    #[error("domain {name} is not among the domains of your scope; see `muster whoami`")]
    DomainNotGranted { name: String },
    #[error("domain {name} is used outside your scope")]
    ForeignDomain { name: String },
    /// Follows the other refusals of a Git source that could deploy without its scope.
    #[error("to widen the source's scope, see muster sources set --help")]
    GitSourceTooNarrow,
}

/// Why a project cannot get a Collector.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TelemetryRefusal {
    #[error("names that start with {prefix} are reserved; rename {name}")]
    ReservedName { prefix: &'static str, name: String },
    #[error("adopt the project without it, and then deploy with it")]
    Adoption,
    #[error(
        "a team's project needs credentials of its own; an admin sets them with muster telemetry set --project {project}"
    )]
    Scoped { project: String },
    #[error("no backend is set; run muster telemetry set --endpoint URL")]
    NoBackend,
}

/// A volume whose fixed Docker name leads to data in the trash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrashedName {
    pub(crate) volume: String,
    pub(crate) docker_volume: String,
    pub(crate) host: String,
    /// The ID of the trash entry; `None` once it is being purged.
    pub(crate) entry: Option<String>,
}

impl fmt::Display for TrashedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { volume, docker_volume, host, entry } = self;
        write!(f, "volume {volume}: the Docker volume {docker_volume} on {host} ")?;
        match entry {
            None => f.write_str("is being purged; try again once the host has deleted it"),
            Some(id) => write!(
                f,
                "is in the trash; bring it back with muster trash restore {id}, delete it with muster trash \
                 purge {id}, or use another name"
            ),
        }
    }
}

fn describe_unfinished(project: &str, DeploymentId(number): DeploymentId, state: DeploymentState) -> String {
    let wait = format!("deployment {number} of {project} is {}; wait for it to finish", state.as_str());
    if state != DeploymentState::Running {
        return wait;
    }
    format!("{wait}, or abort it: muster deployments abort {number}")
}
