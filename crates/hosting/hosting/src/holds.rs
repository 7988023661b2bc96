//! Hosting holds: projects whose change nobody confirmed, and hosts that are ahead of the database.

use std::collections::BTreeSet;

use hosting_core::guard::Held;
use hosting_core::services::trash;
use hosting_model::hosting::{Effect, Host};
use hosting_store::HostChange;
use hosting_store::host_holds::HostHold;
use model::Role;
use model::alert::Owner;
use model::hold::{Decision, Hold, HoldKind};
use scheduler::restore::users;
use scheduler::storage::effects;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected};

use crate::context::{Context, find_host};

/// Returns the held projects and hosts.
pub async fn list(context: &Context) -> Result<Vec<Hold>, ApiError> {
    let mut holds: Vec<Hold> = context.services.guard.held().await?.iter().map(project_hold).collect();
    for hold in context.store.host_holds(None).await?.iter().filter(|it| !it.discarded) {
        if let Some(host) = context.store.host(hold.host_id.as_str()).await? {
            holds.push(host_hold(context, host, hold).await?);
        }
    }
    Ok(holds)
}

/// Releases or discards a hold from [`list`].
pub async fn decide(
    context: &Context,
    caller: &Caller,
    hold: &Hold,
    decision: Decision,
) -> Result<(), ApiError> {
    if hold.kind == HoldKind::Host {
        return decide_host(context, caller, &find_host(context, &hold.subject).await?, decision).await;
    }
    let all = context.services.guard.held().await?;
    let held = all.iter().find(|it| it.running.project.name == hold.subject).ok_or_else(|| {
        ApiError::not_found(format!("project {} is not held; see muster holds", hold.subject))
    })?;
    if decision == Decision::Discard {
        return Ok(context.services.discard_project(held).await?);
    }
    let shown = held.effects.iter().filter(|(_, text)| hold.effects.contains(text));
    let effects: Vec<_> = shown.map(|(effect, _)| effect.clone()).collect();
    if effects.iter().any(|it| matches!(it, Effect::VolumeDeleted(_))) {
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
    let change = HostChange { adopting: Some(false), ..HostChange::default() };
    context.store.change_host(host.id.clone(), change, Expected::Any, entry).await?;
    context.services.live.state_changed(&host.id);
    context.services.retry_unplaced();
    context.services.enqueue_projects_on(&host.id).await?;
    context.hub.hosts_changed([host.id.to_string()]);
    Ok(())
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
    let mut lines = BTreeSet::from_iter(match status.unknown_replicas {
        0 => None,
        1 => Some("1 container that the database does not know is removed".to_owned()),
        count => Some(format!("{count} containers that the database does not know are removed")),
    });
    if status.unknown_replicas > 0 {
        let unknown = context.services.orphaned_volumes(std::iter::once(&host.id)).await?;
        let unknown = unknown.into_values().flatten().filter(|it| it.host_id.is_none());
        lines.extend(
            unknown.map(|it| format!("volume {} is kept, but the database does not know it", it.name)),
        );
    }
    for project in &projects {
        let name = &project.project.name;
        let replicas = project.replicas.iter().filter(|it| withheld.contains(&it.id));
        for (service, release) in replicas.filter_map(|it| project.service_of(it).zip(project.release_of(it)))
        {
            lines.insert(format!("{name}/{} returns to release {}", service.name, release.number));
            lines.extend(release.spec.claims().map(|(volume, _)| {
                format!(
                    "{name}/{} returns to the data in volume {volume} on {}; if it has moved to another volume \
                     since, its later writes stay there",
                    service.name, host.name
                )
            }));
        }
        let volumes =
            project.volumes.iter().filter(|it| it.host_id == host.id && status.unknown_replicas > 0);
        lines.extend(volumes.filter(|it| users(project, it).next().is_none()).map(|it| {
            format!(
                "{name} does not use volume {} on {}; if a removed container did, its writes stay there",
                it.spec.name, host.name
            )
        }));
        if let Some(outdated) = project.deployment.as_ref().filter(|it| hold.deployments.contains(&it.id.0)) {
            let line = format!("deployment {} of {name} continues", outdated.id.0);
            // A later deployment, which the database has lost, may have withdrawn what this one confirmed.
            lines.extend(effects(project, Some(project), None).values().map(|it| format!("{line}: {it}")));
            lines.insert(line);
        }
    }
    let trash = context.store.trash_on(host.id.clone()).await?;
    let purged = trash.iter().filter_map(trash::volume).filter(|it| it.is_purging && it.is_deletable());
    lines.extend(purged.map(|it| format!("volume {} is deleted with its data", it.engine_name())));
    Ok(lines.into_iter().collect())
}

async fn host_hold(context: &Context, host: Host, hold: &HostHold) -> Result<Hold, ApiError> {
    let (name, effects) = (&host.name, host_effects(context, &host).await?);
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
