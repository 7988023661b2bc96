//! Adds a database or a volume to a project. Its Git source, if it has one, keeps them among its settings.

use axum::Json;
use axum::extract::State;
use hosting::services::apps;
use hosting_api::services::apps::{Added, Additions};
use hosting_core::services::deploy::stored_choices;
use model::Role;
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};

use super::settings::require;
use super::{Sources, set};

/// Adds databases and volumes to a project. A Git source deploys them with every commit. Any other project stays as it
/// is: its files are returned, and their redeployment generates the passwords. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/additions", operation_id = "add_to_project", tag = "services",
    request_body = Additions, params(("project" = String, Path, description = "The project's name.")),
    responses((status = OK, description = "The source, or the files to deploy.", body = Added)))]
pub(super) async fn add(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(project): PathParam,
    Body(additions): Body<Additions>,
) -> Result<Json<Added>, ApiError> {
    caller.require(Role::Operator)?;
    let is_empty = additions.databases.is_empty() && additions.volumes.is_empty();
    require(!is_empty || additions.service.is_some(), "databases", "name a database or a volume")?;
    apps::require_not_rolled_back(&sources.store, &project, &additions).await?;
    let _settings_guard = sources.shared.settings_lock.lock().await;
    let mut warnings = Vec::from_iter(additions.volumes.iter().map(|path| {
        format!(
            "the files that a container has in {path} are not copied into the volume; to keep them, save them before you \
             confirm: muster exec {project}/SERVICE -- tar -cC {path} . > files.tar"
        )
    }));
    let Some(name) = sources.store.git_source_of(&project).await? else {
        let mut added = apps::files_with(&sources.store, &project, additions).await?;
        added.warnings.append(&mut warnings);
        return Ok(Json(added));
    };
    let mut source = super::routes::find(&sources, &name).await?;
    if source.is_preview() {
        return Err(ApiError::conflict("a preview gets the databases and volumes of its parent"));
    }
    let extensions = &mut source.extensions;
    let app = &mut extensions.app;
    let has_additions = app.domain.is_some() || !app.databases.is_empty() || !extensions.volumes.is_empty();
    let is_proposed = stored_choices(&sources.store, &project).await?.proposal.is_some();
    // Naming the app's service would move the earlier additions to it, or rename a generated one.
    let is_settled = has_additions || is_proposed || app.service.is_some();
    let is_other = |asked: &&String| is_settled && app.service.as_deref().unwrap_or("web") != asked.as_str();
    let client = additions.service.as_ref().filter(is_other);
    if let Some(asked) = client.filter(|_| !additions.volumes.is_empty()) {
        let text = format!(
            "the source adds volumes to one service only; name none, or give {asked} its own in the Compose file"
        );
        return Err(ApiError::conflict(text));
    }
    require(
        !is_empty || is_proposed || !app.databases.is_empty(),
        "databases",
        "name a database or a volume",
    )?;
    // The service must exist, and with several, it must be clear which one is meant. Otherwise every commit would fail.
    if source.running.has_services && (client.is_some() || (!has_additions && app.service.is_none())) {
        apps::files_with(&sources.store, &project, additions.clone()).await?;
    }
    match client {
        Some(client) if !app.database_clients.contains(client) => app.database_clients.push(client.clone()),
        Some(_) => {}
        None => app.service = app.service.take().or(additions.service.clone()),
    }
    for (list, new) in
        [(&mut app.databases, &additions.databases), (&mut extensions.volumes, &additions.volumes)]
    {
        list.extend(new.iter().filter(|item| !list.contains(item)).cloned().collect::<Vec<_>>());
    }
    set::prepare_app(&sources, &caller, &source.settings, &source.extensions).await?;
    source.attempts.restart();
    let entry = caller.entry("source.add", format!("source/{name}")).with(None, Some(json!(additions)));
    sources.put(source, entry).await?;
    Ok(Json(Added { source: Some(name), warnings, ..Added::default() }))
}
