//! Imports the projects that hosts have handed over. A record is used only if it agrees with what the hosts run.
//! Otherwise the project is rebuilt from its containers, and takes only its Compose files and variables from the record.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::DesiredState;
use host_proto::desired::telemetry::Telemetry;
use host_proto::desired::{DesiredRun, VolumeOrigin, VolumeState};
use host_proto::id::ProjectId;
use host_proto::join::handover::{ProjectOutcome, ProjectReport};
use hosting_core::services::files::sealed_as;
use hosting_model::hosting::{PlacementState, ProjectSnapshot, VolumePlacement};
use hosting_model::service::{BUILT_IN_REGISTRY, VolumeName, VolumeSpec};
use hosting_store::NewFile;
use hosting_store::lan_access::LanAccess;
use hosting_store::project_records::takeover::RebuiltProject;
use hosting_store::recovery::RecoveryProgress;
use scheduler::running::{self, HostState, MountedFile};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::StoreError;

use super::records::{Opened, Record};
use super::{Arrival, host_states};
use crate::Context;
use crate::recovery::audit_entry;

pub(super) const ONLY_IN_RECORDS: &str = "its jobs, backup settings, placement rules and earlier releases";

/// Refuses a host whose project has the name of another one, while its previous identity is still in place.
pub(super) async fn require_free_names(context: &Context, state: &DesiredState) -> Result<(), ApiError> {
    let names: BTreeSet<&str> = state.replicas.iter().map(|spec| spec.project.as_str()).collect();
    for name in names {
        let Some(existing) = context.store.project(name).await? else { continue };
        let is_same =
            state.replicas.iter().any(|spec| existing.services.iter().any(|own| own.id == spec.service_id))
                || state.networks.iter().any(|network| network.project_id == existing.project.id);
        if !is_same {
            return Err(ApiError::conflict(format!(
                "this server has another project named {name}; remove it, and repeat the command"
            )));
        }
    }
    Ok(())
}

pub(super) async fn import(
    context: &Context,
    arrivals: &Arc<Vec<Arrival>>,
    opened: &Opened,
) -> Result<Vec<ProjectReport>, StoreError> {
    let hosts = host_states(arrivals);
    let mut names = running::project_names(&hosts);
    names.extend(opened.records.keys().map(String::as_str));
    let mut names = Vec::from_iter(names);
    // A preview or a staging comes after the project that it belongs to.
    names.sort_by_key(|name| {
        opened.records.get(*name).and_then(|all| all.first()).map(|record| &record.project)
    });
    let mut reports = Vec::new();
    for name in names {
        let records = opened.records.get(name).map(Vec::as_slice).unwrap_or_default();
        reports.push(import_one(context, name, records, arrivals).await?);
    }
    reports.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(reports)
}

fn unmanaged(name: &str, reason: String) -> ProjectReport {
    ProjectReport { name: name.to_owned(), outcome: ProjectOutcome::Unmanaged, notes: vec![reason] }
}

/// Fails if the database takes no writes. A refused import then says nothing about its project, and is repeated.
async fn require_writable(context: &Context) -> Result<(), StoreError> {
    context.store.change_recovery_progress(|_| ()).await
}

async fn import_one(
    context: &Context,
    name: &str,
    records: &[Record],
    arrivals: &Arc<Vec<Arrival>>,
) -> Result<ProjectReport, StoreError> {
    let hosts = host_states(arrivals);
    if let Some(existing) = context.store.project(name).await? {
        return report_existing(context, &existing, &hosts).await;
    }
    if running::is_closed_to_lan(&running::containers(name, &hosts)) {
        context.store.put_lan_access(name, Some(LanAccess::Closed), None).await?;
    }
    for record in records {
        match add_recorded(context, name, record, arrivals).await {
            Ok(()) => return report(context, name, ProjectOutcome::Recorded, &hosts).await,
            Err(error) => {
                tracing::info!(project = name, "a record of {name} does not fit what runs: {error}")
            }
        }
        require_writable(context).await?;
    }
    add_rebuilt(context, name, records.first(), &hosts).await
}

async fn add_rebuilt(
    context: &Context,
    name: &str,
    stale: Option<&Record>,
    hosts: &[HostState<'_>],
) -> Result<ProjectReport, StoreError> {
    let recorded = stale.map(|record| record.project.clone());
    let mut rebuilt = match running::rebuild(name, recorded, hosts, context.services.networks, clock::now()) {
        Ok(rebuilt) => rebuilt,
        Err(error) => return Ok(unmanaged(name, error.to_string())),
    };
    let replaced = replaced_volumes(&rebuilt.snapshot, hosts);
    rebuilt.snapshot.volumes.extend(replaced);
    let id = rebuilt.snapshot.project.id.clone();
    let files: Option<Vec<_>> = rebuilt.files.iter().map(|file| new_file(context, &id, file)).collect();
    let Some(files) = files else { return Ok(unmanaged(name, "one of its files is damaged".to_owned())) };
    let intent = stale.map(|record| record.content.clone().intent());
    let new = RebuiltProject { snapshot: rebuilt.snapshot, files, domains: rebuilt.domains, intent };
    let noted = id.clone();
    let note = move |progress: &mut RecoveryProgress| {
        progress.rebuilt.insert(noted.clone());
    };
    context.store.change_recovery_progress(note).await?;
    let write =
        context.store.add_rebuilt_project(new, audit_entry("project.import", format!("project/{name}")));
    if let Err(error) = context.services.take_in_project(id, write).await {
        require_writable(context).await?;
        return Ok(unmanaged(name, format!("it conflicts with what this server has: {error}")));
    }
    report(context, name, ProjectOutcome::Rebuilt, hosts).await
}

/// The earlier copies of a project's volumes and directories. A host creates no volume beside an unknown one of the same
/// name, so without them no restore could begin. Any other volume may be a stopped service's, and is left to be adopted.
fn replaced_volumes(project: &ProjectSnapshot, hosts: &[HostState<'_>]) -> Vec<VolumePlacement> {
    let prefix = format!("muster-{}-", project.project.name);
    let mut replaced = Vec::new();
    for host in hosts {
        for volume in host.state.volumes.iter().filter(|volume| volume.state == VolumeState::Present) {
            let Some((base, _)) = volume.name.strip_prefix(&prefix).and_then(|rest| rest.rsplit_once('-'))
            else {
                continue;
            };
            // A directory's path is written with underscores.
            let has_successor = base.starts_with('_')
                || project.volumes.iter().any(|placed| placed.spec.name.is_live_named(base));
            if !has_successor || project.volumes.iter().any(|placed| placed.id == volume.id) {
                continue;
            }
            replaced.push(VolumePlacement {
                id: volume.id.clone(),
                project_id: project.project.id.clone(),
                host_id: host.host.id.clone(),
                spec: VolumeSpec {
                    name: VolumeName::replaced(base),
                    engine_name: Some((VolumeOrigin::Named, volume.name.clone())),
                    ..VolumeSpec::default()
                },
                state: PlacementState::default(),
                pending_deletion: false,
                created_at: project.project.created_at,
            });
        }
    }
    replaced
}

async fn report_existing(
    context: &Context,
    existing: &ProjectSnapshot,
    hosts: &[HostState<'_>],
) -> Result<ProjectReport, StoreError> {
    let name = &existing.project.name;
    let containers = running::derivable(name, hosts);
    if !containers.iter().all(|container| running::has_container(existing, container)) {
        return Ok(unmanaged(name, "this server has the project already, with other containers".to_owned()));
    }
    let is_rebuilt = context.store.recovery_progress().await?.rebuilt.contains(&existing.project.id);
    let outcome = if is_rebuilt { ProjectOutcome::Rebuilt } else { ProjectOutcome::Recorded };
    report(context, name, outcome, hosts).await
}

async fn add_recorded(
    context: &Context,
    name: &str,
    record: &Record,
    arrivals: &Arc<Vec<Arrival>>,
) -> Result<(), StoreError> {
    let arrivals = Arc::clone(arrivals);
    let agrees = move |project: &ProjectSnapshot| {
        // It would start containers on a host that has handed nothing over.
        let has_own_hosts =
            project.hosts().iter().all(|id| arrivals.iter().any(|arrival| arrival.host.id == **id));
        let containers = running::containers(&project.project.name, &host_states(&arrivals));
        has_own_hosts && running::agrees_with(project, &containers)
    };
    let entry = audit_entry("project.import", format!("project/{name}"));
    let write =
        context.store.add_recorded_project(record.project.clone(), record.content.clone(), agrees, entry);
    context.services.take_in_project(record.project.clone(), write).await
}

fn new_file(context: &Context, project: &ProjectId, file: &MountedFile) -> Option<NewFile> {
    let bytes = STANDARD.decode(file.b64.expose()).ok()?;
    Some(NewFile {
        id: file.id.clone(),
        project_id: project.clone(),
        kind: file.kind,
        name: file.name.clone(),
        fingerprint: context.services.fingerprint(file.kind, &file.name, &bytes),
        size_bytes: u64::try_from(bytes.len()).ok()?,
        sealed: context.sealer.seal(&sealed_as(&file.id), &bytes).ok()?,
        created_by: running::AUTHOR.to_owned(),
        created_at: clock::now(),
    })
}

async fn report(
    context: &Context,
    name: &str,
    outcome: ProjectOutcome,
    hosts: &[HostState<'_>],
) -> Result<ProjectReport, StoreError> {
    let project = context.store.project(name).await?.ok_or(StoreError::Missing("project"))?;
    let mut notes = Vec::new();
    if outcome == ProjectOutcome::Rebuilt {
        if context.store.project_source(project.project.id.clone(), None).await?.is_none() {
            notes.push("its Compose files and variables".to_owned());
        }
        notes.push(ONLY_IN_RECORDS.to_owned());
        let containers = running::containers(name, hosts);
        if containers.iter().any(|container| container.spec.telemetry == Some(Telemetry::Collector)) {
            notes.push("its telemetry: the Collector is removed".to_owned());
        }
    }
    for service in &project.services {
        let Some(release) = project.desired(service).release else { continue };
        if release.spec.container.image.registry() == BUILT_IN_REGISTRY {
            notes.push(format!("the image of {}, which only its hosts have", service.name));
        }
        let blobs: Vec<String> =
            release.spec.container.uploads.values().flat_map(|upload| upload.chunks.clone()).collect();
        if !context.store.missing_content(blobs).await?.is_empty() {
            notes.push(format!("the uploaded files of {}, until you deploy it again", service.name));
        }
    }
    let mut sent = hosts.iter().flat_map(|host| &host.state.replicas);
    if sent.any(|spec| spec.project == name && spec.desired == DesiredRun::Job) {
        notes.push("the run of a job, whose container is removed".to_owned());
    }
    Ok(ProjectReport { name: name.to_owned(), outcome, notes })
}

/// Whether the database has every container that a host must keep.
pub(super) async fn knows_all(context: &Context, arrival: &Arrival) -> Result<bool, StoreError> {
    let projects = context.store.projects_on(arrival.host.id.clone()).await?;
    let hosts = host_states(std::slice::from_ref(arrival));
    let mut all =
        running::project_names(&hosts).into_iter().flat_map(|name| running::derivable(name, &hosts));
    Ok(all.all(|container| projects.iter().any(|project| running::has_container(project, &container))))
}

/// Describes the volumes that a host keeps, and that belong to no imported project.
pub(super) async fn unplaced_volumes(
    context: &Context,
    arrival: &Arrival,
) -> Result<Vec<String>, StoreError> {
    let projects = context.store.projects_on(arrival.host.id.clone()).await?;
    let trash = context.store.trash_on(arrival.host.id.clone()).await?;
    let mut names = Vec::new();
    for volume in &arrival.handover.state.volumes {
        let is_placed =
            projects.iter().flat_map(|project| &project.volumes).any(|placed| placed.id == volume.id);
        // A replica reports its anonymous volumes.
        if !is_placed
            && trash.iter().all(|entry| entry.id != volume.id.as_str())
            && volume.state == VolumeState::Present
            && volume.origin != Some(VolumeOrigin::Anonymous)
        {
            names.push(volume.name.as_str());
        }
    }
    if names.is_empty() {
        return Ok(Vec::new());
    }
    Ok(vec![format!(
        "the purpose of these volumes, which {} keeps if it has them: {}",
        arrival.host.name,
        names.join(", ")
    )])
}
