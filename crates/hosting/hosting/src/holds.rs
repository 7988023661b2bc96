//! Hosting holds: projects whose change nobody confirmed, and hosts that are ahead of the database.

mod exposure;

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::ReplicaId;
use hosting_core::guard::Held;
use hosting_core::services::trash;
use hosting_model::hosting::{Effect, Host, ProjectSnapshot};
use hosting_store::HostChange;
use hosting_store::host_holds::HostHold;
use model::Role;
use model::alert::Owner;
use model::hold::{Decision, Hold, HoldKind};
use scheduler::restore::users;
use scheduler::storage::{Effects, effects};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected};

use crate::context::{Context, find_host, require_checked_machine};

#[derive(Debug)]
pub struct HostingHolds {
    pub holds: Vec<Hold>,
    pub effects: ListedEffects,
}

/// The effects that each project's hold had when it was listed.
#[derive(Debug, Default)]
pub struct ListedEffects(BTreeMap<String, Effects>);

impl ListedEffects {
    /// Those of a project's current effects that were listed.
    fn among(&self, project: &str, current: &Effects) -> Vec<Effect> {
        let Some(listed) = self.0.get(project) else { return Vec::new() };
        current.keys().filter(|effect| listed.contains_key(effect)).cloned().collect()
    }
}

/// Returns the held projects and hosts.
pub async fn list(context: &Context) -> Result<HostingHolds, ApiError> {
    let mut holds = Vec::new();
    let mut effects = ListedEffects::default();
    for held in context.services.guard.held().await? {
        holds.push(project_hold(&held));
        effects.0.entry(held.running.project.name).or_insert(held.effects);
    }
    for hold in context.store.host_holds(None).await? {
        if hold.discarded {
            continue;
        }
        if let Some(host) = context.store.host(hold.host_id.as_str()).await? {
            holds.push(host_hold(context, host, &hold).await?);
        }
    }
    holds.extend(exposure::hold(context).await?);
    Ok(HostingHolds { holds, effects })
}

/// Releases or discards a hold from [`list`].
pub async fn decide(
    context: &Context,
    caller: &Caller,
    hold: &Hold,
    listed: &ListedEffects,
    decision: Decision,
) -> Result<(), ApiError> {
    if hold.kind == HoldKind::Exposure {
        return exposure::decide(context, caller, decision).await;
    }
    if hold.kind == HoldKind::Host {
        return decide_host(context, caller, &find_host(context, &hold.subject).await?, decision).await;
    }
    let all = context.services.guard.held().await?;
    let held = all.iter().find(|held| held.running.project.name == hold.subject).ok_or_else(|| {
        ApiError::not_found(format!("project {} is not held; see muster approve", hold.subject))
    })?;
    if decision == Decision::Discard {
        return Ok(context.services.discard_project(held).await?);
    }
    // An effect that arose after the listing stays held, even if it reads like one that the caller saw.
    let effects = listed.among(&hold.subject, &held.effects);
    if effects.iter().any(|effect| matches!(effect, Effect::VolumeDeleted(_))) {
        caller.require(Role::Admin)?;
    }
    Ok(context.services.release_project(held, effects).await?)
}

async fn decide_host(
    context: &Context,
    caller: &Caller,
    host: &Host,
    decision: Decision,
) -> Result<(), ApiError> {
    caller.require_unscoped("deciding what a host keeps after a restore")?;
    if decision == Decision::Discard {
        return Ok(context.store.discard_host_hold(host.id.clone(), clock::now()).await?);
    }
    release_host(context, host, caller.entry("host.change", format!("host/{}", host.name))).await
}

/// Lets a host follow the database again.
pub async fn release_host(context: &Context, host: &Host, entry: AuditEntry) -> Result<(), ApiError> {
    require_checked_machine(context, host).await?;
    let change = HostChange { adopting: Some(false), ..HostChange::default() };
    context.store.change_host(host.id.clone(), change, Expected::Any, entry).await?;
    Ok(context.notify_host_changed(&host.id).await?)
}

fn project_hold(held: &Held) -> Hold {
    let name = &held.running.project.name;
    let effects: BTreeSet<&String> = held.effects.values().collect();
    Hold {
        kind: HoldKind::Project,
        subject: name.clone(),
        owner: Owner::Project(name.clone()),
        summary: format!("A change to project {name} affects data or containers, and no plan confirmed it."),
        effects: effects.into_iter().cloned().collect(),
        since: Some(held.since),
        on_release: "The hosts apply the change.".to_owned(),
        on_discard: Some("The project's records return to what its hosts run.".to_owned()),
    }
}

/// What ending a host's adoption does.
pub(crate) async fn host_effects(context: &Context, host: &Host) -> Result<Vec<String>, ApiError> {
    let Some(hold) = context.store.host_holds(Some(host.id.clone())).await?.pop() else {
        return Ok(Vec::new());
    };
    let status = context.services.live.status(&host.id);
    if status.connected_at.is_none() {
        let name = &host.name;
        return Ok(vec![format!(
            "{name} is not connected, so the effects are unknown; unless it is held again, it removes the containers that \
             the database does not know, and its services return to the data in their recorded volumes"
        )]);
    }
    let projects = context.store.projects_on(host.id.clone()).await?;
    let withheld = context.services.withheld_replicas(&hold, &projects);
    let mut lines = BTreeSet::new();
    if status.unknown_replicas > 0 {
        lines.insert(match status.unknown_replicas {
            1 => "1 container that the database does not know is removed".to_owned(),
            count => format!("{count} containers that the database does not know are removed"),
        });
        let orphaned = context.services.orphaned_volumes(std::iter::once(&host.id)).await?;
        for volume in orphaned.into_values().flatten().filter(|volume| volume.host_id.is_none()) {
            lines.insert(format!("volume {} is kept, but the database does not know it", volume.name));
        }
        lines.extend(projects.iter().flat_map(|project| describe_unused_volumes(project, host)));
    }
    for project in &projects {
        lines.extend(describe_returning_replicas(project, host, &withheld));
        lines.extend(describe_outdated_deployment(project, &hold));
    }
    let entries = context.store.trash_on(host.id.clone()).await?;
    for volume in entries.iter().filter_map(trash::volume) {
        if volume.is_purging && volume.is_deletable() {
            lines.insert(format!("volume {} is deleted with its data", volume.engine_name()));
        }
    }
    Ok(lines.into_iter().collect())
}

fn describe_unused_volumes(project: &ProjectSnapshot, host: &Host) -> Vec<String> {
    let mut lines = Vec::new();
    for volume in &project.volumes {
        if volume.host_id == host.id && users(project, volume).next().is_none() {
            lines.push(format!(
                "{} does not use volume {} on {}; if a removed container did, its writes stay there",
                project.project.name, volume.spec.name, host.name
            ));
        }
    }
    lines
}

fn describe_returning_replicas(
    project: &ProjectSnapshot,
    host: &Host,
    withheld: &BTreeSet<ReplicaId>,
) -> Vec<String> {
    let mut lines = Vec::new();
    for replica in project.replicas.iter().filter(|replica| withheld.contains(&replica.id)) {
        let Some(service) = project.service_of(replica) else { continue };
        let Some(release) = project.release_of(replica) else { continue };
        let name = format!("{}/{}", project.project.name, service.name);
        lines.push(format!("{name} returns to release {}", release.number));
        for (volume, _) in release.spec.claims() {
            lines.push(format!(
                "{name} returns to the data in volume {volume} on {}; if it has moved to another volume \
                 since, its later writes stay there",
                host.name
            ));
        }
    }
    lines
}

fn describe_outdated_deployment(project: &ProjectSnapshot, hold: &HostHold) -> Vec<String> {
    let Some(deployment) = &project.deployment else { return Vec::new() };
    if !hold.deployments.contains(&deployment.id.0) {
        return Vec::new();
    }
    let heading = format!("deployment {} of {} continues", deployment.id.0, project.project.name);
    // A later deployment, which the database has lost, may have withdrawn what this one confirmed.
    let effects = effects(project, Some(project), None);
    let mut lines: Vec<_> = effects.values().map(|effect| format!("{heading}: {effect}")).collect();
    lines.push(heading);
    lines
}

async fn host_hold(context: &Context, host: Host, hold: &HostHold) -> Result<Hold, ApiError> {
    let name = &host.name;
    let effects = host_effects(context, &host).await?;
    Ok(Hold {
        kind: HoldKind::Host,
        subject: name.clone(),
        summary: format!("Host {name} keeps what it runs, because the database is older than its state."),
        effects,
        since: hold.since,
        on_release: "The host returns to what the database has.".to_owned(),
        on_discard: Some(format!(
            "The host keeps what it runs, and removes nothing until muster hosts set {name} --adopting=false."
        )),
        owner: Owner::Host(name.clone(), host.labels.clone()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_confirms_the_listed_effects_whatever_their_wording() {
        let [seen, later] = ["vol_1", "vol_2"].map(|id| Effect::VolumeDeleted(id.parse().unwrap()));
        let shown = Effects::from([(seen.clone(), "shown".to_owned())]);
        let listed = ListedEffects([("shop".to_owned(), shown)].into());
        let current = Effects::from([(seen.clone(), "reworded".to_owned()), (later, "shown".to_owned())]);
        assert_eq!(listed.among("shop", &current), [seen]);
        assert!(listed.among("blog", &current).is_empty());
    }
}
