//! The editable resources of the data routes; see `server_base::http::editable`.

use hosting_store::backups::Filter;
use model::Role::{Admin, Operator};
use scheduler::storage::directories::with_directories;
use serde_json::json;
use server_base::http::editable::{Editable, Fields, Lookup, Resource, States, same_as};
use server_base::http::problem::ApiError;

use super::backup::request::find_volume;
use super::records::ScheduleRecord;
use super::target::{TargetRecord, offsite_name};
use crate::context::Context;

pub fn editable() -> Vec<Editable<Context>> {
    vec![
        Resource::named(
            "backup target",
            Admin,
            &["PUT /backup-targets/{name}", "DELETE /backup-targets/{name}"],
        )
        .listed_at("/backup-targets", "/items", "BackupTarget")
        .loaded_by(|context, _| Box::pin(targets(context))),
        Resource::setting(
            "backup schedule",
            Operator,
            &["PUT /backup-schedules", "DELETE /backup-schedules"],
        )
        .keyed_by(volume_key)
        .listed_at("/volumes", "/items", "HostVolume")
        .loaded_by(|context, lookup| Box::pin(schedules(context, lookup))),
    ]
}

async fn targets(context: Context) -> Result<States, ApiError> {
    let offsite = offsite_name(&context).await?;
    let mut states = States::new();
    for mut target in context.store.records::<TargetRecord>(Filter::Project(None)).await? {
        // This is a fact about the bucket.
        target.keeps_versions = false;
        let is_offsite = offsite.as_ref() == Some(&target.name);
        states.insert(target.name.clone(), json!([target, is_offsite]));
    }
    Ok(states)
}

/// A request has the field `volume`, and a list item `name`.
fn volume_key(fields: &Fields) -> String {
    let volume = match fields.get("volume") {
        "" => fields.get("name"),
        volume => volume,
    };
    format!("{}/{volume}", fields.get("project"))
}

/// The project's name and the key of the volume that a write is about, if the caller may know of it.
async fn requested_volume(context: &Context, lookup: &Lookup) -> Result<Option<(String, String)>, ApiError> {
    let (project, volume) = (lookup.fields.get("project"), lookup.fields.get("volume"));
    if volume.is_empty() || !lookup.caller.can_access_project(project) {
        return Ok(None);
    }
    let Some(snapshot) = context.store.project(project).await? else { return Ok(None) };
    let snapshot = with_directories(&snapshot);
    let project = &snapshot.project.name;
    let found = find_volume(&snapshot, volume).ok();
    Ok(found.map(|volume| (project.clone(), format!("{project}/{}", volume.spec.name))))
}

/// The schedules that were set by command. The others follow from a project's files.
async fn schedules(context: Context, lookup: Lookup) -> Result<States, ApiError> {
    let mut project = Some(lookup.fields.get("project").to_owned()).filter(|project| !project.is_empty());
    let mut states = States::new();
    if let Some((name, key)) = requested_volume(&context, &lookup).await? {
        // A request may have IDs in place of the names.
        let spelled = volume_key(&lookup.fields);
        if spelled != key {
            states.insert(spelled, same_as(&key));
        }
        project = Some(name);
    }
    for schedule in context.store.records::<ScheduleRecord>(Filter::Project(project)).await? {
        if schedule.is_default || schedule.declared_by.is_some() {
            continue;
        }
        let ScheduleRecord { project, volume, cron, time_zone, retention, options, .. } = &schedule;
        if lookup.caller.can_access_project(project) {
            let state =
                json!([cron, time_zone, retention, options, schedule.max_log_mib, schedule.restore_test]);
            states.insert(format!("{project}/{volume}"), state);
        }
    }
    Ok(states)
}
