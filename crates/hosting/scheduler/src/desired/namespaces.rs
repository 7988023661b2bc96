//! Containers that run in another service's namespaces, as with `network_mode: service:vpn`. The owning replica's ID is
//! part of such a container's hash, so it is recreated whenever the owner is replaced.

use std::cmp::Reverse;

use host_proto::desired::{DesiredRun, NAMESPACE_MODES, ReplicaSpec};
use hosting_model::hosting::{Host, Phase, ProjectSnapshot, Replica};

use crate::data_steps::is_isolated;
use crate::hash::spec_hash;

/// Joins the namespaces of a service in the same project.
pub(super) fn join(project: &ProjectSnapshot, host: &Host, service: &str, spec: &mut ReplicaSpec) {
    let owner = find_owner(project, host, service);
    follow(owner, spec);
    if let Some(owner) = owner {
        spec.joins.insert(service.to_owned(), owner.id.clone());
    }
}

/// Like `join`, for `container:PROJECT/SERVICE`, which is sent to the host as that container's name. Returns
/// whether the replica has such a reference.
pub(super) fn join_other_projects(
    projects: &[&ProjectSnapshot],
    host: &Host,
    spec: &mut ReplicaSpec,
) -> bool {
    let mut has_reference = false;
    for field in NAMESPACE_MODES {
        let Some(mode) = spec.engine.host_config.get_mut(field) else { continue };
        let reference = mode.as_str().and_then(|mode| mode.strip_prefix("container:"));
        let Some((project, service)) = reference.and_then(|reference| reference.split_once('/')) else {
            continue;
        };
        has_reference = true;
        let snapshot = projects.iter().find(|snapshot| snapshot.project.name == project);
        let owner = snapshot.and_then(|snapshot| find_owner(snapshot, host, service));
        if let Some(owner) = owner {
            let name = super::container_name(project, service, owner.number, &owner.id);
            *mode = format!("container:{name}").into();
        }
        // A replaced owner must not recreate a job's container.
        if spec.desired != DesiredRun::Job {
            follow(owner, spec);
        }
    }
    has_reference
}

/// The replica whose namespaces are joined, once it has a container.
fn find_owner<'a>(project: &'a ProjectSnapshot, host: &Host, service: &str) -> Option<&'a Replica> {
    let replicas = project.replicas_of(&project.service(service)?.id);
    let local = replicas.filter(|replica| replica.host_id == host.id && replica.phase != Phase::Removing);
    // A container in an isolated database's namespace could still reach it.
    let joinable = local.filter(|replica| !is_isolated(project, replica));
    let owner = joinable.max_by_key(|replica| {
        let has_started = replica.phase != Phase::Preparing;
        let is_serving = replica.phase == Phase::Serving;
        (has_started, Reverse(replica.number), is_serving, replica.created_at)
    })?;
    owner.has_container().then_some(owner)
}

/// A container can be created only once its owner exists, and started only once the owner runs.
fn follow(owner: Option<&Replica>, spec: &mut ReplicaSpec) {
    let Some(owner) = owner else {
        spec.desired = DesiredRun::Absent;
        return;
    };
    let has_started = owner.report.as_ref().is_some_and(|report| report.started_at.is_some());
    if owner.is_pending() && !has_started {
        spec.desired = DesiredRun::Stopped;
    }
    spec.spec_hash = spec_hash(&format!("{}\0{}", spec.spec_hash, owner.id), []);
}
