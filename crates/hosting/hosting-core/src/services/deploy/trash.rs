//! Plans the return of a project from the trash: the releases that it last ran, on the volumes that went with it.

use host_proto::desired::Domain;
use hosting_model::hosting::ingress::Claim;
use hosting_model::hosting::{ProjectSnapshot, Release, RiskKind, VolumePlacement};
use hosting_store::trash::{Entry, TrashedProject};
use hosting_store::{Consent, ProjectWrite};
use store::StoreError;

use super::ids::IdGenerator;
use super::plan::{Appendix, Draft, Target};
use super::releases::Diff;
use super::{Change, DeployError, DeploymentPlan, PlanRefusal, PlanWarning, ServicePlan};
use crate::services::trash::is_restorable;

pub(crate) struct ReturnInputs<'a> {
    pub(crate) name: &'a str,
    pub(crate) project: &'a TrashedProject,
    /// Whether another project has its name now.
    pub(crate) is_name_taken: bool,
    /// Whether the host that it was adopted on still exists.
    pub(crate) has_adoption_host: bool,
    /// The releases that it last ran.
    pub(crate) releases: &'a [Release],
    /// Newest first.
    pub(crate) trash: &'a [Entry],
    /// The domains of all projects.
    pub(crate) claims: &'a [Claim<'a>],
}

pub(crate) fn draft_return(
    mut snapshot: ProjectSnapshot,
    inputs: &ReturnInputs<'_>,
    ids: &mut IdGenerator,
) -> Result<Draft, DeployError> {
    let ReturnInputs { name, project, .. } = *inputs;
    if inputs.is_name_taken {
        return Err(PlanRefusal::ProjectNameTaken { project: name.to_owned() }.into());
    }
    let mut appendix = return_volumes(&mut snapshot, inputs);
    if inputs.has_adoption_host {
        snapshot.adoption.clone_from(&project.adoption);
        appendix.writes.push(ProjectWrite::Adoption(project.adoption.clone()));
    }
    let mut planned = Vec::new();
    for (service_id, release_id) in &project.releases {
        let Some(service) = snapshot.services.iter().find(|service| service.id == *service_id) else {
            continue;
        };
        let last = inputs
            .releases
            .iter()
            .find(|release| release.id == *release_id)
            .ok_or(StoreError::Missing("release"))?;
        let mut spec = last.spec.clone();
        spec.domains.retain(|domain| reclaim(domain, &snapshot, inputs.claims, &mut appendix.warnings));
        let target = if spec.domains == last.spec.domains {
            Target::Stored(last.clone())
        } else {
            let release = ids.new_release(service_id, spec, last.files.clone())?;
            Target::New(Release { container_hash: last.container_hash.clone(), ..release })
        };
        planned.push(ServicePlan::new(&snapshot, service, target, Diff::new(Change::New)));
    }
    let mut manual_domains = project.domains.clone();
    manual_domains.retain(|(_, domain)| reclaim(domain, &snapshot, inputs.claims, &mut appendix.warnings));
    appendix.writes.push(ProjectWrite::RestoreProject(manual_domains));
    let summary = format!("Restore project {name} from the trash, with its volumes and settings.");
    let plan = DeploymentPlan::new(&snapshot, planned).with_summary(summary);
    Ok(Draft { appendix, ..Draft::action(plan, snapshot) })
}

/// Whether a domain is still free. Adds a warning if another project has taken it.
fn reclaim(
    domain: &Domain,
    snapshot: &ProjectSnapshot,
    claims: &[Claim<'_>],
    warnings: &mut Vec<PlanWarning>,
) -> bool {
    let mut foreign = claims.iter().filter(|claim| claim.service.project_id != snapshot.project.id);
    let Some(claim) = foreign.find(|claim| claim.domain.key() == domain.key()) else { return true };
    warnings.push(PlanWarning::DomainDoesNotReturn { domain: domain.clone(), owner: claim.owner() });
    false
}

/// Adds the project's volumes to the snapshot.
fn return_volumes(snapshot: &mut ProjectSnapshot, inputs: &ReturnInputs<'_>) -> Appendix {
    let volumes = returning_volumes(snapshot, inputs.trash);
    let mut destructive = Vec::new();
    for name in &inputs.project.volumes {
        if volumes.iter().all(|volume| volume.spec.name != *name) {
            let text =
                format!("volume {} is no longer in the trash, and its data does not return", name.base);
            destructive.push(RiskKind::EmptyVolume.to(&[&name.base], text));
        }
    }
    snapshot.volumes.retain(|placement| volumes.iter().all(|returning| returning.id != placement.id));
    snapshot.volumes.extend(volumes.iter().cloned());
    let consent = Consent::default().detach(volumes.iter().map(|volume| &volume.id));
    let writes = consent.confirm(volumes.into_iter().map(ProjectWrite::RestoreVolume).collect());
    Appendix { destructive, writes, ..Appendix::default() }
}

fn returning_volumes(snapshot: &ProjectSnapshot, trash: &[Entry]) -> Vec<VolumePlacement> {
    let mut volumes: Vec<VolumePlacement> = Vec::new();
    for entry in trash {
        let went_with_project =
            entry.deletion.with_project && entry.project_id.as_ref() == Some(&snapshot.project.id);
        if !went_with_project || !is_restorable(entry) {
            continue;
        }
        let Some(volume) = entry.volume() else { continue };
        // Of a project that was removed twice, the older copy of a volume stays in the trash.
        let mut others = snapshot.volumes.iter().filter(|other| !other.pending_deletion).chain(&volumes);
        let is_taken =
            others.any(|other| other.spec.name == volume.spec.name && other.host_id == volume.host_id);
        if !is_taken || volume.spec.name.is_replaced() {
            volumes.push(volume.clone());
        }
    }
    volumes
}
