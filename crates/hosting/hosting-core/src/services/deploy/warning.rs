//! Every warning of a plan, with its text. To add one, add a variant here and push it where it is detected.

use host_proto::desired::Domain;
use hosting_api::services::source::Commit;
use hosting_model::service::Port;
use hosting_model::service::shared_volumes_warning;
use hosting_model::states::OverrideKind;
use scheduler::Presence;
use scheduler::certificates::Unobtainable;
use scheduler::data_steps::DataWarning;
use scheduler::exposure::Cause;
use scheduler::storage::StorageWarning;

/// Something that the user may not expect, but that does not stop a deployment.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PlanWarning {
    // Files and variables
    #[error("{0}")]
    Compose(compose::Problem),
    #[error("the project variable {name} overrides the value sent with the files")]
    VariableOverridden { name: String },
    #[error("the Compose files do not use the variable {name}; refer to it as ${{{name}}}")]
    VariableUnused { name: String },
    #[error(
        "{service} does not get the variable {name}, because its Compose file sets that; write ${{{name}}} there"
    )]
    VariableShadowed { service: String, name: String },
    #[error(
        "{service} does not get the variable {name}, because that points to the {database} that was added to the project; \
         to use another database, remove that one"
    )]
    AddedDatabaseWins { service: String, name: String, database: &'static str },
    #[error(
        "what was added to the project on the server stays; to change it, see compose.app.yaml in muster projects export"
    )]
    KeepsAdditions,

    // Overrides
    #[error("{service} then differs from the repository; the edit lasts until a commit changes {service}")]
    DiffersFromRepository { service: String },
    #[error("{service} was {} by hand; this deployment undoes that", join_kinds(.overrides))]
    OverrideEnds { service: String, overrides: Vec<OverrideKind> },
    #[error("{service} differs from the files and is left as it is{}", explain_overrides(.project, .overrides))]
    LeftAsItIs { project: String, service: String, overrides: Vec<OverrideKind> },
    #[error(
        "{service} differs from the files and takes only this change{}",
        explain_overrides(.project, .overrides)
    )]
    TakesOnlyEdit { project: String, service: String, overrides: Vec<OverrideKind> },
    #[error(
        "{name} stays as it runs, because deployment {number}, which changed it, was rolled back; to try that again, \
         repeat it, or run muster projects redeploy {project} --reset"
    )]
    VariableStaysRolledBack { project: String, name: String, number: i64 },
    #[error(
        "{service} keeps its value of the secret {secret}, because the newest was rolled back; to try that again: \
         muster projects redeploy {project} --reset"
    )]
    SecretStaysRolledBack { project: String, service: String, secret: String },
    #[error("{service} keeps its image, with the build arguments that it was built with")]
    ImageKeepsArguments { service: String },
    #[error("this deploys {commit}")]
    DeploysCommit { commit: Commit },
    #[error("with these variables, the Git source {git_source} then deploys {commit}")]
    CommitFollows { git_source: String, commit: Commit },
    #[error(
        "{commit} stays rolled back; to deploy it with these variables: muster sources sync {git_source}"
    )]
    CommitStaysRolledBack { git_source: String, commit: Commit },

    // Hosts
    #[error("{service}: {warning}")]
    Host { service: String, warning: HostWarning },
    #[error(
        "{host} is not in the mesh, so its services cannot reach those on different hosts by name; see \
         muster mesh status"
    )]
    NotInMesh { host: String },
    #[error(
        "{}: the state of the project's replicas there is unknown",
        .presence.unknown_reason(.host, *.engine_down).unwrap_or_default()
    )]
    UnknownState { host: String, presence: Presence, engine_down: bool },
    #[error(
        "{host} uses the published wire format, which has no stable service addresses, so a client that \
         resolves a name only once needs a restart"
    )]
    NoStableAddresses { host: String },
    #[error(
        "{service}: the credential for {registry} is not granted to {project} on {host}, so a private image \
         will fail to pull; an admin can change that with muster registries grant"
    )]
    CredentialNotGranted { project: String, service: String, registry: String, host: String },

    // Data
    #[error(
        "{service} keeps running, because it is a database or a broker; to restart it: muster restart {project}/{service}"
    )]
    NotRestarted { project: String, service: String },
    #[error("{0}")]
    Storage(StorageWarning),
    #[error("{0}")]
    DataSteps(DataWarning),
    #[error("{service}: {}", describe_sharing(*.replicas, .volumes, .host.as_deref()))]
    SharedVolumes { service: String, replicas: u32, volumes: Vec<String>, host: Option<String> },
    #[error(
        "{service}: volume {volume} adopts the existing volume {docker_volume} on {host} with its data; it \
         was unknown to this server"
    )]
    AdoptsLeftover { service: String, volume: String, docker_volume: String, host: String },
    #[error(
        "{service}: volume {volume} starts empty; {host} also has {docker_volume}, which was created for a \
         different host and is left unchanged"
    )]
    IgnoresLeftover { service: String, volume: String, docker_volume: String, host: String },
    #[error(
        "{service}: volume {volume} already exists and keeps its options; use a new volume name to apply these"
    )]
    VolumeKeepsOptions { service: String, volume: String },
    #[error(
        "{service}: updated stop-first, because it is the only writer of its data; set \
         x-muster.share_volumes to let two replicas write"
    )]
    ForcedStopFirst { service: String },

    // Traffic
    #[error("domain {domain}, which was added by hand, is removed with its service")]
    DomainRemoved { domain: Domain },
    #[error("{service}: {domain}: {reason}")]
    NoCertificate { service: String, domain: Domain, reason: Unobtainable },
    #[error("{service}: {domain}: its name has access rules of another scope, which do not apply to it")]
    ForeignAccessRules { service: String, domain: Domain },
    #[error("{service}: {domain}: its name already has access rules; see `muster domains rules list`")]
    InheritsAccessRules { service: String, domain: Domain },
    #[error(
        "{service}: the ingress on {host} cannot hold requests, so it answers 503 until the new replica is \
         ready; upgrade its agent"
    )]
    RequestsNotHeld { service: String, host: String },
    #[error("{service}: no canary, because no domain leads to it")]
    CanaryWithoutDomain { service: String },
    #[error("{service}: no canary, because the old release has no healthy replica")]
    CanaryWithoutBaseline { service: String },
    #[error("{service}: only its host reaches port {}, which {cause}{}", .port.host, way_to_open(.port, .cause))]
    ClosedPort { service: String, port: Port, cause: Cause },
    /// The other project may be another team's, so it is not named.
    #[error(
        "another project also has a service named {name} on the network {network}, so connections to {name} \
         can reach either; rename one, or take it off that network"
    )]
    AmbiguousName { network: String, name: String },

    // Telemetry
    #[error("{service} is on none of the project's own networks, so it gets no OTEL_EXPORTER_OTLP_ENDPOINT")]
    CollectorUnreachable { service: String },
    #[error("requests are not exported while the access log is off; see muster ingress set")]
    AccessLogOff,
    #[error("requests through {host} are not exported until its agent is upgraded")]
    RequestsNotExported { host: String },

    // Undo and the trash
    #[error(
        "{service} does not run again, and its changes remain; to run its earlier release: muster rollback \
         {project}/{service}"
    )]
    OneShotStays { project: String, service: String },
    #[error(
        "the new image of {service} may have upgraded its data, on which the old one will start; muster rollback --data returns the data too"
    )]
    AbortsUpgrade { service: String },
    #[error("{finding}, and the old code may not run on it; muster rollback --data returns the data too")]
    OldCodeOnNewData { finding: hosting_model::hosting::Migration },
    #[error(
        "deployment {number} may have migrated the data; if the old code cannot use it, muster rollback --data returns the data too"
    )]
    MayHaveMigrated { number: i64 },
    #[error("volume {volume} keeps its current data, because deployment {number} has no backup of it")]
    DataDoesNotReturn { volume: String, number: i64 },
    #[error(
        "volume {volume} keeps its current data, because nothing has migrated it, so what was deleted since stays deleted; to return it too: muster backups restore {backup}"
    )]
    UntouchedDataStays { volume: String, backup: String },
    #[error(
        "{service} was removed and its releases are no longer kept, so it returns only with its Compose file"
    )]
    ServiceDoesNotReturn { service: String },
    #[error("domain {domain} does not return, because {owner} uses it")]
    DomainDoesNotReturn { domain: Domain, owner: String },
    #[error("these project variables return to what they were too: {}", .names.join(", "))]
    VariablesReturn { names: Vec<String> },
}

/// A warning about a service on the hosts that were chosen for it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostWarning {
    #[error(
        "{host} uses the published wire format, so an update keeps only the data in named volumes, not in \
         an image's VOLUME"
    )]
    KeepsOnlyNamedVolumes { host: String },
    #[error("a process outside Muster listens on port {port} of {host}; stop it, or publish another port")]
    PortInUse { host: String, port: u16 },
    #[error("external network {network} is created on {host}; only Muster projects can share it")]
    CreatesExternalNetwork { host: String, network: String },
    #[error(
        "volume {volume} keeps its Docker volume and data; to switch to another, give it a new key under \
         volumes:"
    )]
    KeepsDockerVolume { volume: String },
    #[error("its anonymous volumes stay on {host}; it starts with empty ones")]
    LeavesAnonymousVolumes { host: String },
}

/// Such as `rolled back and stopped`.
fn join_kinds(overrides: &[OverrideKind]) -> String {
    overrides.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(" and ")
}

fn explain_overrides(project: &str, overrides: &[OverrideKind]) -> String {
    if overrides.is_empty() {
        return String::new();
    }
    // An edit is in the stored files, so only the repository can end it.
    let command = if overrides.contains(&OverrideKind::Edited) {
        format!("sources sync {project}")
    } else {
        format!("projects redeploy {project} --reset")
    };
    format!(", because it was {}; to end that: muster {command}", join_kinds(overrides))
}

fn describe_sharing(replicas: u32, volumes: &[String], host: Option<&str>) -> String {
    let volumes: Vec<&str> = volumes.iter().map(String::as_str).collect();
    shared_volumes_warning(replicas, &volumes, host).unwrap_or_default()
}

fn way_to_open(port: &Port, cause: &Cause) -> String {
    match cause {
        Cause::Database => format!("; 0.0.0.0:{}:{} opens it to everyone", port.host, port.container),
        Cause::Guarded { .. } => String::new(),
    }
}
