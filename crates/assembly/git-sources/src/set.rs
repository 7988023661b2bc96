//! `PUT /api/v1/sources/{name}`: combines a request with what the source already has, checks the result, and stores it.

use axum::Json;
use axum::extract::State;
use hosting::services::apps;
use hosting_api::services::git::{SavedSource, SetSource, SourceSettings};
use model::Role;
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::random;

use super::forge::setup::{self, Uses};
use super::routes::{describe, find, request_sync};
use super::settings::{self, Credentials, invalid, require};
use super::{Extensions, Sources, StoredSource, SyncRequest, previews, scope};

const MAX_SOURCES: usize = 500;

/// Creates a Git source or replaces its settings, and syncs it. Whoever can push to the branch can then deploy within
/// its scope. The caller becomes its owner. Requires an administrator's session.
#[utoipa::path(put, path = "/sources/{name}", operation_id = "set_source", tag = "sources", request_body = SetSource,
    params(("name" = String, Path, description = "The source's name.")),
    responses((status = OK, description = "The source.", body = SavedSource)))]
pub(super) async fn set(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(mut new): Body<SetSource>,
) -> Result<Json<SavedSource>, ApiError> {
    caller.require(Role::Admin)?;
    caller.require_session()?;
    settings::validate_and_complete(&name, &mut new.settings)?;
    previews::validate(&name, &new)?;
    let _settings_guard = sources.shared.settings_lock.lock().await;
    let (mut old, others): (Vec<_>, Vec<_>) =
        sources.all().await?.into_iter().partition(|source| source.name == name);
    let old = old.pop();
    require_room(&new.settings, &others)?;
    let mut credentials = inherited_credentials(&sources, &new, old.as_ref(), &others)?;
    credentials.update(&new)?;
    let mut saved = SavedSource::default();
    if old.is_none() || new.new_hook_secret {
        credentials.hook_secret =
            hex::encode(random::bytes::<32>().map_err(|error| ApiError::internal(&error))?);
        saved.secret = Some(credentials.hook_secret.clone());
    }
    let turns_previews_on = new.previews.as_ref().is_some_and(|previews| !previews.domain.is_empty());
    let mut extensions = extensions(&new, old.as_ref());
    let mut warnings = check_forge(&new, old.as_ref(), &credentials, &mut extensions).await?;
    let of_project = old.as_ref().filter(|old| old.settings.project == new.settings.project);
    previews::require_masking_job(&sources, &new, of_project).await?;
    let scope = scope::choose(&sources, &new, of_project).await?;
    prepare_app(&sources, &caller, &new.settings, &extensions).await?;
    let sealed = credentials.seal(&sources.sealer, &name)?;
    let kept = StoredSource::succeeding(old.as_ref(), new.settings.project.as_ref());
    let source =
        StoredSource { name: name.clone(), scope, sealed, settings: new.settings, extensions, ..kept };
    let StoredSource { settings, scope, extensions, .. } = &source;
    let Extensions { app, volumes, forge, staging_of, previews, .. } = extensions;
    let app = Some(app).filter(|app| **app != Default::default());
    let details = json!({ "url": settings.url, "branch": settings.branch, "path": settings.path, "kind": settings.kind,
        "project": settings.project, "scope": scope, "app": app, "volumes": volumes, "forge": forge,
        "staging_of": staging_of, "previews": previews });
    let entry = caller.entry("source.set", format!("source/{name}")).with(None, Some(details));
    sources.put(source, entry).await?;
    let source = find(&sources, &name).await?;
    saved.source = match sources.history.frozen_since() {
        Some(_) => request_sync(&sources, &caller, &source, SyncRequest::default()),
        None => describe(&sources, &caller, &source),
    };
    if sources.store.user_by_name(caller.user_name()).await?.is_some_and(|user| !user.is_local()) {
        let warning = "the source is suspended whenever the identity provider ends your session, until you sign in again";
        warnings.push(warning.to_owned());
    }
    if turns_previews_on && let Some(project) = &source.settings.project {
        let missing = sources.missing_preview_variables(project).await?.join(", ");
        let text = format!(
            "previews lack the variables {missing}; to set them: muster env set {project} --previews NAME=VALUE"
        );
        warnings.extend((!missing.is_empty()).then_some(text));
    }
    saved.source.warnings.append(&mut warnings);
    Ok(Json(saved))
}

fn require_room(settings: &SourceSettings, others: &[StoredSource]) -> Result<(), ApiError> {
    let project = &settings.project;
    if let Some(other) = others.iter().find(|other| project.is_some() && other.settings.project == *project) {
        return Err(ApiError::conflict(format!("the source {} already deploys this project", other.name)));
    }
    if others.len() >= MAX_SOURCES {
        return Err(ApiError::conflict(format!("there can be at most {MAX_SOURCES} sources")));
    }
    Ok(())
}

/// The source's own credentials, or for a new staging those of its production. None follows it to another address.
fn inherited_credentials(
    sources: &Sources,
    new: &SetSource,
    old: Option<&StoredSource>,
    others: &[StoredSource],
) -> Result<Credentials, ApiError> {
    let production = others.iter().find(|other| Some(&other.name) == new.staging_of.as_ref());
    require(new.staging_of.is_none() || production.is_some(), "staging_of", "there is no such source")?;
    let Some(from) = old.or(production) else { return Ok(Credentials::default()) };
    let mut stored = Credentials::open(&sources.sealer, from)?;
    if from.settings.url != new.settings.url {
        return Ok(Credentials { hook_secret: stored.hook_secret, ..Credentials::default() });
    }
    let home = from.extensions.forge.as_ref().and_then(|forge| forge.url.as_ref());
    if new.forge.as_ref().is_some_and(|forge| forge.url.as_ref() != home) {
        stored.forge_token = None;
    }
    Ok(stored)
}

/// What the request omits is kept.
fn extensions(new: &SetSource, old: Option<&StoredSource>) -> Extensions {
    let of_project = old.filter(|old| old.settings.project == new.settings.project);
    let kept = of_project.map(|old| old.extensions.clone()).unwrap_or_default();
    Extensions {
        app: new.app.clone().unwrap_or(kept.app),
        volumes: new.volumes.clone().unwrap_or(kept.volumes),
        forge: new.forge.clone().or_else(|| old?.extensions.forge.clone()),
        staging_of: new.staging_of.clone().or(kept.staging_of),
        previews: new.previews.clone().or(kept.previews).filter(|previews| !previews.domain.is_empty()),
        masking_job: new.previews.as_ref().and_then(|it| it.masking_job.clone()).or(kept.masking_job),
    }
}

/// Tries the forge token, unless nothing about it has changed, and records the kind of forge. Returns warnings.
async fn check_forge(
    new: &SetSource,
    old: Option<&StoredSource>,
    credentials: &Credentials,
    extensions: &mut Extensions,
) -> Result<Vec<String>, ApiError> {
    let mut forge = extensions.forge.take().unwrap_or_default();
    settings::validate_forge(&forge)?;
    let Some(token) = &credentials.forge_token else {
        let text = "previews need a token for the forge; give --forge-token-file, or --previews off";
        require(extensions.previews.is_none(), "forge_token", text)?;
        let text = "the forge token does not follow to another address; give --forge-token-file again";
        require(
            new.forge_token.is_some() || forge.url.is_none() || new.forge.is_none(),
            "forge_token",
            text,
        )?;
        // Otherwise a new URL would quietly deploy untested commits.
        let text = "waiting for CI needs a token for the forge; give --forge-token-file, or --no-wait-for-ci";
        return require(!forge.wait_for_ci, "forge_token", text).map(|()| Vec::new());
    };
    let same_repository = old.filter(|old| old.settings.url == new.settings.url);
    if new.forge_token.is_none()
        && new.previews.is_none()
        && same_repository.is_some_and(|old| old.extensions.forge.as_ref() == Some(&forge))
    {
        extensions.forge = Some(forge);
        return Ok(Vec::new());
    }
    if old.is_some() && same_repository.is_none() && new.forge.is_none() {
        forge.kind = None;
        forge.url = None;
    }
    let fetches = credentials.token.is_none() && setup::is_same_server(&new.settings.url, &forge);
    let uses = Uses { fetches, previews: extensions.previews.is_some() };
    let trial = setup::try_token(&new.settings, &forge, token, uses).await;
    let trial = trial.map_err(|text| invalid("forge_token", text))?;
    forge.kind = Some(trial.kind.into());
    extensions.forge = Some(forge);
    Ok(trial.warnings)
}

/// Validates what a source adds to its commits, and generates the passwords that they will need.
pub(super) async fn prepare_app(
    sources: &Sources,
    caller: &Caller,
    settings: &SourceSettings,
    extensions: &Extensions,
) -> Result<(), ApiError> {
    let app = extensions.app_settings().map_err(|text| invalid("app", text))?;
    let Some(project) = &settings.project else {
        let text = "only a project can have a domain, a database, a volume or a staging";
        return require(app == Default::default(), "app", text);
    };
    apps::generate_passwords(&sources.store, caller, project, &app).await
}
